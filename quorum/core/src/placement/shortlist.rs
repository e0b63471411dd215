//! Answers questions about a group and all nodes without applying every rule to every node.
//!
//! A status asks them for each group, which makes half a million pairs in the largest cluster.
//! Debug builds compare each result with the plain computation.

use super::board::Board;
use super::candidates::Rank;
use super::capacity::{uses_capacity, utilisation};
use super::{Guards, Obstacle};
use crate::views::{Group, Node, Size};
use smol_str::SmolStr;
use std::cmp::Reverse;
use std::collections::BinaryHeap;

/// The facts about a node that are the same for all groups.
pub(super) struct NodeSummary {
    name: SmolStr,
    /// Whether only a group's own restrictions or its size can keep it off the node.
    is_open: bool,
    capacity: Size,
    /// The capacity in use, including this round's decisions but no reservations.
    taken: Size,
    groups: usize,
}

impl NodeSummary {
    fn has_room_for(&self, size: Size) -> bool {
        let (all, free) = (self.capacity, self.capacity.minus(self.taken));
        (all.memory == 0 || size.memory <= free.memory)
            && (all.processors == 0 || size.processors <= free.processors)
    }
}

impl<'a> Board<'a> {
    /// Returns the first of `ranked_candidates`. Takes the nodes in the order of a lower bound of
    /// their rank, and stops when no other node can be better.
    pub(super) fn best_candidate(&self, group: &Group) -> Option<&'a Node> {
        let rank_all = || self.ranked_candidates(group).first().copied();
        if self.guards != Guards::ALL_ON || self.is_assigned_in_round(group) {
            return rank_all();
        }
        let origin = self.origin_number(group);
        let nodes = Vec::from_iter(self.summaries());
        let bounds = nodes.iter().map(|(node, one)| {
            // The node's totals may include the group itself.
            let (taken, others) = if uses_capacity(group, &node.name) {
                (Size::default(), 0)
            } else {
                (one.taken, one.groups)
            };
            let fullness = utilisation(group.size, taken, one.capacity);
            Rank::without_penalties(group, node, origin, fullness, others)
        });
        let mut bounds: BinaryHeap<_> = bounds.zip(0_usize..).map(Reverse).collect();
        let mut best: Option<(Rank, &Node)> = None;
        while let Some(Reverse((bound, index))) = bounds.pop()
            && best.as_ref().is_none_or(|(best, _)| bound < *best)
        {
            let (node, _) = nodes[index];
            if self.obstacle(group, node).is_none() {
                let rank = self.rank(group, node);
                if best.as_ref().is_none_or(|(best, _)| rank < *best) {
                    best = Some((rank, node));
                }
            }
        }
        let best = best.map(|(_, node)| node).or_else(rank_all);
        debug_assert_eq!(best, rank_all());
        best
    }

    /// Returns the nodes that cannot run the group, each with the reason. For a bound instance,
    /// only its own node counts. The board must have made no decisions.
    pub(super) fn obstacles(&self, group: &Group) -> Vec<(String, Obstacle)> {
        let (is_unrestricted, bound) = (self.is_unrestricted(group), group.bound_node());
        let nodes = self
            .summaries()
            .filter(|(node, _)| bound.is_none_or(|own| own == node.name));
        let obstacles = nodes.filter_map(|(node, one)| {
            if is_unrestricted && one.is_open && one.has_room_for(group.size) {
                debug_assert_eq!(self.obstacle(group, node), None);
                return None;
            }
            Some((node.name.clone(), self.obstacle(group, node)?))
        });
        obstacles.collect()
    }

    /// Returns whether the group can run on any open node that has room.
    fn is_unrestricted(&self, group: &Group) -> bool {
        let seen = self.seen.groups.get(&group.name);
        group.only.is_empty()
            && group.instances.is_none()
            && group.copies.is_none()
            && crate::followed::unstored(group).next().is_none()
            && group.standby_of.is_none()
            && group.fencing_method.is_none()
            && group.requirements().next().is_none()
            && group.adoption_node().is_none()
            && !group.is_on_quorum_disk()
            && !group.may_be_blocked_by_stray()
            && seen.is_none_or(|seen| seen.unable.is_empty())
    }

    fn summaries(&self) -> impl Iterator<Item = (&'a Node, &NodeSummary)> {
        let nodes = self.views.nodes.values();
        let summarize = || nodes.clone().map(|node| self.summarize(node)).collect();
        let summaries = self.summaries.get_or_init(summarize);
        nodes.zip(summaries)
    }

    /// Updates the summary of a node whose load has changed.
    pub(super) fn refresh_summary(&mut self, name: &str) {
        let (taken, groups) = (self.load(name).size, self.count_groups_on(name));
        if let Some(all) = self.summaries.get_mut()
            && let Ok(index) = all.binary_search_by_key(&name, |one| one.name.as_str())
        {
            (all[index].taken, all[index].groups) = (taken, groups);
        }
    }

    fn summarize(&self, node: &Node) -> NodeSummary {
        let name = node.name.as_str();
        let observed = self.seen.nodes.get(name);
        NodeSummary {
            name: name.into(),
            is_open: observed.is_some_and(|one| one.member && one.faults.is_empty())
                && !super::agenda::is_disturbed(self.views, self.seen, name),
            capacity: self.seen.capacity(node),
            taken: self.load(name).size,
            groups: self.count_groups_on(name),
        }
    }
}
