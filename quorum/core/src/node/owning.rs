//! This node as the owner: from the disk that it holds to the end of its term.
//!
//! ```text
//!   held ──claim──► the log is read ──► its epoch begins ──durable──► it gives orders ──► silent, lost, parked, or doubted
//! ```

use super::local_copy::LocalCopy;
use super::message::Message;
use super::{DiskOrder, Event, LogOrder};
use super::{Node, Now, Output, Term};
use crate::database::Database;
use crate::ids::{Epoch, NodeNumber, Position};
use crate::membership::{self, DiskNews};
use crate::update::{self, Book, Claimed, Copy};

/// No node has this number. It stands for one whose admission the disk has lost: nobody knows it, and its last lease may run.
const UNKNOWN: NodeNumber = NodeNumber(0);

/// That of the cluster's creation, in which nobody gives orders.
const FIRST_EPOCH: Epoch = Epoch(1);

impl Node {
    /// The arbiter has news of the disk.
    pub fn disk(&mut self, now: Now, news: DiskNews) {
        match news {
            DiskNews::Held { after_mark, .. } => self.hold(now, after_mark),
            DiskNews::Proved { proof } => {
                let until = proof + self.times.arbitration.self_stop;
                if let Some(ordering) = self.local_copy.ordering() {
                    ordering.proved(now.at, now.clock.wall_ms, proof, until);
                }
                if std::mem::take(&mut self.claims_again) {
                    self.push(Output::Log(LogOrder::Claim));
                }
            }
            DiskNews::Silent => self.end_term(now, "the disk is silent"),
            DiskNews::Lost => self.end_term(now, "another node has the disk, or may have it"),
            DiskNews::Parked => self.end_term(now, "the disk was handed over"),
        }
        self.membership.disk(now.at, news);
        if let (Some(term), Some(settled)) = (&mut self.term, self.membership.settled_from()) {
            term.orders_from = settled;
        }
        if news == DiskNews::Parked && self.is_leaving() {
            self.go(now);
        }
        self.settle(now);
    }

    fn hold(&mut self, now: Now, after_mark: bool) {
        self.term = Some(Term {
            orders_from: now.at,
            cold: !self.belonged,
            since: now.at,
            parks: false,
            after_mark,
            claim: 0,
            above: None,
        });
        self.wait_for_log(now);
        self.claims_again = false;
        self.push(Output::Log(LogOrder::Claim));
    }

    /// What is left of the term's work is this node's copy. One that went wrong in memory is set aside.
    fn clear_local_copy(&mut self, now: Now) {
        if let Some(aside) = self.local_copy.end_term() {
            self.set_aside(now, aside);
        }
    }

    /// The same, and what the log gives counts from then on.
    fn wait_for_log(&mut self, now: Now) {
        self.clear_local_copy(now);
        let LocalCopy::Follower(copy) = self.local_copy.take() else {
            unreachable!("a term that has ended leaves a copy")
        };
        self.local_copy = LocalCopy::Reading(copy);
    }

    /// The log was read: this is everything in it. It has been claimed so often, with this time.
    pub fn log_opened(&mut self, now: Now, log: Database, claim: u64) {
        self.adopt(now, log, claim, None, true);
    }

    /// Goes on from this log. Unless it `is_final`, a later owner may go on from another one, so the copy takes nothing of it before
    /// this node's epoch is durable.
    pub(crate) fn adopt(
        &mut self,
        now: Now,
        log: Database,
        claim: u64,
        above: Option<Epoch>,
        is_final: bool,
    ) {
        let copy = match self.local_copy.take() {
            LocalCopy::Reading(copy) => copy,
            // The term in which it was asked for is over.
            local_copy @ (LocalCopy::Follower(_)
            | LocalCopy::Claimed { .. }
            | LocalCopy::Opening(_)
            | LocalCopy::Ordering(_)) => {
                self.local_copy = local_copy;
                return;
            }
        };
        self.claims_again = false;
        if let Some(term) = &mut self.term {
            (term.claim, term.above) = (claim, above);
        }
        self.note_last_epoch(now, log.position().epoch);
        match Claimed::new(self.me, self.cluster, Copy::new(log), copy.clone()) {
            Ok(mut claimed) => {
                if !is_final {
                    claimed.keep(copy);
                }
                let until = now.at + self.times.lease;
                self.local_copy = LocalCopy::Claimed { claimed, until };
            }
            Err(foreign) => {
                self.local_copy = LocalCopy::Follower(copy);
                self.give_up(now, &foreign.to_string());
            }
        }
        self.settle(now);
    }

    /// The log was read: what members have beside it has come, or does not come.
    pub(super) fn begin_epoch(&mut self, now: Now) {
        let LocalCopy::Claimed { claimed, until } = &self.local_copy else {
            return;
        };
        let newest = claimed.newest();
        let has_more =
            |other: membership::Seen| other.heard && claimed.expects(other.node, other.applied);
        if self.membership.others().any(has_more) && now.at < *until {
            return;
        }
        let knows = |node| self.membership.disk_known_by(node);
        if let Some(found) = claimed.contradiction(knows) {
            return self.refuse_log(now, found);
        }
        // The mark stands behind everything that the owner before has written. What its log had lost when its own epoch began
        // is over, when that was a lease ago.
        let after_mark = self.term.is_some_and(|term| term.after_mark);
        let knows_all = after_mark && now.at >= self.earlier_is_over(self.membership.epoch_since());
        let claim = self.term.map_or(0, |term| term.claim);
        let others: Vec<NodeNumber> = self.membership.others().map(|other| other.node).collect();
        // `cluster create` makes a log, and whoever claims that first is the first to give anybody anything.
        let is_first = claim == 1 && newest.epoch == FIRST_EPOCH && others.is_empty();
        let knows_all = knows_all || is_first;
        if is_first {
            self.membership.is_first_owner();
        }
        let others = others.into_iter().chain([UNKNOWN]);
        let others = others.filter(|_| !knows_all);
        self.unsettled = others.map(|node| (node, None)).collect();
        let LocalCopy::Claimed { claimed, .. } = self.local_copy.take() else {
            unreachable!("it was just looked at")
        };
        let seen = self.membership.highest_epoch().max(newest.epoch);
        // The disk may have lost an epoch, and its claim it has not.
        let above = self.term.and_then(|term| term.above);
        let before_next = |epoch: Epoch| match above {
            Some(above) => epoch.max(above),
            None => epoch.before_next_of(claim),
        };
        let (seen, own) = (before_next(seen), before_next(newest.epoch));
        let effects = if seen > own {
            update::skips(claimed.newest_state(), newest.epoch, seen)
        } else {
            Vec::new()
        };
        let orders_from = self.term.map_or(now.at, |term| term.orders_from);
        // Two epochs of one number are told apart by the life of their owner's service.
        let mark = self.life.0 ^ now.clock.wall_ms;
        let opening = claimed.begin(now.clock.wall_ms, seen, mark, effects, orders_from);
        self.local_copy = LocalCopy::Opening(opening);
    }

    /// The log has everything up to this transaction.
    pub fn durable(&mut self, now: Now, upto: Position) {
        let book = self.acts_book();
        let known = self.local_copy.copy().database().standing();
        if self.local_copy.durable(now.at, upto, &book) {
            // This node may have known of groups that went elsewhere, and the log does not.
            if !self.local_copy.copy().database().includes(known) {
                self.trust_anew(now);
            }
            let position = self.local_copy.copy().position();
            self.read_copy(now);
            self.membership.ordering(now.at, position);
            let from = self.term.map_or(now.at, |term| term.orders_from);
            self.push(Output::Event(Event::Orders { position, from }));
            self.plan_at = now.at;
            // The log may have ended before it took the mark of a node that was evicted: the next epoch begins with that.
            if self.membership.is_expelled() && self.may_park() {
                self.park();
            }
        }
        self.settle(now);
    }

    /// The log had no room for this transaction: nothing of it or behind it is there.
    pub fn log_full(&mut self, now: Now, first: Position) {
        match &mut self.local_copy {
            LocalCopy::Opening(opening) => opening.full(first),
            LocalCopy::Ordering(ordering) => ordering.full(first),
            LocalCopy::Follower(_) | LocalCopy::Reading(_) | LocalCopy::Claimed { .. } => {}
        }
        self.settle(now);
    }

    /// The log wants a checkpoint.
    pub fn wants_checkpoint(&mut self, now: Now) {
        if let Some(ordering) = self.local_copy.ordering() {
            ordering.checkpoint();
        }
        self.settle(now);
    }

    /// The log has this checkpoint.
    pub fn checkpointed(&mut self, now: Now, upto: Position) {
        match &mut self.local_copy {
            LocalCopy::Opening(opening) => opening.checkpointed(upto),
            LocalCopy::Ordering(ordering) => ordering.checkpointed(upto),
            LocalCopy::Follower(_) | LocalCopy::Reading(_) | LocalCopy::Claimed { .. } => {}
        }
        self.settle(now);
    }

    /// The log takes nothing more from this handle. The disk may still be this node's: the log is read again, once that
    /// is proved. Without a proof it would end again at once, and so on.
    pub fn log_ended(&mut self, now: Now, why: &str) {
        if self.term.is_some() {
            self.wait_for_log(now);
            self.asks.term_ended();
            self.push(Output::Event(Event::TermEnded { why: why.into() }));
            self.claims_again = true;
            if let Some(term) = &mut self.term {
                term.parks = false; // what ended may have been the mark
            }
            self.cancel_giving_way();
        }
        self.settle(now);
    }

    /// The log has the mark of a hand-over, or may have it.
    pub fn mark_sent(&mut self, now: Now) {
        self.push(Output::Disk(DiskOrder::Park));
        let to = self.links.iter().copied().collect();
        self.push(Output::Message(to, Message::HandedOver));
        self.settle(now);
    }

    pub(super) fn drain_local_copy(&mut self, now: Now) {
        while let Some(output) = self.local_copy.poll_output() {
            match output {
                update::Output::Append(record) => {
                    self.membership.begun(record.position());
                    self.push(Output::Log(LogOrder::Append(record)));
                }
                update::Output::Checkpoint { upto, database } => {
                    self.push(Output::Log(LogOrder::Checkpoint { upto, database }));
                }
                update::Output::Send { to, parcel } => {
                    self.push(Output::Message(to, Message::Parcel(parcel)));
                }
                update::Output::Answer { caller, reply } => {
                    let last = !matches!(reply, update::Reply::Done { .. });
                    let whom = self.asks.whom(caller, last);
                    self.tell(whom, |ticket| Message::Answer {
                        ticket,
                        answer: reply.into(),
                    });
                }
                update::Output::Everywhere { caller, position } => {
                    let whom = self.asks.whom(caller, true);
                    self.tell(whom, |ticket| Message::Everywhere { ticket, position });
                }
                update::Output::Prove => self.push(Output::Disk(DiskOrder::Prove)),
                update::Output::Found(found) => {
                    if let update::Found::Contradicts(found) = found {
                        self.contradiction = Some(found);
                    }
                    self.push(Output::Event(Event::Found(found)));
                }
                update::Output::SetAside(aside) => self.push(Output::SetAside(aside)),
                update::Output::Replay => self.push(Output::Log(LogOrder::Look)),
                update::Output::End(end) => self.read_log_anew(now, &end.to_string()),
            }
        }
    }

    /// What the log gives is right, whatever this node has in memory: it is closed, and read anew under the next epoch.
    pub(super) fn read_log_anew(&mut self, now: Now, why: &str) {
        self.wait_for_log(now);
        self.asks.term_ended();
        self.push(Output::Event(Event::TermEnded { why: why.into() }));
        self.push(Output::Log(LogOrder::Claim));
    }

    /// May this owner send the mark? Whoever reads it does not wait for an owner before this one: so the log takes none before a
    /// clean round that was sent when the settle time was over.
    pub(super) fn may_park(&self) -> bool {
        let settle = self.times.arbitration.settle;
        let (Some(term), Some(proved_at)) = (self.term, self.membership.proved_at()) else {
            return false;
        };
        term.after_mark || proved_at >= term.since + settle
    }

    /// Hands the disk over, as soon as that may be: the mark goes into the log, behind everything else.
    pub(super) fn park(&mut self) {
        let may_park = self.may_park();
        if let Some(term) = &mut self.term
            && !term.parks
            && may_park
        {
            term.parks = true;
            self.push(Output::Log(LogOrder::Park));
        }
    }

    pub(super) fn end_term(&mut self, now: Now, why: &str) {
        if self.term.take().is_some() {
            self.claims_again = false;
            self.clear_local_copy(now);
            self.asks.term_ended();
            self.push(Output::Log(LogOrder::Close));
            self.push(Output::Event(Event::TermEnded { why: why.into() }));
        }
    }

    /// The cluster has another quorum disk. What runs here runs by what was true before that.
    pub(super) fn give_back_old_disk(&mut self, now: Now) {
        self.runner.end_all();
        self.push(Output::Event(Event::DiskIsOld));
        self.give_up(now, "the cluster has another quorum disk by now");
    }

    pub(super) fn give_up(&mut self, now: Now, why: &str) {
        self.end_term(now, why);
        self.push(Output::Disk(DiskOrder::Withdraw));
    }

    /// Until when each other node may still answer by an older copy. Whoever may run what the disk has lost may answer by it, too.
    pub(super) fn acts_book(&self) -> Book {
        let Some(book) = self.membership.book() else {
            return Book::new();
        };
        let others = self.membership.others().map(|other| other.node);
        let nodes = others.chain(self.unsettled.keys().copied());
        nodes.map(|node| (node, book.acts_end(node))).collect()
    }
}
