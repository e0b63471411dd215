//! What the planner is told beside the database: the owner's book, and what the nodes have reported.

use crate::guest::Notice;
use crate::ids::{Life, Position};
use crate::migration::StepSeen;
use crate::views::{Size, Views};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// What the owner has seen. None of it is ever logged; each new owner gathers it anew.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Seen {
    /// The node that owns the quorum disk, by name.
    pub owner: String,
    /// The nodes, by name, the owner among them. A node that is missing is not heard, and may run what it ran.
    pub nodes: BTreeMap<String, NodeSeen>,
    /// The groups, by name. Of a group that is missing nothing has been reported.
    pub groups: BTreeMap<String, GroupSeen>,
    /// The whole cluster has just started, and its groups still wait for the nodes that they prefer.
    pub cold: bool,
}

/// What the owner has seen of one node.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct NodeSeen {
    /// The start of its service that is heard, or was heard last.
    pub life: Option<Life>,
    /// It is a member.
    pub member: bool,
    /// It has been a member for so long, without a break.
    pub up_for: Duration,
    /// Every lease that it can have is over, and the time in which its monitors silence what they run is over too.
    pub end_is_over: bool,
    /// The networks in which nobody reaches it, each with the reason: a missing link, for example.
    pub faults: BTreeMap<String, String>,
    /// The memory and the processors that it has for groups.
    pub size: Size,
    /// Its version knows neither guests nor sizes.
    pub predates_guests: bool,
}

impl NodeSeen {
    /// The entry of `faults` for the connection that carries changes. No network has this name.
    const CHANGES: &str = "(changes)";

    /// Records that the node answers heartbeats but receives no changes.
    pub(crate) fn set_lagging(&mut self) {
        let why = "it receives no changes".to_owned();
        self.faults.insert(Self::CHANGES.to_owned(), why);
    }

    pub(crate) fn is_lagging(&self) -> bool {
        self.faults.contains_key(Self::CHANGES)
    }
}

/// What has been reported of one group.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct GroupSeen {
    /// This assignment is online.
    pub online: Option<Position>,
    /// It has been that for so long, without a break.
    pub online_for: Duration,
    /// Something of this assignment has yet to start, or to start again.
    pub pending: Option<Position>,
    /// This assignment was stopped by a node that had applied its release. A failure is not such a report.
    pub stopped: Option<Position>,
    /// This assignment has failed: its resources have used up their restarts.
    pub failed: Option<FailureSeen>,
    /// The nodes that say that they cannot run it now, each with its reason: a mount that is left over, for example.
    pub unable: BTreeMap<String, String>,
    /// The verdicts of the steps of its migrations.
    pub steps: Vec<StepSeen>,
}

/// A failure, as its node reports it.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct FailureSeen {
    /// The assignment that has failed.
    pub assignment: Position,
    /// Which resource, and why.
    pub why: String,
    /// The resource, if it is known by its name.
    pub resource: Option<String>,
}

/// The time of day, for periods of hours. Nothing is ordered by it.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct Clock {
    /// Milliseconds since 1970.
    pub wall_ms: u64,
    /// What a clock on the wall shows, in minutes since midnight: local time, summer time and all.
    pub minute: u16,
}

impl Clock {
    /// The local day of the week, counted from Monday as 0.
    ///
    /// The two fields give the offset from UTC only up to a whole day. It is taken to lie between
    /// -10:00 and +13:59, so the day is off by one in the zones UTC-11 and UTC+14.
    #[must_use]
    pub fn weekday(self) -> u8 {
        const DAY: u64 = 24 * 60;
        const WEST_MAX: u64 = 10 * 60;
        // 1 January 1970 was a Thursday; a week is added so that nothing falls below zero.
        let westmost = self.wall_ms / 60_000 + (3 + 7) * DAY - WEST_MAX;
        let ahead = (u64::from(self.minute) + DAY - westmost % DAY) % DAY;
        u8::try_from((westmost + ahead) / DAY % 7).unwrap_or(0)
    }
}

/// The groups of which something must have been seen to say how this one stands: itself, and those that it waits for.
#[must_use]
pub fn needed_for(views: &Views, group: &str) -> BTreeSet<String> {
    let before = views.groups.get(group).into_iter();
    let before = before.flat_map(|group| group.after.iter().cloned());
    before.chain([group.to_owned()]).collect()
}

impl Seen {
    /// Is it a member?
    #[must_use]
    pub fn is_member(&self, node: &str) -> bool {
        self.nodes.get(node).is_some_and(|seen| seen.member)
    }

    /// Does this member say that something of the group is left over there? It has heard of the release then, and starts the
    /// group no more. Of any other member nobody can say what it will start next.
    #[must_use]
    pub fn is_stuck(&self, group: &str, node: &str) -> bool {
        let seen = self.groups.get(group);
        self.is_member(node) && seen.is_some_and(|seen| seen.unable.contains_key(node))
    }

    /// The nodes that report this of the group's guest, each with its text. Lost nodes do not
    /// count.
    #[must_use]
    pub fn notices(&self, notice: Notice, group: &str) -> Vec<(&str, &str)> {
        let seen = self.groups.get(&notice.key(group)).into_iter();
        let all = seen.flat_map(|seen| &seen.unable);
        let all = all.filter(|(node, _)| !self.is_over(node));
        all.map(|(node, text)| (node.as_str(), text.as_str()))
            .collect()
    }

    /// Can it run nothing any more, whatever it ran?
    #[must_use]
    pub fn is_over(&self, node: &str) -> bool {
        let over = |seen: &NodeSeen| !seen.member && seen.end_is_over;
        self.nodes.get(node).is_some_and(over)
    }
}
