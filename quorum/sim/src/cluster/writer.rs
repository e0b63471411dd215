//! Executes each quorum disk's log jobs in order, as the service's log thread does.

use super::World;
use super::checkers::Checkers;
use super::disk_commands::nexus;
use super::log::{OpenLog, RegionHandle};
use super::step::Step;
use super::write_faults::Affected;
use quorum_core::Instant;
use quorum_core::arbitration::WriteAccess;
use quorum_core::database::{Database, Transaction};
use quorum_core::disks::manager::{LogClaim, LogJob, LogUpdate, Slot, SlotEvent, TermLog};
use quorum_core::update::Record;
use std::collections::VecDeque;
use std::time::Duration;

/// How many command timeouts a job waits for the arbiter to fence or register one of several paths.
const ARBITER_WAIT_TIMEOUTS: u32 = 5;

enum Job {
    Claim(LogClaim),
    Log(LogJob),
}

/// A slot's log handle and job queue.
#[derive(Default)]
pub(super) struct Writer {
    open: Option<OpenLog>,
    /// The ticket of the most recently started attempt to claim the log.
    ticket: u64,
    queue: VecDeque<Job>,
    /// Whether the first job is in progress.
    is_busy: bool,
    /// When the first job times out, if the disk is unresponsive.
    gives_up_at: Option<Instant>,
    /// The link of the last write.
    link: u16,
    /// Whether the first job has been sent on that link, and has had no response.
    is_unanswered: bool,
}

impl World {
    pub(super) fn claim_log(&mut self, number: u8, slot: Slot, claim: LogClaim) {
        self.queue_job(number, slot, Job::Claim(claim));
    }

    pub(super) fn submit_log_job(&mut self, number: u8, slot: Slot, job: LogJob) {
        if let LogJob::Append(records) = &job
            && self.has_set
        {
            let mut transactions = records.iter().map(Record::transaction);
            let noted = transactions.try_for_each(|one| self.truth.note_proposed(one));
            noted.unwrap_or_else(|why| self.checkers.record_violation(self.now, why));
        }
        if job == LogJob::Park {
            Checkers::check_hand_over(self, number);
        }
        // Without faults a test takes no time, so that it does not shift a seed's other events.
        if job == LogJob::TestWrite && self.write_faults.is_empty() {
            let (access, link) = self.route(number, slot);
            if access != WriteAccess::Wait && (link.is_some() || !self.san.is_faulty) {
                return self.execute_job(number, slot, Job::Log(job), link);
            }
        }
        self.queue_job(number, slot, Job::Log(job));
    }

    fn queue_job(&mut self, number: u8, slot: Slot, job: Job) {
        if let Some(one) = self.slot(number, slot) {
            one.writer.queue.push_back(job);
        }
        self.start_next_job(number, slot);
    }

    /// Reads the log, which any node may do if the disk responds.
    pub(super) fn inspect_log(&mut self, number: u8, slot: Slot) {
        let Some((disk, held)) = self
            .slot(number, slot)
            .map(|one| (one.disk, one.term().is_some()))
        else {
            return;
        };
        let fault = self.write_fault(disk, number);
        if self.is_unresponsive(disk, number)
            || fault.is_some_and(|fault| {
                matches!(fault.affects, Affected::Transfers | Affected::LargeReads)
            })
        {
            let bound = self.times_of(number).arbitration.command_bound;
            return self.schedule_disk_update(number, slot, bound, SlotEvent::Seen(None));
        }
        self.count(if held {
            "log read by its owner"
        } else {
            "log read by a node that seeks"
        });
        let seen = self.disks[disk].log.read_state();
        if let Some(seen) = &seen {
            self.checkers.history.note_read(number, &seen.database);
        }
        let seen = if seen.is_none() && qlog::peek(&self.disks[disk].log).is_ok() {
            SlotEvent::SeenDamaged
        } else {
            SlotEvent::Seen(seen)
        };
        self.schedule_disk_update(number, slot, Duration::ZERO, seen);
    }

    /// Closes the log when the node's disk ownership ends or the service exits. A write in flight
    /// may still land without being reported.
    pub(super) fn close_log(&mut self, number: u8, slot: Slot) {
        let Some(one) = self.slot(number, slot) else {
            return;
        };
        let (disk, writer) = (one.disk, &mut one.writer);
        let link = writer.link;
        let first = writer.queue.pop_front().filter(|_| writer.is_busy);
        writer.queue.clear();
        let (Some(mut open), Some(Job::Log(mut job))) = (writer.open.take(), first) else {
            return;
        };
        let lands = matches!(job, LogJob::Append(_)) || open.is_of_a_set && job != LogJob::Park;
        if !lands || !self.link_works(number, disk, link) || !self.rng.chance(500) {
            return;
        }
        let mut moves = None;
        if let LogJob::Append(records) = &mut job {
            records.truncate(1);
            let first = records.first().map(Record::transaction);
            moves = first.filter(|one| one.moves_to_disk().is_some()).cloned();
        }
        let admits = self.write_block(disk, nexus(number, link));
        let log = self.region_for(disk, number, admits);
        let update = open.execute_job(job.clone(), true, false, self.now);
        log.set_admits_writes(false);
        self.note_stored(&job, &update);
        if matches!(update.first(), Some(LogUpdate::Durable(_))) && !self.disks[disk].is_former {
            self.count("record landed unknown to its owner");
            // A released disk accepts the write, but the record is void if a later owner has
            // already claimed this log.
            let present = self.truth.database.position().epoch;
            let moves = moves.filter(|one| one.position.epoch >= present);
            // Any node that reads the disk-change record switches to the new disk at once. No node
            // will therefore claim this log again.
            if let Some(Err(why)) = moves.map(|one| self.truth.append_committed(&one)) {
                self.checkers.record_violation(self.now, why);
            }
        }
    }

    /// Starts the next log job, unless a job is already in progress.
    fn start_next_job(&mut self, number: u8, slot: Slot) {
        let (milliseconds, reads_take) = (self.rng.below(20), self.read_delay);
        let Some(writer) = self.slot(number, slot).map(|one| &mut one.writer) else {
            return;
        };
        let (takes, reading) = match writer.queue.front().filter(|_| !writer.is_busy) {
            Some(Job::Claim(_)) => (100, reads_take),
            Some(Job::Log(_)) => (1 + milliseconds, Duration::ZERO),
            None => return,
        };
        (writer.is_busy, writer.gives_up_at, writer.is_unanswered) = (true, None, false);
        let takes = self.write_delay.unwrap_or(Duration::from_millis(takes));
        let incarnation = self.hosts[&number].incarnation;
        self.schedule(
            takes + reading,
            Step::Log {
                number,
                incarnation,
                slot,
            },
        );
    }

    /// Returns whether the log may be written now, and a link that works and may carry the write.
    fn route(&self, number: u8, slot: Slot) -> (WriteAccess, Option<u16>) {
        let Some(one) = self.hosts[&number].slots.all.get(&slot) else {
            return (WriteAccess::Denied, None);
        };
        let (access, writer) = (one.write_access(self.local_time(number)), &one.writer);
        let link = self.choose_link(number, slot, writer.link);
        let link = link.filter(|link| !writer.is_unanswered || *link == writer.link);
        (access, link.filter(|_| access == WriteAccess::Granted))
    }

    /// Decides whether the first job is sent on a link that has failed unnoticed. Another link is
    /// probed before it is used, and so is the last one if it has been idle.
    fn send_into_the_void(&mut self, number: u8, slot: Slot) {
        let one = &self.hosts[&number].slots.all[&slot];
        let (writer, disk) = (&one.writer, one.disk);
        let paths = one.arbiter.as_ref().map(|arbiter| &arbiter.paths);
        let is_lost = writer.gives_up_at.is_none()
            && matches!(writer.queue.front(), Some(Job::Log(_)))
            && !self.link_works(number, disk, writer.link)
            && self.refusal(number, disk, writer.link).is_none()
            && paths.is_some_and(|paths| {
                paths.may_write(writer.link) && (paths.count() == 1 || self.san.rng.chance(500))
            });
        if let Some(one) = self.slot(number, slot) {
            one.writer.is_unanswered |= is_lost;
        }
    }

    /// Completes the first job after its simulated delay.
    pub(super) fn complete_first_job(&mut self, number: u8, slot: Slot) {
        let bound = self.times_of(number).arbitration.command_bound;
        let (now, incarnation) = (self.now, self.hosts[&number].incarnation);
        let Some(disk) = self.slot(number, slot).map(|one| one.disk) else {
            return;
        };
        if self.route(number, slot).0 == WriteAccess::Granted {
            self.send_into_the_void(number, slot);
        }
        let (access, link) = self.route(number, slot);
        let stalls = self.write_fault(disk, number).is_some_and(|it| it.stalls);
        let has_several_paths = self.san.paths > 1;
        let Some(writer) = self.slot(number, slot).map(|one| &mut one.writer) else {
            return;
        };
        let waits = match access {
            WriteAccess::Granted if link.is_none() || stalls => {
                let waits_for_arbiter = has_several_paths && !writer.is_unanswered && !stalls;
                let timeouts = if waits_for_arbiter {
                    ARBITER_WAIT_TIMEOUTS
                } else {
                    1
                };
                now < *writer.gives_up_at.get_or_insert(now + bound * timeouts)
            }
            WriteAccess::Wait => true,
            WriteAccess::Granted | WriteAccess::Denied => false,
        };
        if waits && !writer.queue.is_empty() {
            return self.schedule(
                bound / 4,
                Step::Log {
                    number,
                    incarnation,
                    slot,
                },
            );
        }
        writer.is_busy = false;
        let is_lost = std::mem::take(&mut writer.is_unanswered) && link.is_none();
        let lost_on = is_lost.then_some(writer.link);
        let job = writer.queue.pop_front();
        if let Some(link) = lost_on {
            self.on_write_lost(number, slot, link);
        }
        let (Some(mut job), Some(one)) = (job, self.slot(number, slot)) else {
            return; // the log was closed meanwhile
        };
        let writer = &mut one.writer;
        while let (Job::Log(job), Some(Job::Log(next))) = (&mut job, writer.queue.front_mut())
            && job.absorb(next)
        {
            writer.queue.pop_front();
        }
        self.execute_job(number, slot, job, link);
        self.start_next_job(number, slot);
    }

    fn execute_job(&mut self, number: u8, slot: Slot, job: Job, link: Option<u16>) {
        if self.slot(number, slot).is_none() {
            return;
        }
        let log = self.log_for_writer(number, slot, link);
        let update = match job {
            Job::Claim(claim) => self.execute_claim(number, slot, claim),
            Job::Log(job) => self.execute_log_job(number, slot, job),
        };
        log.set_admits_writes(false);
        for update in update {
            self.report_log(number, slot, update);
        }
    }

    /// Seals and verifies the open logs that have no job, as their threads do.
    pub(super) fn tend_idle_logs(&mut self) {
        for number in self.host_numbers() {
            for slot in Vec::from_iter(self.hosts[&number].slots.all.keys().copied()) {
                for update in self.tend_log(number, slot).unwrap_or_default() {
                    self.report_log(number, slot, update);
                }
            }
        }
    }

    fn tend_log(&mut self, number: u8, slot: Slot) -> Option<Vec<LogUpdate>> {
        let (now, (access, link)) = (self.now, self.route(number, slot));
        let one = self
            .slot(number, slot)
            .filter(|one| access == WriteAccess::Granted && !one.writer.is_busy)?;
        let mut open = one.writer.open.take_if(|open| open.log.due() <= now)?;
        let region = self.log_for_writer(number, slot, link);
        let update = open.log.tend(|| now);
        region.set_admits_writes(false);
        self.slot(number, slot)?.writer.open = Some(open).filter(|open| !open.log.has_ended());
        Some(update)
    }

    /// Returns the disk's log. It accepts this node's writes only if the simulated disk accepts a
    /// write on `link`.
    fn log_for_writer(&mut self, number: u8, slot: Slot, link: Option<u16>) -> RegionHandle {
        let one = self.slot(number, slot).expect("it has just worked");
        one.writer.link = link.unwrap_or(one.writer.link);
        let disk = one.disk;
        let admits = link.is_some_and(|link| {
            let admitted = self.write_block(disk, nexus(number, link));
            self.on_write_answered(number, slot, link, admitted);
            admitted
        });
        self.region_for(disk, number, admits)
    }

    fn region_for(&self, disk: usize, number: u8, admits: bool) -> RegionHandle {
        let log = self.disks[disk].log.clone();
        log.set_admits_writes(admits);
        log.set_fault(self.write_fault(disk, number));
        log
    }

    fn execute_claim(&mut self, number: u8, slot: Slot, claim: LogClaim) -> Vec<LogUpdate> {
        let (incarnation, now, local) = (self.rng.draw(), self.now, self.local_time(number));
        let one = self.slot(number, slot).expect("it has just worked");
        (one.writer.open, one.writer.ticket) = (None, claim.ticket);
        if one.write_access(local) != WriteAccess::Granted {
            return vec![LogUpdate::Ended("the disk is not held".into())];
        }
        let (disk, key) = (one.disk, one.term().and_then(|term| term.key));
        let (node, blank) = (self.hosts[&number].node.as_ref(), Database::new());
        let replica = node.map_or(&blank, |node| node.replica().database());
        let (log, mut updates) = (&self.disks[disk].log, Vec::new());
        let spare = (replica, self.guards.disks);
        let claimed = log.claim(
            (number, key),
            (incarnation, now),
            claim,
            spare,
            &mut updates,
        );
        let (open, transactions) = match claimed {
            Ok(claimed) => claimed,
            Err(why) => {
                if !self.is_unresponsive(disk, number) {
                    let (why, read) = (why.clone(), self.disks[disk].log.read().map(Box::new));
                    updates.push(LogUpdate::ClaimFailed { why, read });
                }
                updates.push(LogUpdate::Ended(why));
                return updates;
            }
        };
        if updates
            .iter()
            .any(|it| matches!(it, LogUpdate::Repaired(_)))
        {
            self.count("damaged log replaced");
        }
        if let Some(LogUpdate::Opened { state, claims, .. }) = updates.last_mut() {
            // The simulator has claimed the log once, to write the initial database.
            *claims -= u64::from(self.is_new);
            self.checkers.history.note_read(number, &state.database);
            let last = state.database.position();
            if !open.is_of_a_set {
                self.note_replay(disk, &state.database, &transactions);
            } else if state.claimed <= last.epoch {
                self.disks[disk].had_unclaimed = last;
            }
        }
        if let Some(one) = self.slot(number, slot) {
            one.writer.open = Some(open);
        }
        if let Some(arbiter) = self.arbiter(number, slot) {
            arbiter.claimed = Some(incarnation);
        }
        updates
    }

    /// Updates the ground truth from the log that a new owner read on a single disk.
    fn note_replay(&mut self, disk: usize, log: &Database, transactions: &[Transaction]) {
        let read = if self.disks[disk].is_former || log.views().cluster.disks.is_some() {
            Ok(())
        } else if self.quorum_disk_of(log) == disk && !self.uses_disk_set() {
            self.truth.check_replay(log, transactions)
        } else {
            // This log is superseded, but it may end with a record that no node has seen yet.
            self.truth.adopt_new_records(transactions)
        };
        read.unwrap_or_else(|why| self.checkers.record_violation(self.now, why));
    }

    fn execute_log_job(&mut self, number: u8, slot: Slot, job: LogJob) -> Vec<LogUpdate> {
        let (now, local) = (self.now, self.local_time(number));
        let one = self.slot(number, slot).expect("it has just worked");
        let (disk, is_proved) = (one.disk, one.write_access(local) == WriteAccess::Granted);
        let is_settled = one.term().is_some_and(|term| term.is_owner);
        let Some(open) = &mut one.writer.open else {
            return TermLog::<RegionHandle>::without_log(&job)
                .into_iter()
                .collect();
        };
        let update = open.execute_job(job.clone(), is_proved, is_settled, now);
        let is_of_a_set = open.is_of_a_set;
        one.writer.open.take_if(|open| open.log.has_ended());
        self.note_stored(&job, &update);
        let counts = !is_of_a_set && !self.disks[disk].is_former;
        match (&job, update.first()) {
            (LogJob::Append(records), Some(LogUpdate::Durable(upto))) if counts => {
                for record in records.iter().filter(|record| record.position() <= *upto) {
                    self.commit_record(record.transaction());
                }
            }
            (LogJob::Checkpoint(_, bytes), Some(LogUpdate::Checkpointed(_))) => {
                self.count("checkpoint");
                if let Ok(database) = Database::from_bytes(&bytes.0) {
                    self.truth.adopt_checkpoint(database);
                } else {
                    let text = format!("{number} stores a checkpoint that cannot be read");
                    self.checkers.record_violation(self.now, text);
                }
            }
            (LogJob::CheckpointReplica(replica), Some(LogUpdate::Checkpointed(_))) => {
                self.count("checkpoint");
                self.truth.adopt_checkpoint(Database::clone(replica));
            }
            (LogJob::Replace(..), Some(LogUpdate::Checkpointed(_))) => self.count("log replaced"),
            _ => {}
        }
        update
    }

    fn note_stored(&mut self, job: &LogJob, update: &[LogUpdate]) {
        if let (LogJob::Append(records), Some(LogUpdate::Durable(upto))) = (job, update.first()) {
            for record in records.iter().filter(|record| record.position() <= *upto) {
                self.checkers.history.note_stored(record.transaction());
            }
        }
    }

    /// Marks a record as committed, so that every later owner must have it.
    pub(super) fn commit_record(&mut self, transaction: &Transaction) {
        if super::counts::is_failover(transaction) {
            self.count("failover");
        }
        Checkers::check_record(self, transaction);
        self.trace(transaction.owner.0, || {
            let Transaction {
                position,
                who,
                reason,
                ..
            } = transaction;
            format!("writes {position}, {who}: {reason}")
        });
        if let Err(why) = self.truth.append_committed(transaction) {
            self.checkers.record_violation(self.now, why);
        }
    }

    /// Ends a log handle. Returns whether the node claims the log again before any new proof.
    #[cfg(feature = "script")]
    pub(super) fn fail_log_handle(&mut self, number: u8, slot: Slot) -> bool {
        self.close_log(number, slot);
        self.report_log(number, slot, LogUpdate::Ended("no proof in time".into()));
        self.run(Duration::ZERO);
        let mut jobs = self
            .slot(number, slot)
            .into_iter()
            .flat_map(|one| &one.writer.queue);
        jobs.any(|job| matches!(job, Job::Claim(_)))
    }

    fn report_log(&mut self, number: u8, slot: Slot, update: LogUpdate) {
        if let LogUpdate::Ended(why) = &update {
            self.count("log has ended");
            self.trace(number, || format!("its log has ended: {why}"));
        } else if matches!(update, LogUpdate::Full(_)) {
            self.count("log is full");
        } else if let LogUpdate::Damaged(_) | LogUpdate::Repaired(_) = update {
            self.trace(number, || format!("{update:?}"));
            if matches!(update, LogUpdate::Repaired(_)) {
                self.count("log repaired");
            }
        }
        if let Some(ticket) = self.slot(number, slot).map(|one| one.writer.ticket) {
            self.schedule_disk_update(number, slot, Duration::ZERO, SlotEvent::Log(ticket, update));
        }
    }
}
