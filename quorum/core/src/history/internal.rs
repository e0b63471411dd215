//! Connects a [`Tracker`] to a [`Node`], for the service and the simulator.

pub use super::loss_causes::{LossCause, explained_cause};
pub use super::scene::Scene;
pub use super::tracker::Tracker;

use super::{Ledger, Peer};
use crate::Instant;
use crate::ids::NodeNumber;
use crate::membership::Role;
use crate::node::internal::Reporting;
use crate::node::{Node, Now};
use std::collections::BTreeSet;

/// Returns what `node`, whose number is `me`, sees.
#[must_use]
pub fn scene(me: NodeNumber, node: &Node, now: Now) -> Scene<'_> {
    let heard = node.others().filter(|other| other.heard);
    let peers = heard.filter_map(|other| {
        let peer = Peer {
            incarnation: other.life?,
            is_member: other.member,
        };
        Some((other.node, peer))
    });
    Scene {
        at: now.at,
        wall_ms: now.clock.wall_ms,
        me,
        is_owner: matches!(node.role(now.at), Role::Owner { .. }),
        lease: node.lease(),
        database: node.copy().database(),
        states: node.reports(),
        peers: peers.collect(),
    }
}

/// Passes on the node's lease and owner. Call it whenever the node has handled inputs: the tracker
/// takes a pause between two calls for a stall.
pub fn follow(tracker: &mut Tracker, node: &Node, at: Instant) {
    tracker.on_lease(at, node.lease().runs_until);
    let is_member_of = |owner: &NodeNumber| node.role(at) == Role::Member { owner: *owner };
    set_owner(tracker, node.state_source().filter(is_member_of));
    set_expired_leases(tracker, node.expired_leases(at));
}

/// Returns whether [`follow`] has found something that the tracker must observe, such as a stall.
#[must_use]
pub fn needs_observation(tracker: &Tracker) -> bool {
    tracker.has_changed()
}

/// Sets the nodes whose lease has expired. Only an owner knows them.
pub fn set_expired_leases(tracker: &mut Tracker, nodes: BTreeSet<NodeNumber>) {
    tracker.onset.hearing.set_expired_leases(nodes);
}

/// Sets the other node from which this one gets reports and log entries.
pub fn set_owner(tracker: &mut Tracker, owner: Option<NodeNumber>) {
    tracker.onset.hearing.set_owner(owner);
}

/// Returns the history of a parent: the periods in which all of its `instances` were down.
#[must_use]
pub fn parent_ledger(instances: &[Ledger]) -> Ledger {
    Ledger::intersection(instances)
}

/// Records a new connection to `peer`, which may have missed a snapshot.
pub fn on_reconnected(tracker: &mut Tracker, peer: NodeNumber) {
    tracker.returned.insert(peer);
}

/// Returns the peers that have come to need a snapshot since the last call. In a star, only the
/// owner and a member catch each other up, because all nodes return at once after a failover.
pub fn take_recipients(tracker: &mut Tracker, node: &Node) -> BTreeSet<NodeNumber> {
    let is_partner = |peer: &NodeNumber| node.expects_heartbeats_from(*peer);
    let mut recipients: BTreeSet<_> = tracker.returned.extract_if(.., is_partner).collect();
    if tracker.take_should_share() {
        let heard = node.others().filter(|other| other.heard);
        recipients.extend(heard.map(|other| other.node));
    }
    recipients
}
