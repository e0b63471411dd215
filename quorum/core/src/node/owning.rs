//! This node's term as the owner, from taking the disk to losing it.
//!
//! ```text
//!   held ──claim──► log is read ──► epoch starts ──durable──► orders changes ──► term ends
//! ```
//!
//! Ownership ends when the disk is unresponsive, lost or handed over, or when the owner's state is
//! in doubt.

use super::local_replica::LocalReplica;
use super::message::Message;
use super::{DiskOrder, Event, LogOrder};
use super::{Node, Now, Output, Term};
use crate::database::Database;
use crate::ids::{Epoch, NodeNumber, Position};
use crate::membership::{self, DiskStatusUpdate};
use crate::update::{self, Claimed, DatabaseReplica, LeaseExpiries};

/// A placeholder for a node whose admission record was lost from the disk. Such a node is unknown
/// to the others, but its last lease may still be valid. No real node has this number.
const UNKNOWN_NODE: NodeNumber = NodeNumber(0);

/// The epoch of the cluster's creation, which has no active owner.
const FIRST_EPOCH: Epoch = Epoch(1);

impl Node {
    /// Handles an update from the arbiter.
    pub fn on_disk_status(&mut self, now: Now, update: DiskStatusUpdate) {
        match update {
            DiskStatusUpdate::Held { after_mark, .. } => self.begin_term(now, after_mark),
            DiskStatusUpdate::Proved { proof } => {
                let until = proof + self.times.arbitration.self_stop;
                if let Some(ordering) = self.local_replica.ordering() {
                    ordering.on_ownership_proved(now.at, now.clock.wall_ms, proof, until);
                }
                if std::mem::take(&mut self.claims_again) {
                    self.push(Output::Log(LogOrder::Claim));
                }
            }
            DiskStatusUpdate::Silent => self.end_term(now, "the disk is not responding"),
            DiskStatusUpdate::Lost => {
                self.end_term(now, "another node has taken the disk, or may have");
            }
            DiskStatusUpdate::Parked => self.end_term(now, "the disk was handed over"),
        }
        self.membership.on_disk_update(now.at, update);
        if let (Some(term), Some(settled)) =
            (&mut self.term, self.membership.earlier_owners_stopped_at())
        {
            term.orders_from = settled;
        }
        if update == DiskStatusUpdate::Parked && self.is_leaving() {
            self.leave_now(now);
        }
        self.propagate_outputs(now);
    }

    fn begin_term(&mut self, now: Now, after_mark: bool) {
        self.term = Some(Term {
            orders_from: now.at,
            cold: !self.belonged,
            since: now.at,
            parks: false,
            after_mark,
            claim: 0,
            above: None,
            continues_from: None,
            has_asked_peers: false,
        });
        self.exchange.begin_term(&self.states.all);
        self.silences = super::silences::Silences::default();
        self.states.start_times.ended.clear();
        self.wait_for_log(now);
        self.claims_again = false;
        self.push(Output::Log(LogOrder::Claim));
    }

    /// Discards the term's state except for the local replica. A replica that is corrupt in memory
    /// is set aside.
    fn reset_to_follower(&mut self, now: Now) {
        if let Some(aside) = self.local_replica.end_term() {
            self.set_replica_aside(now, aside);
        }
    }

    /// Discards the term's state and waits for the log, which is then authoritative.
    fn wait_for_log(&mut self, now: Now) {
        self.reset_to_follower(now);
        let LocalReplica::Follower(replica) = self.local_replica.take() else {
            unreachable!("the replica is a follower after a term ends")
        };
        self.local_replica = LocalReplica::Reading(replica);
    }

    /// Handles the contents of the claimed log. `claim` counts the claims on it, including this
    /// one.
    pub(crate) fn log_opened(&mut self, now: Now, log: Database, claim: u64) {
        self.adopt_log(now, log, claim, None, true);
    }

    /// Continues from this log. Unless `is_final` is set, a later owner may continue from a
    /// different log, so the replica is not updated until this node's epoch is durable.
    pub(crate) fn adopt_log(
        &mut self,
        now: Now,
        log: Database,
        claim: u64,
        above: Option<Epoch>,
        is_final: bool,
    ) {
        let replica = match self.local_replica.take() {
            LocalReplica::Reading(replica) => replica,
            // The term that requested the log is over.
            local_replica @ (LocalReplica::Follower(_)
            | LocalReplica::Claimed { .. }
            | LocalReplica::Opening(_)
            | LocalReplica::Ordering(_)) => {
                self.local_replica = local_replica;
                return;
            }
        };
        self.claims_again = false;
        if let Some(term) = &mut self.term {
            (term.claim, term.above) = (claim, above);
        }
        self.on_log_claimed();
        self.check_continuity(&log, replica.database());
        self.detect_failed_yield(now, log.position().epoch);
        match Claimed::new(
            self.me,
            self.cluster,
            DatabaseReplica::new(log),
            replica.clone(),
        ) {
            Ok(mut claimed) => {
                if !is_final {
                    claimed.keep_own_replica(replica);
                }
                let until = now.at + self.times.lease;
                self.local_replica = LocalReplica::Claimed { claimed, until };
            }
            Err(foreign) => {
                self.local_replica = LocalReplica::Follower(replica);
                self.give_up_ownership(now, &foreign.to_string());
            }
        }
        self.propagate_outputs(now);
    }

    /// Starts the epoch once the log has been read and each member has either timed out or sent any
    /// records missing from the log.
    pub(super) fn begin_epoch(&mut self, now: Now) {
        let LocalReplica::Claimed { claimed, until } = &self.local_replica else {
            return;
        };
        let newest = claimed.newest();
        let has_more = |other: membership::PeerView| {
            other.heard && claimed.expects_records_from(other.node, other.applied)
        };
        let is_incomplete =
            self.membership.awaits_first_replies() || self.membership.others().any(has_more);
        if is_incomplete && now.at < *until {
            return;
        }
        let knows = |node| self.membership.disk_known_by(node);
        if let Some(found) = claimed.contradiction(knows) {
            return self.refuse_log(now, found);
        }
        // The previous owner wrote the hand-over marker after all of its other records. Records may
        // have been lost before that owner's term, but they no longer matter once the term is at
        // least one lease duration old.
        let after_mark = self.term.is_some_and(|term| term.after_mark);
        let knows_all = after_mark
            && !super::absence::is_last_owner_marked(claimed.newest_state())
            && now.at >= self.earlier_leases_expire_at(self.membership.term_since());
        let claim = self.term.map_or(0, |term| term.claim);
        let others: Vec<NodeNumber> = self.membership.others().map(|other| other.node).collect();
        // `cluster create` only writes the log, so no lease exists before its first claim.
        let is_first = claim == 1 && newest.epoch == FIRST_EPOCH && others.is_empty();
        let knows_all = knows_all || is_first;
        if is_first {
            self.membership.set_first_owner();
        }
        let others = others.into_iter().chain([UNKNOWN_NODE]);
        let others = others.filter(|_| !knows_all);
        let continued = self.term.and_then(|term| term.continues_from);
        if continued.is_none() {
            self.unsettled = others.map(|node| (node, None)).collect();
        }
        let LocalReplica::Claimed { claimed, .. } = self.local_replica.take() else {
            unreachable!("the state was checked above")
        };
        let seen = self.membership.highest_epoch().max(newest.epoch);
        // The disk may have lost an epoch's log records, but still records that the epoch was
        // claimed.
        let above = self.term.and_then(|term| term.above);
        let before_next = |epoch: Epoch| match above {
            Some(above) => epoch.max(above),
            None => epoch.predecessor_for_claim(claim),
        };
        let (seen, own) = (before_next(seen), before_next(newest.epoch));
        let effects = if seen > own {
            update::skip_epochs(claimed.newest_state(), newest.epoch, seen)
        } else {
            Vec::new()
        };
        let orders_from = self.term.map_or(now.at, |term| term.orders_from);
        // The owner's incarnation distinguishes two epochs with the same number.
        let mark = continued.map_or(self.incarnation.0 ^ now.clock.wall_ms, |last| last.mark);
        let opening = claimed.begin(now.clock.wall_ms, seen, mark, effects, orders_from);
        self.local_replica = LocalReplica::Opening(opening);
    }

    /// Records that the log is durable up to `upto`.
    pub fn on_log_durable(&mut self, now: Now, upto: Position) {
        let book = self.read_lease_expiries();
        let known = self.local_replica.replica().database().standing();
        if self.local_replica.on_durable(now.at, upto, &book) {
            if let Some(ordering) = self.local_replica.ordering() {
                ordering.migrate(now.clock.wall_ms);
            }
            // The old replica may have recorded group moves that the log lacks.
            if !self.local_replica.replica().database().includes(known) {
                self.reset_trust(now);
            }
            let position = self.local_replica.replica().position();
            self.sync_from_replica(now);
            self.membership.on_epoch_started(now.at, position);
            let from = self.term.map_or(now.at, |term| term.orders_from);
            self.push(Output::Event(Event::Orders { position, from }));
            self.plan_at = now.at;
            // The log handle may have failed before this evicted owner wrote the hand-over marker.
            // Retry the hand-over in this epoch.
            if self.membership.is_expelled() && self.may_park() {
                self.start_hand_over();
            }
        }
        self.expect_durable_records();
        self.propagate_outputs(now);
    }

    /// Handles a full log. Neither the transaction at `first` nor any later one was written.
    pub(crate) fn log_full(&mut self, now: Now, first: Position) {
        match &mut self.local_replica {
            LocalReplica::Opening(opening) => opening.on_log_full(first),
            LocalReplica::Ordering(ordering) => ordering.on_log_full(first),
            LocalReplica::Follower(_) | LocalReplica::Reading(_) | LocalReplica::Claimed { .. } => {
            }
        }
        self.propagate_outputs(now);
    }

    /// Handles the log's request for a checkpoint.
    pub(crate) fn on_checkpoint_request(&mut self, now: Now) {
        if let Some(ordering) = self.local_replica.ordering() {
            ordering.checkpoint();
        }
        self.propagate_outputs(now);
    }

    /// Like [`Self::on_checkpoint_request`], but returns the replica for the caller to verify and
    /// store. Returns `None` if no checkpoint was begun.
    pub(crate) fn begin_checkpoint(&mut self) -> Option<Database> {
        self.local_replica.ordering()?.begin_checkpoint()
    }

    /// Reads the log again, because the replica for a checkpoint did not match its digest.
    pub(crate) fn on_corrupt_replica(&mut self, now: Now) {
        if let Some(ordering) = self.local_replica.ordering() {
            ordering.on_corruption();
        }
        self.propagate_outputs(now);
    }

    /// Records that the checkpoint at `upto` was stored.
    pub fn checkpointed(&mut self, now: Now, upto: Position) {
        match &mut self.local_replica {
            LocalReplica::Opening(opening) => opening.checkpointed(upto),
            LocalReplica::Ordering(ordering) => ordering.checkpointed(upto),
            LocalReplica::Follower(_) | LocalReplica::Reading(_) | LocalReplica::Claimed { .. } => {
            }
        }
        self.propagate_outputs(now);
    }

    /// Handles a log handle that no longer accepts writes. This node may still own the disk, so it
    /// reopens the log after the next proof of ownership. Without a proof, reopening would fail in
    /// a tight loop.
    pub(crate) fn log_ended(&mut self, now: Now, why: &str) {
        if self.term.is_some() {
            self.wait_for_log(now);
            self.requests.on_term_ended();
            self.push(Output::Event(Event::TermEnded { why: why.into() }));
            self.claims_again = true;
            if let Some(term) = &mut self.term {
                term.parks = false; // The failed write may have been the mark.
            }
            self.cancel_yield();
        }
        self.propagate_outputs(now);
    }

    /// Continues a hand-over once the hand-over marker may have reached the disk.
    pub(crate) fn mark_sent(&mut self, now: Now) {
        self.push(Output::Disk(DiskOrder::Park));
        let to = self.links.iter().copied().collect();
        self.push(Output::Message(to, Message::HandedOver));
        self.propagate_outputs(now);
    }

    pub(super) fn drain_local_replica(&mut self, now: Now) {
        while let Some(output) = self.local_replica.poll_output() {
            match output {
                update::Output::Append(record) => {
                    self.membership.on_transaction_begun(record.position());
                    self.expect_group_change(record.transaction());
                    self.push(Output::Log(LogOrder::Append(record)));
                }
                update::Output::Checkpoint { upto, database } => {
                    self.push(Output::Log(LogOrder::Checkpoint { upto, database }));
                }
                update::Output::Send { to, message } => {
                    self.push(Output::Message(to, Message::Replication(message)));
                }
                update::Output::Answer { caller, reply } => {
                    let last = !matches!(reply, update::Reply::Done { .. });
                    let reply_to = self.requests.resolve_caller(caller, last);
                    self.send_reply(reply_to, |ticket| Message::Answer {
                        ticket,
                        answer: reply.into(),
                    });
                }
                update::Output::Everywhere { caller, position } => {
                    let reply_to = self.requests.resolve_caller(caller, true);
                    self.send_reply(reply_to, |ticket| Message::Everywhere { ticket, position });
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
                update::Output::End(end) => self.reopen_log(now, &end.to_string()),
            }
        }
    }

    /// Closes the log and reads it again for the next epoch. The log takes precedence over the
    /// state in memory.
    pub(super) fn reopen_log(&mut self, now: Now, why: &str) {
        self.wait_for_log(now);
        self.requests.on_term_ended();
        self.push(Output::Event(Event::TermEnded { why: why.into() }));
        self.push(Output::Log(LogOrder::Claim));
    }

    /// Returns whether this owner may write the hand-over marker. A node that reads the marker does
    /// not wait for previous owners to stop. The owner therefore first needs a successful
    /// reservation check sent after the settle time.
    pub(super) fn may_park(&self) -> bool {
        let settle = self.times.arbitration.settle;
        let (Some(term), Some(proved_at)) = (self.term, self.membership.proved_at()) else {
            return false;
        };
        (term.after_mark || proved_at >= term.since + settle)
            && !self.profile_forbids(super::profile::Guard::NobodyParks)
    }

    /// Starts a hand-over, unless it is too early. The hand-over marker is written after all other
    /// log records.
    pub(super) fn start_hand_over(&mut self) {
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
            self.reset_to_follower(now);
            self.requests.on_term_ended();
            self.push(Output::Log(LogOrder::Close));
            self.push(Output::Event(Event::TermEnded { why: why.into() }));
        }
    }

    /// Terminates all groups and releases a superseded quorum disk. The groups' assignments predate
    /// the move to the new disk.
    pub(super) fn release_outdated_disk(&mut self, now: Now) {
        self.runner.end_all();
        self.push(Output::Event(Event::DiskIsOld));
        self.give_up_ownership(now, "the cluster has moved to another quorum disk");
    }

    /// Returns whether a peer has reported a change of the quorum disk that the replica lacks.
    pub(crate) fn knows_of_a_later_disk(&self) -> bool {
        self.membership.lacks_the_latest_disk()
    }

    pub(super) fn give_up_ownership(&mut self, now: Now, why: &str) {
        self.end_term(now, why);
        self.push(Output::Disk(DiskOrder::Withdraw));
    }

    /// Returns, for each other node, the time until which it may serve reads from an older replica.
    /// This includes nodes that may be acting on records lost from the disk.
    pub(super) fn read_lease_expiries(&self) -> LeaseExpiries {
        let Some(book) = self.membership.lease_table() else {
            return LeaseExpiries::new();
        };
        let others = self.membership.others().map(|other| other.node);
        let nodes = others.chain(self.unsettled.keys().copied());
        let unbooked = self.unbooked_read_time();
        nodes
            .map(|node| (node, book.act_lease_expiry(node) + unbooked))
            .collect()
    }
}
