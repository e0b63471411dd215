//! The actions that a node requests from its driver.

use super::message::{Answer, Message};
use crate::Instant;
use crate::health_check::CheckOutput;
use crate::ids::{NodeNumber, Position};
use crate::membership::{Datagram, MembershipEvent};
use crate::resource::Order;
use crate::update::{Bytes, Found, Record, SetAsideReplica};

/// An action for the driver. Actions must be carried out in order.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Output {
    /// Send a datagram immediately, without queueing or retrying.
    Datagram(NodeNumber, Datagram),
    /// Send a message over the reliable connections to these nodes.
    Message(Vec<NodeNumber>, Message),
    /// A command for the arbiter.
    Disk(DiskOrder),
    /// A command for the log.
    Log(LogOrder),
    /// A command for the monitors.
    Monitor(Order),
    /// A reply for a local client.
    Answer {
        /// The request's ticket.
        ticket: u64,
        /// The reply.
        answer: Answer,
    },
    /// Notifies a client that no node will serve data older than its change any more.
    Everywhere {
        /// The request's ticket.
        ticket: u64,
        /// The change's position.
        position: Position,
    },
    /// Keep the local replica's file under another name, because it belongs to a different history.
    SetAside(Box<SetAsideReplica>),
    /// An event for operators.
    Event(Event),
    /// A command or an event for the driver of the health checks.
    HealthCheck(Box<CheckOutput>),
    /// A command or an event for the driver of the fence agents.
    Power(Box<crate::power::PowerOutput>),
    /// Like [`Self::Datagram`], for a heartbeat with a trailer. Only a node that was created
    /// [with packets](super::Node::with_packets) emits it.
    Packet(NodeNumber, Box<crate::membership::Packet>),
}

/// A command for the arbiter.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum DiskOrder {
    /// Register, but do not take the disk before [`Self::Contend`]. If this node's key is still
    /// registered then, the key's age shows how long the disk has had no owner. Support for this
    /// order is optional.
    StandInLine,
    /// Contend until further notice.
    Contend,
    /// Stop contending, or release the disk.
    Withdraw,
    /// Stop the arbiter but keep the reservation, because the write of the hand-over marker has
    /// been sent.
    Park,
    /// Prove ownership at once.
    Prove,
    /// Read the hand-over marker, because another node is handing over the disk.
    LookForMark,
}

/// A command for the log.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum LogOrder {
    /// Read the log and start a new log epoch.
    Claim,
    /// Append this record after the previous one.
    Append(Record),
    /// Store a checkpoint that replaces all records up to `upto`.
    Checkpoint {
        /// The last record that the checkpoint covers.
        upto: Position,
        /// The database.
        database: Bytes,
    },
    /// Write the hand-over marker.
    Park,
    /// Close the log, because the term is over.
    Close,
    /// Read the log and report its contents, regardless of which node is writing it. If this node
    /// is the writer, the read does not block its appends. A failed read is not reported, and the
    /// node asks again.
    Look,
}

/// An event for operators.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Event {
    /// A membership event.
    Membership(MembershipEvent),
    /// A finding about the database's history or integrity.
    Found(Found),
    /// This node has started to order changes as the owner.
    Orders {
        /// The position at which its epoch started.
        position: Position,
        /// When it starts to reply to requests.
        from: Instant,
    },
    /// This node's term as the owner is over.
    TermEnded {
        /// The reason.
        why: String,
    },
    /// This node is cut off from the network, and yields the quorum disk to a node that clients can
    /// reach.
    GivesWay,
    /// The owner's side of a partition has at most half of the nodes. The owner yields the quorum
    /// disk to a larger side.
    GivesWayToMajority {
        /// The challenger on that side.
        to: NodeNumber,
    },
    /// This owner's side cannot run any group, so it gives the quorum disk to a side that can.
    GivesWayToWork {
        /// The challenger on that side.
        to: NodeNumber,
    },
    /// No other node took the disk when this node yielded it, so this node keeps it for ten
    /// minutes.
    GaveWayInVain,
    /// This node releases its disk, because another node knows of a later quorum disk change.
    DiskIsOld,
    /// A member sent an unreadable message.
    Unreadable {
        /// The sender.
        from: NodeNumber,
        /// The decoding error.
        why: String,
    },
}
