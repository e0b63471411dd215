//! Lets a group wait for its silent node, which may only be stunned or briefly cut off.
//!
//! The wait adds nothing to safety, and changes no lease: the node freezes the group as always, and
//! thaws it if it gets a new lease while the group is still assigned to it.
//!
//! Invariants:
//! * Only an automatic failover waits. A group that is stopped, moved, drained or released does not.
//! * The wait runs alongside the lease and the fencing wait, and ends once the node cannot return.
//! * A node's recent silences share one budget, so that a flapping node loses its groups.

use super::board::Board;
use super::{Clock, Facts, Wait};
use crate::fencing::capabilities;
use crate::views::{Assignment, Group, Node, Views};
use std::time::Duration;

/// The least tolerance for nodes that are probably behind a silent switch.
const PARTITION_TOLERANCE: Duration = Duration::from_secs(10);

/// Maximum number of hiccups on record for one node.
pub(crate) const HICCUPS_MAX: usize = 16;

/// How many tolerances the silences of one period may add up to.
const BUDGET_TOLERANCES: u32 = 3;
/// The budget's period, in tolerances and at least.
const PERIOD_TOLERANCES: u32 = 30;
const PERIOD_MIN: Duration = Duration::from_mins(5);

/// Returns what the node's earlier silences have left of the budget.
fn budget_left(node: &Node, tolerance: Duration, clock: Clock) -> Duration {
    let period = PERIOD_MIN.max(tolerance * PERIOD_TOLERANCES);
    let recent = node
        .hiccups
        .iter()
        .filter(|one| one.is_within(period, clock.wall_ms));
    // A full record may have dropped any number of silences.
    if recent.clone().count() >= HICCUPS_MAX {
        return Duration::ZERO;
    }
    let spent = recent.map(|one| tolerance.min(Duration::from_secs(one.seconds.into())));
    (tolerance * BUDGET_TOLERANCES).saturating_sub(spent.sum())
}

/// Returns how much of `tolerance` is left for a silent node, or `None` if nothing is.
fn time_left(
    views: &Views,
    seen: &Facts,
    clock: Clock,
    node: &Node,
    tolerance: Duration,
) -> Option<Duration> {
    let observed = seen.nodes.get(&node.name).filter(|one| !one.member)?;
    if node.leaving || node.evicted || capabilities::is_proven_off(views, node) {
        return None;
    }
    let least = observed
        .faults
        .is_partitioned
        .then_some(PARTITION_TOLERANCE);
    let tolerance = tolerance.max(least.unwrap_or_default());
    let tolerance = tolerance.min(budget_left(node, tolerance, clock));
    Some(tolerance.saturating_sub(observed.faults.silent_for?)).filter(|left| !left.is_zero())
}

/// Returns how much longer the group waits for its silent node.
pub(crate) fn tolerance_left(
    views: &Views,
    seen: &Facts,
    clock: Clock,
    group: &Group,
) -> Option<Duration> {
    let present = group.assignment.as_ref()?;
    let must_leave = present.released || group.freed == Some(present.at);
    let stops = !group.wanted || group.deleting || views.cluster.stopped;
    if must_leave || stops || group.is_on_quorum_disk() {
        return None;
    }
    let node = views.nodes.get(&present.node)?;
    if node.paused && !node.keeps {
        return None;
    }
    time_left(views, seen, clock, node, views.tolerance_of(group))
}

impl Board<'_> {
    /// Returns whether the group has certainly stopped on its lost node, and no longer waits for
    /// that node.
    pub(super) fn has_given_up_node(&self, group: &Group, present: &Assignment) -> bool {
        self.has_certainly_stopped(group, present)
            && tolerance_left(self.views, self.seen, self.clock, group).is_none()
    }

    /// Returns whether no group has given up on the silent node, which then does not count as lost.
    pub(super) fn tolerates_silence(&self, node: &Node) -> bool {
        let groups = self.views.groups_on(&node.name);
        let mut movable = groups.filter(|one| one.bound_node().is_none()).peekable();
        if movable.peek().is_some() {
            return movable
                .all(|group| tolerance_left(self.views, self.seen, self.clock, group).is_some());
        }
        let tolerance = self.views.cluster.patience.tolerance().unwrap_or_default();
        time_left(self.views, self.seen, self.clock, node, tolerance).is_some()
    }

    pub(super) fn waits_for_return(&self, group: &Group) -> Option<Wait> {
        let left =
            tolerance_left(self.views, self.seen, self.clock, group).filter(|_| !group.held)?;
        Some(Wait::Return {
            node: group.node()?.to_owned(),
            seconds_left: left.as_secs() + u64::from(left.subsec_nanos() > 0),
        })
    }
}
