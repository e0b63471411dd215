//! Replicates one log to several disks, and decides when a record is committed.
//!
//! ```text
//!   adopt ─► the node appends its epoch ─► claim the epoch on a majority
//!     ─► each disk gets:                the base state if it lacks that, then the records
//!     ─► a disk that joins later gets:  the claim, the durable state, then the rest
//! ```
//!
//! Invariants:
//! * Nothing is written to any disk until a majority of the disks that were read has the epoch's
//!   claim. Every later owner therefore chooses a higher epoch, and its log outranks all
//!   uncommitted records of this epoch.
//! * A disk gets either the records that it lacks, or a new state in one atomic step. It never gets
//!   a state that lacks a record which it helped to commit.
//! * A disk's acknowledgements count only while the disk is held and its log handle is open.

use super::super::context::Context;
use super::super::guards::Guard;
use super::super::io::{LogJob, LogUpdate};
use super::MultiDisk;
use super::catch_up::missing_records;
use super::disk::{Disk, Log, Progress, Reservation};
use super::log_choice::{is_quorum, quorum_value};
use super::reconfiguration::Announcement;
use crate::database::{Database, TransactionPayload};
use crate::ids::{Epoch, Position};
use crate::update::{Bytes, Record};
use std::collections::VecDeque;
use std::sync::Arc;

/// Maximum lag of a disk, in records, which bounds its queue. A disk that falls further behind is
/// dropped and rejoins later.
const LAG_MAX: u64 = 100_000;

/// The owner's state for writing to the log that it has adopted.
#[derive(Debug)]
pub(super) struct Writer {
    /// The base state, on top of which the records apply. Once the node's epoch is durable, the
    /// node's replica serves as the base instead.
    base: Option<Box<Database>>,
    /// The last records of the adopted log, which the node's replica may lack.
    adopted: Vec<Record>,
    /// The current epoch. A higher epoch must be claimed before any of its records is written.
    epoch: Epoch,
    /// Whether this node has started `epoch`. If not, `epoch` is the highest one that was found.
    is_own: bool,
    /// Records that wait for the claim.
    waiting: Vec<Record>,
    /// The records that follow the base state and have been sent to the disks.
    sent: VecDeque<Record>,
    /// The last position that was reported to the node as committed.
    committed: Position,
}

impl Writer {
    /// Returns whether the node's replica is the base, and exactly at the committed position.
    pub(super) fn replica_is_committed(&self, cx: &Context<'_>) -> bool {
        self.base.is_none()
            && cx.node.has_started_epoch()
            && cx.node.replica().position() == self.committed
    }
}

impl MultiDisk {
    /// Makes the node continue from this disk's log.
    pub(super) fn adopt_log(&mut self, cx: &mut Context<'_>, wwid: &str) {
        let Some(log) = self.disk(wwid).and_then(|disk| disk.seen.clone()) else {
            return;
        };
        for disk in self.disks.iter_mut().filter(|disk| disk.log == Log::Read) {
            disk.log = Log::Written(Progress::default());
        }
        self.writing = Some(Writer {
            base: Some(log.database.clone()),
            adopted: self
                .disk(wwid)
                .map(|disk| disk.recent.clone())
                .unwrap_or_default(),
            epoch: self.highest,
            is_own: false,
            waiting: Vec::new(),
            sent: VecDeque::new(),
            committed: log.database.position(),
        });
        (self.node_waits, self.is_stale) = (false, true);
        let is_final = !cx.is_enabled(Guard::ReplicaWaitsForTheEpoch);
        let above = Some(self.highest);
        cx.node.adopt_log(cx.now, *log.database, 0, above, is_final);
    }

    /// Continues from a replica that was ahead of every disk's log. This is the only case in which
    /// the node requests a checkpoint, because full logs are never reported to the node.
    pub(super) fn continue_from_replica(
        &mut self,
        cx: &mut Context<'_>,
        upto: Position,
        database: Bytes,
    ) {
        let (Some(writing), Some(term)) = (&mut self.writing, &mut self.term) else {
            return;
        };
        if let Some(base) = &mut writing.base
            && let Ok(database) = Database::from_bytes(&database.0)
        {
            if let Some(set) = &database.views().cluster.disks {
                term.voters = set.clone();
            }
            (**base, writing.committed) = (database, upto);
        }
        cx.node.checkpointed(cx.now, upto);
    }

    pub(super) fn append(&mut self, cx: &mut Context<'_>, record: Record) {
        let (Some(writing), Some(term)) = (&mut self.writing, &mut self.term) else {
            return;
        };
        if term.parking {
            return;
        }
        let transaction = record.transaction();
        term.voters.apply_transaction(transaction);
        let epoch = transaction.position.epoch;
        if matches!(transaction.what, TransactionPayload::Epoch { .. }) && epoch > writing.epoch {
            (writing.epoch, writing.is_own) = (epoch, true);
            self.highest = self.highest.max(epoch);
            for disk in self.disks.iter().filter(|disk| disk.progress().is_some()) {
                cx.queue_log_job(disk.slot, LogJob::ClaimEpoch(epoch));
            }
        }
        writing.waiting.push(record);
    }

    /// Stops writing. Every log is read again before writing resumes.
    pub(super) fn stop_writing(&mut self, cx: &mut Context<'_>) {
        if self.writing.take().is_none() {
            return;
        }
        self.announcement = Announcement::None;
        for disk in &mut self.disks {
            disk.was_current = false;
            if disk.progress().is_some() && disk.reservation != Reservation::Parking {
                disk.close(cx);
            }
        }
    }

    fn restart_epoch(&mut self, cx: &mut Context<'_>, why: &str) {
        self.stop_writing(cx);
        cx.node.restart_epoch(cx.now, why);
    }

    pub(super) fn on_log_event(&mut self, cx: &mut Context<'_>, index: usize, event: LogUpdate) {
        let disk = &mut self.disks[index];
        disk.health.on_update(cx, &event);
        match (&mut disk.log, event) {
            (_, LogUpdate::Ended(why)) => {
                disk.fail_log(cx, why.clone());
                self.on_write_failed(cx, index, &why);
            }
            (Log::Reading, LogUpdate::ClaimFailed { why, read }) => {
                disk.unclaimed = read;
                self.on_write_failed(cx, index, &why);
            }
            (Log::Written(_), LogUpdate::Verified) if cx.node.has_started_epoch() => {
                self.advance_commit(cx);
            }
            (Log::Written(_), LogUpdate::TestPassed) => self.on_test_passed(cx, index),
            (Log::Reading, LogUpdate::Recent(records)) => disk.recent = records,
            (Log::Reading, LogUpdate::Opened { state, .. }) => {
                (disk.log, disk.unclaimed) = (Log::Read, None);
                self.record_log(cx, index, state);
            }
            (Log::Written(progress), LogUpdate::EpochClaimed(epoch)) => progress.claimed = epoch,
            (Log::Written(progress), LogUpdate::Durable(upto)) => {
                progress.acked = Some(upto);
                disk.report_problem(cx, None);
                self.advance_commit(cx);
            }
            (Log::Written(progress), LogUpdate::Checkpointed(upto)) => {
                (progress.acked, progress.checkpointing) = (progress.acked.max(Some(upto)), false);
                disk.report_problem(cx, None);
            }
            (Log::Written(_), LogUpdate::WantsCheckpoint) => self.checkpoint(cx, index),
            (Log::Written(_), LogUpdate::CorruptReplica) => cx.node.on_corrupt_replica(cx.now),
            (Log::Written(progress), LogUpdate::Full(first)) => {
                let base = self.writing.as_ref().map(|writing| writing.committed);
                let full = base.map(|base| (first, base));
                if std::mem::replace(&mut progress.full, full) == full {
                    return disk.fail_log(cx, "its log is too small".into());
                }
                (progress.acked, progress.has_base) = (None, false);
            }
            _ => {}
        }
    }

    /// Reports to the node the position that a majority has acknowledged.
    pub(super) fn advance_commit(&mut self, cx: &mut Context<'_>) {
        let Some(term) = &self.term else { return };
        let skips_damaged = self.has_damage() && self.has_intact_majority(cx);
        let counts = |disk: &&Disk| !(skips_damaged && disk.health.is_damaged());
        let acked = |wwid: &str| self.disk(wwid).filter(counts)?.progress()?.acked;
        let committed = if cx.is_enabled(Guard::DoneOnAMajority) {
            quorum_value(cx, &term.voters, acked)
        } else {
            term.voters
                .voters()
                .filter_map(|disk| acked(&disk.wwid))
                .max()
        };
        let (Some(committed), Some(writing)) = (committed, &mut self.writing) else {
            return;
        };
        if committed <= writing.committed {
            return;
        }
        cx.node.on_log_durable(cx.now, committed);
        if cx.node.has_started_epoch() {
            (writing.base, writing.committed) = (None, committed);
            let is_committed = |record: &mut Record| record.position() <= committed;
            while writing.sent.pop_front_if(is_committed).is_some() {}
        }
    }

    fn checkpoint(&mut self, cx: &mut Context<'_>, index: usize) {
        let Some(writing) = &self.writing else { return };
        let disk = &mut self.disks[index];
        if let Log::Written(progress) = &mut disk.log
            && progress.has_base
            && !progress.checkpointing
            && writing.replica_is_committed(cx)
        {
            progress.checkpointing = true;
            let replica = Box::new(cx.node.replica().database().clone());
            cx.queue_log_job(disk.slot, LogJob::CheckpointReplica(replica));
        }
    }

    pub(super) fn write(&mut self, cx: &mut Context<'_>) {
        let (Some(writing), Some(term)) = (&self.writing, &self.term) else {
            return;
        };
        if term.parking {
            return;
        }
        let is_written = |wwid: &str| self.disk(wwid).is_some_and(|one| one.progress().is_some());
        if !is_quorum(cx, &term.voters, is_written) {
            return self.restart_epoch(cx, "too few quorum disks are accepting log writes");
        }
        // A newly read disk shows a higher claimed epoch. An earlier holder left it there in a
        // failed attempt.
        if writing.is_own && self.highest > writing.epoch {
            return self.restart_epoch(cx, "a quorum disk has a higher epoch");
        }
        if writing.base.is_none() && writing.waiting.is_empty() {
            let (epoch, committed) = (writing.epoch, writing.committed);
            for disk in &mut self.disks {
                let acked = disk.progress().and_then(|progress| progress.acked);
                if disk.log == Log::Read {
                    disk.log = Log::Written(Progress::default());
                    cx.queue_log_job(disk.slot, LogJob::ClaimEpoch(epoch));
                } else if acked.is_some_and(|acked| acked.place + LAG_MAX < committed.place) {
                    disk.fail_log(cx, "the disk is too slow".into());
                }
            }
        }
        self.send_pending_records(cx);
    }

    /// Sends each disk its missing records, once a majority of the disks has acknowledged the epoch
    /// claim.
    pub(super) fn send_pending_records(&mut self, cx: &mut Context<'_>) {
        let (Some(writing), Some(term)) = (&self.writing, &self.term) else {
            return;
        };
        // The epoch claim stays valid when the disk set changes, because the added disks have this
        // epoch's records.
        let is_claimed = writing
            .sent
            .back()
            .map_or(writing.committed, Record::position)
            .epoch
            == writing.epoch;
        let has_claim = |wwid: &str| {
            let progress = self.disk(wwid).and_then(|disk| disk.progress());
            progress.is_some_and(|progress| progress.claimed >= writing.epoch)
        };
        let is_claimed = is_claimed || is_quorum(cx, &term.voters, has_claim);
        if !writing.is_own || !is_claimed && cx.is_enabled(Guard::ClaimComesFirst) {
            return;
        }
        for index in 0..self.disks.len() {
            if self.disks[index]
                .progress()
                .is_some_and(|one| !one.has_base)
            {
                self.send_base(cx, index);
            }
        }
        let Some(writing) = self.writing.as_mut().filter(|one| !one.waiting.is_empty()) else {
            return;
        };
        for disk in &self.disks {
            if disk.progress().is_some_and(|progress| progress.has_base) {
                cx.queue_log_job(disk.slot, LogJob::Append(writing.waiting.clone()));
            }
        }
        writing.sent.extend(writing.waiting.drain(..));
    }

    /// Brings a disk to the base state, and sends it the records that follow.
    fn send_base(&mut self, cx: &mut Context<'_>, index: usize) {
        let Some(writing) = &self.writing else { return };
        if writing.base.is_none()
            && !(writing.replica_is_committed(cx) && cx.node.has_intact_replica(cx.now))
        {
            return;
        }
        let disk = &mut self.disks[index];
        let Log::Written(progress) = &mut disk.log else {
            return;
        };
        let base = writing.base.as_deref();
        let base = base.unwrap_or(cx.node.replica().database());
        let missing = disk.seen.take().and_then(|log| {
            let after = |position| {
                cx.node
                    .replica()
                    .records_after(position)
                    .into_iter()
                    .flatten()
            };
            let later = writing.adopted.last().map(Record::position);
            let known = after(log.database.position())
                .chain(&writing.adopted)
                .chain(later.into_iter().flat_map(after));
            missing_records(*log.database, base, known)
        });
        let is_up_to_date = missing.as_ref().is_some_and(Vec::is_empty);
        (progress.has_base, self.is_stale) = (true, true);
        if is_up_to_date || !cx.is_enabled(Guard::JoinerGetsAll) {
            progress.acked = Some(base.position());
            disk.report_problem(cx, None);
        } else if let Some(records) = missing {
            cx.queue_log_job(disk.slot, LogJob::Append(records));
        } else {
            progress.checkpointing = true;
            let job = LogJob::Replace(base.position(), Bytes(Arc::new(base.to_bytes())));
            cx.queue_log_job(disk.slot, job);
        }
        if !writing.sent.is_empty() {
            let records = writing.sent.iter().cloned().collect();
            cx.queue_log_job(disk.slot, LogJob::Append(records));
        }
    }
}
