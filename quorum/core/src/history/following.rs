//! Connects a [`Tracker`] to a [`Node`], for the service and the simulator.

use super::{Peer, Scene, Tracker};
use crate::Instant;
use crate::ids::NodeNumber;
use crate::membership::Role;
use crate::node::{Node, Now};
use std::collections::BTreeSet;

/// Returns what `node`, whose number is `me`, sees.
#[must_use]
pub fn scene(me: NodeNumber, node: &Node, now: Now) -> Scene<'_> {
    let heard = node.others().filter(|other| other.heard);
    let peers = heard.filter_map(|other| {
        let peer = Peer {
            incarnation: other.incarnation?,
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
        database: node.replica().database(),
        states: node.reports(),
        peers: peers.collect(),
    }
}

/// Passes on the node's lease and owner. Call it whenever the node has handled inputs: the tracker
/// takes a pause between two calls for a stall.
pub fn follow(tracker: &mut Tracker, node: &Node, at: Instant) {
    tracker.on_lease(at, node.lease().runs_until);
    let is_member_of = |owner: &NodeNumber| node.role(at) == Role::Member { owner: *owner };
    tracker.set_owner(node.state_source().filter(is_member_of));
    tracker.set_expired_leases(node.expired_leases(at));
}

impl Tracker {
    /// Sets the nodes whose lease has expired. Only an owner knows them.
    pub fn set_expired_leases(&mut self, nodes: BTreeSet<NodeNumber>) {
        self.onset.hearing.set_expired_leases(nodes);
    }

    /// Sets the other node from which this one gets reports and log entries.
    pub fn set_owner(&mut self, owner: Option<NodeNumber>) {
        self.onset.hearing.set_owner(owner);
    }

    /// Records a new connection to `peer`, which may have missed a snapshot.
    pub fn on_reconnected(&mut self, peer: NodeNumber) {
        self.returned.insert(peer);
    }

    /// Returns the peers that have come to need a snapshot since the last call. In a star, only the
    /// owner and a member catch each other up, because all nodes return at once after a failover.
    pub fn take_recipients(&mut self, node: &Node) -> BTreeSet<NodeNumber> {
        let is_partner = |peer: &NodeNumber| node.expects_heartbeats_from(*peer);
        let mut recipients: BTreeSet<_> = self.returned.extract_if(.., is_partner).collect();
        if self.take_should_share() {
            let heard = node.others().filter(|other| other.heard);
            recipients.extend(heard.map(|other| other.node));
        }
        recipients
    }
}
