//! Keeps groups on nodes that reach the references of their networks.
//!
//! Reach is compared, never required. A node's loss is an obstacle only while a node that could
//! run the group instead [confirms](crate::reach) it, so it never leaves a group without a node.

use super::board::{Board, MOVES_PERIOD};
use super::{Facts, NodeFacts, Obstacle, Order};
use crate::database::Effect;
use crate::reach::probed_networks;
use crate::views::{Group, Network, Node, Resource, Views, key};

impl NodeFacts {
    /// Records that the node gets no replies from the network's references, and which nodes
    /// confirm that the fault is its own.
    pub(crate) fn set_unanswered(&mut self, network: &str, confirmers: &[&str]) {
        let confirmers = confirmers.iter().map(|&name| name.to_owned()).collect();
        self.faults
            .unanswered
            .insert(network.to_owned(), confirmers);
    }

    /// Returns the confirming nodes, or `None` unless the node's probes go unanswered.
    pub(super) fn unanswered(&self, network: &str) -> Option<&[String]> {
        Some(self.faults.unanswered.get(network)?)
    }
}

impl Group {
    /// Returns the networks whose references the group's node should reach.
    pub(crate) fn networks_to_reach<'a>(
        &self,
        views: &'a Views,
    ) -> impl Iterator<Item = &'a Network> {
        probed_networks(views).filter(|network| {
            let mut addresses = self.resources.values().filter_map(Resource::address);
            self.reaches.contains(&network.name)
                || addresses.any(|address| network.prefix.has(address))
        })
    }
}

/// Simulates the loss of a network's references on one node, or on all.
pub(super) fn simulate_loss(views: &Views, seen: &mut Facts, network: &str, only: Option<&str>) {
    // `can_take_over` ignores those of these nodes that get no replies themselves.
    let confirmers: Vec<&str> = views.nodes.keys().map(String::as_str).collect();
    for (name, node) in &mut seen.nodes {
        match only {
            None => node.set_unanswered(network, &[]),
            Some(only) if only == name => node.set_unanswered(network, &confirmers),
            Some(_) => {}
        }
    }
}

impl Board<'_> {
    /// Returns an obstacle if `node` has lost a network that another eligible node reaches.
    pub(super) fn reach_obstacle(&self, group: &Group, node: &Node) -> Option<Obstacle> {
        let observed = self.node_without_replies(node)?;
        group.networks_to_reach(self.views).find_map(|network| {
            let mut confirmers = observed.unanswered(&network.name)?.iter();
            let has_alternative = confirmers.any(|name| self.can_take_over(group, name));
            has_alternative.then(|| Obstacle::NoReference(network.name.clone()))
        })
    }

    /// Returns whether the node's probes go unanswered in any of the group's networks.
    pub(super) fn lacks_replies(&self, group: &Group, node: &Node) -> bool {
        self.node_without_replies(node).is_some_and(|observed| {
            let mut networks = group.networks_to_reach(self.views);
            networks.any(|network| observed.unanswered(&network.name).is_some())
        })
    }

    /// Returns whether another node confirms that `node` has lost one of the group's networks.
    pub(super) fn has_lost_network_alone(&self, group: &Group, node: &Node) -> bool {
        self.node_without_replies(node).is_some_and(|observed| {
            let networks = group.networks_to_reach(self.views);
            let mut confirmers = networks.filter_map(|one| observed.unanswered(&one.name));
            confirmers.any(|nodes| !nodes.is_empty())
        })
    }

    fn node_without_replies(&self, node: &Node) -> Option<&NodeFacts> {
        self.seen
            .nodes
            .get(&node.name)
            .filter(|observed| !observed.faults.unanswered.is_empty())
    }

    fn can_take_over(&self, group: &Group, name: &str) -> bool {
        self.views.nodes.get(name).is_some_and(|node| {
            // The first condition also keeps `obstacle` from recursing any further.
            !self.lacks_replies(group, node)
                && !self.has_failed_on(group, node)
                && self.obstacle(group, node).is_none()
        })
    }

    /// Returns whether the group stays despite `obstacle`, because it has moved too often.
    pub(super) fn tolerates(&self, group: &Group, obstacle: &Obstacle) -> bool {
        matches!(obstacle, Obstacle::NoReference(_)) && self.reached_move_limit(group)
    }

    /// Counts the move that `order` begins towards `moves_max`, if its cause is a lost reference.
    pub(super) fn count_move_for_reach(
        &self,
        group: &Group,
        from: &Node,
        mut order: Order,
    ) -> Order {
        if matches!(self.obstacle(group, from), Some(Obstacle::NoReference(_))) {
            let moves = self.append_current_timestamp(&group.moves, MOVES_PERIOD);
            order.effects.push(Effect::Set(
                key(&["groups", &group.name, "moves"]),
                moves.into(),
            ));
        }
        order
    }
}
