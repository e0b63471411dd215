//! The planner's inputs other than the database: the owner's lease table and the nodes' reports.

use crate::ids::{Incarnation, Position};
use crate::migration::ObservedStep;
use crate::views::{Size, Views};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The cluster state as observed by the owner. It is never logged, so each new owner collects it
/// again.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Seen {
    /// The name of the node that owns the quorum disk.
    pub owner: String,
    /// The nodes by name, including the owner. A node without an entry is unreachable and may still
    /// run its groups.
    pub nodes: BTreeMap<String, ObservedNode>,
    /// The groups by name. A group has no entry if nothing has been reported about it.
    pub groups: BTreeMap<String, ObservedGroup>,
    /// Whether the whole cluster has just started, so that groups still wait for their preferred
    /// nodes.
    pub cold: bool,
}

/// The state of one node as observed by the owner.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct ObservedNode {
    /// The most recently seen incarnation of the node's service.
    pub life: Option<Incarnation>,
    /// Whether the node is a member.
    pub member: bool,
    /// How long the node has been a member without interruption.
    pub up_for: Duration,
    /// Whether every lease that the node could hold has expired, and its monitors have had time to
    /// stop everything that they run.
    pub end_is_over: bool,
    /// The networks on which the node is unreachable, each with a reason such as a missing link.
    pub faults: BTreeMap<String, String>,
    /// The memory and processors that the node has available for groups.
    pub size: Size,
    /// Whether the node's version is too old to support guests and sizes.
    pub predates_guests: bool,
}

/// The reported state of one group.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct ObservedGroup {
    /// The assignment that is online.
    pub online: Option<Position>,
    /// How long the group has been continuously online under its reported assignment.
    pub online_for: Duration,
    /// The assignment that has resources waiting to start or restart.
    pub pending: Option<Position>,
    /// The assignment that the node has stopped after being instructed to. A failure does not count
    /// as a stop.
    pub stopped: Option<Position>,
    /// The failure of an assignment whose resources have used up their restarts.
    pub failed: Option<ObservedFailure>,
    /// The nodes that currently cannot run the group, each with a reason such as a leftover mount.
    pub unable: BTreeMap<String, String>,
    /// The results of the group's migration steps.
    pub steps: Vec<ObservedStep>,
}

/// A group's failure as reported by its node.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct ObservedFailure {
    /// The assignment that has failed.
    pub assignment: Position,
    /// A description of which resource failed, and why.
    pub why: String,
    /// The name of the failed resource, if known.
    pub resource: Option<String>,
}

/// Wall-clock time, used for periods on the order of hours and never for ordering events.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct Clock {
    /// Milliseconds since 1970.
    pub wall_ms: u64,
    /// Local time in minutes since midnight, including daylight saving time.
    pub minute: u16,
}

impl Clock {
    /// Returns the local day of the week, where Monday is 0.
    ///
    /// The two fields determine the UTC offset only modulo one day. The offset is assumed to lie
    /// between -10:00 and +13:59, so the day is off by one in the zones UTC-11 and UTC+14.
    #[must_use]
    pub fn weekday(self) -> u8 {
        const MINUTES_PER_DAY: u64 = 24 * 60;
        const WEST_OFFSET_MINUTES_MAX: u64 = 10 * 60;
        // 1 January 1970 was a Thursday. A week is added to avoid underflow.
        let westmost = self.wall_ms / 60_000 + (3 + 7) * MINUTES_PER_DAY - WEST_OFFSET_MINUTES_MAX;
        let ahead = (u64::from(self.minute) + MINUTES_PER_DAY - westmost % MINUTES_PER_DAY)
            % MINUTES_PER_DAY;
        u8::try_from((westmost + ahead) / MINUTES_PER_DAY % 7).unwrap_or(0)
    }
}

/// Returns the groups whose reports are needed to determine the state of `group`: the group itself
/// and those that it waits for.
#[must_use]
pub fn needed_for(views: &Views, group: &str) -> BTreeSet<String> {
    let mut needed = BTreeSet::from([group.to_owned()]);
    let mut visited = BTreeSet::new();
    let after = views
        .configured_group(group)
        .into_iter()
        .flat_map(|one| &one.after);
    let mut open: Vec<&str> = after.map(String::as_str).chain([group]).collect();
    while let Some(name) = open.pop() {
        if let Some(one) = views
            .configured_group(name)
            .filter(|_| visited.insert(name))
        {
            needed.extend(views.members_of(name).map(|member| member.name.clone()));
            open.extend(one.requirements().map(String::as_str));
        }
    }
    needed
}

impl Seen {
    /// Returns whether `node` is a member.
    #[must_use]
    pub fn is_member(&self, node: &str) -> bool {
        self.nodes.get(node).is_some_and(|seen| seen.member)
    }

    /// Returns whether `node` is a member and reports that the group has left something behind
    /// there. Such a node has seen the group's release and will not start the group again. Other
    /// members give no such guarantee.
    #[must_use]
    pub fn is_stuck(&self, group: &str, node: &str) -> bool {
        let seen = self.groups.get(group);
        self.is_member(node) && seen.is_some_and(|seen| seen.unable.contains_key(node))
    }

    /// Returns whether `node` is guaranteed not to be running anything any more.
    #[must_use]
    pub fn is_certainly_stopped(&self, node: &str) -> bool {
        let over = |seen: &ObservedNode| !seen.member && seen.end_is_over;
        self.nodes.get(node).is_some_and(over)
    }
}
