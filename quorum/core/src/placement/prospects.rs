//! Predicts for a node what the planner would do if one of its groups failed, so that the node
//! knows whether another restart is the best choice.

use super::board::Board;
use super::{Clock, Facts, Guards};
use crate::database::Database;
use crate::views::{Group, TOLERANCE_MAX_S};
use std::time::Duration;

/// How long a node may be unreachable from here before the log must record its loss. After that,
/// only the link between the two is broken.
const UNLOGGED_SILENCE_MAX: Duration = Duration::from_secs(TOLERANCE_MAX_S as u64 + 60);

/// What the rest of the cluster means for a failure of one group.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Prospects {
    /// A group that this one needs, and that is not online.
    pub(crate) missing: Option<String>,
    /// Whether the group is arriving from a node that could take it back.
    pub(crate) can_return: bool,
    /// Whether another node would get the group.
    pub(crate) can_move: bool,
}

/// Returns the prospects of assigned groups, in their order.
pub(crate) fn prospects(
    database: &Database,
    seen: &Facts,
    clock: Clock,
    groups: &[&Group],
) -> Vec<Prospects> {
    let board = Board::new(database, seen, database.position(), clock, Guards::ALL_ON);
    let of_group = |group: &&Group| {
        let home = board.node_before_move(group);
        Prospects {
            missing: board.missing_requirement(group).cloned(),
            can_return: home.is_some_and(|home| Some(home.name.as_str()) != group.node()),
            can_move: board.can_move_after_failure(group),
        }
    };
    groups.iter().map(of_group).collect()
}

impl Board<'_> {
    fn missing_requirement<'g>(&self, group: &'g Group) -> Option<&'g String> {
        let is_down = |name: &&String| {
            let mut members = self.views.members_of(name);
            !members.any(|one| self.is_serving(one) || self.is_only_unreachable(one))
        };
        let mut anywhere = group.needs.iter().chain(&group.restart_with);
        anywhere
            .find(is_down)
            .or_else(|| self.missing_instance(group, group.node()?))
    }

    /// Returns whether the group's node is a member that this node cannot reach.
    fn is_only_unreachable(&self, group: &Group) -> bool {
        let node = group.node().and_then(|name| self.views.nodes.get(name));
        let node = node.filter(|node| node.incarnation.is_some());
        let observed = node.and_then(|node| self.seen.nodes.get(&node.name));
        observed.is_some_and(|one| !one.member && one.up_for > UNLOGGED_SILENCE_MAX)
    }
}
