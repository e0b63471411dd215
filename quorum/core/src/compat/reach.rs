//! The released interface of [`crate::reach`], which takes [`NodeState`] and [`Seen`].

use super::network_map;
use crate::Instant;
use crate::ids::NodeNumber;
use crate::node::internal::NodeReport;
use crate::node::{Interface, NodeState};
use crate::placement::{Facts, Seen};
use crate::reach::{Outcome, add_unanswered, internal};
use crate::views::{Network, Node, Views};
use std::collections::BTreeMap;

type States = BTreeMap<NodeNumber, NodeState>;

fn without_groups(states: &States) -> BTreeMap<NodeNumber, NodeReport> {
    let convert = |state: &NodeState| NodeReport {
        findings: network_map::decode(&state.networks),
        ..NodeReport::new(state.life, state.number)
    };
    states
        .iter()
        .map(|(node, state)| (*node, convert(state)))
        .collect()
}

/// Returns the states that the current incarnations of the members have reported.
#[must_use]
pub fn member_states<'a>(
    views: &'a Views,
    states: &'a States,
    seen: &Seen,
) -> Vec<(&'a Node, &'a NodeState)> {
    let current = views.nodes.values().filter_map(|node| {
        let state = states.get(&node.number)?;
        (seen.nodes.get(&node.name)?.life == Some(state.life)).then_some((node, state))
    });
    current.collect()
}

/// Adds to the planner's input which members get no replies, and which members confirm that.
pub fn observe(views: &Views, states: &States, seen: &mut Seen) {
    let mut facts = Facts::from(&*seen);
    add_unanswered(views, &without_groups(states), &mut facts, &|_| None);
    let nodes = facts.nodes.into_iter();
    seen.nodes = nodes.map(|(name, node)| (name, node.into())).collect();
}

/// Turns one node's probe results into its reports.
#[derive(Clone, Debug, Default)]
pub struct Tracker(internal::Tracker);

impl Tracker {
    /// Starts a round, and returns the networks to probe.
    pub fn start_round(&mut self, views: &Views, states: &States) -> Vec<Network> {
        self.0.start_round(views, &without_groups(states))
    }

    /// Records the outcome of the current round for one network.
    pub fn record(&mut self, now: Instant, network: &str, outcome: Outcome) {
        self.0.record(now, network, outcome);
    }

    /// Returns whether this node reports the loss of the network's references.
    #[must_use]
    pub fn has_lost(&self, network: &str) -> bool {
        self.0.has_lost(network)
    }

    /// Returns the reports as entries for [`NodeState::networks`].
    pub fn entries(&self) -> impl Iterator<Item = (String, Interface)> {
        let reports = self.0.reports().into_iter();
        reports.map(|(network, reach)| reach.entry(&network))
    }
}
