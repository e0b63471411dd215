//! Finds the topics that have changed in the node, by comparing it with its previous state.
//!
//! The node has many inputs, and most of them can change anything. A comparison cannot miss one.

use crate::base::Context;
use crate::base::schedule::Topics;
use quorum_core::Instant;
use quorum_core::copies::may_lose_partition;
use quorum_core::ids::{Incarnation, NodeNumber, Position};
use quorum_core::level::Level;
use quorum_core::membership::{Lease, PeerView, Role};
use quorum_net::comms::SMALL_CLUSTER_NODES_MAX;
use std::time::Duration;

/// Shortest interval between two announcements of the peers in a large cluster. After a network
/// outage, each peer changes in a turn of its own, and the parts that react visit all peers. That
/// would take quadratic time just when the leases must be renewed.
const PEERS_INTERVAL_MIN: Duration = Duration::from_millis(90);

/// The state of the node at the last comparison.
#[derive(Default)]
pub(super) struct NodeWatch {
    lease: Lease,
    standing: Option<Standing>,
    peers: Vec<PeerView>,
    levels: Vec<(NodeNumber, Level)>,
    connected: Vec<NodeNumber>,
    peers_pace: Pace,
    reports: Vec<(NodeNumber, Incarnation, u64)>,
}

#[derive(PartialEq, Eq)]
struct Standing {
    role: Role,
    acts: bool,
    runs: bool,
    /// Shows a lapse that began and ended between two comparisons.
    lease_lapsed_at: Instant,
    has_been_member: bool,
    has_left: bool,
    is_shut_out: bool,
    relies_on_rosters: bool,
    may_need_disks_soon: bool,
    may_lose_partition: bool,
}

impl NodeWatch {
    /// Announces what has changed since the last call.
    pub(super) fn announce_changes(&mut self, cx: &mut Context, at: Instant) {
        if self.lease.acts_until <= at {
            cx.lease_lapsed_at = cx.lease_lapsed_at.max(self.lease.acts_until);
        }
        let (node, lease) = (&cx.node, cx.node.lease());
        let standing = Some(Standing {
            role: node.role(at),
            acts: lease.acts(at),
            runs: lease.runs(at),
            lease_lapsed_at: cx.lease_lapsed_at,
            has_been_member: node.has_been_member(),
            has_left: node.has_left(),
            is_shut_out: cx.is_shut_out(),
            relies_on_rosters: node.relies_on_rosters(),
            may_need_disks_soon: node.may_need_disks_soon(at),
            may_lose_partition: may_lose_partition(node, at),
        });
        let have_peers_changed = self.should_announce_peers(cx, at);
        let reports = node.reports().iter();
        let reports = reports.map(|(node, report)| (*node, report.incarnation, report.number));
        cx.changed |= Topics::RENEWAL.only_if(replace(&mut self.lease, lease))
            | Topics::STANDING.only_if(replace(&mut self.standing, standing))
            | Topics::PEERS.only_if(have_peers_changed)
            | Topics::REPORTS.only_if(replace_all(&mut self.reports, reports))
            | Topics::FAULTS.only_if(cx.node_faults.take_changed())
            | Topics::CHANGES.only_if(cx.changes.take_changed());
    }

    fn should_announce_peers(&mut self, cx: &Context, at: Instant) -> bool {
        let node = &cx.node;
        let is_small = self.peers.len() < SMALL_CLUSTER_NODES_MAX;
        let interval = if is_small {
            Duration::ZERO
        } else {
            // The history allows for one heartbeat of delay when it dates a peer's restart.
            PEERS_INTERVAL_MIN.min(cx.times.heartbeat)
        };
        self.peers_pace.should_announce(at, interval, || {
            let peers = node.others().map(|mut view| {
                // The position advances with every change.
                view.applied = Position::START;
                view
            });
            replace_all(&mut self.peers, peers)
                | replace_all(&mut self.levels, node.reported_levels())
                | replace_all(&mut self.connected, node.connected_nodes())
        })
    }

    /// Returns when a delayed announcement is due, or when the lease expires, which changes the
    /// node's standing without any input.
    pub(super) fn next_deadline(&self) -> Option<Instant> {
        let (standing, lease) = (self.standing.as_ref()?, self.lease);
        let deadlines = [
            standing.acts.then_some(lease.acts_until),
            standing.runs.then_some(lease.runs_until),
            self.peers_pace.deadline(),
        ];
        deadlines.into_iter().flatten().min()
    }
}

/// Merges the changes that follow an announcement too closely into one later announcement.
#[derive(Default)]
struct Pace {
    is_delayed: bool,
    allowed_at: Instant,
}

impl Pace {
    /// Calls `has_changed` unless a change is already waiting for its announcement.
    fn should_announce(
        &mut self,
        at: Instant,
        interval: Duration,
        has_changed: impl FnOnce() -> bool,
    ) -> bool {
        if at < self.allowed_at {
            self.is_delayed = self.is_delayed || has_changed();
            return false;
        }
        let is_due = has_changed() | std::mem::take(&mut self.is_delayed);
        if is_due {
            self.allowed_at = at + interval;
        }
        is_due
    }

    fn deadline(&self) -> Option<Instant> {
        self.is_delayed.then_some(self.allowed_at)
    }
}

/// Stores `new`, and returns whether it differs from the old value.
fn replace<T: PartialEq>(known: &mut T, new: T) -> bool {
    let has_changed = *known != new;
    *known = new;
    has_changed
}

/// Like [`replace`], for a list. Allocates only if the list grows.
fn replace_all<T: PartialEq>(known: &mut Vec<T>, new: impl Iterator<Item = T>) -> bool {
    let (mut has_changed, mut count, before) = (false, 0, known.len());
    for one in new {
        match known.get_mut(count) {
            Some(old) => has_changed |= replace(old, one),
            None => known.push(one),
        }
        count += 1;
    }
    known.truncate(count);
    has_changed || count != before
}

#[cfg(test)]
mod tests {
    use super::{Duration, Instant, Pace};

    const INTERVAL: Duration = Duration::from_millis(90);

    fn at(ms: u64) -> Instant {
        Instant::ZERO + Duration::from_millis(ms)
    }

    #[test]
    fn a_burst_is_announced_at_its_start_and_once_more_after_the_interval() {
        let mut pace = Pace::default();
        assert!(pace.should_announce(at(0), INTERVAL, || true));
        assert!(!pace.should_announce(at(1), INTERVAL, || false));
        assert_eq!(pace.deadline(), None);

        assert!(!pace.should_announce(at(2), INTERVAL, || true));
        assert!(!pace.should_announce(at(3), INTERVAL, || panic!("a needless comparison")));
        assert_eq!(pace.deadline(), Some(at(90)));
        // A part may have seen the change, even if it has been undone since.
        assert!(pace.should_announce(at(90), INTERVAL, || false));
        assert_eq!(pace.deadline(), None);
        assert!(!pace.should_announce(at(200), INTERVAL, || false));
        assert!(pace.should_announce(at(201), INTERVAL, || true));
    }

    #[test]
    fn without_an_interval_nothing_is_delayed() {
        let mut pace = Pace::default();
        assert!((0..3).all(|_| pace.should_announce(at(5), Duration::ZERO, || true)));
    }
}
