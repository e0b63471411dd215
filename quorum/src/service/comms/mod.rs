//! How the nodes of a cluster talk: QUIC, on two ports and two threads.
//!
//! | part | carries | port | thread |
//! |---|---|---|---|
//! | [`Beats`] | datagrams, over all networks: heartbeats and grants | 3343 | urgent |
//! | [`Records`] | messages that arrive whole and in order; new nodes that want to join | 3344 | ordinary |
//!
//! So a snapshot of the database holds back no heartbeat. Both know the other nodes by their fingerprints alone, and
//! both are told who they are by `set_peers`, as often as the list changes.
//!
//! Invariants:
//! * nothing that a node has sent is handed over once `set_peers` has come back without it;
//! * what answers at a peer's address is that peer, or nothing is sent to it;
//! * no session is resumed, since a resumed one asks for no certificate;
//! * every message, queue and number of connections is bounded.

mod beats;
mod guest;
mod host;

mod records;
mod roster;
pub(super) mod tls;

pub use beats::{Beat, BeatEvent, Beats, Outgoing};
pub use guest::{Guest, JoinError, join};
pub use records::{NotSent, RecordEvent, Records};
pub(super) use tls::provider;

use super::identity::Fingerprint;
use quorum_core::ids::NodeNumber;
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;

/// The port of heartbeats and grants; the next one is that of records.
pub const PORT: u16 = 3343;

/// The same nodes, where their records are taken: at the port after that of their heartbeats.
#[must_use]
pub fn records_of(peers: &Peers) -> Peers {
    let next =
        |address: &SocketAddr| SocketAddr::new(address.ip(), address.port().saturating_add(1));
    let moved = |peer: &Peer| Peer {
        fingerprint: peer.fingerprint,
        addresses: peer.addresses.iter().map(next).collect(),
    };
    peers
        .iter()
        .map(|(number, peer)| (*number, moved(peer)))
        .collect()
}

/// Another node of the cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Peer {
    /// What it is known by.
    pub fingerprint: Fingerprint,
    /// Where it is found: one address for each network.
    pub addresses: Vec<SocketAddr>,
}

/// The other nodes, by their numbers.
pub type Peers = BTreeMap<NodeNumber, Peer>;

/// Why a list of peers was not taken. The one before it is in force.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("nodes {} and {} have the same key; one of them has to get a new one and join again", .0.0, .1.0)]
pub struct SameKey(pub NodeNumber, pub NodeNumber);

/// Why no endpoint was started.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CommsError {
    /// An address cannot be had.
    #[error("cannot listen on {address}: {source}")]
    Address {
        /// The address.
        address: SocketAddr,
        /// Why.
        source: io::Error,
    },
    /// There has to be one at least.
    #[error("there is no address to listen on")]
    NoAddress,
    /// The key of this node does not serve TLS.
    #[error("the node's key cannot be used: {0}")]
    Key(String),
    /// The OS has no thread to give.
    #[error("cannot start a thread: {0}")]
    Thread(io::Error),
}
