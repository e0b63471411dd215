//! Memory and processors: a node gets no more than fits. The copy of a migrating guest counts on its target, too.

use super::board::Board;
use super::{Obstacle, Seen};
use crate::views::{Group, Node, Size, Views, memory_text};

/// What groups may take on this node: what an operator has set, or else what the node has reported.
#[must_use]
pub fn capacity(seen: &Seen, node: &Node) -> Size {
    let reported = seen.nodes.get(&node.name).map(|seen| seen.size);
    let reported = reported.unwrap_or_default();
    let or = |set: u64, reported| if set == 0 { reported } else { set };
    Size {
        memory: or(node.size.memory, reported.memory),
        processors: or(node.size.processors, reported.processors),
    }
}

/// What groups take on this node.
#[must_use]
pub fn taken(views: &Views, node: &str) -> Size {
    views.index.load(node).size
}

/// Whether the group takes room there already.
pub(super) fn takes_room(group: &Group, node: &str) -> bool {
    group.node() == Some(node) || group.copy_on() == Some(node)
}

impl Board<'_> {
    /// What is taken there by groups other than this one, orders of this round included.
    fn taken_by_others(&self, group: &Group, node: &str) -> Size {
        let taken = self.load(node).size;
        if takes_room(group, node) {
            return taken.minus(group.size);
        }
        taken
    }

    /// A group is never sent away from its own node for lack of room.
    pub(super) fn room_obstacle(&self, group: &Group, node: &Node) -> Option<Obstacle> {
        if group.size == Size::default() || group.node() == Some(&node.name) {
            return None;
        }
        self.lack(group, group.size, node).map(Obstacle::NoRoom)
    }

    /// What the node lacks, if `need` does not fit beside the other groups.
    pub(super) fn lack(&self, group: &Group, need: Size, node: &Node) -> Option<String> {
        let all = capacity(self.seen, node);
        let free = all.minus(self.taken_by_others(group, &node.name));
        if all.memory > 0 && need.memory > free.memory {
            let (free, need) = (memory_text(free.memory), memory_text(need.memory));
            return Some(format!("{free} of memory free, and {need} needed"));
        }
        let (free, need) = (free.processors, need.processors);
        (all.processors > 0 && need > free)
            .then(|| format!("{free} processors free, and {need} needed"))
    }

    /// How full its memory would be with this group, in millionths. Zero for a group without memory.
    pub(super) fn fullness(&self, group: &Group, node: &Node) -> u64 {
        if group.size.memory == 0 {
            return 0;
        }
        let taken = self.taken_by_others(group, &node.name).plus(group.size);
        taken.memory.saturating_mul(1_000_000) / capacity(self.seen, node).memory.max(1)
    }

    /// The paused nodes that a lost group has come from: they take it back when no other node has room.
    pub(super) fn refuges(&self, group: &Group) -> impl Iterator<Item = &str> {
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
