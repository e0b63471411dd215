//! A quorum disk that is too slow for the cluster's profile, and its wording.

use super::Describe;
use crate::base::event_text::new_event;
use crate::base::journal::NewJournalEvent;
use quorum_arbiter::disk::disk_fit::{better_profile, round_trip_limit};
use quorum_core::times::{Profile, Times};
use serde::{Deserialize, Serialize};
use std::time::Duration;

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Fault {
    /// The disk's world-wide name.
    pub(crate) disk: String,
    /// The disk's short name, unless it is the cluster's only one.
    name: Option<String>,
    round_trip_ms: u64,
    /// The longest round trip that the cluster's profile allows.
    limit_ms: u64,
    /// The fastest profile that allows the round trip, if any does.
    suggested_profile: Option<String>,
}

impl Fault {
    pub(crate) fn new(disk: &str, name: Option<&str>, times: &Times, round_trip: Duration) -> Self {
        let whole = |ms: u128| u64::try_from(ms).unwrap_or(u64::MAX);
        Self {
            disk: disk.to_owned(),
            name: name.map(str::to_owned),
            round_trip_ms: whole(round_trip.as_micros().div_ceil(1000)),
            limit_ms: whole(round_trip_limit(times).as_millis()),
            suggested_profile: better_profile(times, round_trip).map(|one| one.name().to_owned()),
        }
    }

    /// Returns whether the round trip exceeds the limit. Otherwise it is only the likely cause of
    /// failing writes or a missing owner.
    pub(crate) const fn is_too_slow(&self) -> bool {
        self.round_trip_ms > self.limit_ms
    }
}

/// Returns the next step for a disk that takes longer than `times` expect.
pub(crate) fn advice(times: &Times, round_trip: Duration) -> String {
    advice_for(better_profile(times, round_trip).map(Profile::name))
}

fn advice_for(profile: Option<&str>) -> String {
    match profile {
        Some(name) => format!("make the disk faster, or run: qctl cluster set profile={name}"),
        None => "reduce the load on the disk and its network, or use a faster disk".to_owned(),
    }
}

impl Describe for Fault {
    fn topic(&self) -> &str {
        "times"
    }

    fn describe(&self, node: &str) -> String {
        let name = self.name.as_ref().map(|name| format!(" {name}"));
        let (name, took) = (name.unwrap_or_default(), self.round_trip_ms);
        if self.is_too_slow() {
            format!(
                "the quorum disk{name} is too slow: a command takes {took} ms on {node}, but the \
                 profile allows {} ms",
                self.limit_ms
            )
        } else {
            format!(
                "the quorum disk{name} is slow: a command takes {took} ms on {node}, close to the \
                 {} ms that the profile allows",
                self.limit_ms
            )
        }
    }

    fn next_step(&self, _: &str) -> String {
        advice_for(self.suggested_profile.as_deref())
    }

    fn problem(&self, node: &str) -> String {
        format!("{}; {}", self.describe(node), self.next_step(node))
    }

    fn event(&self, node: &str) -> NewJournalEvent {
        new_event("quorum-disk", &["disk", node], self.problem(node))
    }
}
