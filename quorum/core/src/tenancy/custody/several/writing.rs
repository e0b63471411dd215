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

use super::super::guards::Guard;
use super::super::io::{LogJob, LogNews};
use super::super::link::Link;
use super::Several;
use super::catch_up::missing_records;
use super::changing::Announcement;
use super::choice::{agreed, decides};
use super::disk::{Log, Progress, Stand};
use crate::database::{Database, What};
use crate::ids::{Epoch, Position};
use crate::update::{Bytes, Record};
use std::collections::VecDeque;
use std::sync::Arc;

/// Maximum lag of a disk, in records, which bounds its queue. A disk that falls further behind is
/// dropped and rejoins later.
const LAG_MAX: u64 = 100_000;

/// The state of this term's log after it has been adopted.
#[derive(Debug)]
pub(super) struct Writing {
    /// The base state that the records follow, until the node's epoch is durable. After that, the
    /// node's replica is the base.
    base: Option<Box<Database>>,
    /// The last records of the adopted log, which the node's replica may lack.
    adopted: Vec<Record>,
    /// The current epoch. A higher epoch must be claimed before any of its records is written.
    epoch: Epoch,
    /// Whether this node has started `epoch`. If not, `epoch` is the highest one that was found.
    is_own: bool,
    /// Records that wait for the claim.
    waiting: Vec<Record>,
    /// The records after the base that were sent to the disks.
    sent: VecDeque<Record>,
    /// The last position that was reported to the node as committed.
    done: Position,
}

impl Writing {
    /// Returns whether the node's replica is intact and exactly at the committed position.
    fn has_copy(&self, link: &mut Link<'_>) -> bool {
        let is_done = link.node.has_begun() && link.node.copy().position() == self.done;
        self.base.is_none() && is_done && link.node.has_sound_copy(link.now)
    }
}

impl Several {
    /// Makes the node continue from this disk's log.
    pub(super) fn adopt(&mut self, link: &mut Link<'_>, wwid: &str) {
        let Some(log) = self.disk(wwid).and_then(|disk| disk.seen.clone()) else {
            return;
        };
        for disk in self.disks.iter_mut().filter(|disk| disk.log == Log::Read) {
            disk.log = Log::Written(Progress::default());
        }
        self.writing = Some(Writing {
            base: Some(log.database.clone()),
            adopted: self
                .disk(wwid)
                .map(|disk| disk.recent.clone())
                .unwrap_or_default(),
            epoch: self.highest,
            is_own: false,
            waiting: Vec::new(),
            sent: VecDeque::new(),
            done: log.database.position(),
        });
        (self.node_waits, self.is_stale) = (false, true);
        let is_final = !link.stands(Guard::CopyWaitsForTheEpoch);
        let above = Some(self.highest);
        link.node.adopt(link.now, *log.database, 0, above, is_final);
    }

    /// Continues from a replica that was ahead of all logs. This is the only checkpoint that the
    /// node requests, because a full log is never reported to it.
    pub(super) fn go_on_from(&mut self, link: &mut Link<'_>, upto: Position, database: Bytes) {
        let (Some(writing), Some(term)) = (&mut self.writing, &mut self.term) else {
            return;
        };
        if let Some(base) = &mut writing.base
            && let Ok(database) = Database::from_bytes(&database.0)
        {
            if let Some(set) = &database.views().cluster.disks {
                term.voters = set.clone();
            }
            (**base, writing.done) = (database, upto);
        }
        link.node.checkpointed(link.now, upto);
    }

    pub(super) fn append(&mut self, link: &mut Link<'_>, record: Record) {
        let (Some(writing), Some(term)) = (&mut self.writing, &mut self.term) else {
            return;
        };
        if term.parks {
            return;
        }
        let transaction = record.transaction();
        term.voters.follow(transaction);
        let epoch = transaction.position.epoch;
        if matches!(transaction.what, What::Epoch { .. }) && epoch > writing.epoch {
            (writing.epoch, writing.is_own) = (epoch, true);
            self.highest = self.highest.max(epoch);
            for disk in self.disks.iter().filter(|disk| disk.progress().is_some()) {
                link.log(disk.slot, LogJob::ClaimEpoch(epoch));
            }
        }
        writing.waiting.push(record);
    }

    /// Stops writing. Every log is read again before writing resumes.
    pub(super) fn stop_writing(&mut self, link: &mut Link<'_>) {
        if self.writing.take().is_none() {
            return;
        }
        self.announcement = Announcement::None;
        for disk in &mut self.disks {
            disk.was_current = false;
            if disk.progress().is_some() && disk.stand != Stand::Parking {
                disk.close(link);
            }
        }
    }

    fn begin_again(&mut self, link: &mut Link<'_>, why: &str) {
        self.stop_writing(link);
        link.node.begin_again(link.now, why);
    }

    pub(super) fn hear_of_log(&mut self, link: &mut Link<'_>, index: usize, news: LogNews) {
        let disk = &mut self.disks[index];
        match (&mut disk.log, news) {
            (_, LogNews::Ended(why)) => disk.fail(link, why),
            (Log::Reading, LogNews::Recent(records)) => disk.recent = records,
            (Log::Reading, LogNews::Opened { state, .. }) => {
                disk.log = Log::Read;
                self.has_read(link, index, state);
            }
            (Log::Written(progress), LogNews::EpochClaimed(epoch)) => progress.claimed = epoch,
            (Log::Written(progress), LogNews::Durable(upto)) => {
                progress.has = Some(upto);
                disk.report(link, None);
                self.count(link);
            }
            (Log::Written(progress), LogNews::Checkpointed(upto)) => {
                (progress.has, progress.stores) = (progress.has.max(Some(upto)), false);
                disk.report(link, None);
            }
            (Log::Written(_), LogNews::WantsCheckpoint) => self.checkpoint(link, index),
            (Log::Written(progress), LogNews::Full(first)) => {
                let base = self.writing.as_ref().map(|writing| writing.done);
                let full = base.map(|base| (first, base));
                if std::mem::replace(&mut progress.full, full) == full {
                    return disk.fail(link, "its log is too small".into());
                }
                (progress.has, progress.has_base) = (None, false);
            }
            _ => {}
        }
    }

    /// Reports to the node the position that a majority has acknowledged.
    fn count(&mut self, link: &mut Link<'_>) {
        let Some(term) = &self.term else { return };
        let has = |wwid: &str| self.disk(wwid)?.progress()?.has;
        let done = if link.stands(Guard::DoneOnAMajority) {
            agreed(link, &term.voters, has)
        } else {
            term.voters
                .voters()
                .filter_map(|disk| has(&disk.wwid))
                .max()
        };
        let (Some(done), Some(writing)) = (done, &mut self.writing) else {
            return;
        };
        if done <= writing.done {
            return;
        }
        link.node.durable(link.now, done);
        if link.node.has_begun() {
            (writing.base, writing.done) = (None, done);
            let is_done = |record: &mut Record| record.position() <= done;
            while writing.sent.pop_front_if(is_done).is_some() {}
        }
    }

    fn checkpoint(&mut self, link: &mut Link<'_>, index: usize) {
        let Some(writing) = &self.writing else { return };
        let disk = &mut self.disks[index];
        if let Log::Written(progress) = &mut disk.log
            && progress.has_base
            && !progress.stores
            && writing.has_copy(link)
        {
            progress.stores = true;
            let copy = link.node.copy().database();
            let job = LogJob::Checkpoint(copy.position(), Bytes(Arc::new(copy.to_bytes())));
            link.log(disk.slot, job);
        }
    }

    pub(super) fn write(&mut self, link: &mut Link<'_>) {
        let (Some(writing), Some(term)) = (&self.writing, &self.term) else {
            return;
        };
        if term.parks {
            return;
        }
        let is_written = |wwid: &str| self.disk(wwid).is_some_and(|one| one.progress().is_some());
        if !decides(link, &term.voters, is_written) {
            return self.begin_again(link, "too few quorum disks take the log");
        }
        // A disk that was only just read has a higher claim, left by an earlier holder whose
        // attempt failed.
        if writing.is_own && self.highest > writing.epoch {
            return self.begin_again(link, "a quorum disk knows of a higher epoch");
        }
        if writing.base.is_none() && writing.waiting.is_empty() {
            let (epoch, done) = (writing.epoch, writing.done);
            for disk in &mut self.disks {
                let has = disk.progress().and_then(|progress| progress.has);
                if disk.log == Log::Read {
                    disk.log = Log::Written(Progress::default());
                    link.log(disk.slot, LogJob::ClaimEpoch(epoch));
                } else if has.is_some_and(|has| has.place + LAG_MAX < done.place) {
                    disk.fail(link, "it is too slow".into());
                }
            }
        }
        self.release_records(link);
    }

    /// Sends each disk the records that it lacks, once a majority has the claim.
    pub(super) fn release_records(&mut self, link: &mut Link<'_>) {
        let (Some(writing), Some(term)) = (&self.writing, &self.term) else {
            return;
        };
        // The claim stays valid when the set changes, because the added disks have this epoch's
        // records.
        let is_claimed = writing
            .sent
            .back()
            .map_or(writing.done, Record::position)
            .epoch
            == writing.epoch;
        let has_claim = |wwid: &str| {
            let progress = self.disk(wwid).and_then(|disk| disk.progress());
            progress.is_some_and(|progress| progress.claimed >= writing.epoch)
        };
        let is_claimed = is_claimed || decides(link, &term.voters, has_claim);
        if !writing.is_own || !is_claimed && link.stands(Guard::ClaimComesFirst) {
            return;
        }
        for index in 0..self.disks.len() {
            if self.disks[index]
                .progress()
                .is_some_and(|one| !one.has_base)
            {
                self.give_base(link, index);
            }
        }
        let Some(writing) = self.writing.as_mut().filter(|one| !one.waiting.is_empty()) else {
            return;
        };
        for disk in &self.disks {
            if disk.progress().is_some_and(|progress| progress.has_base) {
                link.log(disk.slot, LogJob::Append(writing.waiting.clone()));
            }
        }
        writing.sent.extend(writing.waiting.drain(..));
    }

    /// Brings a disk to the base state, and sends it the records that follow.
    fn give_base(&mut self, link: &mut Link<'_>, index: usize) {
        let Some(writing) = &self.writing else { return };
        if writing.base.is_none() && !writing.has_copy(link) {
            return;
        }
        let disk = &mut self.disks[index];
        let Log::Written(progress) = &mut disk.log else {
            return;
        };
        let base = writing.base.as_deref();
        let base = base.unwrap_or(link.node.copy().database());
        let missing = disk.seen.take().and_then(|log| {
            let after = |position| {
                link.node
                    .copy()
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
        let has_it = missing.as_ref().is_some_and(Vec::is_empty);
        (progress.has_base, self.is_stale) = (true, true);
        if has_it || !link.stands(Guard::JoinerGetsAll) {
            progress.has = Some(base.position());
            disk.report(link, None);
        } else if let Some(records) = missing {
            link.log(disk.slot, LogJob::Append(records));
        } else {
            progress.stores = true;
            let job = LogJob::Replace(base.position(), Bytes(Arc::new(base.to_bytes())));
            link.log(disk.slot, job);
        }
        if !writing.sent.is_empty() {
            let records = writing.sent.iter().cloned().collect();
            link.log(disk.slot, LogJob::Append(records));
        }
    }
}
