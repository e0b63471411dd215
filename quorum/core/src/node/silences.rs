//! What an owner learns about the nodes that it loses: whether they are probably behind a silent
//! switch, and how long those that return were away.

use super::{Node, Now};
use crate::Instant;
use crate::database::Effect;
use crate::ids::{Incarnation, NodeNumber};
use crate::placement::{Facts, HICCUPS_MAX, Order, tolerance_left};
use crate::views::{Measurement, TOLERANCE_MAX_S, key};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The silent nodes of the present term.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Silences {
    /// The incarnation of each, and when it became unreachable.
    since: BTreeMap<NodeNumber, (Incarnation, Instant)>,
    pub(super) partitioned: BTreeSet<NodeNumber>,
}

impl Node {
    /// Handles the key of `challenger`, which this owner has just removed from a disk. If most
    /// nodes have just vanished, and one of them is alive, then the others probably are too.
    pub(crate) fn on_challenger(&mut self, now: Now, challenger: NodeNumber) {
        // The first rounds of a term also remove the keys of nodes that have died.
        let challenge_wait = self.times.arbitration.challenge_wait;
        let is_fresh = self
            .term
            .is_some_and(|term| now.at >= term.since + challenge_wait);
        if !is_fresh {
            return;
        }
        let others = self.membership.others();
        let lost = others.filter(|other| !other.heard && now.at < other.since + self.times.lease);
        let lost = BTreeSet::from_iter(lost.map(|other| other.node));
        let all = self.views().nodes.values().filter(|node| !node.evicted);
        if lost.contains(&challenger) && lost.len() * 2 > all.count() {
            self.silences.partitioned.extend(lost);
        }
    }

    /// Adds the silences to the planner's input. The owner counts from a node's last lease, so that
    /// stray heartbeats do not extend a wait.
    pub(super) fn mark_silences(&self, seen: &mut Facts) {
        // A lease is counted from a proof of ownership, which is a little older than the grant.
        let proof_age = self.times.arbitration.defend_interval;
        let leased = self.times.lease.saturating_sub(proof_age);
        for node in self.views().nodes.values() {
            if let Some(one) = seen.nodes.get_mut(&node.name).filter(|one| !one.member) {
                let since_grant = one.faults.expired_for.map(|expired| expired + leased);
                one.faults.silent_for = Some(since_grant.unwrap_or(one.up_for));
                one.faults.is_partitioned =
                    self.term.is_some() && self.silences.partitioned.contains(&node.number);
            }
        }
    }

    /// Returns the nodes whose lease has expired, if this node is the owner.
    pub(crate) fn expired_leases(&self, now: Instant) -> BTreeSet<NodeNumber> {
        let Some(table) = self.membership.lease_table() else {
            return BTreeSet::new();
        };
        let nodes = self.membership.others().map(|other| other.node);
        let expired = nodes.filter(|node| now >= table.run_lease_expiry(*node));
        expired.collect()
    }

    /// Returns when the next group stops waiting for its silent node.
    pub(super) fn next_tolerance_end(&self, now: Now, seen: &Facts) -> Option<Instant> {
        let views = self.views();
        let lost = views
            .nodes
            .keys()
            .filter(|name| seen.is_certainly_stopped(name));
        let groups = lost.flat_map(|name| views.groups_on(name));
        let left = groups.filter_map(|group| tolerance_left(views, seen, now.clock, group));
        // The silence is measured on the safe side of the clocks' drift.
        Some(now.at + self.times.with_drift_margin(left.min()?))
    }

    /// Records the hiccups that have just ended, in the entry about the node's return if `orders`
    /// has one.
    pub(super) fn record_hiccups(&mut self, now: Now, orders: &mut Vec<Order>) {
        for (number, span) in self.take_ended_silences() {
            let views = self.views();
            let node = views.nodes.values().find(|node| node.number == number);
            let hiccup = Measurement::new(now.clock.wall_ms, span);
            let seconds = hiccup.seconds;
            let counts = span >= self.times.lease && seconds <= TOLERANCE_MAX_S;
            let Some(node) = node.filter(|node| counts && !node.evicted) else {
                continue;
            };
            let kept = &node.hiccups[node.hiccups.len().saturating_sub(HICCUPS_MAX - 1)..];
            let all = kept.iter().copied().chain([hiccup]);
            let all = Vec::from_iter(all.map(|one| one.to_string()));
            let effect = Effect::Set(key(&["nodes", &node.name, "hiccups"]), all.into());
            let about = key(&["nodes", &node.name]);
            match orders.iter_mut().find(|order| order.about == about) {
                Some(order) => order.effects.push(effect),
                None => orders.push(Order {
                    about,
                    effects: vec![effect],
                    who: "membership",
                    reason: format!("{} has returned from a silence of {seconds} s", node.name),
                }),
            }
        }
    }

    /// Returns the nodes whose service is a member again, each with the length of its silence.
    fn take_ended_silences(&mut self) -> Vec<(NodeNumber, Duration)> {
        let mut ended = Vec::new();
        for other in self.membership.others() {
            if !other.heard {
                if let Some(incarnation) = other.incarnation {
                    let known = self.silences.since.entry(other.node);
                    known.or_insert((incarnation, other.since));
                }
            } else if other.member {
                self.silences.partitioned.remove(&other.node);
                let silence = self.silences.since.remove(&other.node);
                if let Some((_, since)) =
                    silence.filter(|(known, _)| other.incarnation == Some(*known))
                {
                    let span = other.since.saturating_since(since);
                    ended.push((other.node, span + self.times.member_loss_timeout()));
                }
            }
        }
        ended
    }
}
