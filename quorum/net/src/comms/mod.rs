//! Communication between nodes: QUIC, on two ports and two threads.
//!
//! | part | carries | port | priority |
//! |---|---|---|---|
//! | [`Beats`] | datagrams over all networks: heartbeats and grants | 3343 | high |
//! | [`Records`] | reliable, ordered messages, and join requests | 3344 | normal |
//!
//! Heartbeats and records use separate ports and threads, so a database snapshot never delays a
//! heartbeat. Both endpoints identify peers only by fingerprint. They receive the peer list through
//! `set_peers` whenever it changes.
//!
//! In a *large* cluster, one of more than five nodes, a link without traffic sends no keep-alives.
//! Every pair of nodes stays authenticated all the same, so a failover waits for no handshake.
//!
//! Invariants:
//! * no message from a node is delivered after a `set_peers` that removes it has returned;
//! * nothing is sent to a peer's address unless the machine there authenticates as that peer;
//! * TLS sessions are never resumed, since resumption skips the certificate check;
//! * every message, queue and number of connections is bounded.

mod beats;
mod dial_pacer;
#[cfg(test)]
mod firewall;
mod host;
mod joiner;
mod liveness;
mod packet_size;
mod records;
mod roster;
mod socket;
pub(crate) mod tls;

pub use beats::{Beat, BeatEvent, Beats, Outgoing};
pub use joiner::{InvitedJoiner, JoinError, join};
pub use liveness::find_running_peer;
pub use packet_size::{LargePackets, test_large_packets};
pub use records::{NotSent, Payload, RecordEvent, Records, connected_address};
pub use tls::provider;

use crate::identity::Fingerprint;
use quorum_core::ids::NodeNumber;
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;

/// What the fuzz targets need.
pub mod fuzzing {
    pub use super::beats::seal::{Datagrams, Plaintext, Seal, is_sealed, session_of};
}

/// The port for heartbeats and lease grants. Log records use the next higher port.
pub const PORT: u16 = 3343;

/// Maximum number of nodes at which every idle link is kept alive.
pub const SMALL_CLUSTER_NODES_MAX: usize = 5;

/// Returns the same peers with each heartbeat port replaced by the record port, which is one
/// higher.
#[must_use]
pub fn with_record_ports(peers: &Peers) -> Peers {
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
    /// The fingerprint that identifies the node.
    pub fingerprint: Fingerprint,
    /// The node's addresses, one for each network.
    pub addresses: Vec<SocketAddr>,
}

/// The other nodes, by their numbers.
pub type Peers = BTreeMap<NodeNumber, Peer>;

/// A list of peers was rejected because two nodes have the same key. The previous list stays in
/// force.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("nodes {} and {} have the same key; one of them must rejoin with a new key", .0.0, .1.0)]
pub struct SameKey(pub NodeNumber, pub NodeNumber);

/// Why an endpoint could not start.
#[derive(Debug, thiserror::Error)]
pub enum CommsError {
    /// An address cannot be bound.
    #[error("cannot listen on {address}: {source}")]
    Address {
        /// The address.
        address: SocketAddr,
        /// The underlying error.
        source: io::Error,
    },
    /// No listening address was given.
    #[error("there is no address to listen on")]
    NoAddress,
    /// This node's key is unusable for TLS.
    #[error("cannot use the node's key: {0}")]
    Key(String),
    /// A thread cannot be started.
    #[error("cannot start a thread: {0}")]
    Thread(io::Error),
}
