//! What a node asks of the world around it.

use super::message::{Answer, Message};
use crate::Instant;
use crate::ids::{NodeNumber, Position};
use crate::membership::{Datagram, MembershipEvent};
use crate::resource::Order;
use crate::update::{Aside, Bytes, Found, Record};

/// What is to be done, in the order in which it comes.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[non_exhaustive]
pub enum Output {
    /// Send it, once, now or never.
    Datagram(NodeNumber, Datagram),
    /// Send it on the channel that loses nothing while it lasts.
    Message(Vec<NodeNumber>, Message),
    /// To the arbiter.
    Disk(DiskOrder),
    /// To the log.
    Log(LogOrder),
    /// To the monitors.
    Monitor(Order),
    /// To whoever asked.
    Answer {
        /// The ticket that came with the question.
        ticket: u64,
        /// The answer.
        answer: Answer,
    },
    /// From now on nobody answers with anything older than this change.
    Everywhere {
        /// The ticket that came with the question.
        ticket: u64,
        /// The change.
        position: Position,
    },
    /// This node's copy was another history: keep its file under another name.
    SetAside(Box<Aside>),
    /// For people.
    Event(Event),
}

/// What the arbiter is told.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[non_exhaustive]
pub enum DiskOrder {
    /// Register, and take nothing before [`Self::Contend`]: a key that is still there then tells since when nobody owns the disk. A
    /// driver that cannot do so leaves it.
    StandInLine,
    /// Contend until told otherwise.
    Contend,
    /// Contend no more, or give the disk back.
    Withdraw,
    /// The mark of a hand-over has been sent: stop, and stay the holder.
    Park,
    /// Prove ownership at once.
    Prove,
    /// Another node has parked the disk: look for its mark.
    LookForMark,
}

/// What the log is told.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[non_exhaustive]
pub enum LogOrder {
    /// Read it, and begin an epoch of the log on it.
    Claim,
    /// Append this behind the one before.
    Append(Record),
    /// Store this in place of all records up to there.
    Checkpoint {
        /// The last record that it has.
        upto: Position,
        /// The database.
        database: Bytes,
    },
    /// Send the mark of a hand-over.
    Park,
    /// The term is over.
    Close,
    /// Read it, whoever writes it at present, and tell what it says. It may be this node, whose next records wait for nothing. When
    /// it cannot be read, nothing is told, and the node asks again.
    Look,
}

/// What people are told.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[non_exhaustive]
pub enum Event {
    /// Who belongs to the cluster.
    Membership(MembershipEvent),
    /// What the database has been through.
    Found(Found),
    /// This node gives orders from now on; its callers are answered from then on.
    Orders {
        /// Its epoch began there.
        position: Position,
        /// From when.
        from: Instant,
    },
    /// This node's term as the owner is over.
    TermEnded {
        /// Why.
        why: String,
    },
    /// No network leads to this node: it gives the quorum disk to one that clients reach.
    GivesWay,
    /// This owner has at most half of the nodes, and gives the quorum disk to a side with more.
    GivesWayToMajority {
        /// The challenger on that side.
        to: NodeNumber,
    },
    /// This owner's side may run nothing, so it gives the quorum disk to a side that may.
    GivesWayToWork {
        /// The challenger on that side.
        to: NodeNumber,
    },
    /// No other node took the disk when this one gave way. It keeps the disk for ten minutes.
    GaveWayInVain,
    /// Another node knows of a later change of the quorum disk: this one gives the disk back that it owned.
    DiskIsOld,
    /// A member sent what cannot be read.
    Unreadable {
        /// Who.
        from: NodeNumber,
        /// What is wrong with it.
        why: String,
    },
}
