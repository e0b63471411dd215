//! Memory and processor capacity. A node gets only the groups that fit. A migrating guest uses
//! capacity on both its source and its target.

use super::board::Board;
use super::{Facts, Obstacle};
use crate::views::{Group, Node, Size, Views, memory_text};

impl Facts {
    /// Returns the node's capacity for groups, as set by an operator or else as reported by it.
    #[must_use]
    pub fn capacity(&self, node: &Node) -> Size {
        capacity_given(self.nodes.get(&node.name).map(|one| one.size), node)
    }
}

pub(crate) fn capacity_given(reported: Option<Size>, node: &Node) -> Size {
    let reported = reported.unwrap_or_default();
    let or = |set: u64, reported| if set == 0 { reported } else { set };
    Size {
        memory: or(node.size.memory, reported.memory),
        processors: or(node.size.processors, reported.processors),
    }
}

/// Returns the capacity that groups use on this node.
#[must_use]
pub fn used_capacity(views: &Views, node: &str) -> Size {
    views.index.load(node).size
}

/// Returns whether the group already uses capacity on `node`.
pub(super) fn uses_capacity(group: &Group, node: &str) -> bool {
    group.node() == Some(node) || group.migration_copy_node() == Some(node)
}

/// Returns the share of `all` memory that `taken` and `added` use together, in millionths, or zero
/// if `added` has no memory.
pub(super) fn utilisation(added: Size, taken: Size, all: Size) -> u64 {
    if added.memory == 0 {
        return 0;
    }
    taken.plus(added).memory.saturating_mul(1_000_000) / all.memory.max(1)
}

impl Board<'_> {
    /// Returns the capacity that other groups use or have reserved on `node`, including this
    /// round's decisions.
    pub(super) fn taken_by_others(&self, group: &Group, node: &str) -> Size {
        let taken = self
            .load(node)
            .size
            .plus(self.reserved_against(group, node));
        if uses_capacity(group, node) {
            return taken.minus(group.size);
        }
        taken
    }

    /// Returns an obstacle if the group does not fit on `node`. A group is never moved off its
    /// current node for lack of capacity, but once released it yields to a higher priority.
    pub(super) fn capacity_obstacle(&self, group: &Group, node: &Node) -> Option<Obstacle> {
        let yields = || {
            group.is_released()
                && self.has_reservation(&node.name, self.views.priorities.of(group) + 1)
        };
        if group.size == Size::default() || group.node() == Some(&node.name) && !yields() {
            return None;
        }
        self.describe_shortfall(group, group.size, node)
            .map(Obstacle::NoRoom)
    }

    /// Describes the capacity that the node lacks, if it cannot provide `need` on top of what the
    /// other groups use.
    pub(super) fn describe_shortfall(
        &self,
        group: &Group,
        need: Size,
        node: &Node,
    ) -> Option<String> {
        let all = self.seen.capacity(node);
        let free = all.minus(self.taken_by_others(group, &node.name));
        if all.memory > 0 && need.memory > free.memory {
            let (free, need) = (memory_text(free.memory), memory_text(need.memory));
            return Some(format!("{free} of memory free, {need} needed"));
        }
        let (free, need) = (free.processors, need.processors);
        (all.processors > 0 && need > free)
            .then(|| format!("{free} processors free, {need} needed"))
    }

    /// Returns the node's memory utilisation with this group added, in millionths, or zero if the
    /// group declares no memory.
    pub(super) fn memory_utilisation(&self, group: &Group, node: &Node) -> u64 {
        if group.size.memory == 0 {
            return 0;
        }
        utilisation(
            group.size,
            self.taken_by_others(group, &node.name),
            self.seen.capacity(node),
        )
    }

    /// Returns the paused nodes from which a lost group was moved. They take the group back if no
    /// other node has capacity.
    pub(super) fn fallback_nodes(&self, group: &Group) -> impl Iterator<Item = &str> {
        let is_lost = group.node().is_some_and(|node| !self.seen.is_member(node));
        let needs_one = is_lost && group.size != Size::default();
        let nodes = self.views.nodes.keys().filter(move |_| needs_one);
        let nodes: Vec<&str> = nodes
            .map(String::as_str)
            .filter(|node| group.was_moved_from(node))
            .collect();
        nodes.into_iter()
    }
}
