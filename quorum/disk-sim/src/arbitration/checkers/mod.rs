//! The properties checked after every step, with one checker per module.
//!
//! * [`one_owner`]: there is at most one `Owner` among the nodes whose clocks run.
//! * [`deposed_writes`]: a deposed node's write reaches the medium only through an open disk.
//! * [`live_owner`]: challengers never depose a live owner that can reach the disk.
//! * [`own_key`]: a live owner's key is always registered.
//! * [`acknowledged`]: no acknowledged record is lost when the owner changes.
//! * [`self_stop`]: no owner continues after its proof expires.
//! * [`takes`]: a node never takes the disk instantly, on a guess, or against policy.
//! * [`stop_marks`]: only an owner that has stopped says so, and no term runs under its key again.
//! * [`earlier_owners`]: a new owner knows the latest possible time of an earlier owner's proof.
//! * [`terms`]: a term's events are truthful about the reservation, the barrier and feeding.
//! * [`progress`]: once faults end, a node owns the disk within the solver's time limit.
//! * `survival`: a service survives the pauses of the disk that the manual promises.
//!
//! A checker receives events as plain values in simulated time, and returns violations. It depends
//! on neither the simulator nor the state machines, so tests of real processes can use it too.

pub mod acknowledged;
pub mod deposed_writes;
pub mod earlier_owners;
mod excuses;
pub mod live_owner;
pub mod one_owner;
pub mod own_key;
pub mod progress;
pub mod self_stop;
pub mod stop_marks;
pub(crate) mod survival;
pub mod takes;
pub mod terms;

pub(crate) use excuses::Excuse;
use quorum_protocol::Instant;
use std::fmt;

/// A node, by its number.
pub type NodeNo = u8;

/// A checked property.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Property {
    /// One `Owner` at a time.
    OneOwner,
    /// No write of a deposed node lands.
    DeposedWrites,
    /// A live owner is never deposed.
    LiveOwner,
    /// A live owner's key is always registered.
    OwnKey,
    /// Nothing acknowledged is lost.
    Acknowledged,
    /// No owner continues after its proof of disk ownership expires.
    SelfStop,
    /// A node never takes the disk instantly or on a guess.
    Takes,
    /// The events that a node reports about its disk ownership match what really happened.
    Terms,
    /// A new owner knows when the terms of earlier owners ended.
    EarlierOwners,
    /// A node owns the disk after faults end.
    Progress,
}

impl Property {
    /// Returns the name used in reports.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::OneOwner => "one owner",
            Self::DeposedWrites => "deposed writes",
            Self::LiveOwner => "live owner",
            Self::OwnKey => "own key",
            Self::Acknowledged => "acknowledged",
            Self::SelfStop => "self-stop",
            Self::Takes => "takes",
            Self::Terms => "terms",
            Self::EarlierOwners => "earlier owners",
            Self::Progress => "progress",
        }
    }
}

/// A property that did not hold.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Violation {
    /// The violated property.
    pub property: Property,
    /// The simulated time at which a checker detected the violation.
    pub at: Instant,
    /// A description of the violation.
    pub what: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "at {}: {}: {}", self.at, self.property.name(), self.what)
    }
}

/// All checkers that observe a running simulation.
#[derive(Default, Debug)]
pub struct Checkers {
    /// The violations found so far.
    pub violations: Vec<Violation>,
    /// The time of the event being checked.
    pub now: Instant,
    /// See [`one_owner`].
    pub one_owner: one_owner::OneOwner,
    /// See [`deposed_writes`].
    pub deposed_writes: deposed_writes::DeposedWrites,
    /// See [`live_owner`].
    pub live_owner: live_owner::LiveOwner,
    /// See [`own_key`].
    pub own_key: own_key::OwnKey,
    /// See [`acknowledged`].
    pub acknowledged: acknowledged::Acknowledged,
    /// See [`self_stop`].
    pub self_stop: self_stop::SelfStop,
    /// See [`stop_marks`].
    pub stop_marks: stop_marks::StopMarkLedger,
    /// See [`earlier_owners`].
    pub earlier_owners: earlier_owners::EarlierOwners,
}

impl Checkers {
    /// Records a violation if `found` is an error.
    pub(crate) fn record_if_violated(&mut self, property: Property, found: Result<(), String>) {
        if let Err(what) = found {
            let at = self.now;
            self.violations.push(Violation { property, at, what });
        }
    }
}
