//! Remembers when each condition began, from one assessment to the next.

use crate::base::conditions::Condition;
use quorum_core::Instant;
use quorum_core::conditions::{Kind, Subject, Truth};
use quorum_core::database::Database;
use quorum_core::history::Ledger;
use quorum_core::node::Now;
use quorum_net::hosted::lock;
use std::collections::HashMap;
use std::sync::{Arc, Mutex};

/// A time that is computed from an age varies by the skew between reading the two clocks.
const JITTER_MS: u64 = 100;

/// The record that the assessments of all threads share.
#[derive(Clone, Default)]
pub(crate) struct Onsets(Arc<Mutex<Record>>);

#[derive(Default)]
struct Record {
    assessed_at: Instant,
    since_ms: HashMap<Key, u64>,
}

type Key = (Kind, Subject, Truth, String);

impl Record {
    fn date(&self, conditions: &mut [Condition], now: Now) -> HashMap<Key, u64> {
        let mut since_ms = HashMap::with_capacity(conditions.len());
        for one in conditions {
            let key = (one.kind, one.subject.clone(), one.status, one.object());
            let agrees = |known: &u64| {
                one.since_ms
                    .is_none_or(|own| own.abs_diff(*known) < JITTER_MS)
            };
            let known = self.since_ms.get(&key).copied().filter(agrees);
            let since = known
                .or(one.since_ms)
                .unwrap_or(u64::MAX)
                .min(now.clock.wall_ms);
            one.since_ms = Some(since);
            since_ms.insert(key, since);
        }
        since_ms
    }
}

impl Onsets {
    /// Dates a part of the set, which cannot show what has ended.
    pub(super) fn date_part(&self, conditions: &mut [Condition], now: Now) {
        lock(&self.0).date(conditions, now);
    }

    /// Dates every condition of a complete set, and forgets those that have ended.
    pub(super) fn date(&self, conditions: &mut [Condition], now: Now) {
        let mut record = lock(&self.0);
        let since_ms = record.date(conditions, now);
        // A slow assessment must not bring back what a later one has seen end.
        if now.at >= record.assessed_at {
            *record = Record {
                assessed_at: now.at,
                since_ms,
            };
        }
    }
}

/// Dates the groups that are down from before their failed starts, each of which ended an outage.
pub(super) fn skip_failed_starts(conditions: &mut [Condition], database: &Database) {
    for one in conditions {
        if let (Kind::GroupDown | Kind::InstanceDown, Some(start_ms)) = (one.kind, one.since_ms) {
            one.since_ms = Some(Ledger::of(database, one.subject.name()).down_since(start_ms));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::conditions::GroupDetails;
    use quorum_core::placement::Clock;
    use std::time::Duration;

    #[test]
    fn each_condition_keeps_its_own_beginning_until_it_ends() {
        let onsets = Onsets::default();
        let date = |wall_ms, nodes: &[&str]| {
            let stale = |node: &&str| {
                GroupDetails::CopyStale {
                    node: (*node).to_owned(),
                }
                .about("db")
            };
            let mut set = Vec::from_iter(nodes.iter().map(stale));
            let at = Instant::ZERO + Duration::from_millis(wall_ms);
            onsets.date(
                &mut set,
                Now {
                    at,
                    clock: Clock {
                        wall_ms,
                        ..Clock::default()
                    },
                },
            );
            Vec::from_iter(set.iter().filter_map(|one| one.since_ms))
        };
        assert_eq!(date(1000, &["b"]), [1000]);
        assert_eq!(date(2000, &["b", "c"]), [1000, 2000]);
        assert_eq!(date(4000, &["c"]), [2000]);
        date(3000, &["b"]);
        assert_eq!(date(5000, &["b", "c"]), [5000, 2000]);
    }
}
