//! The state of a [`Service`](super::Service), grouped by topic.

use super::adoption::Adoption;
use super::batching::Batcher;
use super::check::ClusterChecks;
use super::fitness::Fitness;
use super::followed::Follower;
use super::held::Held;
use super::incarnations::Incarnations;
use super::monitors::Monitors;
use super::preflight::PendingPreflights;
use super::refusals::Refusals;
use super::rights::Rights;
use super::watches::Watches;
use crate::kinds::address::OnHost;
use crate::service::admin::{AdminServer, HttpsServer};
use crate::service::comms::{Beats, Peers, Records};
use crate::service::invite::Invitations;
use crate::service::store::StoreWriter;
use quorum_core::Instant;
use quorum_core::ids::Position;
use std::collections::BTreeMap;

/// The connections to the other nodes, and what this node knows about their other ends.
pub(super) struct Net {
    pub(super) beats: Beats,
    pub(super) records: Records,
    pub(super) unsent: super::unsent::Unsent,
    pub(super) invitations: Invitations,
    /// The nodes that `beats` and `records` currently accept.
    pub(super) peers: Peers,
    pub(super) incarnations: Incarnations,
    /// The nodes that have replied that this node is not in their cluster.
    pub(super) refused_by: Refusals,
    /// The addresses that this host has from its own configuration.
    pub(super) on_host: Vec<OnHost>,
}

/// Everything that runs and watches this node's resources.
pub(super) struct Resources {
    pub(super) monitors: Monitors,
    pub(super) held: Held,
    pub(super) rights: Rights,
    pub(super) fitness: Fitness,
    pub(super) follower: Follower,
    pub(super) guests: super::guests::Guests,
    /// `None` for a node that does not use the host's standard directories, and so must not touch
    /// the host's systemd.
    pub(super) adoption: Option<Adoption>,
    /// When each pending start or stop was ordered, by group name and resource name.
    pub(super) pending_since: BTreeMap<(String, String), Instant>,
}

/// The administration socket, and the requests that wait for something other than the log.
pub(super) struct Callers {
    /// The server of the administration socket. Dropping it closes the socket.
    pub(super) admin: AdminServer,
    pub(super) https: HttpsServer,
    pub(super) batcher: Batcher,
    pub(super) cluster_checks: ClusterChecks,
    /// The version and the memory of each machine, for the pulse.
    pub(super) machine_facts: super::pulse::MachineFacts,
    pub(super) preflights: PendingPreflights,
    pub(super) watches: Watches,
}

/// This node's replica of the database on its local disk.
pub(super) struct Stored {
    pub(super) writer: StoreWriter,
    /// The last transaction that was handed to `writer`.
    pub(super) position: Position,
}
