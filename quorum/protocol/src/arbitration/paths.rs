//! What the block layer and a cluster node report to an arbitration machine, and what they ask it.
//!
//! A SCSI-2 reservation belongs to one nexus, so in that mode there is never another path to use.

use super::Lineage;
use super::{Arbitration, CommandId, KeyMarks, Machine, PathId};
use crate::Instant;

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

/// What a cluster node knows about the other challengers.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Rivals {
    /// Whether the cluster has more nodes than may challenge at once.
    pub are_many: bool,
    /// Whether the node may share a parked disk with challengers that it cannot see.
    pub may_be_unseen: bool,
}

impl Arbitration {
    /// Passes a report to the machine. Drain its outputs afterwards.
    pub fn report_path(&mut self, now: Instant, path: PathId, report: PathReport) {
        match &mut self.0 {
            Machine::Persistent(machine) => machine.on_path_report(now, path, report),
            Machine::Spc2(_) => {}
        }
    }

    /// Returns the paths on which an owner may write. There are none while a lost write can land.
    #[must_use]
    pub fn writable_paths(&self) -> Vec<PathId> {
        match &self.0 {
            Machine::Persistent(machine) => machine.writable_paths(),
            Machine::Spc2(_) => vec![PathId(0)],
        }
    }

    /// Returns what this host's next arbiter must be given. Store it before executing any output.
    #[must_use]
    pub const fn lineage(&self) -> Option<&Lineage> {
        match &self.0 {
            Machine::Persistent(machine) => machine.lineage(),
            Machine::Spc2(_) => None,
        }
    }

    /// Adds a path, which gets the next free id. Needs [`super::PathTraits::may_grow`].
    pub fn add_path(&mut self, now: Instant) {
        match &mut self.0 {
            Machine::Persistent(machine) => machine.add_path(now),
            Machine::Spc2(_) => {}
        }
    }

    /// Returns whether the term would lapse, instead of ending, if the disk paused now.
    #[must_use]
    pub fn can_outlast_pause(&self) -> bool {
        match &self.0 {
            Machine::Persistent(machine) => machine.can_outlast_pause(),
            Machine::Spc2(_) => false,
        }
    }

    /// Returns whether the machine has stopped with its reservation in place, because of
    /// [`super::Setup::keeps_disk_closed`]. It reports that as a release which is not confirmed.
    #[must_use]
    pub const fn has_kept_disk_closed(&self) -> bool {
        match &self.0 {
            Machine::Persistent(machine) => machine.has_kept_disk_closed(),
            Machine::Spc2(_) => false,
        }
    }

    /// Returns the command in flight that an owner has sent only to time a reservation change.
    #[must_use]
    pub const fn timed_change(&self) -> Option<CommandId> {
        match &self.0 {
            Machine::Persistent(machine) => machine.timed_change(),
            Machine::Spc2(_) => None,
        }
    }

    /// Stops an owner that outlasts pauses, without releasing the disk. Drain its outputs
    /// afterwards.
    pub fn end_term(&mut self, now: Instant) {
        match &mut self.0 {
            Machine::Persistent(machine) => machine.end_term(now),
            Machine::Spc2(_) => {}
        }
    }
}

impl KeyMarks {
    /// Adds the flags for a node's rivals to its marks.
    #[must_use]
    pub const fn with_rivals(self, rivals: Rivals) -> Self {
        self.with_large_cluster(rivals.are_many)
            .with_unseen_rivals(rivals.may_be_unseen)
    }
}
