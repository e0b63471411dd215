//! Requests about this machine's membership record. They are useful only to local programs.

use quorum_net::seat::Seat;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;

/// Replaces this machine's membership record, and restarts its service with the new record.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Reseat {
    /// The seat.
    pub seat: Seat,
    /// Sets aside the machine's state, which belongs to its former membership.
    pub anew: bool,
    /// Whether the addresses are new and must be announced to the other nodes.
    #[serde(default)]
    pub moved: bool,
}

/// Confirms the new membership record, which takes effect once the service has restarted.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Taken {
    /// Always true.
    pub taken: bool,
}

/// Names the address of another node, which this node dials while that node's configured addresses
/// do not respond.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct FindPeer {
    /// The address and the port for heartbeats.
    pub address: SocketAddr,
}

impl FindPeer {
    /// Creates the request.
    #[must_use]
    pub const fn new(address: SocketAddr) -> Self {
        Self { address }
    }
}

/// The node that has proven its key at the named address.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct FoundPeer {
    /// The node's name.
    pub node: String,
}

impl FoundPeer {
    /// Creates the response.
    #[must_use]
    pub const fn new(node: String) -> Self {
        Self { node }
    }
}
