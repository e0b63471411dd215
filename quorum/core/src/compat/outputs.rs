//! Exhaustive forms of the machines' outputs, for this project's own drivers.
//!
//! The released enums are `#[non_exhaustive]`, so a match in another crate needs a wildcard arm,
//! which would silently drop a new output. Drivers match these copies instead. A new variant then
//! breaks the build here, and in every driver once it has a row.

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
use crate::{Instant, arbitration, completion, copies, node, resource, tenancy};
use std::collections::BTreeSet;

/// Defines each enum, and its conversion from the released one. The conversion needs a name for
/// every element of a tuple variant.
macro_rules! exhaustive {
    ($(enum $name:ident from $module:ident::$released:ident {$(
        $variant:ident
        $(($($element:ident: $element_type:ty),+))?
        $({$($field:ident: $field_type:ty),+})?,
    )+})+) => {$(
        #[doc = concat!("An exhaustive `", stringify!($module::$released), "`.")]
        #[derive(Debug)]
        pub enum $name {$(
            /// See the released variant.
            $variant $(($($element_type),+))? $({$(
                /// See the released field.
                $field: $field_type
            ),+})?,
        )+}

        impl From<$module::$released> for $name {
            fn from(released: $module::$released) -> Self {
                match released {$(
                    $module::$released::$variant $(($($element),+))? $({$($field),+})? => {
                        Self::$variant $(($($element),+))? $({$($field),+})?
                    }
                )+}
            }
        }
    )+};
}

exhaustive! {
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
    }

    enum TenancyOutput from tenancy::Output {
        Enter(phase: tenancy::Phase),
        Mount,
        Unmount,
        Detach,
        ClaimLog,
        KeepLog,
        DropLog,
        BlameLog,
        Mark,
        Start,
        StartErrand,
        Stop,
        Kill,
        Fence,
        KillKeeper,
        Release,
        Park,
        DisarmWatchdog,
        TellStopped { at: Instant, why: arbitration::Stopped, handed_over: bool },
        TellUnmounted { error: Option<String> },
        TellMarked { error: Option<String> },
        TellLogHangs,
        TellAllHangs,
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
