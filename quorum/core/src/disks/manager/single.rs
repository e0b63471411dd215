//! Single-disk mode: tracks the quorum disk's slot, drops outdated events, and passes the rest to
//! the node.
//!
//! [`Disks`] decides how to move to another single disk. This module connects it to the node and
//! the slots.

use super::super::selection::{self, Disks, Input, NodeView};
use super::context::{Context, Intent};
use super::io::{
    ArbiterOrder, Ended, Hold, InitialState, LogClaim, LogJob, LogUpdate, Output, Report, Slot,
    SlotEvent,
};
use super::log_health::LogHealth;
use super::several::{HandOver, KnownSet};
use super::write_test::WriteTest;
use super::{LastSet, Start};
use crate::Instant;
use crate::database::Database;
use crate::disks::LogFault;
use crate::ids::{Mode, Position};
use crate::membership::DiskStatusUpdate;
use crate::node::{DiskOrder, LogOrder, Node};
use crate::update::Record;
use crate::views::{Cluster, DiskPlace, DiskSet};
use quorum_advice::Step;
use std::sync::LazyLock;

/// Cluster settings that name no other disk, used while the machine runs without its quorum disk.
static NO_OTHER_DISKS: LazyLock<Cluster> = LazyLock::new(Cluster::default);

/// Manages a single quorum disk.
#[derive(Debug)]
pub(super) struct SingleDisk {
    mover: Disks,
    slot: Slot,
    intent: Intent,
    hold: Option<Hold>,
    /// Whether the running arbiter has held the disk at any time.
    has_held: bool,
    is_settled: bool,
    /// When disk ownership was last confirmed, as reported to the node.
    proof: Option<Instant>,
    /// The ticket of the current log claim.
    ticket: Option<u64>,
    write_test: WriteTest,
    health: LogHealth,
    /// The position of this node's replica when it last found the log wiped.
    pub(super) empty_at: Option<Position>,
    /// The slot whose arbiter was stopped to give way, until that arbiter reports its end.
    abandoned: Option<Slot>,
    /// The disks being searched for, each with a flag that marks the target of a move.
    searches: Vec<(Slot, DiskPlace, bool)>,
    /// The slot of a disk that has just been found and is not in use yet.
    found: Option<Slot>,
    /// The disk to which the cluster is about to move.
    next: Option<(Slot, Option<Hold>)>,
    /// The request that must be applied on every node before the move continues: its ticket, and
    /// its number in `mover`.
    announced: Option<(u64, u64)>,
    without_disk: bool,
    /// The send time of the last probe that the quorum disk failed to answer.
    unresponsive_at: Instant,
    is_returning: bool,
    /// The position of the record that switches the cluster to a set of disks. Kept until the
    /// record is durable.
    first_set: Option<Position>,
    /// The set of quorum disks listed in this disk's log, if any.
    set_in_log: Option<KnownSet>,
    /// The set that this disk belonged to when the service last ran.
    remembered: Option<LastSet>,
}

impl SingleDisk {
    pub(super) fn new(slot: Slot, start: Start) -> Self {
        // After a recovery, the node's membership record refers to a disk outside the old set of
        // quorum disks.
        let is_own = |place: &DiskPlace| Some(&place.wwid) == start.came_to.as_ref();
        let remembered = start.set.filter(|set| set.disks.iter().any(is_own));
        Self {
            remembered,
            mover: Disks::new(start.came_to),
            slot,
            intent: Intent::Nothing,
            hold: None,
            has_held: false,
            is_settled: false,
            proof: None,
            ticket: None,
            write_test: WriteTest::default(),
            health: LogHealth::default(),
            empty_at: None,
            abandoned: None,
            searches: Vec::new(),
            found: None,
            next: None,
            announced: None,
            without_disk: start.without_disk,
            unresponsive_at: Instant::ZERO,
            is_returning: start.returns,
            first_set: None,
            set_in_log: None,
        }
    }

    pub(super) const fn slot(&self) -> Slot {
        self.slot
    }

    pub(super) const fn proof(&self) -> Option<Instant> {
        self.proof
    }

    pub(super) const fn is_reading_log(&self) -> bool {
        self.hold.is_some() && self.mover.is_in_initial_read()
    }

    pub(super) fn log_fault(&self, node: &Node, now: Instant) -> Option<LogFault> {
        self.health.fault(now, node.has_started_epoch())
    }

    pub(super) fn advance(&mut self, cx: &mut Context<'_>) {
        self.health.forget_as_member(cx);
        self.drive_selection(cx, Input::Tick);
        let proof = self.hold.as_ref().map(|hold| hold.proof);
        if cx.node.give_way_if_due(cx.now, proof) {
            self.stop_defending(cx);
        } else if let Some(ticket) = self.ticket {
            self.write_test.poll(cx, self.slot, ticket);
            if let Some(proof) = proof {
                self.health.repair_if_due(cx, self.slot, proof);
            }
        }
    }

    /// Leaves the disk reserved, so that a successor has to challenge and abort this node's writes.
    fn stop_defending(&mut self, cx: &mut Context<'_>) {
        self.drive_selection(cx, Input::Over);
        self.on_disk_order(cx, DiskOrder::Park);
        (self.hold, self.proof, self.abandoned) = (None, None, Some(self.slot));
        self.has_held = false;
    }

    /// Restores the intent that the node had before the switch to single-disk mode.
    pub(super) fn resume(&mut self, cx: &mut Context<'_>, intent: Intent) {
        match intent {
            Intent::Nothing => {}
            Intent::RegisterOnly => self.on_disk_order(cx, DiskOrder::StandInLine),
            Intent::Contend => self.on_disk_order(cx, DiskOrder::Contend),
        }
    }

    /// Returns the initial state for multi-disk mode if the cluster now has a set. A held disk
    /// stays held.
    pub(super) fn switch_to_set(&mut self, cx: &mut Context<'_>) -> Option<HandOver> {
        let from_replica = || KnownSet::from_views(cx.node.views(), cx.node.replica().position());
        let remembered = self.remembered.take();
        let remembered = remembered.filter(|set| !set.is_behind(cx.node.replica().database()));
        let remembered = remembered.map(KnownSet::from);
        let known_set = self.set_in_log.take().or(remembered);
        let known_set = known_set.or_else(from_replica)?;
        cx.queue_log_job(self.slot, LogJob::Close);
        let named = |hold: &Hold| {
            hold.wwid
                .as_ref()
                .and_then(|wwid| known_set.set.place(wwid))
        };
        let held = self.hold.take().filter(|hold| named(hold).is_some());
        let unheld = held.is_none().then_some(self.slot);
        let next = self.next.take().map(|(slot, _)| slot);
        for slot in unheld.into_iter().chain(next) {
            cx.send_arbiter_order(slot, ArbiterOrder::Leave);
        }
        Some(HandOver {
            known: known_set,
            intent: self.intent,
            held: held.map(|hold| (self.slot, hold, self.is_settled)),
            proof: self.proof,
        })
    }

    // ------------------------------------------------------------ the node

    pub(super) fn on_disk_order(&mut self, cx: &mut Context<'_>, order: DiskOrder) {
        let (intent, input) = match order {
            DiskOrder::StandInLine => (Intent::RegisterOnly, Input::StandInLine),
            DiskOrder::Contend => (Intent::Contend, Input::Contend),
            DiskOrder::Withdraw => (Intent::Nothing, Input::Withdraw),
            DiskOrder::Park => {
                self.intent = Intent::Nothing;
                return cx.send_arbiter_order(self.slot, ArbiterOrder::Park);
            }
            DiskOrder::LookForMark => {
                return cx.send_arbiter_order(self.slot, ArbiterOrder::LookForMark);
            }
            // Nothing to do. The next reservation check runs within one defence interval.
            DiskOrder::Prove => return,
        };
        self.intent = intent;
        self.drive_selection(cx, input);
    }

    pub(super) fn on_log_order(&mut self, cx: &mut Context<'_>, order: LogOrder) {
        match order {
            LogOrder::Claim => self.drive_selection(cx, Input::Claim),
            LogOrder::Append(record) => {
                self.on_append(cx, &record);
                cx.queue_log_job(self.slot, LogJob::Append(vec![record]));
            }
            LogOrder::Checkpoint { upto, database } => {
                cx.queue_log_job(self.slot, LogJob::Checkpoint(upto, database));
            }
            LogOrder::Park => cx.queue_log_job(self.slot, LogJob::Park),
            LogOrder::Close => self.close_log(cx),
            LogOrder::Look => cx.push(Output::Look(self.slot)),
        }
    }

    fn on_append(&mut self, cx: &mut Context<'_>, record: &Record) {
        let position = record.position();
        match record.transaction().moves_to_disk() {
            Some(DiskSet::NO_SINGLE_DISK) => self.first_set = Some(position),
            Some(to) if !self.without_disk => {
                let moves_to = Some(to.to_owned());
                self.drive_selection(cx, Input::Writes { position, moves_to });
            }
            Some(_) | None => {}
        }
    }

    pub(super) fn on_applied_everywhere(&mut self, cx: &mut Context<'_>, ticket: u64) {
        if let Some((_, number)) = self.announced.take_if(|(asked, _)| *asked == ticket) {
            self.drive_selection(cx, Input::Everywhere(number));
        }
    }

    // ----------------------------------------------------------- the slots

    pub(super) fn on_event(&mut self, cx: &mut Context<'_>, slot: Slot, input: SlotEvent) {
        if let SlotEvent::Found(found) = input {
            self.on_search_result(cx, slot, found);
        } else if slot != self.slot {
            self.on_next_disk_event(cx, slot, input);
        } else if let SlotEvent::Log(ticket, input) = input {
            self.on_log_event(cx, ticket, input);
        } else if self.abandoned == Some(slot) {
            self.abandoned
                .take_if(|_| matches!(input, SlotEvent::Ended(_)));
        } else if !self.has_left(cx) {
            // Late events from a disk that the cluster has left are ignored.
            self.on_disk_event(cx, input);
        }
    }

    fn has_left(&self, cx: &Context<'_>) -> bool {
        self.mover.has_left(&node_view(cx, self.without_disk))
    }

    fn on_disk_event(&mut self, cx: &mut Context<'_>, input: SlotEvent) {
        // Under SCSI-2, an earlier owner is guaranteed to have stopped only after the settle time.
        let is_scsi2 = cx.node.times().mode == Mode::Spc2;
        match input {
            SlotEvent::Held(hold) => {
                (self.hold, self.is_settled, self.has_held) = (Some(hold), false, true);
                if !is_scsi2 {
                    self.drive_selection(cx, Input::Held);
                }
            }
            SlotEvent::Owner(hold) => {
                self.is_settled = true;
                if is_scsi2 {
                    self.hold = Some(hold);
                    self.report_held(cx);
                }
            }
            SlotEvent::Proved(round) => self.on_proof(cx, round),
            SlotEvent::Ended(ended) => {
                self.drive_selection(cx, Input::Over);
                let (input, why) = match ended {
                    Ended::Silent(why) => (DiskStatusUpdate::Silent, why),
                    Ended::Lost(why) => (DiskStatusUpdate::Lost, why),
                    Ended::GivenAway(why) => (DiskStatusUpdate::Parked, why),
                };
                // A node that withdrew, and contends again by now, has handed nothing over. It must
                // not wait for another owner.
                let has_held = std::mem::take(&mut self.has_held) || self.hold.is_some();
                let is_parked = matches!(input, DiskStatusUpdate::Parked);
                if has_held || !is_parked || self.intent != Intent::Contend {
                    cx.report(Report::TermOver(why));
                    self.end_term(cx, input);
                }
            }
            SlotEvent::CannotContend(why) => cx.report(Report::CannotContend(why)),
            SlotEvent::Event(event) => {
                cx.node.on_arbitration_event(&event);
                if let Some(key) = cx.removed_challenger_key(&event) {
                    cx.node.on_challenger(cx.now, key.node);
                    cx.node.on_challenger_key(cx.now, key.is_reached());
                    cx.node.yield_to_better_side(cx.now, key);
                }
                cx.report(Report::Event(event));
            }
            SlotEvent::Seen(Some(log)) if !self.detect_set(&log.database) => {
                cx.node.log_seen(cx.now, *log.database);
            }
            SlotEvent::Seen(_)
            | SlotEvent::SeenDamaged
            | SlotEvent::Found(_)
            | SlotEvent::Log(..) => {}
        }
    }

    /// Records the disk set listed in `log`, and returns whether the log lists a set. With a set,
    /// no single disk decides who the owner is or which records are committed.
    fn detect_set(&mut self, log: &Database) -> bool {
        self.set_in_log = KnownSet::from_views(log.views(), log.position());
        self.set_in_log.is_some()
    }

    fn on_proof(&mut self, cx: &mut Context<'_>, round: Instant) {
        let Some(hold) = &mut self.hold else { return };
        hold.proof = hold.proof.max(round);
        self.drive_selection(cx, Input::Proved(round));
        let proof = self.proof_time(round);
        let before = self.proof.filter(|before| proof > *before);
        if let Some(proof) = before.and_then(|before| self.mover.proof_to_report(proof, before)) {
            self.proof = Some(proof);
            cx.notify_node(DiskStatusUpdate::Proved { proof });
        }
    }

    /// Returns the time at which ownership counts as confirmed by a reservation check sent at
    /// `round`.
    fn proof_time(&self, round: Instant) -> Instant {
        if self.without_disk {
            round.min(self.unresponsive_at)
        } else {
            round
        }
    }

    fn report_held(&mut self, cx: &mut Context<'_>) {
        let Some(hold) = &self.hold else { return };
        let proof = self.proof_time(hold.proof);
        self.proof = Some(proof);
        cx.report(Report::Holds);
        cx.notify_node(DiskStatusUpdate::Held {
            earlier_until: hold.earlier_until,
            after_mark: hold.after_mark,
            proof,
        });
    }

    fn end_term(&mut self, cx: &mut Context<'_>, input: DiskStatusUpdate) {
        (self.hold, self.proof) = (None, None);
        cx.notify_node(input);
    }

    fn on_log_event(&mut self, cx: &mut Context<'_>, ticket: u64, input: LogUpdate) {
        // Once the write of the hand-over marker has been sent, the disk counts as handed over,
        // regardless of later events.
        if self.ticket != Some(ticket) && input != LogUpdate::MarkSent {
            return;
        }
        self.health.on_update(cx, &input);
        match input {
            LogUpdate::Opened { state, claims, .. } => {
                self.on_log_opened(cx, state.database, claims);
            }
            LogUpdate::Durable(upto) => {
                cx.node.on_log_durable(cx.now, upto);
                self.drive_selection(cx, Input::Durable(upto));
                if self.first_set.take_if(|first| *first <= upto).is_some() {
                    let why = "the cluster now uses a set of quorum disks";
                    cx.node.restart_epoch(cx.now, why);
                }
            }
            LogUpdate::Ended(why) => {
                cx.report(Report::LogEnded(why.clone()));
                let last_proof = self.hold.as_ref().map_or(Instant::ZERO, |hold| hold.proof);
                self.drive_selection(
                    cx,
                    Input::LogEnded {
                        why: why.clone(),
                        last_proof,
                    },
                );
                self.on_write_failed(cx, &why);
            }
            LogUpdate::ClaimFailed { why, read } => {
                self.on_write_failed(cx, &why);
                let may_own = read.is_some_and(|log| cx.node.may_own_unclaimed(&log));
                if may_own && !self.has_left(cx) && self.mover.skip_initial_read() {
                    self.report_held(cx);
                }
            }
            LogUpdate::TestPassed => cx.node.on_write_test_passed(cx.now),
            LogUpdate::Full(first) => cx.node.log_full(cx.now, first),
            LogUpdate::Checkpointed(upto) => cx.node.checkpointed(cx.now, upto),
            LogUpdate::WantsCheckpoint => match cx.node.begin_checkpoint() {
                Some(replica) => {
                    cx.queue_log_job(self.slot, LogJob::CheckpointReplica(Box::new(replica)));
                }
                None => cx.node.on_checkpoint_request(cx.now),
            },
            LogUpdate::CorruptReplica => cx.node.on_corrupt_replica(cx.now),
            LogUpdate::MarkSent => cx.node.mark_sent(cx.now),
            LogUpdate::EpochClaimed(_)
            | LogUpdate::Recent(_)
            | LogUpdate::WantsRecord
            | LogUpdate::Verified
            | LogUpdate::Damaged(_)
            | LogUpdate::Repaired(_)
            | LogUpdate::Unrecoverable(_)
            | LogUpdate::LacksKey => {}
        }
    }

    fn on_write_failed(&self, cx: &mut Context<'_>, why: &str) {
        if self.hold.is_some() {
            cx.node.on_write_failed(cx.now, Vec::new(), why);
        }
    }

    fn on_log_opened(&mut self, cx: &mut Context<'_>, log: Box<Database>, claims: u64) {
        if self.detect_set(&log) {
            return;
        }
        let came_to = || Some(Cluster::of(&log).ok()?.came_to?.wwid);
        // A disk without a world-wide name is assumed to be the current quorum disk.
        let wwid = self.wwid().or_else(came_to).unwrap_or_default();
        if log.position() == Position::START
            && selection::has_had_an_owner(cx.node.replica().database())
        {
            let why = format!(
                "the log on the quorum disk is empty. If no other node is running and the cluster \
                 has no other disk, run: {}",
                Step::recover_cluster()
            );
            cx.report(Report::CannotContend(why));
            self.empty_at = Some(cx.node.replica().position());
        }
        self.drive_selection(cx, Input::Opened { wwid, log, claims });
        if self.is_returning && !self.has_left(cx) {
            self.is_returning = false;
            cx.push(Output::HasReturned);
        }
    }

    /// Returns the world-wide name of the quorum disk while it is held.
    fn wwid(&self) -> Option<String> {
        let hold = self.hold.as_ref().filter(|_| !self.without_disk);
        hold.and_then(|hold| hold.wwid.clone())
    }

    fn claim_log(&mut self, cx: &mut Context<'_>) {
        if self.hold.is_none() {
            return;
        }
        let view = node_view(cx, self.without_disk);
        // A machine that ran without the quorum disk carries over the changes made in the meantime.
        let replica = (self.is_returning || self.without_disk).then_some(view.replica);
        let brought = self
            .mover
            .state_to_carry_over(&view)
            .or(replica)
            .map(|database| InitialState {
                database: Box::new(database.clone()),
                always: self.is_returning,
            });
        let ticket = cx.new_ticket();
        (self.ticket, self.first_set) = (Some(ticket), None);
        let claim = LogClaim {
            ticket,
            wwid: self.wwid(),
            brought,
            is_of_a_set: false,
        };
        cx.push(Output::Claim(self.slot, Box::new(claim)));
    }

    fn close_log(&mut self, cx: &mut Context<'_>) {
        self.ticket = None;
        cx.queue_log_job(self.slot, LogJob::Close);
    }

    // -------------------------------------------------------- another disk

    /// Passes an input to the machine that moves the node between disks, and carries out its
    /// outputs.
    fn drive_selection(&mut self, cx: &mut Context<'_>, input: Input) {
        self.mover.handle(&node_view(cx, self.without_disk), input);
        while let Some(output) = self.mover.poll_output() {
            self.handle_selection_output(cx, output);
        }
    }

    fn handle_selection_output(&mut self, cx: &mut Context<'_>, output: selection::Output) {
        use selection::Output as Way;
        match output {
            Way::StandInLine => cx.send_arbiter_order(self.slot, ArbiterOrder::StandInLine),
            Way::Contend => cx.send_arbiter_order(self.slot, ArbiterOrder::Contend),
            Way::Withdraw => self.withdraw(cx),
            Way::ReportHeld => self.report_held(cx),
            Way::ReportLost => self.end_term(cx, DiskStatusUpdate::Lost),
            Way::ClaimLog => self.claim_log(cx),
            Way::CloseLog => self.close_log(cx),
            Way::Open(log, claims) => cx.node.log_opened(cx.now, *log, claims),
            Way::EndLog(why) => cx.node.log_ended(cx.now, &why),
            Way::Show(log) => {
                if let Some(place) = log.views().cluster.came_to.clone() {
                    cx.report(Report::HasLeftFor(place));
                }
                (self.hold, self.proof) = (None, None);
                cx.node.log_seen(cx.now, *log);
            }
            Way::Find(place) => self.search_for(cx, place, false),
            Way::FindNext(place) => self.search_for(cx, place, true),
            Way::Use(place) => {
                if let Some(slot) = self.found.take() {
                    self.switch_to_slot(cx, slot);
                    cx.push(Output::Uses(slot, place));
                }
            }
            Way::TakeNext(_) => {
                if let Some(slot) = self.found.take() {
                    self.next = Some((slot, None));
                    cx.send_arbiter_order(slot, ArbiterOrder::Contend);
                }
            }
            Way::LeaveNext => {
                if let Some((slot, _)) = self.next.take() {
                    cx.send_arbiter_order(slot, ArbiterOrder::Leave);
                }
            }
            Way::UseNext(place) => self.switch_to_next_disk(cx, place),
            Way::KeepSeat => cx.push(Output::KeepSeat),
            Way::Ask {
                number,
                verb,
                everywhere,
            } => {
                let ticket = cx.submit(verb, everywhere);
                if everywhere {
                    self.announced = Some((ticket, number));
                }
            }
        }
    }

    /// Stops contending. The disk is opened only if no group has files on it: because the cluster
    /// has left it, or because this node, which still wants to contend, has found its log empty.
    fn withdraw(&self, cx: &mut Context<'_>) {
        let is_former = self.has_left(cx) || cx.node.knows_of_a_later_disk();
        let order = if is_former || self.intent != Intent::Nothing {
            ArbiterOrder::Withdraw
        } else {
            ArbiterOrder::StandDown
        };
        cx.send_arbiter_order(self.slot, order);
    }

    fn search_for(&mut self, cx: &mut Context<'_>, place: DiskPlace, is_next: bool) {
        let slot = cx.new_slot();
        self.searches.push((slot, place.clone(), is_next));
        cx.push(Output::Find(slot, place));
    }

    fn on_search_result(&mut self, cx: &mut Context<'_>, slot: Slot, found: Result<(), String>) {
        let is_there = found.is_ok();
        self.found = is_there.then_some(slot);
        let sought = self
            .searches
            .extract_if(.., |sought| sought.0 == slot)
            .next();
        if let Some((_, place, is_next)) = sought {
            if is_next {
                found.unwrap_or_else(|why| cx.report(Report::NextFails(why)));
                self.drive_selection(cx, Input::NextFound(place, is_there));
            } else {
                found.unwrap_or_else(|why| cx.report(Report::NotSeen(place.clone(), why)));
                self.drive_selection(cx, Input::Found(place, is_there));
            }
        }
        if let Some(unused) = self.found.take() {
            cx.send_arbiter_order(unused, ArbiterOrder::Leave);
        }
    }

    fn on_next_disk_event(&mut self, cx: &mut Context<'_>, slot: Slot, input: SlotEvent) {
        let Some((_, held)) = self.next.as_mut().filter(|next| next.0 == slot) else {
            return;
        };
        match input {
            SlotEvent::Held(hold) => {
                *held = Some(hold);
                self.drive_selection(cx, Input::NextHeld);
            }
            SlotEvent::Owner(_) => self.drive_selection(cx, Input::NextOwned),
            SlotEvent::Proved(round) => {
                if let Some(hold) = held {
                    hold.proof = hold.proof.max(round);
                }
            }
            SlotEvent::Ended(ended) => {
                *held = None;
                self.drive_selection(cx, Input::NextLost);
                if let Ended::Silent(why) | Ended::Lost(why) = ended {
                    cx.report(Report::NextFails(why));
                }
            }
            SlotEvent::CannotContend(why) => cx.report(Report::NextFails(why)),
            // The next disk's log has not been claimed yet.
            SlotEvent::Found(_)
            | SlotEvent::Event(_)
            | SlotEvent::Log(..)
            | SlotEvent::Seen(_)
            | SlotEvent::SeenDamaged => {}
        }
    }

    /// Switches to the cluster's new quorum disk. If this node already holds that disk, the next
    /// proof of ownership comes from it.
    fn switch_to_next_disk(&mut self, cx: &mut Context<'_>, place: DiskPlace) {
        let Some((slot, held)) = self.next.take() else {
            return;
        };
        self.switch_to_slot(cx, slot);
        cx.push(Output::Uses(slot, place));
        self.hold = held.filter(|hold| cx.at() < hold.proof + cx.times().self_stop);
        if self.hold.is_some() {
            self.report_held(cx);
        } else {
            cx.notify_node(DiskStatusUpdate::Lost);
        }
    }

    /// Makes `slot` the quorum disk, and releases the previous one.
    fn switch_to_slot(&mut self, cx: &mut Context<'_>, slot: Slot) {
        let before = std::mem::replace(&mut self.slot, slot);
        cx.send_arbiter_order(before, ArbiterOrder::Leave);
        (self.hold, self.proof, self.ticket) = (None, None, None);
        self.health = LogHealth::default();
        self.has_held = false;
    }

    // ------------------------------------------------------ without a disk

    pub(super) fn run_without_disk(&mut self, cx: &mut Context<'_>) -> Slot {
        let slot = cx.new_slot();
        self.switch_to_slot(cx, slot);
        self.without_disk = true;
        if self.intent == Intent::Contend {
            cx.send_arbiter_order(slot, ArbiterOrder::Contend);
        }
        cx.node.start_alone(cx.now);
        slot
    }

    pub(super) const fn on_unresponsive(&mut self, asked: Instant) {
        self.unresponsive_at = asked;
    }

    pub(super) fn on_disk_back(&mut self, cx: &mut Context<'_>) {
        let slot = cx.new_slot();
        cx.push(Output::AtSeat(slot));
        self.switch_to_slot(cx, slot);
        (self.without_disk, self.is_returning, self.intent) = (false, true, Intent::Nothing);
        self.drive_selection(cx, Input::Over);
        self.end_term(cx, DiskStatusUpdate::Lost);
    }
}

/// Returns the node's current view of the cluster.
fn node_view<'a>(cx: &'a Context<'_>, without_disk: bool) -> NodeView<'a> {
    let at = cx.at();
    NodeView {
        at,
        role: cx.node.role(at),
        acts: cx.may_act(),
        replica: cx.node.replica().database(),
        cluster: if without_disk {
            &NO_OTHER_DISKS
        } else {
            &cx.node.views().cluster
        },
    }
}
