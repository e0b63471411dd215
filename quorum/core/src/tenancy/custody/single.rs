//! Single-disk mode: tracks the quorum disk's slot, drops outdated events, and passes the rest to
//! the node.
//!
//! [`Disks`] decides how to move to another single disk. This module connects it to the node and
//! the slots.

use super::super::disks::{self, Disks, Input, Sight};
use super::io::{
    ArbiterOrder, Brought, Ended, Hold, LogClaim, LogJob, LogNews, News, Output, Report, Slot,
};
use super::link::{Link, Wish};
use super::several::{Bequest, Lead};
use super::{LastSet, Start};
use crate::Instant;
use crate::database::Database;
use crate::ids::{Mode, Position};
use crate::membership::DiskNews;
use crate::node::{DiskOrder, LogOrder};
use crate::update::Record;
use crate::views::{Cluster, DiskPlace, DiskSet};
use std::sync::LazyLock;

/// Cluster settings that name no other disk, used while the machine runs without its quorum disk.
static NO_OTHER: LazyLock<Cluster> = LazyLock::new(Cluster::default);

/// Manages a single quorum disk.
#[derive(Debug)]
pub(super) struct Single {
    way: Disks,
    slot: Slot,
    wish: Wish,
    hold: Option<Hold>,
    is_settled: bool,
    /// The last proof that the node was given.
    proof: Option<Instant>,
    /// The ticket of the current log claim.
    ticket: Option<u64>,
    /// The disks being searched for, each with a flag that marks the target of a move.
    sought: Vec<(Slot, DiskPlace, bool)>,
    /// The slot of a disk that has just been found and is not in use yet.
    found: Option<Slot>,
    /// The disk to which the cluster is about to move.
    next: Option<(Slot, Option<Hold>)>,
    /// The request that must be applied on every node before the move continues: its ticket, and
    /// its number in `mover`.
    announced: Option<(u64, u64)>,
    without_disk: bool,
    /// When the last probe was sent to which the quorum disk did not respond.
    silent_at: Instant,
    returns: bool,
    /// The position of the record that gives the cluster a set of disks, until that record is
    /// durable.
    first_set: Option<Position>,
    /// The set that this disk's log names, if any.
    lead: Option<Lead>,
    /// The set that this disk belonged to when the service last ran.
    remembered: Option<LastSet>,
}

impl Single {
    pub(super) fn new(slot: Slot, start: Start) -> Self {
        // After a recovery the seat names a disk outside of the old set.
        let is_own = |place: &DiskPlace| Some(&place.wwid) == start.came_to.as_ref();
        let remembered = start.set.filter(|set| set.disks.iter().any(is_own));
        Self {
            remembered,
            way: Disks::new(start.came_to),
            slot,
            wish: Wish::Nothing,
            hold: None,
            is_settled: false,
            proof: None,
            ticket: None,
            sought: Vec::new(),
            found: None,
            next: None,
            announced: None,
            without_disk: start.without_disk,
            silent_at: Instant::ZERO,
            returns: start.returns,
            first_set: None,
            lead: None,
        }
    }

    pub(super) const fn slot(&self) -> Slot {
        self.slot
    }

    pub(super) const fn proof(&self) -> Option<Instant> {
        self.proof
    }

    pub(super) fn advance(&mut self, link: &mut Link<'_>) {
        self.go(link, Input::Tick);
    }

    /// Restores the intent that the node had before the switch to single-disk mode.
    pub(super) fn resume(&mut self, link: &mut Link<'_>, wish: Wish) {
        match wish {
            Wish::Nothing => {}
            Wish::StandInLine => self.order_disk(link, DiskOrder::StandInLine),
            Wish::Contend => self.order_disk(link, DiskOrder::Contend),
        }
    }

    /// Returns the initial state for multi-disk mode if the cluster now has a set. A held disk
    /// stays held.
    pub(super) fn hand_on(&mut self, link: &mut Link<'_>) -> Option<Bequest> {
        let by_copy = || Lead::of(link.node.views(), link.node.copy().position());
        let remembered = self.remembered.take();
        let remembered = remembered.filter(|set| !set.is_behind(link.node.copy().database()));
        let lead = self.lead.take().or_else(by_copy);
        let lead = lead.or_else(|| remembered.map(Lead::from))?;
        link.log(self.slot, LogJob::Close);
        let named = |hold: &Hold| hold.wwid.as_ref().and_then(|wwid| lead.set.place(wwid));
        let held = self.hold.take().filter(|hold| named(hold).is_some());
        let unheld = held.is_none().then_some(self.slot);
        let next = self.next.take().map(|(slot, _)| slot);
        for slot in unheld.into_iter().chain(next) {
            link.arbiter(slot, ArbiterOrder::Leave);
        }
        Some(Bequest {
            lead,
            wish: self.wish,
            held: held.map(|hold| (self.slot, hold, self.is_settled)),
            proof: self.proof,
        })
    }

    // ------------------------------------------------------------ the node

    pub(super) fn order_disk(&mut self, link: &mut Link<'_>, order: DiskOrder) {
        let (wish, input) = match order {
            DiskOrder::StandInLine => (Wish::StandInLine, Input::StandInLine),
            DiskOrder::Contend => (Wish::Contend, Input::Contend),
            DiskOrder::Withdraw => (Wish::Nothing, Input::Withdraw),
            DiskOrder::Park => {
                self.wish = Wish::Nothing;
                return link.arbiter(self.slot, ArbiterOrder::Park);
            }
            DiskOrder::LookForMark => return link.arbiter(self.slot, ArbiterOrder::LookForMark),
            // The next round comes within a defend interval.
            DiskOrder::Prove => return,
        };
        self.wish = wish;
        self.go(link, input);
    }

    pub(super) fn order_log(&mut self, link: &mut Link<'_>, order: LogOrder) {
        match order {
            LogOrder::Claim => self.go(link, Input::Claim),
            LogOrder::Append(record) => {
                self.writes(link, &record);
                link.log(self.slot, LogJob::Append(vec![record]));
            }
            LogOrder::Checkpoint { upto, database } => {
                link.log(self.slot, LogJob::Checkpoint(upto, database));
            }
            LogOrder::Park => link.log(self.slot, LogJob::Park),
            LogOrder::Close => self.close_log(link),
            LogOrder::Look => link.push(Output::Look(self.slot)),
        }
    }

    fn writes(&mut self, link: &mut Link<'_>, record: &Record) {
        let position = record.position();
        match record.transaction().moves_to_disk() {
            Some(DiskSet::NO_SINGLE_DISK) => self.first_set = Some(position),
            Some(to) if !self.without_disk => {
                let moves_to = Some(to.to_owned());
                self.go(link, Input::Writes { position, moves_to });
            }
            Some(_) | None => {}
        }
    }

    pub(super) fn everywhere(&mut self, link: &mut Link<'_>, ticket: u64) {
        if let Some((_, number)) = self.announced.take_if(|(asked, _)| *asked == ticket) {
            self.go(link, Input::Everywhere(number));
        }
    }

    // ----------------------------------------------------------- the slots

    pub(super) fn hear(&mut self, link: &mut Link<'_>, slot: Slot, news: News) {
        if let News::Found(found) = news {
            self.was_sought(link, slot, found);
        } else if slot != self.slot {
            self.hear_of_next(link, slot, news);
        } else if let News::Log(ticket, news) = news {
            self.hear_of_log(link, ticket, news);
        } else if !self.has_left(link) {
            // Late events from a disk that the cluster has left are ignored.
            self.hear_of_disk(link, news);
        }
    }

    fn has_left(&self, link: &Link<'_>) -> bool {
        self.way.has_left(&sight(link, self.without_disk))
    }

    fn hear_of_disk(&mut self, link: &mut Link<'_>, news: News) {
        // Under SCSI-2, an earlier owner is guaranteed to have stopped only after the settle time.
        let is_scsi2 = link.node.times().mode == Mode::Spc2;
        match news {
            News::Held(hold) => {
                (self.hold, self.is_settled) = (Some(hold), false);
                if !is_scsi2 {
                    self.go(link, Input::Held);
                }
            }
            News::Owner(hold) => {
                self.is_settled = true;
                if is_scsi2 {
                    self.hold = Some(hold);
                    self.tell_held(link);
                }
            }
            News::Proved(round) => self.proved(link, round),
            News::Ended(ended) => {
                self.go(link, Input::Over);
                let (news, why) = match ended {
                    Ended::Silent(why) => (DiskNews::Silent, why),
                    Ended::Lost(why) => (DiskNews::Lost, why),
                    Ended::GivenAway(why) => (DiskNews::Parked, why),
                };
                link.report(Report::TermOver(why));
                self.end_term(link, news);
            }
            News::CannotContend(why) => link.report(Report::CannotContend(why)),
            News::Event(event) => {
                if let Some(key) = link.challenger(&event) {
                    link.node.challenged(link.now, key.is_reached());
                    link.node.compare_sides(link.now, key);
                }
                link.report(Report::Event(event));
            }
            News::Seen(Some(log)) if !self.leads_to_a_set(&log.database) => {
                link.node.log_seen(link.now, *log.database);
            }
            News::Seen(_) | News::Found(_) | News::Log(..) => {}
        }
    }

    /// Records the set that `log` names, and returns whether there is one. One disk of a set
    /// determines neither the owner nor what is committed.
    fn leads_to_a_set(&mut self, log: &Database) -> bool {
        self.lead = Lead::of(log.views(), log.position());
        self.lead.is_some()
    }

    fn proved(&mut self, link: &mut Link<'_>, round: Instant) {
        let Some(hold) = &mut self.hold else { return };
        hold.proof = hold.proof.max(round);
        self.go(link, Input::Proved(round));
        let proof = self.proves(round);
        let before = self.proof.filter(|before| proof > *before);
        if let Some(proof) = before.and_then(|before| self.way.counted(proof, before)) {
            self.proof = Some(proof);
            link.tell_node(DiskNews::Proved { proof });
        }
    }

    /// Returns the time of the proof that a round sent at `round` gives.
    fn proves(&self, round: Instant) -> Instant {
        if self.without_disk {
            round.min(self.silent_at)
        } else {
            round
        }
    }

    fn tell_held(&mut self, link: &mut Link<'_>) {
        let Some(hold) = &self.hold else { return };
        let proof = self.proves(hold.proof);
        self.proof = Some(proof);
        link.report(Report::Holds);
        link.tell_node(DiskNews::Held {
            earlier_until: hold.earlier_until,
            after_mark: hold.after_mark,
            proof,
        });
    }

    fn end_term(&mut self, link: &mut Link<'_>, news: DiskNews) {
        (self.hold, self.proof) = (None, None);
        link.tell_node(news);
    }

    fn hear_of_log(&mut self, link: &mut Link<'_>, ticket: u64, news: LogNews) {
        // A mark that was sent hands the disk over, whatever has happened since.
        if self.ticket != Some(ticket) && news != LogNews::MarkSent {
            return;
        }
        match news {
            LogNews::Opened { state, claims, .. } => self.opened(link, state.database, claims),
            LogNews::Durable(upto) => {
                link.node.durable(link.now, upto);
                self.go(link, Input::Durable(upto));
                if self.first_set.take_if(|first| *first <= upto).is_some() {
                    let why = "the cluster has a set of quorum disks from now on";
                    link.node.begin_again(link.now, why);
                }
            }
            LogNews::Ended(why) => {
                link.report(Report::LogEnded(why.clone()));
                let last_proof = self.hold.as_ref().map_or(Instant::ZERO, |hold| hold.proof);
                self.go(link, Input::LogEnded { why, last_proof });
            }
            LogNews::Full(first) => link.node.log_full(link.now, first),
            LogNews::Checkpointed(upto) => link.node.checkpointed(link.now, upto),
            LogNews::WantsCheckpoint => link.node.wants_checkpoint(link.now),
            LogNews::MarkSent => link.node.mark_sent(link.now),
            LogNews::EpochClaimed(_) | LogNews::Recent(_) => {}
        }
    }

    fn opened(&mut self, link: &mut Link<'_>, log: Box<Database>, claims: u64) {
        if self.leads_to_a_set(&log) {
            return;
        }
        let came_to = || Some(Cluster::of(&log).ok()?.came_to?.wwid);
        // A disk without a world-wide name is assumed to be the current quorum disk.
        let wwid = self.wwid().or_else(came_to).unwrap_or_default();
        if log.position() == Position::START && disks::has_had_an_owner(link.node.copy().database())
        {
            let why = "the log of the quorum disk is empty. If no other node is on, and the cluster has no other disk: qctl cluster recover";
            link.report(Report::CannotContend(why.into()));
        }
        self.go(link, Input::Opened { wwid, log, claims });
        if self.returns && !self.has_left(link) {
            self.returns = false;
            link.push(Output::HasReturned);
        }
    }

    /// Returns the world-wide name of the quorum disk while it is held.
    fn wwid(&self) -> Option<String> {
        let hold = self.hold.as_ref().filter(|_| !self.without_disk);
        hold.and_then(|hold| hold.wwid.clone())
    }

    fn claim_log(&mut self, link: &mut Link<'_>) {
        if self.hold.is_none() {
            return;
        }
        let sight = sight(link, self.without_disk);
        // A machine that ran without the quorum disk carries over the changes made in the meantime.
        let copy = Some(sight.copy).filter(|_| self.returns || self.without_disk);
        let brought = self.way.brought(&sight).or(copy).map(|database| Brought {
            database: Box::new(database.clone()),
            always: self.returns,
        });
        let ticket = link.new_ticket();
        (self.ticket, self.first_set) = (Some(ticket), None);
        let claim = LogClaim {
            ticket,
            wwid: self.wwid(),
            brought,
            is_of_a_set: false,
        };
        link.push(Output::Claim(self.slot, Box::new(claim)));
    }

    fn close_log(&mut self, link: &mut Link<'_>) {
        self.ticket = None;
        link.log(self.slot, LogJob::Close);
    }

    // -------------------------------------------------------- another disk

    /// Passes an input to the machine that moves the node between disks, and carries out its
    /// outputs.
    fn go(&mut self, link: &mut Link<'_>, input: Input) {
        self.way.handle(&sight(link, self.without_disk), input);
        while let Some(output) = self.way.poll_output() {
            self.carry_out(link, output);
        }
    }

    fn carry_out(&mut self, link: &mut Link<'_>, output: disks::Output) {
        use disks::Output as Way;
        match output {
            Way::StandInLine => link.arbiter(self.slot, ArbiterOrder::StandInLine),
            Way::Contend => link.arbiter(self.slot, ArbiterOrder::Contend),
            Way::Withdraw => link.arbiter(self.slot, ArbiterOrder::Withdraw),
            Way::TellHeld => self.tell_held(link),
            Way::TellLost => self.end_term(link, DiskNews::Lost),
            Way::ClaimLog => self.claim_log(link),
            Way::CloseLog => self.close_log(link),
            Way::Open(log, claims) => link.node.log_opened(link.now, *log, claims),
            Way::EndLog(why) => link.node.log_ended(link.now, &why),
            Way::Show(log) => {
                if let Some(place) = log.views().cluster.came_to.clone() {
                    link.report(Report::HasLeftFor(place));
                }
                (self.hold, self.proof) = (None, None);
                link.node.log_seen(link.now, *log);
            }
            Way::Find(place) => self.seek(link, place, false),
            Way::FindNext(place) => self.seek(link, place, true),
            Way::Use(place) => {
                if let Some(slot) = self.found.take() {
                    self.change_to(link, slot);
                    link.push(Output::Uses(slot, place));
                }
            }
            Way::TakeNext(_) => {
                if let Some(slot) = self.found.take() {
                    self.next = Some((slot, None));
                    link.arbiter(slot, ArbiterOrder::Contend);
                }
            }
            Way::LeaveNext => {
                if let Some((slot, _)) = self.next.take() {
                    link.arbiter(slot, ArbiterOrder::Leave);
                }
            }
            Way::UseNext(place) => self.use_next(link, place),
            Way::KeepSeat => link.push(Output::KeepSeat),
            Way::Ask {
                number,
                verb,
                everywhere,
            } => {
                let ticket = link.ask(verb, everywhere);
                if everywhere {
                    self.announced = Some((ticket, number));
                }
            }
        }
    }

    fn seek(&mut self, link: &mut Link<'_>, place: DiskPlace, is_next: bool) {
        let slot = link.new_slot();
        self.sought.push((slot, place.clone(), is_next));
        link.push(Output::Find(slot, place));
    }

    fn was_sought(&mut self, link: &mut Link<'_>, slot: Slot, found: Result<(), String>) {
        let is_there = found.is_ok();
        self.found = is_there.then_some(slot);
        let sought = self.sought.extract_if(.., |sought| sought.0 == slot).next();
        if let Some((_, place, is_next)) = sought {
            if is_next {
                found.unwrap_or_else(|why| link.report(Report::NextFails(why)));
                self.go(link, Input::NextFound(place, is_there));
            } else {
                found.unwrap_or_else(|why| link.report(Report::NotSeen(place.clone(), why)));
                self.go(link, Input::Found(place, is_there));
            }
        }
        if let Some(unused) = self.found.take() {
            link.arbiter(unused, ArbiterOrder::Leave);
        }
    }

    fn hear_of_next(&mut self, link: &mut Link<'_>, slot: Slot, news: News) {
        let Some((_, held)) = self.next.as_mut().filter(|next| next.0 == slot) else {
            return;
        };
        match news {
            News::Held(hold) => {
                *held = Some(hold);
                self.go(link, Input::NextHeld);
            }
            News::Owner(_) => self.go(link, Input::NextOwned),
            News::Proved(round) => {
                if let Some(hold) = held {
                    hold.proof = hold.proof.max(round);
                }
            }
            News::Ended(ended) => {
                *held = None;
                self.go(link, Input::NextLost);
                if let Ended::Silent(why) | Ended::Lost(why) = ended {
                    link.report(Report::NextFails(why));
                }
            }
            News::CannotContend(why) => link.report(Report::NextFails(why)),
            // The next disk's log has not been claimed yet.
            News::Found(_) | News::Event(_) | News::Log(..) | News::Seen(_) => {}
        }
    }

    /// Switches to the disk to which the cluster has moved. If this node already holds it, that
    /// gives the next proof.
    fn use_next(&mut self, link: &mut Link<'_>, place: DiskPlace) {
        let Some((slot, held)) = self.next.take() else {
            return;
        };
        self.change_to(link, slot);
        link.push(Output::Uses(slot, place));
        self.hold = held.filter(|hold| link.at() < hold.proof + link.times().self_stop);
        if self.hold.is_some() {
            self.tell_held(link);
        } else {
            link.tell_node(DiskNews::Lost);
        }
    }

    /// Makes `slot` the quorum disk, and releases the previous one.
    fn change_to(&mut self, link: &mut Link<'_>, slot: Slot) {
        let before = std::mem::replace(&mut self.slot, slot);
        link.arbiter(before, ArbiterOrder::Leave);
        (self.hold, self.proof, self.ticket) = (None, None, None);
    }

    // ------------------------------------------------------ without a disk

    pub(super) fn do_without(&mut self, link: &mut Link<'_>) -> Slot {
        let slot = link.new_slot();
        self.change_to(link, slot);
        self.without_disk = true;
        if self.wish == Wish::Contend {
            link.arbiter(slot, ArbiterOrder::Contend);
        }
        link.node.start_alone(link.now);
        slot
    }

    pub(super) const fn is_silent(&mut self, asked: Instant) {
        self.silent_at = asked;
    }

    pub(super) fn is_back(&mut self, link: &mut Link<'_>) {
        let slot = link.new_slot();
        link.push(Output::AtSeat(slot));
        self.change_to(link, slot);
        (self.without_disk, self.returns, self.wish) = (false, true, Wish::Nothing);
        self.go(link, Input::Over);
        self.end_term(link, DiskNews::Lost);
    }
}

/// Returns the node's current view of the cluster.
fn sight<'a>(link: &'a Link<'_>, without_disk: bool) -> Sight<'a> {
    let at = link.at();
    Sight {
        at,
        role: link.node.role(at),
        acts: link.acts(),
        copy: link.node.copy().database(),
        cluster: if without_disk {
            &NO_OTHER
        } else {
            &link.node.views().cluster
        },
    }
}
