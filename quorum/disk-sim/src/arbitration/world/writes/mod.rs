//! The lifecycle of a data write. A node issues a write while it believes that it owns the disk.
//! The write waits in the host, passes the target's access check, and lands on the medium without
//! another check. It then completes, and the node acknowledges it.
//!
//! The writes model the quorum log. A term's first write claims the epoch in the superblock. Later
//! writes are records. The last write before a hand-over is the hand-over marker. A node
//! acknowledges a record if the write returns GOOD while its proof of disk ownership is valid. Some
//! simulations write the real log instead ([`crate::arbitration::log`]).

mod election;
mod host_queue;
mod log_paths;

use super::{Step, World};
use crate::arbitration::checkers::deposed_writes::Landed;
use crate::arbitration::checkers::{Excuse, Property};
use crate::arbitration::disk::{Admission, Nexus};
use crate::arbitration::faults::{FaultKind, late_max_ms};
use crate::arbitration::log::{LogOutcome, QuorumLog, WriteFault};
use crate::arbitration::node::Belief;
use quorum_protocol::arbitration::{Mode, ParkedMark};
use quorum_protocol::log_writer::LogKind;
use quorum_protocol::tenancy::{DiskAccessRight, Input};
use scsi::reservation::Key;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The writes in flight.
#[derive(Default, Debug)]
pub(super) struct Writes {
    next: u64,
    in_flight: BTreeMap<u64, Write>,
    /// The offset and data of each abandoned log write.
    late: BTreeMap<u64, (u64, Vec<u8>)>,
    /// The nexuses whose latest registration came from an abandoned command (persistent mode).
    registered_late: BTreeSet<Nexus>,
    /// The machine that has last registered each nexus.
    registered_by: BTreeMap<Nexus, u8>,
}

impl Writes {
    /// Returns the tokens of the writes from `nexus`.
    fn tokens_from(&self, nexus: Nexus) -> Vec<u64> {
        let of = self
            .in_flight
            .iter()
            .filter(|(_, write)| write.nexus == nexus);
        of.map(|(token, _)| *token).collect()
    }
}

/// A write in flight.
#[derive(Clone, Debug)]
struct Write {
    node: u8,
    incarnation: u32,
    nexus: Nexus,
    term: u64,
    content: Content,
    /// Whether the disk accepted the write while an operator's action had left the disk unreserved.
    admitted_by_operator: bool,
    /// Whether its log has continued on another path since the write was lost.
    is_overtaken: bool,
}

/// The payload of a write.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Content {
    /// A claim of the epoch for this key.
    Claim(Key),
    Record,
    /// A hand-over marker for this key.
    Mark(Key),
    /// A log write that its host has abandoned.
    Late,
}

/// The classification of a write that landed.
pub(super) type WriteOutcome = Landed;

impl World {
    /// Issues the periodic write of a node that has a valid proof of ownership.
    pub(super) fn write(&mut self, index: usize) {
        self.nodes[index].next_write = self.now + self.rhythm.write;
        if !self.may_write(index) {
            return;
        }
        if self.nodes[index].retiming.is_some() {
            return self.write_as_retime(index);
        }
        if self.is_refused_at_claim(index) {
            return;
        }
        if self.nodes[index].program.is_election {
            return self.write_as_leader(index);
        }
        let node = &mut self.nodes[index];
        let claims = std::mem::take(&mut node.tenant.must_claim);
        let content = match node.key {
            Some(key) if claims => Content::Claim(key),
            Some(_) | None => Content::Record,
        };
        if self.log.is_some() {
            self.write_log(index, matches!(content, Content::Claim(_)));
            return;
        }
        self.issue_write(index, content);
    }

    /// Returns whether a node may write. It may not write while it is retaking the disk, or after
    /// its proof of ownership has expired.
    pub(super) fn may_write(&self, index: usize) -> bool {
        matches!(self.right_to_disk(index), DiskAccessRight::Proved { .. })
    }

    /// Writes the hand-over marker in a simulation that does not use the real log.
    pub(super) fn write_mark(&mut self, index: usize, key: Key) {
        self.issue_write(index, Content::Mark(key));
    }

    // --------------------------------------------------------------- the log

    /// Writes the hand-over marker to the real log.
    pub(super) fn park_log(&mut self, index: usize) {
        if self.has_log_on_several_paths(index) && self.log_paths(index).is_empty() {
            self.on_mark_written(index, false);
            return;
        }
        let (_, _) = self.begin_log_write(index);
        let number = self.nodes[index].number;
        let Some(done) = self.log.as_mut().map(|log| log.park(number)) else {
            return;
        };
        let succeeded = done.succeeded;
        self.send_abandoned_writes(index, done);
        self.on_mark_written(index, succeeded);
    }

    /// Claims the real log or appends a record. The operation is instant unless a fault delays a
    /// write.
    fn write_log(&mut self, index: usize, claims: bool) {
        let number = self.nodes[index].number;
        let opens = claims || self.log.as_ref().is_some_and(|log| !log.is_open(number));
        if self.log_must_wait(index, opens) {
            self.nodes[index].tenant.must_claim = true;
            return;
        }
        let (token, admitted) = self.begin_log_write(index);
        let node = &self.nodes[index];
        let key = node.key;
        let proved = node.clock.to_local_time(self.now) < node.proved_until;
        let Some(mut log) = self.log.take() else {
            return;
        };
        let done = if opens {
            match log.claim((number, key), LogKind::Plain, None, &mut self.rng) {
                Ok(done) => done,
                Err(what) => {
                    self.checkers
                        .record_if_violated(Property::Acknowledged, Err(what));
                    self.log = Some(log);
                    return;
                }
            }
        } else {
            let done = log.append(number, token, proved);
            if done.succeeded && admitted {
                self.acknowledge_log_record(&mut log, index, token);
            }
            done
        };
        self.log = Some(log);
        // The log's driver retries for as long as its node holds the disk.
        self.nodes[index].tenant.must_claim |= !done.succeeded;
        let claimed = opens && done.succeeded;
        self.send_abandoned_writes(index, done);
        if claimed {
            self.send_to_tenancy(index, Input::LogClaimed);
        }
    }

    /// Returns whether the log has no path on which it may write. `opens` is whether it is claimed.
    pub(super) fn log_must_wait(&mut self, index: usize, opens: bool) -> bool {
        if self.has_log_on_several_paths(index) {
            !self.prepare_log_paths(index)
        } else {
            // A device sends nothing while its last write is in flight.
            opens && self.nodes[index].writes_out > 0
        }
    }

    /// Probes the disk with one real write, whose result decides whether the log's writes are
    /// admitted at this instant.
    pub(super) fn begin_log_write(&mut self, index: usize) -> (u64, bool) {
        self.writes.next += 1;
        let token = self.writes.next;
        let path = self.path_for_a_write(index);
        let node = &self.nodes[index];
        let write = Write {
            node: node.number,
            incarnation: node.incarnation,
            nexus: node.nexuses[path],
            term: node.term,
            content: Content::Record,
            admitted_by_operator: false,
            is_overtaken: false,
        };
        let reachable =
            node.path_up[path] && self.now >= self.outage_until && self.is_reachable(index, path);
        self.record_issued_write(token, &write, index);
        let open = self.disk.is_open();
        let accepted = reachable
            && matches!(
                self.disk.accept_write(write.nexus, token, true),
                Admission::Accepted { .. }
            );
        if accepted {
            self.on_write_accepted(token, open);
        }
        let admitted = accepted && self.disk.land_write(token);
        if admitted {
            self.counts.writes += 1;
            self.check_landed(token, &write);
        } else {
            self.checkers.deposed_writes.on_write_dropped(token);
        }
        let spared = self.spared == Some(write.node);
        let injects_fault = !spared && self.rng.chance(self.chances.hold_write);
        let write_fault = injects_fault.then(|| {
            let which = self.rng.below(4);
            let kept = self.rng.chance(700);
            (
                which,
                if kept {
                    WriteFault::HeldInHost
                } else {
                    WriteFault::ResponseLost
                },
            )
        });
        let scripted = self.nodes[index].hold_next;
        let write_fault = write_fault.or(scripted.map(|_| (0, WriteFault::HeldInHost)));
        if let Some((_, write_fault)) = write_fault.filter(|_| admitted) {
            let kind = match write_fault {
                WriteFault::HeldInHost => FaultKind::WriteHeldInHost,
                WriteFault::ResponseLost => FaultKind::ReplyLost,
            };
            self.count_and_trace_fault(kind, || format!("the log of n{}", write.node));
        }
        if let Some(log) = &mut self.log {
            log.prepare_writes(self.now, admitted, write_fault);
        }
        (token, admitted)
    }

    fn acknowledge_log_record(&mut self, log: &mut QuorumLog, index: usize, token: u64) {
        let node = &self.nodes[index];
        if node.term == self.checkers.deposed_writes.term() {
            self.counts.acknowledged += 1;
            self.counts.acknowledged_in_logs += 1;
            log.acknowledge(token);
        } else {
            // The disk accepted this write because it became open during the next owner's term.
            self.counts.acknowledged_exposed += 1;
        }
    }

    /// Keeps the log's abandoned writes in flight.
    pub(super) fn send_abandoned_writes(&mut self, index: usize, done: LogOutcome) {
        for (offset, bytes) in done.kept {
            self.issue_write(index, Content::Late);
            self.writes.late.insert(self.writes.next, (offset, bytes));
        }
    }

    /// Returns whether another machine made the latest registration of this write's nexus.
    fn is_let_in_by_another(&self, write: &Write) -> bool {
        let registrant = self.writes.registered_by.get(&write.nexus);
        registrant.is_some_and(|machine| *machine != write.node)
    }

    fn check_landed(&mut self, token: u64, write: &Write) -> Landed {
        let is_excused = self.checkers.deposed_writes.is_excused(token);
        let is_let_in_by_another = self.is_let_in_by_another(write);
        let landed = match self.checkers.deposed_writes.landed(token) {
            Ok(landed) => {
                match landed {
                    Landed::Present => {}
                    Landed::LetIn => self.counts.count_excuse(Excuse::LetInWrite),
                    Landed::Exposed => self.counts.count_excuse(Excuse::ExposedWrite),
                    Landed::Unbarred => self.counts.count_excuse(Excuse::UnbarredWrite),
                }
                landed
            }
            Err(_) if is_let_in_by_another => {
                self.counts.count_excuse(Excuse::SharedNexus);
                Landed::Unbarred
            }
            Err(what) => {
                let found = Err(format!("n{}: {what}", write.node));
                self.record_unless_hostile(Property::DeposedWrites, found);
                Landed::Unbarred
            }
        };
        match landed {
            Landed::Present => self.check_not_overtaken(write, is_excused),
            Landed::LetIn => self.counts.let_in += 1,
            Landed::Exposed | Landed::Unbarred => self.count_exposed_write(write, landed),
        }
        if landed != Landed::Present
            && self
                .log
                .as_mut()
                .is_some_and(QuorumLog::note_stale_owner_write)
        {
            self.counts.logs_exposed += 1;
        }
        landed
    }

    fn issue_write(&mut self, index: usize, content: Content) {
        self.writes.next += 1;
        let token = self.writes.next;
        let path = self.path_for_a_write(index);
        let node = &mut self.nodes[index];
        node.writes_out += 1;
        let write = Write {
            node: node.number,
            incarnation: node.incarnation,
            nexus: node.nexuses[path],
            term: node.term,
            content,
            admitted_by_operator: false,
            is_overtaken: false,
        };
        self.record_issued_write(token, &write, index);
        self.writes.in_flight.insert(token, write);
        let after =
            self.draw_write_delay(FaultKind::WriteHeldInHost, index, Duration::from_millis(2));
        self.schedule(after, Step::WriteArrives { token });
    }

    fn record_issued_write(&mut self, token: u64, write: &Write, index: usize) {
        let checker = &mut self.checkers.deposed_writes;
        checker.on_write_issued(token, write.term);
        let cannot_know = self.nodes[index].clock_resumed_at.is_some();
        if cannot_know && self.writes.registered_late.contains(&write.nexus) {
            checker.on_stale_register(token);
        }
    }

    /// Picks a random registered path, or the first path if there is no choice.
    fn path_for_a_write(&mut self, index: usize) -> usize {
        let good = &self.nodes[index].path_good;
        if good.len() == 1 {
            return 0;
        }
        let good: Vec<usize> = if self.has_log_on_several_paths(index) {
            self.log_paths(index)
        } else {
            (0..good.len()).filter(|path| good[*path]).collect()
        };
        let at = self.rng.below(good.len() as u64);
        usize::try_from(at)
            .ok()
            .and_then(|at| good.get(at).copied())
            .unwrap_or(0)
    }

    fn draw_write_delay(&mut self, kind: FaultKind, index: usize, usual: Duration) -> Duration {
        let number = self.nodes[index].number;
        if kind == FaultKind::WriteHeldInHost
            && let Some(span) = self.nodes[index].hold_next.take()
        {
            return span;
        }
        let held = self.spared != Some(number) && self.rng.chance(self.chances.hold_write);
        if !held {
            return usual;
        }
        let span = Duration::from_millis(self.rng.below(late_max_ms()));
        self.count_and_trace_fault(kind, || format!("n{number} for {span:?}"));
        span
    }

    pub(super) fn on_write_arrived(&mut self, token: u64) {
        if self.is_san && self.queue_in_host(token) {
            return;
        }
        let Some(write) = self.writes.in_flight.get(&token) else {
            return;
        };
        let (nexus, number) = (write.nexus, write.node);
        if self.now < self.outage_until {
            self.fail_write(token);
            return;
        }
        let open = self.disk.is_open();
        // A SAN world's writes come from the kernel, which always repeats them after an attention.
        let chance = self.chances.repeat_write;
        let repeats = self.is_san || chance > 0 && self.rng.chance(chance);
        match self.disk.accept_write(nexus, token, repeats) {
            Admission::Refused => self.fail_write(token),
            Admission::Accepted { met_attentions } => {
                if met_attentions && !self.is_san {
                    self.count_and_trace_fault(FaultKind::WriteRepeated, || format!("n{number}"));
                }
                self.on_write_accepted(token, open);
                let index = self.index_of(number);
                let linger = self.linger;
                let after = self.draw_write_delay(FaultKind::WriteQueuedInTarget, index, linger);
                self.schedule(after, Step::WriteLands { token });
            }
        }
    }

    fn on_write_accepted(&mut self, token: u64, open: bool) {
        self.checkers.deposed_writes.accepted(token, open, self.now);
        if open && self.opened_by_operator && self.mode() == Mode::Persistent {
            // The disk may accept this write after the next owner's barrier, but before that owner
            // learns that it has won the disk.
            self.checkers.deposed_writes.excuse(token);
            if let Some(write) = self.writes.in_flight.get_mut(&token) {
                write.admitted_by_operator = true;
            }
        }
    }

    fn fail_write(&mut self, token: u64) {
        self.checkers.deposed_writes.on_write_dropped(token);
        let trip = self.write_trip_time(token);
        self.schedule(
            trip / 2,
            Step::WriteEnds {
                token,
                landed: None,
            },
        );
    }

    fn write_trip_time(&self, token: u64) -> Duration {
        let node = self.writes.in_flight.get(&token).map(|write| write.node);
        node.map_or(Duration::ZERO, |number| {
            self.nodes[self.index_of(number)].round_trip
        })
    }

    pub(super) fn apply_write(&mut self, token: u64) {
        let Some(write) = self.writes.in_flight.get(&token).cloned() else {
            self.disk.forget_write(token);
            return;
        };
        if !self.disk.land_write(token) {
            self.fail_write(token);
            return;
        }
        self.counts.writes += 1;
        let landed = self.check_landed(token, &write);
        match write.content {
            Content::Record => self.checkers.acknowledged.landed(token),
            // Each epoch has its own superblock slot, so an earlier owner's late claim never
            // overwrites the current owner's claim.
            Content::Claim(key) if write.term >= self.epoch_term => {
                self.epoch = Some(key);
                self.epoch_term = write.term;
            }
            Content::Mark(holder) if write.term >= self.epoch_term => {
                self.mark = Some(ParkedMark {
                    epoch: write.term,
                    holder,
                });
            }
            Content::Claim(_) | Content::Mark(_) => {}
            Content::Late => {
                if let (Some(log), Some((offset, bytes))) =
                    (&mut self.log, self.writes.late.remove(&token))
                {
                    log.apply_late_write(offset, &bytes);
                    self.counts.late_log_writes += 1;
                }
            }
        }
        let trip = self.write_trip_time(token);
        let landed = Some(landed);
        self.schedule(trip / 2, Step::WriteEnds { token, landed });
    }

    fn count_exposed_write(&mut self, write: &Write, landed: Landed) {
        self.counts.exposed += 1;
        let node = write.node;
        self.trace_detail(|| format!("   a write of n{node} was exposed: {landed:?}"));
        let index = self.index_of(node);
        let config = &self.nodes[index].config;
        // A SAN world never cuts the power of a disk that would forget its reservation.
        let persists = self.is_san || self.disk.keeps_through_power_loss();
        let fenced = config.mode == Mode::Persistent && persists;
        let opened = self.opened_by_operator || write.admitted_by_operator;
        if landed == Landed::Exposed && fenced && !opened && !self.is_hostile() {
            self.counts.exposed_with_aptpl += 1;
            let found = Err(format!(
                "an old write of n{node} has reached an unreserved disk that nobody had cleared"
            ));
            self.checkers
                .record_if_violated(Property::DeposedWrites, found);
        }
    }

    /// Delivers a write's result to its host.
    pub(super) fn deliver_write_result(&mut self, token: u64, landed: Option<WriteOutcome>) {
        let Some(write) = self.writes.in_flight.remove(&token) else {
            return;
        };
        self.writes.late.remove(&token);
        let index = self.index_of(write.node);
        let node = &mut self.nodes[index];
        if node.incarnation != write.incarnation {
            self.checkers.acknowledged.on_record_abandoned(token);
            return;
        }
        node.writes_out -= 1;
        let may_answer = node.belief != Belief::Nothing
            && !node.paused
            && node.term == write.term
            && node.clock.to_local_time(self.now) < node.proved_until
            && node.clock_resumed_at.is_none();
        match landed {
            Some(landed) if write.content == Content::Record && may_answer => {
                self.counts.acknowledged += 1;
                let exposed = landed != Landed::Present;
                let checker = &mut self.checkers.acknowledged;
                let found = checker.acknowledged(token, write.term, exposed);
                self.record_unless_hostile(Property::Acknowledged, found);
                self.counts.acknowledged_exposed = self.checkers.acknowledged.exposed;
            }
            Some(_) | None => self.checkers.acknowledged.on_record_abandoned(token),
        }
        self.on_write_completed(index, &write, landed.is_some());
    }

    /// Lets the node react to a completed write.
    fn on_write_completed(&mut self, index: usize, write: &Write, succeeded: bool) {
        match write.content {
            Content::Mark(_) => self.on_mark_written(index, succeeded),
            Content::Claim(_) if self.nodes[index].term != write.term => {}
            Content::Claim(_) if succeeded => self.send_to_tenancy(index, Input::LogClaimed),
            Content::Claim(_) => self.nodes[index].tenant.must_claim = true,
            Content::Record | Content::Late => {}
        }
        self.continue_if_drained(index);
    }

    /// Discards a nexus's writes in flight, as session reinstatement does.
    pub(super) fn drop_writes_of(&mut self, nexus: Nexus) {
        self.drop_writes(self.writes.tokens_from(nexus));
    }

    fn drop_writes(&mut self, tokens: Vec<u64>) {
        for token in tokens {
            self.checkers.deposed_writes.on_write_dropped(token);
            self.checkers.acknowledged.on_record_abandoned(token);
            self.disk.forget_write(token);
            self.writes.late.remove(&token);
            let Some(write) = self.writes.in_flight.remove(&token) else {
                continue;
            };
            let index = self.index_of(write.node);
            let node = &mut self.nodes[index];
            if node.incarnation == write.incarnation {
                node.writes_out -= 1;
                self.on_write_completed(index, &write, false);
            }
        }
    }

    /// Records a registration of `nexus` in persistent mode. `late` means that the command had been
    /// abandoned.
    pub(super) fn record_registration(&mut self, machine: u8, nexus: Nexus, late: bool) {
        self.writes.registered_by.insert(nexus, machine);
        if !late {
            self.writes.registered_late.remove(&nexus);
            return;
        }
        self.writes.registered_late.insert(nexus);
        for token in self.writes.tokens_from(nexus) {
            self.checkers.deposed_writes.on_stale_register(token);
        }
    }

    /// Handles a late RESERVE from a nexus (SCSI-2). The disk will now accept that nexus's pending
    /// writes, so the checker must tolerate them.
    pub(super) fn on_late_reserve(&mut self, nexus: Nexus) {
        for token in self.writes.tokens_from(nexus) {
            self.checkers.deposed_writes.excuse(token);
        }
    }

    /// Handles a RESERVE that was sent to retake the disk and took effect late, while the disk was
    /// unreserved (persistent mode). The disk now accepts pending writes from every path that the
    /// node registered again, not only from the holder.
    pub(super) fn on_late_retake(&mut self, holder: Nexus) {
        let key = self.disk.key_of(holder);
        for (token, write) in &self.writes.in_flight {
            if write.nexus == holder || key.is_some() && self.disk.key_of(write.nexus) == key {
                self.checkers.deposed_writes.excuse(*token);
            }
        }
    }

    /// Makes the checker tolerate every write that is in flight when the disk loses power without
    /// APTPL. A later registration may let these writes through.
    pub(super) fn excuse_writes(&mut self) {
        for token in self.writes.in_flight.keys() {
            self.checkers.deposed_writes.excuse(*token);
        }
    }

    /// Returns whether `nexus` has writes in flight.
    pub(super) fn has_writes_of(&self, nexus: Nexus) -> bool {
        self.writes
            .in_flight
            .values()
            .any(|write| write.nexus == nexus)
    }
}
