//! The owner's side of replication. Requests are validated against the newest state, but only the
//! durable state is visible.
//!
//! ```text
//!   submit ──validate──► Append ──► log ──► durable ──► replies, members, watches, checkpoints
//! ```
//!
//! The newest state lives as long as the log handle. [`Ordering::end`] discards it, and returns the
//! replica with which this node continues as a member.

use super::appended::{Appended, Full};
use super::callers::{Book, Callers, Waiting};
use super::copy::{Aside, Copy};
use super::doubts::Doubts;
use super::guards::{Guard, Guards};
use super::members::Members;
use super::output::{Caller, End, Output, Reply, Unknown, Wrong};
use super::parcel::{Bytes, Parcel, Unlike};
use super::record::Record;
use crate::Instant;
use crate::change::code;
use crate::database::{Answer, Asked, Database, Effect, Known, Refusal, Transaction, What};
use crate::ids::{ClusterId, Epoch, NodeNumber, Position};
use std::collections::VecDeque;
use std::sync::Arc;

/// A request for a change.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Ask {
    /// The caller to reply to.
    pub caller: Caller,
    /// The request's id, and a checksum of its content and requester.
    pub asked: Asked,
    /// The human-readable name of the requester.
    pub who: String,
    /// The human-readable reason for the request.
    pub reason: String,
    /// Whether to also notify the caller when the change is applied on every node.
    pub everywhere: bool,
}

impl Ask {
    /// Maximum length of the requester's name, in bytes.
    pub const WHO_BYTES_MAX: usize = 256;
    /// Maximum length of the reason, in bytes.
    pub const REASON_BYTES_MAX: usize = 1024;
}

/// The owner's state machine once its epoch transaction is durable.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Ordering {
    pub(super) me: NodeNumber,
    pub(super) cluster: ClusterId,
    pub(super) guards: Guards,
    /// The state that the log has acknowledged.
    pub(super) copy: Copy,
    /// The state after all appended records.
    pub(super) newest: Database,
    pub(super) appended: Appended,
    pub(super) callers: Callers,
    pub(super) members: Members,
    pub(super) doubts: Doubts,
    /// The first epoch of this owner's term. No other node can have started an epoch since.
    pub(super) term_since: Epoch,
    pub(super) book: Arc<Book>,
    pub(super) orders_from: Instant,
    pub(super) proof_until: Instant,
    /// Whether a checkpoint is being stored.
    pub(super) storing: bool,
    /// Whether this owner's replica does not match the log.
    pub(super) wrong: bool,
    pub(super) outputs: VecDeque<Output>,
}

impl Ordering {
    /// Returns this node's replica, which contains only records that the log has acknowledged.
    #[must_use]
    pub const fn copy(&self) -> &Copy {
        &self.copy
    }

    /// Returns the latest state, for reads that must not be stale. Returns `None` unless this owner
    /// has a valid proof and no earlier owner can still order changes.
    #[must_use]
    pub fn latest(&self, now: Instant) -> Option<&Database> {
        (now >= self.orders_from && now < self.proof_until).then_some(&self.copy.database)
    }

    /// Returns the state after all appended records. It is meant only for planning the next order,
    /// and must not be exposed.
    #[must_use]
    pub const fn newest(&self) -> &Database {
        &self.newest
    }

    /// Injects memory corruption, for tests.
    #[doc(hidden)]
    pub fn go_wrong(&mut self, key: &crate::database::Key, noticed: bool) {
        self.copy.database.go_wrong(key, noticed);
        self.newest.go_wrong(key, noticed);
    }

    /// Returns the next output.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    /// Returns when [`Self::tick`] is due if no other input arrives first.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Instant> {
        let callers = self
            .callers
            .next_deadline(|node| self.members.applied(node));
        callers.into_iter().chain(self.reads_log_at()).min()
    }

    /// Handles expired deadlines.
    pub fn tick(&mut self, now: Instant) {
        self.read_log_again(now);
        self.tell(now);
    }

    /// Checks the durable and the newest state for memory corruption.
    pub fn check(&mut self) {
        if !self.copy.database.is_sound() || !self.newest.is_sound() {
            self.went_wrong();
        }
    }

    /// Submits a request. `validate` receives the newest state and the position that the change
    /// will have. Its result is logged once, and is the reply to the request and all its retries.
    /// An empty list of effects means that nothing had to change.
    pub fn submit(
        &mut self,
        now: Instant,
        at_ms: u64,
        ask: Ask,
        judge: impl FnOnce(&Database, Position) -> Result<Vec<Effect>, Refusal>,
    ) {
        let caller = ask.caller;
        if let Err(reply) = self.take(now, at_ms, ask, judge) {
            self.outputs.push_back(Output::Answer { caller, reply });
        }
        self.tell(now);
    }

    fn take(
        &mut self,
        now: Instant,
        at_ms: u64,
        ask: Ask,
        judge: impl FnOnce(&Database, Position) -> Result<Vec<Effect>, Refusal>,
    ) -> Result<(), Reply> {
        if now < self.orders_from && self.guards.stands(Guard::RequestsWaitForEarlierOwners) {
            return Err(Reply::Unknown(Unknown::NotYet));
        }
        if self.is_crowded() {
            return Err(Reply::Unknown(Unknown::Busy));
        }
        if ask.who.len() > Ask::WHO_BYTES_MAX || ask.reason.len() > Ask::REASON_BYTES_MAX {
            return Err(Reply::Wrong(Wrong::TooWordy));
        }
        let who = Waiting {
            caller: ask.caller,
            everywhere: ask.everywhere,
        };
        if let Some(answer) = self.first_answer(now, &ask.asked)? {
            self.repeat(who, answer);
            return Ok(());
        }
        let what = match judge(&self.newest, self.next()).and_then(|effects| self.fits(effects)) {
            Ok(effects) => What::Change(effects),
            Err(refusal) if self.guards.stands(Guard::RefusalsAreRecords) => {
                What::Refusal(refusal.cut())
            }
            Err(refusal) => {
                let position = self.copy.position();
                return Err(Reply::Refused { position, refusal });
            }
        };
        let transaction = self.transaction(at_ms, ask.who, ask.reason, Some(ask.asked), what);
        let record = Record::of(transaction).ok_or(Reply::Wrong(Wrong::TooLong))?;
        self.callers.wait(record.position().place, who);
        self.append(record);
        Ok(())
    }

    /// Returns the earlier reply if this request is a retry.
    fn first_answer(&mut self, now: Instant, asked: &Asked) -> Result<Option<Answer>, Reply> {
        let everything = self.guards.stands(Guard::RepetitionsAreFoundAtOnce);
        let state = if everything {
            &self.newest
        } else {
            &self.copy.database
        };
        match state.answer_to(asked) {
            Known::Answered(answer) => return Ok(Some(answer)),
            Known::OtherQuestion if self.guards.stands(Guard::IdsAreBoundToTheirQuestion) => {
                return Err(Reply::Wrong(Wrong::OtherQuestion));
            }
            Known::TooOld if self.guards.stands(Guard::OldIdsAreTurnedAway) => {
                return Err(Reply::TooOld);
            }
            Known::New | Known::OtherQuestion | Known::TooOld => {}
        }
        let known = asked.id.known;
        if known > self.newest.position() {
            self.seen_epoch(now, known.epoch);
            return Err(Reply::Unknown(Unknown::Behind));
        }
        if !self.newest.knows(known) && self.guards.stands(Guard::ForeignIdsAreTurnedAway) {
            return Err(Reply::TooOld);
        }
        Ok(None)
    }

    fn repeat(&mut self, who: Waiting, answer: Answer) {
        if answer.position > self.copy.position() {
            self.callers.wait(answer.position.place, who);
        } else {
            self.callers.answer(who, Reply::from(answer));
        }
    }

    fn fits(&self, effects: Vec<Effect>) -> Result<Vec<Effect>, Refusal> {
        let (before, after) = (self.newest.bytes(), self.newest.bytes_after(&effects));
        let smaller = after <= before && self.guards.stands(Guard::DeletionsAlwaysPass);
        if after <= Database::BYTES_MAX || smaller || !self.guards.stands(Guard::DatabaseHasABound)
        {
            return Ok(effects);
        }
        let most = Database::BYTES_MAX / 1024;
        Err(Refusal {
            code: code::REFUSED,
            text: format!("the database would have more than {most} KiB: delete something first"),
        })
    }

    /// Appends an automatic change for which no caller waits, such as a placement or the loss of a
    /// node. The change must be based on [`Self::newest`]. Returns `None` if the log cannot keep
    /// up, in which case try again later, or if the change does not fit into a record.
    pub fn order(
        &mut self,
        at_ms: u64,
        who: &str,
        reason: String,
        effects: Vec<Effect>,
    ) -> Option<Position> {
        if self.is_crowded() {
            return None;
        }
        let transaction =
            self.transaction(at_ms, who.to_owned(), reason, None, What::Change(effects));
        let record = Record::of(transaction)?;
        let position = record.position();
        self.append(record);
        Some(position)
    }

    fn is_crowded(&self) -> bool {
        self.appended.is_crowded() || self.callers.is_crowded()
    }

    fn next(&self) -> Position {
        let last = self.newest.position();
        Position {
            place: last.place + 1,
            ..last
        }
    }

    pub(super) fn transaction(
        &self,
        at_ms: u64,
        who: String,
        reason: String,
        request: Option<Asked>,
        what: What,
    ) -> Transaction {
        Transaction {
            cluster: self.cluster,
            position: self.next(),
            previous: self.newest.position(),
            at_ms,
            owner: self.me,
            who,
            reason,
            request,
            what,
        }
    }

    /// Starts an epoch higher than `above`.
    pub(super) fn begin_epoch(
        &mut self,
        at_ms: u64,
        above: Epoch,
        mark: u64,
        effects: Vec<Effect>,
    ) {
        let what = What::Epoch { mark, effects };
        let who = "the cluster".to_owned();
        let mut transaction = self.transaction(at_ms, who, "a new epoch begins".into(), None, what);
        transaction.position.epoch = above.next();
        let record = Record::of(transaction).expect("what begins an epoch is short");
        self.append(record);
    }

    pub(super) fn append(&mut self, record: Record) {
        let followed = self.newest.follow(record.transaction());
        assert_eq!(followed, Ok(()), "the owner writes what comes next");
        if !self.guards.stands(Guard::OnlyDurableIsSeen) {
            self.see(&record);
            self.send();
        }
        let digest = self.newest.digest();
        if self.appended.push(record.clone(), digest) {
            self.outputs.push_back(Output::Append(record));
        }
    }

    /// Records that the log has acknowledged everything up to `upto`. `leases` gives the time until
    /// which each other node in the database may serve stale reads.
    pub fn durable(&mut self, now: Instant, upto: Position, book: &Book) {
        if *self.book != *book {
            self.book = Arc::new(book.clone());
        }
        while let Some(pending) = self.appended.pop(upto) {
            self.see(&pending.record);
            if pending.record.position() == self.copy.position()
                && pending.digest != self.copy.database.digest()
            {
                return self.went_wrong();
            }
        }
        if self.appended.is_due().is_some() {
            self.checkpoint();
        }
        self.send();
        self.tell(now);
    }

    /// Sends the members the records that they lack.
    fn send(&mut self) {
        let sent = self.members.send(&self.copy, &mut self.outputs);
        if sent.is_err() {
            self.went_wrong();
        }
    }

    /// Makes the record visible to readers, members and callers.
    fn see(&mut self, record: &Record) {
        let transaction = record.transaction();
        if transaction.position <= self.copy.position() {
            return;
        }
        let followed = self.copy.follow(record.clone());
        assert_eq!(followed, Ok(()), "records become durable in their order");
        self.callers
            .durable(transaction.position.place, || Reply::to(transaction));
    }

    fn tell(&mut self, now: Instant) {
        if now < self.proof_until || !self.guards.stands(Guard::AnswersNeedProof) {
            self.callers.tell(&self.book, &mut self.outputs);
        }
        let applied = |node| self.members.applied(node);
        self.callers
            .spread(now, applied, self.guards, &mut self.outputs);
    }

    /// Stores a checkpoint because the log asks for one or is full.
    pub fn checkpoint(&mut self) {
        if std::mem::replace(&mut self.storing, true) {
            return;
        }
        let checked = self.guards.stands(Guard::CheckpointsAreSound);
        if checked && !self.copy.database.is_sound() {
            return self.went_wrong();
        }
        self.outputs.push_back(Output::Checkpoint {
            upto: self.copy.position(),
            database: Bytes(Arc::new(self.copy.database.to_bytes())),
        });
    }

    /// Ends this machine because the owner's replica does not match the log, which is
    /// authoritative.
    pub(super) fn went_wrong(&mut self) {
        if !std::mem::replace(&mut self.wrong, true) {
            self.outputs.push_back(Output::End(End::CopyIsWrong));
        }
    }

    /// Records that the log has stored a checkpoint up to `upto`.
    pub fn checkpointed(&mut self, upto: Position) {
        self.storing = false;
        let again = self.appended.again(upto);
        self.outputs.extend(again.into_iter().map(Output::Append));
    }

    /// Handles a full log, which has rejected the record at `first` and all later ones.
    pub fn full(&mut self, first: Position) {
        if !self.guards.stands(Guard::FullLogGetsACheckpoint) {
            self.outputs.push_back(Output::End(End::LogIsTooSmall));
            return;
        }
        match self.appended.full(first) {
            Full::Checkpoint => self.checkpoint(),
            Full::Wait => {}
            Full::Hopeless => self.outputs.push_back(Output::End(End::LogIsTooSmall)),
        }
    }

    /// Handles a completed clean round that was sent at `round` and proves ownership until `until`.
    pub fn proved(&mut self, now: Instant, at_ms: u64, round: Instant, until: Instant) {
        self.proof_until = until;
        self.settle_doubts(at_ms, round);
        self.tell(now);
    }

    /// Handles a replication message from node `from`.
    pub fn receive(&mut self, now: Instant, from: NodeNumber, parcel: &Parcel) {
        match parcel {
            Parcel::Report(report) => self.reported(now, from, report),
            // The sender is an earlier or later owner, which can use this owner's durable records.
            Parcel::Want(after) => self.outputs.push_back(Output::Send {
                to: vec![from],
                parcel: Parcel::Records(self.copy.records_behind(*after)),
            }),
            Parcel::Records(records) => self.seen_epoch(now, records.after.position.epoch),
            Parcel::Snapshot(_) | Parcel::SetAside(_) | Parcel::Contradicts(_) => {}
        }
        self.send();
        self.tell(now);
    }

    /// Handles the loss of the connection to `node`.
    pub fn gone(&mut self, node: NodeNumber) {
        self.members.gone(node);
        self.doubts.gone(node);
    }

    /// Stops because the log handle has ended or this node no longer owns the disk. Returns the
    /// replica to continue with, and the callers whose outcome is unknown.
    #[must_use]
    pub fn end(mut self) -> Ended {
        if !self.guards.stands(Guard::EndForgetsTheRest) {
            for record in self.appended.records() {
                let _not_there = self.copy.follow(record.clone());
            }
        }
        let aside = self.wrong.then(|| self.copy.leave(Unlike::Differs));
        Ended {
            copy: self.copy,
            aside,
            unanswered: self.callers.left(),
        }
    }
}

/// The state that remains after an owner's term.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Ended {
    /// This node's replica.
    pub copy: Copy,
    /// The previous replica, if it was corrupt and has been replaced by an empty one.
    pub aside: Option<Aside>,
    /// The callers whose outcome is unknown. They are notified, and retry with the next owner using
    /// the same ids.
    pub unanswered: Vec<Caller>,
}

impl Reply {
    fn to(transaction: &Transaction) -> Self {
        let position = transaction.position;
        match &transaction.what {
            What::Refusal(refusal) => Self::Refused {
                position,
                refusal: refusal.clone(),
            },
            What::Change(_) | What::Epoch { .. } => Self::Done {
                position,
                changed: !transaction.effects().is_empty(),
            },
        }
    }
}

impl From<Answer> for Reply {
    fn from(answer: Answer) -> Self {
        let position = answer.position;
        match answer.refusal {
            Some(refusal) => Self::Refused { position, refusal },
            None => Self::Done {
                position,
                changed: answer.changed,
            },
        }
    }
}
