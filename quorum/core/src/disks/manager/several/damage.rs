//! Repairs the damaged logs of a set.
//!
//! A log that is open gets a checkpoint, and its acknowledgements do not count until a pass has
//! confirmed that. Without an intact majority they do count, as on a single disk. A log that cannot
//! be read has no vote, and its next claim refills it.

use super::super::context::Context;
use super::MultiDisk;
use super::disk::Disk;
use super::log_choice::is_quorum;
use crate::Instant;
use crate::disks::LogFault;

impl MultiDisk {
    pub(super) fn has_damage(&self) -> bool {
        self.disks.iter().any(|disk| disk.health.is_damaged())
    }

    /// Returns whether this node orders changes, and a majority has its log without known damage.
    pub(super) fn has_intact_majority(&self, cx: &Context<'_>) -> bool {
        let is_intact = |disk: &Disk| disk.has_whole_log() && !disk.health.is_damaged();
        let counts = |wwid: &str| self.disk(wwid).is_some_and(is_intact);
        cx.node.has_started_epoch()
            && (self.term.as_ref()).is_some_and(|term| is_quorum(cx, &term.voters, counts))
    }

    fn replica_is_committed(&self, cx: &Context<'_>) -> bool {
        (self.writing.as_ref()).is_some_and(|writing| writing.replica_is_committed(cx))
    }

    /// Returns whether the replica may replace a damaged log, whatever that log had. Until then,
    /// the log may have the only copy of a committed record.
    pub(super) fn may_refill(&self, cx: &Context<'_>) -> bool {
        self.has_damage() && self.replica_is_committed(cx) && self.has_intact_majority(cx)
    }

    pub(super) fn repair_logs(&mut self, cx: &mut Context<'_>) {
        if !self.has_damage() {
            return;
        }
        let may_repair = self.replica_is_committed(cx);
        for disk in &mut self.disks {
            disk.health.forget_as_member(cx);
            if may_repair
                && disk.has_whole_log()
                && let Some(proof) = disk.hold().map(|hold| hold.proof)
            {
                disk.health.repair_if_due(cx, disk.slot, proof);
            }
        }
        // The intact majority may have been lost since the last acknowledgement.
        if may_repair {
            self.advance_commit(cx);
        }
    }

    pub(in crate::disks::manager) fn log_faults(
        &self,
        now: Instant,
    ) -> Vec<(Option<String>, LogFault)> {
        let fault_of = |disk: &Disk| {
            let fault = disk.health.fault(now, disk.has_whole_log())?;
            Some((Some(disk.place.wwid.clone()), fault))
        };
        self.disks.iter().filter_map(fault_of).collect()
    }
}
