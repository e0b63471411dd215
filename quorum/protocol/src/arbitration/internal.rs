//! The interface between an arbitration machine and this project's other crates, mainly the block
//! layer below its log. It is not part of the supported API.
//!
//! A SCSI-2 reservation belongs to one nexus, so in that mode there is never another path to use.

pub use super::config::check_times;
pub use super::control::{
    Control, Extension, LogQuery, Message, Order, Request, Step, TermState, Terms, WriteAccess,
};
pub use super::internal_guards::{Guard as InternalGuard, Guards as InternalGuards};
pub use super::keys::{FIRST_CANARY_SERIAL, is_canary};
pub use super::lineage::Lineage;
pub use super::persistent::is_mark_for;
pub use super::setup::{PathTraits, Setup};

use super::{Arbitration, CommandId, KeyMarks, Machine, PathId};
use crate::Instant;

/// The reservation type and the barrier of a takeover.
pub mod choice {
    pub use super::super::choice::{
        AfterReset, Nexuses, TakeMethod, has_type, refuses_abort, reservation_type, tries_abort,
    };
}

/// The evidence that a takeover would work.
pub mod rehearsal {
    pub use super::super::rehearsal::{
        CHANGE_GAP, CHANGE_INTERVAL, Cause, ChangeEvidence, EVIDENCE_LIFETIME, FAILURES_TO_CONFIRM,
        Failure, Finding, INTERVAL, Outcome, RETRY_INTERVAL, Reason, Rehearsal, Step,
        TRANSFER_BYTES_MIN,
    };
}

/// The decisions of `qctl log retime`.
pub mod retime {
    pub use super::super::retime::{
        Action, Goal, Guard, Guards, Refusal, Retime, Stage, Survey, Task,
    };
}

/// What the block layer has learnt about a path.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum PathReport {
    /// A write got no response and may still land. The log needs to continue on another path.
    WriteLost,
    /// The lost write can no longer land.
    Drained,
    /// A write got RESERVATION CONFLICT, so the path may have lost its registration.
    Conflict,
    /// The path has begun to accept I/O.
    Ready,
}

/// Passes a report to the machine. Drain its outputs afterwards.
pub fn report_path(machine: &mut Arbitration, now: Instant, path: PathId, report: PathReport) {
    match &mut machine.0 {
        Machine::Persistent(machine) => machine.on_path_report(now, path, report),
        Machine::Spc2(_) => {}
    }
}

/// Returns the paths on which an owner may write. There are none while a lost write can land.
#[must_use]
pub fn writable_paths(machine: &Arbitration) -> Vec<PathId> {
    match &machine.0 {
        Machine::Persistent(machine) => machine.writable_paths(),
        Machine::Spc2(_) => vec![PathId(0)],
    }
}

/// Returns what this host's next arbiter must be given. Store it before executing any output.
#[must_use]
pub const fn lineage(machine: &Arbitration) -> Option<&Lineage> {
    match &machine.0 {
        Machine::Persistent(machine) => machine.lineage(),
        Machine::Spc2(_) => None,
    }
}

/// Adds a path, which gets the next free id. Needs [`PathTraits::may_grow`].
pub fn add_path(machine: &mut Arbitration, now: Instant) {
    match &mut machine.0 {
        Machine::Persistent(machine) => machine.add_path(now),
        Machine::Spc2(_) => {}
    }
}

/// Returns whether the term would lapse, instead of ending, if the disk paused now.
#[must_use]
pub fn can_outlast_pause(machine: &Arbitration) -> bool {
    match &machine.0 {
        Machine::Persistent(machine) => machine.can_outlast_pause(),
        Machine::Spc2(_) => false,
    }
}

/// Returns whether the machine has stopped with its reservation in place, because of
/// [`Setup::keeps_disk_closed`]. It reports that as a release which is not confirmed.
#[must_use]
pub const fn has_kept_disk_closed(machine: &Arbitration) -> bool {
    match &machine.0 {
        Machine::Persistent(machine) => machine.has_kept_disk_closed(),
        Machine::Spc2(_) => false,
    }
}

/// Returns the command in flight that an owner has sent only to time a reservation change.
#[must_use]
pub const fn timed_change(machine: &Arbitration) -> Option<CommandId> {
    match &machine.0 {
        Machine::Persistent(machine) => machine.timed_change(),
        Machine::Spc2(_) => None,
    }
}

/// Stops an owner that outlasts pauses, without releasing the disk. Drain its outputs afterwards.
pub fn end_term(machine: &mut Arbitration, now: Instant) {
    match &mut machine.0 {
        Machine::Persistent(machine) => machine.end_term(now),
        Machine::Spc2(_) => {}
    }
}

/// What a cluster node knows about the other challengers.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Rivals {
    /// Whether the cluster has more nodes than may challenge at once.
    pub are_many: bool,
    /// Whether the node may share a parked disk with challengers that it cannot see.
    pub may_be_unseen: bool,
}

/// Adds the flags for a node's rivals to its marks.
#[must_use]
pub const fn with_rivals(marks: KeyMarks, rivals: Rivals) -> KeyMarks {
    marks
        .with_large_cluster(rivals.are_many)
        .with_unseen_rivals(rivals.may_be_unseen)
}
