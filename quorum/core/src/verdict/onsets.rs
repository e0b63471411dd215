//! Remembers when each condition began, from one assessment to the next.

use super::details::{ClusterDetails, Condition, Details};
use crate::Instant;
use crate::conditions::{Kind, Subject, Truth};
use crate::database::Database;
use crate::history::Ledger;
use crate::node::Now;
use std::collections::BTreeMap;

/// A time that is computed from an age varies by the skew between reading the two clocks.
const JITTER_MS: u64 = 100;

/// How long evidence may be missing before that is more than the wait after a start, in
/// milliseconds.
const PENDING_MS_MAX: u64 = 10_000;

/// The beginning of each condition of the last verdict.
#[derive(Debug, Default)]
pub struct Onsets {
    assessed_at: Instant,
    since_ms: BTreeMap<Key, u64>,
}

type Key = (Kind, Subject, Truth, String);

impl Onsets {
    fn dates(&self, conditions: &mut [Condition], now: Now) -> BTreeMap<Key, u64> {
        let mut since_ms = BTreeMap::new();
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

    /// Dates every condition of a verdict, marks the evidence that is missing only briefly, and
    /// forgets what has ended.
    pub fn date(&mut self, conditions: &mut [Condition], now: Now) {
        let since_ms = self.dates(conditions, now);
        mark_pending(conditions, now);
        // A slow assessment must not bring back what a later one has seen end.
        if now.at >= self.assessed_at {
            (self.assessed_at, self.since_ms) = (now.at, since_ms);
        }
    }

    /// Dates a part of the set, which cannot show what has ended.
    pub fn date_part(&self, conditions: &mut [Condition], now: Now) {
        self.dates(conditions, now);
    }
}

/// Marks the evidence that has been missing only briefly. The conditions must have their dates.
fn mark_pending(conditions: &mut [Condition], now: Now) {
    let is_young = |since: u64| now.clock.wall_ms < since + PENDING_MS_MAX;
    for one in conditions {
        if let Details::Cluster(ClusterDetails::Unproven(what)) = &one.details
            && one.since_ms.is_some_and(is_young)
        {
            one.details = Details::Cluster(ClusterDetails::Pending(what.clone()));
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
    use crate::placement::Clock;
    use crate::verdict::GroupDetails;
    use std::time::Duration;

    #[test]
    fn each_condition_keeps_its_own_beginning_until_it_ends() {
        let mut onsets = Onsets::default();
        let mut date = |wall_ms, nodes: &[&str]| {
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
