//! The outputs and events of the membership machine.

use super::datagram::Datagram;
use super::packet::Packet;
use crate::ids::{Epoch, NodeNumber};
use std::fmt;

/// An action for the driver.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[expect(
    clippy::large_enum_variant,
    reason = "the type is `Copy`, so it cannot hold a box"
)]
pub enum Output {
    /// Send a datagram immediately, without queueing or retrying.
    Send {
        /// The recipient.
        to: NodeNumber,
        /// The message.
        datagram: Datagram,
    },
    /// Register with the quorum disk, but do not take it before [`Self::Contend`]. The wait for
    /// earlier leases to expire starts at the registration.
    StandInLine,
    /// Contend for the quorum disk until further notice.
    Contend {
        /// Whether discovery found no running cluster. If so, the node must complete the full wait.
        forms: bool,
    },
    /// Stop contending.
    Withdraw,
    /// Hand over the quorum disk, because this node was expelled.
    Park,
    /// Release the quorum disk and stop all groups, because a later change moved the cluster to
    /// another disk.
    GiveBack,
    /// Check the reservation immediately, because another node has seen a higher epoch.
    Prove,
    /// Start a new epoch, because the requested reservation check succeeded.
    BeginEpoch {
        /// The highest epoch seen on any node, which the new one must exceed.
        above: Epoch,
    },
    /// Record that a new node may now compete for the disk. Every other node either knows about the
    /// new node or no longer has a lease.
    Known {
        /// The new node.
        node: NodeNumber,
    },
    /// An event for operators.
    Event(MembershipEvent),
    /// Like [`Self::Send`], for a heartbeat with a trailer.
    SendPacket {
        /// The recipient.
        to: NodeNumber,
        /// The message.
        packet: Packet,
    },
}

/// A membership event for operators.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum MembershipEvent {
    /// The regroup has reached this stage, as seen by this node.
    Regroup(Stage),
    /// The owner is suspected.
    Suspected {
        /// The suspected owner, or `None` if this node has never had one.
        owner: Option<NodeNumber>,
        /// The reason.
        why: Suspicion,
    },
    /// The owner has lost a member, whose groups start elsewhere once its lease expires.
    Lost {
        /// The lost node.
        node: NodeNumber,
    },
    /// The owner has accepted a node as a member.
    Joined {
        /// The new member.
        node: NodeNumber,
    },
}

/// Why the owner is suspected.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Suspicion {
    /// The owner is unreachable.
    Silent,
    /// The owner is reachable, but its last proof of ownership is old.
    OldProof,
    /// The owner has parked the disk.
    Parked,
    /// This node was the owner, and its disk is unresponsive.
    DiskSilent,
    /// The owner has given way, because it cannot write the log.
    CannotWrite,
}

/// The stage of a regroup.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Stage {
    /// The owner is suspected.
    Suspect,
    /// This node contends for the quorum disk.
    Contend,
    /// A new owner is extending leases and reading the log.
    Gather,
    /// Waiting until every node has either joined the new owner or is certain to have stopped.
    Settle,
    /// The regroup is complete.
    Stable,
}

impl fmt::Display for Stage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Suspect => "suspect",
            Self::Contend => "contend",
            Self::Gather => "gather",
            Self::Settle => "settle",
            Self::Stable => "stable",
        })
    }
}
