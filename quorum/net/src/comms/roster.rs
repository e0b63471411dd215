//! The fingerprints of the nodes that may connect.

use super::host::canonical_address;
use super::{Fingerprint, Peers, SMALL_CLUSTER_NODES_MAX, SameKey};
use quorum_core::ids::NodeNumber;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{PoisonError, RwLock};

/// The current peer list, which is consulted for every handshake and message.
#[derive(Debug, Default)]
pub(super) struct Roster(RwLock<BTreeMap<Fingerprint, Node>>);

/// A node's number and its listed addresses.
type Node = (NodeNumber, Vec<SocketAddr>);

impl Roster {
    /// Creates the list with which an endpoint starts.
    pub(super) fn of(peers: &Peers) -> Self {
        let roster = Self::default();
        let _reported_by_set_peers = roster.set(peers);
        roster
    }

    /// Replaces the list. Messages from unlisted nodes are dropped from now on.
    ///
    /// # Errors
    /// Fails if two nodes have the same fingerprint, and leaves the list unchanged.
    pub(super) fn set(&self, peers: &Peers) -> Result<(), SameKey> {
        let mut nodes = BTreeMap::new();
        for (number, peer) in peers {
            let addresses = peer.addresses.iter().copied().map(canonical_address);
            let node = (*number, addresses.collect());
            if let Some((other, _)) = nodes.insert(peer.fingerprint, node) {
                return Err(SameKey(other, *number));
            }
        }
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = nodes;
        Ok(())
    }

    /// Returns the node with this fingerprint.
    pub(super) fn number(&self, fingerprint: Fingerprint) -> Option<NodeNumber> {
        let nodes = self.0.read().unwrap_or_else(PoisonError::into_inner);
        nodes.get(&fingerprint).map(|(number, _)| *number)
    }

    /// Returns whether `address` is one of the node's listed addresses.
    pub(super) fn lists_address(&self, fingerprint: Fingerprint, address: SocketAddr) -> bool {
        let nodes = self.0.read().unwrap_or_else(PoisonError::into_inner);
        let ip = address.ip().to_canonical();
        nodes
            .get(&fingerprint)
            .is_some_and(|(_, addresses)| addresses.iter().any(|one| one.ip() == ip))
    }

    /// Returns whether any node listens at this address and port.
    pub(super) fn has_listener(&self, address: SocketAddr) -> bool {
        let nodes = self.0.read().unwrap_or_else(PoisonError::into_inner);
        let address = canonical_address(address);
        nodes.values().any(|(_, listed)| listed.contains(&address))
    }

    /// Returns whether the cluster is too large for keep-alives on every link.
    pub(super) fn is_large(&self) -> bool {
        self.peer_count() >= SMALL_CLUSTER_NODES_MAX
    }

    pub(super) fn peer_count(&self) -> usize {
        self.0.read().unwrap_or_else(PoisonError::into_inner).len()
    }
}
