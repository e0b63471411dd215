//! Remembers when each condition began, from one assessment to the next.

use crate::base::conditions::Condition;
use quorum_core::Instant;
use quorum_core::internal::{Kind, Subject, Truth};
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
    since_ms: HashMap<(Kind, Subject, Truth, String), u64>,
}

impl Onsets {
    /// Dates every condition of a complete set, and forgets those that have ended.
    pub(super) fn date(&self, conditions: &mut [Condition], now: Now) {
        let mut record = lock(&self.0);
        let mut since_ms = HashMap::with_capacity(conditions.len());
        for one in conditions {
            let key = (one.kind, one.subject.clone(), one.status, one.object());
            let agrees = |known: &u64| {
                one.since_ms
                    .is_none_or(|own| own.abs_diff(*known) < JITTER_MS)
            };
            let known = record.since_ms.get(&key).copied().filter(agrees);
            let since = known
                .or(one.since_ms)
                .unwrap_or(u64::MAX)
                .min(now.clock.wall_ms);
            one.since_ms = Some(since);
            since_ms.insert(key, since);
        }
        // A slow assessment must not bring back what a later one has seen end.
        if now.at >= record.assessed_at {
            *record = Record {
                assessed_at: now.at,
                since_ms,
            };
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
