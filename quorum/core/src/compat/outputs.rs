//! Exhaustive forms of the machines' outputs, for this project's own drivers.
//!
//! [`quorum_protocol::internal::outputs`] explains why they exist.

pub use quorum_protocol::internal::outputs::TenancyOutput;

use crate::completion::{AbandonedChangeOutcome, Stage};
use crate::coordination::{Failure, Query, destroy};
use crate::disks::manager::{self, ArbiterOrder, LogClaim, LogJob, Slot, SlotTransition};
use crate::health_check::CheckOutput;
use crate::ids::{NodeNumber, Position};
use crate::membership::{Datagram, Packet};
use crate::node::{Answer, DiskOrder, LogOrder, Message};
use crate::power::PowerOutput;
use crate::update::SetAsideReplica;
use crate::views::DiskPlace;
use crate::{arbitration, completion, copies, node, resource};
use std::collections::BTreeSet;

quorum_protocol::exhaustive! {
    enum NodeOutput from node::Output {
        Datagram(to: NodeNumber, datagram: Datagram),
        Packet(to: NodeNumber, packet: Box<Packet>),
        Message(to: Vec<NodeNumber>, message: Message),
        Disk(order: DiskOrder),
        Log(order: LogOrder),
        Monitor(order: resource::Order),
        Answer { ticket: u64, answer: Answer },
        Everywhere { ticket: u64, position: Position },
        SetAside(replica: Box<SetAsideReplica>),
        Event(event: node::Event),
        HealthCheck(output: Box<CheckOutput>),
        Power(output: Box<PowerOutput>),
    }

    enum DiskOutput from manager::Output {
        Node(output: node::Output),
        Find(slot: Slot, place: DiskPlace),
        AtSeat(slot: Slot),
        Arbiter(slot: Slot, order: ArbiterOrder),
        Claim(slot: Slot, claim: Box<LogClaim>),
        Log(slot: Slot, job: LogJob),
        Look(slot: Slot),
        Uses(slot: Slot, place: DiskPlace),
        KeepSeat,
        HasReturned,
        Voters(voters: Vec<(Slot, DiskPlace)>),
        RemoveNote,
        Report(report: manager::Report),
    }

    enum DiskReport from manager::Report {
        Event(event: arbitration::Event),
        Holds,
        TermOver(why: String),
        CannotContend(why: String),
        LogEnded(why: String),
        HasLeftFor(place: DiskPlace),
        NotSeen(place: DiskPlace, why: String),
        NextFails(why: String),
        OfTheSet(place: DiskPlace, trouble: Option<String>),
    }

    enum ContentionStep from manager::Step {
        Start { in_line: bool, asks_first: bool },
        MayTake,
        Permit,
        Release,
        Park,
        LookForMark,
        Report(transition: SlotTransition),
        AllowOpening,
    }

    enum CopyAction from copies::Action {
        Record(proposal: copies::Proposal),
        Create(index: usize),
        Follow(index: usize),
        Continue(index: usize),
        Part(index: usize),
        WaitFor(index: usize, nodes: BTreeSet<String>),
        WaitForAny(index: usize, nodes: BTreeSet<String>, acks: usize),
        Promote(index: usize, nodes: BTreeSet<String>),
        Open(index: usize),
        Refuse(index: usize, why: String),
        Finish(index: usize),
    }

    enum CompletionStep from completion::Decision {
        Wait(stage: Stage),
        Complete(answer: Answer),
        TimedOut(stage: Stage, outcome: AbandonedChangeOutcome),
        Undeliverable,
        Stranded,
    }

    enum DestroyStep from destroy::Step {
        Preview,
        End(query: Query),
        DeferResponse(result: Result<(), Failure>),
    }
}
