//! Keeps the last unpatched node that could run a group until that group has proved the patch.
//!
//! A node is *patched* once it has returned from its turn. An idle node looks healthy whatever the
//! command has broken, so only a group that runs there shows whether the roll may go on.

use super::Coordinator;
use super::Fault;
use crate::placement::Obstacle;
use crate::placement::board::Board;
use crate::placement::group::STABLE_AFTER;
use crate::views::roll::Turn;
use crate::views::{Group, Node, Views, allows_node};
use std::collections::BTreeSet;
use std::time::Duration;

/// Returns how long a group must be online before the open roll cannot have to wait for it.
pub(crate) fn longest_wait_for_group(views: &Views) -> Duration {
    let seconds = views.open_roll().map_or(0, |roll| roll.spec.group_settle_s);
    STABLE_AFTER.max(Duration::from_secs(seconds.into()))
}

impl Coordinator<'_> {
    /// Returns the groups that have to run longer on patched nodes before `node` may be taken.
    pub(super) fn settling_groups(&self, node: &Node) -> Vec<Fault> {
        let (board, seconds) = (self.board, self.roll.spec.group_settle_s);
        // An instance that runs through its node's turn stays at rest, and so off the agenda.
        let parents = board.views.parents.values().filter(|one| one.keeps_running);
        let kept = parents.flat_map(|parent| board.views.instances_of(&parent.name));
        let waiting = board.groups().chain(kept).filter(|group| {
            board.is_new_on_patched_node(group, Duration::from_secs(seconds.into()))
                && !self.roll.excuses(&group.name)
                && board.is_last_refuge(group, node)
        });
        let names = BTreeSet::from_iter(waiting.map(|group| &group.name));
        let faults = names.into_iter().map(|group| Fault::GroupSettling {
            group: group.clone(),
            seconds,
        });
        faults.collect()
    }
}

impl Board<'_> {
    fn is_new_on_patched_node(&self, group: &Group, period: Duration) -> bool {
        let node = group.node().and_then(|name| self.views.nodes.get(name));
        let turn = node.and_then(|node| node.turn.as_ref());
        let Some(turn) = turn.filter(|turn| turn.is_patched() && self.should_run(group)) else {
            return false;
        };
        let report = self.seen.groups.get(&group.name);
        let is_just_patched = turn.since_ms.is_some_and(|at| self.is_recent(at, period));
        report.is_some_and(|report| report.online_for < period)
            || group.keeps_running && is_just_patched
    }

    /// Returns whether `node` might run the group, and no other unpatched node is known to.
    fn is_last_refuge(&self, group: &Group, node: &Node) -> bool {
        let mut others = self.views.nodes.values().filter(|other| {
            other.name != node.name && other.turn.as_ref().is_none_or(Turn::is_unpatched)
        });
        self.counterpart_on(group, node).is_some()
            && !others.any(|other| {
                let counterpart = self.counterpart_on(group, other);
                counterpart.is_some_and(|one| self.could_serve_on(one, other))
            })
    }

    /// Returns what would do the group's work on `node`: the group itself, or that node's instance.
    fn counterpart_on<'g>(&'g self, group: &'g Group, node: &Node) -> Option<&'g Group> {
        let counterpart = match group.bound_node() {
            Some(_) => self.views.instance_on(group.parent()?, &node.name)?,
            None => group,
        };
        (counterpart.wanted && allows_node(&counterpart.only, &node.name)).then_some(counterpart)
    }

    fn could_serve_on(&self, group: &Group, node: &Node) -> bool {
        if group.bound_node().is_some() {
            return group.node().is_some() && group.failed.is_none();
        }
        !node.paused
            && self
                .lasting_obstacle(group, node)
                .is_none_or(|why| matches!(why, Obstacle::HasInstance(_)))
    }
}
