//! The current state of an arbitration, derived from its events. Used for metrics and for listing
//! the disks that this machine holds.
//!
//! Invariant: threads that read this status never stall the main loop. They copy the state under a
//! lock, and release the lock before doing I/O.

use super::record::{Record, What};
use crate::metrics::{Histogram, Page, as_f64};
use quorum_arbiter::arbiter::{Ownership, now};
use quorum_arbiter::host::presence::{CHALLENGER_EXPIRY, Presence};
use quorum_arbiter::rehearsal::Takeover;
use quorum_protocol::arbitration::is_canary;
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// This node's progress in the arbitration.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Stage {
    /// The disk is free or held by another node.
    #[default]
    Contending,
    /// The disk refuses all other nodes.
    Held,
    /// This node may run work that the disk cannot fence.
    Owner,
    /// The command is frozen until ownership is confirmed again.
    Frozen,
    /// The arbitration has stopped.
    Over,
}

impl Stage {
    const fn name(self) -> &'static str {
        match self {
            Self::Contending => "contending",
            Self::Held => "held",
            Self::Owner => "owner",
            Self::Frozen => "frozen",
            Self::Over => "over",
        }
    }
}

/// The arbitration's current state, shared between threads.
#[derive(Default)]
pub(super) struct LiveStatus(Mutex<State>);

#[derive(Default)]
struct State {
    presence: Presence,
    stage: Stage,
    ownership: Option<Ownership>,
    /// Durations of successful reservation checks, from the first command to the last response.
    rounds: Histogram,
    failed_rounds: u64,
    takes: u64,
    lost_races: u64,
    stalls: u64,
    removed: u64,
    /// The nodes of this cluster whose keys were removed, and when.
    challengers: BTreeMap<u8, u64>,
    paths: BTreeMap<u16, bool>,
    /// Whether each health check has passed last.
    checks: BTreeMap<String, bool>,
}

impl LiveStatus {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Applies an event and returns whether the presence file needs an update. Calls `ownership`
    /// only for events that change the ownership.
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "most events do not affect the reported status"
    )]
    pub(super) fn update(
        &self,
        record: &Record,
        ownership: impl FnOnce() -> Option<Ownership>,
    ) -> bool {
        let mut state = self.lock();
        let before = state.stage;
        let mut changed = false;
        match &record.what {
            What::Started {
                disk,
                wwid,
                mode,
                cluster,
                ..
            } => {
                state.presence.disk.clone_from(disk);
                state.presence.wwid.clone_from(wwid);
                state.presence.mode.clone_from(mode);
                state.presence.cluster.clone_from(cluster);
                state.presence.node = record.node;
                changed = true;
            }
            What::Held { key } | What::Owner { key } => {
                state.stage = match record.what {
                    What::Held { .. } => Stage::Held,
                    _ => Stage::Owner,
                };
                state.presence.key.clone_from(key);
                state.ownership = ownership();
            }
            What::CommandFrozen if before == Stage::Owner => state.stage = Stage::Frozen,
            What::CommandThawed if before == Stage::Frozen => {
                state.stage = Stage::Owner;
                state.ownership = ownership();
            }
            What::FreezeProtection { active, .. } => {
                state.presence.is_freezing_off = !active;
                changed = true;
            }
            What::Retaken { key } => {
                state.presence.key = Some(key.clone());
                state.ownership = ownership();
            }
            What::Defended { age_ms } => {
                let span = Duration::try_from_secs_f64(age_ms / 1e3).unwrap_or_default();
                state.rounds.add(span);
            }
            What::RoundFailed { .. } => state.failed_rounds += 1,
            What::Health {
                subject, passing, ..
            } => {
                state.checks.insert(subject.clone(), *passing);
            }
            What::Taken => state.takes += 1,
            What::Lost { .. } => state.lost_races += 1,
            What::Stalled { .. } => state.stalls += 1,
            What::Path { path, usable } => {
                state.paths.insert(*path, *usable);
            }
            What::Registered { path, .. } => {
                state.paths.insert(*path, true);
            }
            // Only an owner reports that a path is lost. A waiting node registers all the time.
            What::Trouble { path, .. } if before == Stage::Contending => {
                state.paths.insert(*path, false);
            }
            What::Removed { registration, .. } => {
                state.removed += 1;
                if let Some(node) = registration.node.filter(|node| *node != record.node) {
                    let challengers = &mut state.challengers;
                    changed = if registration.key.parse().is_ok_and(is_canary) {
                        challengers.remove(&node).is_some()
                    } else {
                        challengers.insert(node, record.monotonic_ns).is_none()
                    };
                }
            }
            What::Stopped { .. } => {
                state.stage = Stage::Over;
                state.ownership = None;
                state.presence.is_freezing_off = false;
            }
            _ => {}
        }
        let since = u64::try_from(CHALLENGER_EXPIRY.as_nanos()).unwrap_or(u64::MAX);
        let since = record.monotonic_ns.saturating_sub(since);
        let waited = state.challengers.len();
        state.challengers.retain(|_, at| *at >= since);
        changed |= waited != state.challengers.len();
        if state.stage != before || matches!(record.what, What::Started { .. }) {
            state.presence.state = state.stage.name().to_owned();
            state.presence.since.clone_from(&record.time);
            changed = true;
        }
        state.presence.waiting = state.challengers.keys().copied().collect();
        changed
    }

    /// Sets the verdict on this node's takeover.
    pub(super) fn set_takeover(&self, takeover: Takeover) {
        self.lock().presence.takeover = takeover;
    }

    /// Ends the term before the arbiter reports that it has stopped.
    pub(super) fn end_term(&self) {
        let mut state = self.lock();
        (state.stage, state.ownership) = (Stage::Over, None);
        Stage::Over.name().clone_into(&mut state.presence.state);
    }

    /// Returns the data for the presence file, which shows the disks that this machine holds.
    pub(super) fn presence(&self) -> Presence {
        self.lock().presence.clone()
    }

    /// Renders the Prometheus metrics.
    pub(super) fn metrics(&self) -> String {
        let state = self.lock();
        let at = now();
        let presence = &state.presence;
        let node = presence.node.to_string();
        let disk: &[(&str, &str)] = &[
            ("disk", &presence.disk),
            ("cluster", &presence.cluster),
            ("node", &node),
        ];
        let is = |stage| if state.stage == stage { 1.0 } else { 0.0 };
        let mut page = Page::default();
        page.gauge(
            "qctl_disk_owner",
            "1 while this node owns the disk.",
            &[(disk, is(Stage::Owner))],
        );
        page.gauge(
            "qctl_command_frozen",
            "1 while the command is frozen, because ownership of the disk is unconfirmed.",
            &[(disk, is(Stage::Frozen))],
        );
        page.gauge(
            "qctl_health_check_failing",
            "1 while the command, its address or its mount fails a check.",
            &[(disk, f64::from(state.checks.values().any(|passes| !passes)))],
        );
        let verdict = (state.stage == Stage::Contending).then(|| presence.takeover.name());
        let labels = Takeover::NAMES.map(|name| [disk, &[("verdict", name)]].concat());
        let samples = labels.iter().zip(Takeover::NAMES);
        let samples = samples.map(|(labels, name)| (&labels[..], f64::from(verdict == Some(name))));
        page.gauge(
            "qctl_takeover",
            "While this node waits, 1 for the verdict on its takeover: ready, would-fail or unknown.",
            &Vec::from_iter(samples),
        );
        if let Some(ownership) = &state.ownership {
            let age = at.saturating_since(ownership.last_proof()).as_secs_f64();
            let left = ownership.proved_until().saturating_since(at).as_secs_f64();
            page.gauge(
                "qctl_disk_lease_age_seconds",
                "Time since this node last confirmed that it owns the disk.",
                &[(disk, age)],
            );
            page.gauge(
                "qctl_watchdog_headroom_seconds",
                "Time until this node stops itself, unless it confirms again that it owns the disk.",
                &[(disk, left)],
            );
        }
        page.histogram(
            "qctl_disk_io_seconds",
            "Duration of a successful reservation check.",
            &state.rounds,
        );
        page.counter(
            "qctl_disk_rounds_failed_total",
            "Reservation checks that failed to confirm ownership of the disk.",
            &[(disk, as_f64(state.failed_rounds))],
        );
        page.counter(
            "qctl_fence_total",
            "Races for the disk.",
            &[
                (&[("result", "won")], as_f64(state.takes)),
                (&[("result", "lost")], as_f64(state.lost_races)),
            ],
        );
        page.counter(
            "qctl_pr_removed_total",
            "Other hosts' registrations that this node has removed.",
            &[(disk, as_f64(state.removed))],
        );
        page.counter(
            "qctl_host_stalls_total",
            "Number of times this host stalled or its clock was set.",
            &[(&[], as_f64(state.stalls))],
        );
        let usable = state.paths.values().filter(|usable| **usable).count();
        page.gauge(
            "qctl_pr_registered_paths",
            "Registered, working paths to the disk.",
            &[(disk, as_f64(usable as u64))],
        );
        page.gauge(
            "qctl_challengers",
            "Other nodes that contended for the disk in the last minute.",
            &[(disk, as_f64(state.challengers.len() as u64))],
        );
        page.into_text()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::arbitrate::record::Registration;

    fn apply(status: &LiveStatus, at_s: u64, what: What) -> bool {
        let record = Record {
            time: format!("{at_s}"),
            monotonic_ns: at_s * 1_000_000_000,
            node: 1,
            what,
        };
        status.update(&record, || None)
    }

    fn challenged_by(node: u8) -> What {
        What::Removed {
            registration: Registration {
                key: "0x1".to_owned(),
                nexus: None,
                node: Some(node),
            },
            foreign: false,
        }
    }

    #[test]
    fn status_tracks_the_stage_and_waiting_nodes() {
        let status = LiveStatus::default();
        let key = || Some("0xa7".to_owned());
        assert!(apply(&status, 1, What::Held { key: key() }));
        assert!(apply(&status, 2, What::Owner { key: key() }));
        assert!(!apply(&status, 3, What::Defended { age_ms: 1.5 }));
        assert!(apply(&status, 4, challenged_by(2)));
        assert!(!apply(&status, 5, challenged_by(2)));
        assert!(apply(&status, 50, challenged_by(3)));
        let presence = status.presence();
        assert_eq!(
            (presence.state.as_str(), presence.since.as_str()),
            ("owner", "2")
        );
        assert_eq!(presence.waiting, [2, 3]);
        assert!(apply(&status, 70, What::Defended { age_ms: 700.0 }));
        assert_eq!(status.presence().waiting, [3]);
        let text = status.metrics();
        for line in [
            "qctl_disk_io_seconds_bucket{le=\"0.002\"} 1\n",
            "qctl_disk_io_seconds_count 2\n",
            "qctl_disk_owner{disk=\"\",cluster=\"\",node=\"0\"} 1\n",
        ] {
            assert!(text.contains(line), "{line}{text}");
        }
        assert!(apply(
            &status,
            71,
            What::Stopped {
                reason: String::new(),
                words: String::new(),
                holder: None,
                kept_reserved: false,
            }
        ));
        assert_eq!(status.presence().state, "over");
    }
}
