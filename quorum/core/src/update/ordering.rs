//! The owner's side of replication. The owner validates requests against the newest state, but
//! exposes only the durable state.
//!
//! ```text
//!   submit ──validate──► Append ──► log ──► durable ──► replies, members, watches, checkpoints
//! ```
//!
//! The owner keeps the newest state only while the log handle is open. [`Ordering::end`] discards
//! that state, and returns the replica with which this node continues as a member.

use super::anomalies::Anomalies;
use super::appended::{FullLogAction, UnacknowledgedRecords};
use super::callers::{Callers, LeaseExpiries, WaitingCaller};
use super::guards::{Guard, Guards};
use super::members::Members;
use super::message::{Bytes, ReplicaMismatch, ReplicationMessage};
use super::output::{Caller, End, InvalidRequestReason, Output, Reply, Unknown};
use super::record::Record;
use super::replica::{DatabaseReplica, SetAsideReplica};
use crate::Instant;
use crate::database::limits::{is_operational, may_raise_limit, records_unstored_files};
use crate::database::{
    Answer, Database, Effect, Refusal, ReplyLookup, RequestIdentity, Transaction,
    TransactionPayload,
};
use crate::ids::{ClusterId, Epoch, NodeNumber, Position};
use crate::level::Level;
use crate::level_migration;
use std::collections::VecDeque;
use std::sync::Arc;

/// A request for a change.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Ask {
    /// The caller to reply to.
    pub caller: Caller,
    /// The request's id, and a checksum of its content and requester.
    pub asked: RequestIdentity,
    /// The human-readable name of the requester.
    pub who: String,
    /// The human-readable reason for the request.
    pub reason: String,
    /// Whether to also notify the caller when the change is applied on every node.
    pub everywhere: bool,
}

impl Ask {
    /// Maximum length of the requester's name, in bytes.
    pub(crate) const WHO_BYTES_MAX: usize = 256;
    /// Maximum length of the reason, in bytes.
    pub(crate) const REASON_BYTES_MAX: usize = 1024;
}

/// The owner's state machine once its epoch transaction is durable.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Ordering {
    pub(super) me: NodeNumber,
    pub(super) cluster: ClusterId,
    pub(super) guards: Guards,
    /// The state that the log has acknowledged.
    pub(super) replica: DatabaseReplica,
    /// The state after all appended records.
    pub(super) newest: Database,
    pub(super) appended: UnacknowledgedRecords,
    pub(super) callers: Callers,
    pub(super) members: Members,
    pub(super) anomalies: Anomalies,
    /// The first epoch since this node became the owner. No other node can have started a later
    /// epoch.
    pub(super) term_since: Epoch,
    pub(super) leases: Arc<LeaseExpiries>,
    pub(super) orders_from: Instant,
    pub(super) proof_until: Instant,
    /// Whether a checkpoint is being stored.
    pub(super) checkpointing: bool,
    /// Whether this owner's replica does not match the log.
    pub(super) is_corrupt: bool,
    pub(super) outputs: VecDeque<Output>,
}

impl Ordering {
    /// Returns this node's replica, which contains only records that the log has acknowledged.
    #[must_use]
    pub const fn replica(&self) -> &DatabaseReplica {
        &self.replica
    }

    /// Returns the latest state, for reads that must not be stale. Returns `None` if this owner has
    /// no valid proof of disk ownership, or if a previous owner may still accept changes.
    #[must_use]
    pub fn latest(&self, now: Instant) -> Option<&Database> {
        (now >= self.orders_from && now < self.proof_until).then_some(&self.replica.database)
    }

    /// Returns the state after all appended records, durable or not. Use it only to plan the next
    /// change, and never expose it.
    #[must_use]
    pub const fn newest(&self) -> &Database {
        &self.newest
    }

    /// Injects memory corruption, for tests.
    pub fn inject_corruption(&mut self, key: &crate::database::Key, noticed: bool) {
        self.replica.database.inject_corruption(key, noticed);
        self.newest.inject_corruption(key, noticed);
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
            .next_deadline(|node| self.members.applied_position(node));
        callers.into_iter().chain(self.next_log_read_at()).min()
    }

    /// Handles expired deadlines.
    pub fn tick(&mut self, now: Instant) {
        self.read_log_again(now);
        self.send_replies(now);
    }

    /// Checks the durable and the newest state for memory corruption.
    pub fn check(&mut self) {
        if !self.replica.database.is_sound() || !self.newest.is_sound() {
            self.on_corruption();
        }
    }

    /// Submits a request. `validate` receives the newest state and the position that the change
    /// will have. The owner logs the validation result once, and uses it to answer the request and
    /// all retries. An empty list of effects means that nothing had to change.
    pub fn submit(
        &mut self,
        now: Instant,
        at_ms: u64,
        ask: Ask,
        validate: impl FnOnce(&Database, Position) -> Result<Vec<Effect>, Refusal>,
    ) {
        let caller = ask.caller;
        if let Err(reply) = self.try_submit(now, at_ms, ask, validate) {
            self.outputs.push_back(Output::Answer { caller, reply });
        }
        self.send_replies(now);
    }

    fn try_submit(
        &mut self,
        now: Instant,
        at_ms: u64,
        ask: Ask,
        validate: impl FnOnce(&Database, Position) -> Result<Vec<Effect>, Refusal>,
    ) -> Result<(), Reply> {
        if now < self.orders_from && self.guards.stands(Guard::RequestsWaitForEarlierOwners) {
            return Err(Reply::Unknown(Unknown::NotYet));
        }
        if self.is_overloaded() {
            return Err(Reply::Unknown(Unknown::Busy));
        }
        if ask.who.len() > Ask::WHO_BYTES_MAX || ask.reason.len() > Ask::REASON_BYTES_MAX {
            return Err(Reply::Wrong(InvalidRequestReason::TooWordy));
        }
        let who = WaitingCaller {
            caller: ask.caller,
            everywhere: ask.everywhere,
        };
        if let Some(answer) = self.cached_reply(now, &ask.asked)? {
            self.reply_to_retry(who, answer);
            return Ok(());
        }
        let what = match validate(&self.newest, self.next_position())
            .and_then(|effects| self.check_size(effects))
        {
            Ok(effects) => TransactionPayload::Change(effects),
            Err(refusal) if self.guards.stands(Guard::RefusalsAreRecords) => {
                // All nodes must cache the same reply, and those of level 6 know only its text.
                match self.newest.views().cluster.has_level(Level::SEVEN) {
                    true => TransactionPayload::Refusal(refusal.cut()),
                    false => TransactionPayload::Refusal(refusal.cut().into_plain()),
                }
            }
            Err(refusal) => {
                let position = self.replica.position();
                return Err(Reply::Refused { position, refusal });
            }
        };
        let transaction = self.transaction(at_ms, ask.who, ask.reason, Some(ask.asked), what);
        let record = Record::of(transaction).ok_or(Reply::Wrong(InvalidRequestReason::TooLong))?;
        self.callers.add_waiter(record.position().place, who);
        self.append(record);
        Ok(())
    }

    /// Returns the earlier reply if this request is a retry.
    fn cached_reply(
        &mut self,
        now: Instant,
        asked: &RequestIdentity,
    ) -> Result<Option<Answer>, Reply> {
        let everything = self.guards.stands(Guard::RepetitionsAreFoundAtOnce);
        let state = if everything {
            &self.newest
        } else {
            &self.replica.database
        };
        match state.answer_to(asked) {
            ReplyLookup::Answered(answer) => return Ok(Some(answer)),
            ReplyLookup::OtherQuestion if self.guards.stands(Guard::IdsAreBoundToTheirQuestion) => {
                return Err(Reply::Wrong(InvalidRequestReason::OtherQuestion));
            }
            ReplyLookup::TooOld if self.guards.stands(Guard::OldIdsAreTurnedAway) => {
                return Err(Reply::TooOld);
            }
            ReplyLookup::New | ReplyLookup::OtherQuestion | ReplyLookup::TooOld => {}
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

    fn reply_to_retry(&mut self, who: WaitingCaller, answer: Answer) {
        if answer.position > self.replica.position() {
            self.callers.add_waiter(answer.position.place, who);
        } else {
            self.callers.answer(who, Reply::from(answer));
        }
    }

    fn check_size(&self, effects: Vec<Effect>) -> Result<Vec<Effect>, Refusal> {
        let (before, after) = (self.newest.bytes(), self.newest.bytes_after(&effects));
        let smaller = after <= before && self.guards.stands(Guard::DeletionsAlwaysPass);
        let must_pass = |effect: &Effect| may_raise_limit(effect) || records_unstored_files(effect);
        let is_exempt = smaller || !self.guards.stands(Guard::DatabaseHasABound);
        let operates =
            || after > before && effects.iter().all(|one| is_operational(&self.newest, one));
        match self.newest.check_room_for(after) {
            Err(refusal) if !is_exempt && !effects.iter().any(must_pass) && !operates() => {
                Err(refusal)
            }
            Ok(()) | Err(_) => Ok(effects),
        }
    }

    /// Appends an automatic change, such as a placement or the loss of a node. No caller waits for
    /// it. The change must be based on [`Self::newest`]. Returns `None` if the change does not fit
    /// into a record, or if the log cannot keep up. In the latter case, try again later.
    pub fn append_automatic_change(
        &mut self,
        at_ms: u64,
        who: &str,
        reason: String,
        effects: Vec<Effect>,
    ) -> Option<Position> {
        if self.is_overloaded() {
            return None;
        }
        self.append_regardless_of_load(at_ms, who, reason, effects)
    }

    /// Appends what is left of the [migration](level_migration), however long the log's queue gets.
    pub(crate) fn migrate(&mut self, at_ms: u64) {
        while let Some(effects) = level_migration::next_record(self.newest()) {
            let level = self.newest().views().cluster.level;
            let reason = format!("the data of protocol level {level} is migrated");
            self.append_regardless_of_load(at_ms, "upgrade", reason, effects)
                .expect("a part of the migration fits into a record");
        }
    }

    fn append_regardless_of_load(
        &mut self,
        at_ms: u64,
        who: &str,
        reason: String,
        effects: Vec<Effect>,
    ) -> Option<Position> {
        let transaction = self.transaction(
            at_ms,
            who.to_owned(),
            reason,
            None,
            TransactionPayload::Change(effects),
        );
        let record = Record::of(transaction)?;
        let position = record.position();
        self.append(record);
        Some(position)
    }

    fn is_overloaded(&self) -> bool {
        self.appended.is_overloaded() || self.callers.is_overloaded()
    }

    fn next_position(&self) -> Position {
        self.newest.position().next()
    }

    pub(super) fn transaction(
        &self,
        at_ms: u64,
        who: String,
        reason: String,
        request: Option<RequestIdentity>,
        what: TransactionPayload,
    ) -> Transaction {
        Transaction {
            cluster: self.cluster,
            position: self.next_position(),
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
        let what = TransactionPayload::Epoch { mark, effects };
        let who = "the cluster".to_owned();
        let mut transaction = self.transaction(at_ms, who, "a new epoch begins".into(), None, what);
        transaction.position.epoch = above.next();
        let record =
            Record::of(transaction).expect("the first record of an epoch is within the size limit");
        self.append(record);
    }

    pub(super) fn append(&mut self, record: Record) {
        let followed = self.newest.follow(record.transaction());
        assert_eq!(followed, Ok(()), "the owner appends records in sequence");
        if !self.guards.stands(Guard::OnlyDurableIsSeen) {
            self.publish(&record);
            self.send_missing_records();
        }
        let digest = self.newest.digest();
        if self.appended.push(record.clone(), digest) {
            self.outputs.push_back(Output::Append(record));
        }
    }

    /// Records that the log has acknowledged everything up to `upto`. For each of the other nodes
    /// in the database, `leases` gives the time until which it may serve stale reads.
    pub fn on_log_durable(&mut self, now: Instant, upto: Position, leases: &LeaseExpiries) {
        if *self.leases != *leases {
            self.leases = Arc::new(leases.clone());
        }
        while let Some(pending) = self.appended.pop(upto) {
            self.publish(&pending.record);
            if pending.record.position() == self.replica.position()
                && pending.digest != self.replica.database.digest()
            {
                return self.on_corruption();
            }
        }
        self.replica.database.share_views_of(&self.newest);
        if self.appended.checkpoint_due().is_some() {
            self.checkpoint();
        }
        self.send_missing_records();
        self.send_replies(now);
    }

    /// Sends the members the records that they lack.
    fn send_missing_records(&mut self) {
        let sent = self
            .members
            .send_missing_records(&self.replica, &mut self.outputs);
        if sent.is_err() {
            self.on_corruption();
        }
    }

    /// Makes the record visible to readers, members and callers.
    fn publish(&mut self, record: &Record) {
        let transaction = record.transaction();
        if transaction.position <= self.replica.position() {
            return;
        }
        let followed = self.replica.follow(record.clone());
        assert_eq!(followed, Ok(()), "records become durable in order");
        self.callers.on_durable(transaction.position.place, || {
            Reply::for_transaction(transaction)
        });
    }

    fn send_replies(&mut self, now: Instant) {
        if now < self.proof_until || !self.guards.stands(Guard::AnswersNeedProof) {
            self.callers.send_replies(&self.leases, &mut self.outputs);
        }
        let applied = |node| self.members.applied_position(node);
        self.callers
            .notify_applied(now, applied, self.guards, &mut self.outputs);
    }

    /// Stores a checkpoint because the log asks for one or is full.
    pub fn checkpoint(&mut self) {
        if std::mem::replace(&mut self.checkpointing, true) {
            return;
        }
        if self.verifies_checkpoints() && !self.replica.database.is_sound() {
            return self.on_corruption();
        }
        self.outputs.push_back(Output::Checkpoint {
            upto: self.replica.position(),
            database: Bytes(Arc::new(self.replica.database.to_bytes())),
        });
    }

    fn verifies_checkpoints(&self) -> bool {
        self.guards.stands(Guard::CheckpointsAreSound)
    }

    /// Begins a checkpoint that the caller verifies and encodes, and returns its contents. Returns
    /// `None` if one is in progress, or if a test has disabled the verification.
    pub(crate) fn begin_checkpoint(&mut self) -> Option<Database> {
        let begins = !self.checkpointing && self.verifies_checkpoints();
        self.checkpointing |= begins;
        begins.then(|| self.replica.database.clone())
    }

    /// Stops this state machine because the owner's replica does not match the log. The log is
    /// authoritative.
    pub(crate) fn on_corruption(&mut self) {
        if !std::mem::replace(&mut self.is_corrupt, true) {
            self.outputs.push_back(Output::End(End::ReplicaIsWrong));
        }
    }

    /// Records that the log has stored a checkpoint up to `upto`.
    pub fn checkpointed(&mut self, upto: Position) {
        self.checkpointing = false;
        let rejected = self.appended.records_to_retry(upto);
        self.outputs
            .extend(rejected.into_iter().map(Output::Append));
    }

    /// Handles a full log, which has rejected the record at `first` and all later ones.
    pub fn on_log_full(&mut self, first: Position) {
        if !self.guards.stands(Guard::FullLogGetsACheckpoint) {
            self.outputs.push_back(Output::End(End::LogIsTooSmall));
            return;
        }
        match self.appended.on_log_full(first) {
            FullLogAction::Checkpoint => self.checkpoint(),
            FullLogAction::Wait => {}
            FullLogAction::TooSmall => self.outputs.push_back(Output::End(End::LogIsTooSmall)),
        }
    }

    /// Handles a successful reservation check. The check was sent at `round` and proves disk
    /// ownership until `until`.
    pub fn on_ownership_proved(
        &mut self,
        now: Instant,
        at_ms: u64,
        round: Instant,
        until: Instant,
    ) {
        self.proof_until = until;
        self.resolve_anomalies(at_ms, round);
        self.send_replies(now);
    }

    /// Handles a replication message from node `from`.
    pub fn receive(&mut self, now: Instant, from: NodeNumber, message: &ReplicationMessage) {
        match message {
            ReplicationMessage::Report(report) => self.on_report(now, from, report),
            // The sender is an earlier or later owner, which can use this owner's durable records.
            ReplicationMessage::Want(after) => self.outputs.push_back(Output::Send {
                to: vec![from],
                message: ReplicationMessage::Records(self.replica.batch_after(*after)),
            }),
            ReplicationMessage::Records(records) => {
                self.seen_epoch(now, records.after.position.epoch);
            }
            ReplicationMessage::Snapshot(_)
            | ReplicationMessage::SetAside(_)
            | ReplicationMessage::Contradicts(_) => {}
        }
        self.send_missing_records();
        self.send_replies(now);
    }

    /// Handles the loss of the connection to `node`.
    pub(crate) fn on_disconnected(&mut self, node: NodeNumber) {
        self.members.on_disconnected(node);
        self.anomalies.on_disconnected(node);
    }

    /// Stops because the log handle has ended or this node no longer owns the disk. Returns the
    /// replica to continue with, and the callers whose outcome is unknown.
    #[must_use]
    pub fn end(mut self) -> Ended {
        if !self.guards.stands(Guard::EndForgetsTheRest) {
            for record in self.appended.records() {
                let _not_there = self.replica.follow(record.clone());
            }
        }
        let aside = self
            .is_corrupt
            .then(|| self.replica.reset(ReplicaMismatch::Differs));
        Ended {
            replica: self.replica,
            aside,
            unanswered: self.callers.into_remaining(),
        }
    }
}

/// The state that remains after a node stops being the owner.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Ended {
    /// This node's replica.
    pub replica: DatabaseReplica,
    /// The previous replica, if it was corrupt and has been replaced by an empty one.
    pub aside: Option<SetAsideReplica>,
    /// The callers whose requests have an unknown outcome. The node notifies them, and they retry
    /// with the next owner using the same request ids.
    pub unanswered: Vec<Caller>,
}

impl Reply {
    fn for_transaction(transaction: &Transaction) -> Self {
        let position = transaction.position;
        match &transaction.what {
            TransactionPayload::Refusal(refusal) => Self::Refused {
                position,
                refusal: refusal.clone(),
            },
            TransactionPayload::Change(_) | TransactionPayload::Epoch { .. } => Self::Done {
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
