//! How an owner issues and tracks grants.

use super::datagram::{Age, Body, Grant, HeartbeatId};
use super::lease_table::LeaseTable;
use super::{Guard, Membership, NodeStanding, Output, Suspicion};
use crate::Instant;
use crate::ids::{Epoch, Incarnation, NodeNumber, Position};
use std::collections::BTreeMap;

/// An update from the arbiter about the quorum disk.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum DiskStatusUpdate {
    /// This node holds the disk, and no other node can write.
    Held {
        /// An upper bound (G) on the send time of any earlier owner's successful reservation check.
        /// After a full challenge, this is when the REGISTER response arrived. After a hand-over,
        /// it is when the hand-over marker was read. Otherwise it is when the response to the first
        /// successful reservation check arrived.
        earlier_until: Instant,
        /// Whether the previous owner handed over the disk, and has therefore stopped leading.
        after_mark: bool,
        /// The time of the proof of ownership (R): when the first successful reservation check was
        /// sent.
        proof: Instant,
    },
    /// A successful reservation check has completed.
    Proved {
        /// The time of the proof of ownership (R): when the reservation check was sent.
        proof: Instant,
    },
    /// The last proof of disk ownership is too old. The owner stops leading and closes the log. No
    /// other node has taken the disk yet.
    Silent,
    /// Another node has the disk, or this node stopped contending.
    Lost,
    /// This node has parked the disk.
    Parked,
}

/// The state for one period of disk ownership. A former owner keeps this state while the disk is
/// unresponsive.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Term {
    /// The time of the last proof of ownership (R).
    pub(super) proof: Instant,
    pub(super) orders_from: Instant,
    /// The term's epoch, once it is durable.
    pub(super) epoch: Option<Epoch>,
    pub(super) begun: Position,
    pub(super) book: LeaseTable,
    /// For each node, the send time of the last heartbeat it answered with a promise.
    pub(super) answered: BTreeMap<NodeNumber, Instant>,
    /// The same for the promises that allow a thaw, with the incarnation that makes them.
    pub(super) unbroken: BTreeMap<NodeNumber, (Incarnation, Instant)>,
    /// Whether ownership has ended because the disk is unresponsive or this node gave way.
    pub(super) over: bool,
    /// When a higher epoch was seen on another node.
    higher_epoch_seen_at: Option<Instant>,
    /// The admissions that all other nodes know. After an eviction, a number is admitted again.
    pub(super) known: BTreeMap<NodeNumber, Position>,
    parks: bool,
}

impl Term {
    /// Ends the ownership. Promises can still extend the leases.
    pub(super) const fn end(&mut self) {
        (self.over, self.higher_epoch_seen_at) = (true, None);
    }
}

impl Membership {
    /// Handles an update from the arbiter.
    pub fn on_disk_update(&mut self, now: Instant, update: DiskStatusUpdate) {
        self.advance_listen_clock(now);
        match update {
            DiskStatusUpdate::Held {
                earlier_until,
                after_mark,
                proof,
            } => self.begin_term(now, earlier_until, after_mark, proof),
            DiskStatusUpdate::Proved { proof } => self.on_proof(proof),
            DiskStatusUpdate::Silent => {
                if let Some(term) = &mut self.term {
                    term.end();
                    self.suspect_owner(Suspicion::DiskSilent);
                }
            }
            DiskStatusUpdate::Lost => {
                self.term = None;
                self.wait_for_owner(self.times.suspicion());
            }
            DiskStatusUpdate::Parked => {
                self.term = None;
                self.on_parked();
                self.send_heartbeats(now, None);
            }
        }
        self.reevaluate(now);
    }

    fn begin_term(&mut self, now: Instant, earlier: Instant, after_mark: bool, proof: Instant) {
        self.begin_absence_term(earlier);
        // Other nodes may have extended leases based on this node's last promise.
        let promised = self.promised.take().unwrap_or(Instant::ZERO);
        let counted_from = if self.is_enabled(Guard::PromiseIsKept) {
            earlier.max(promised)
        } else {
            earlier
        };
        let lease = self.with_clock_margin(self.times.lease);
        let over_at = if self.is_enabled(Guard::EarlierGrantsCount) {
            counted_from + lease
        } else {
            Instant::ZERO
        };
        // If `Held` is reported again during the same period of ownership, keep the leases that
        // this owner has granted in the lease table.
        let before = self.term.take().filter(|term| !term.over);
        let mut book = before.map_or_else(|| LeaseTable::new(over_at), |term| term.book);
        book.extend_earlier_grants(over_at);
        if !self.is_enabled(Guard::ExpelledNodesCount) {
            let expelled =
                |(_, standing): &(_, &NodeStanding)| **standing == NodeStanding::Expelled;
            for (node, _) in self.nodes.iter().filter(expelled) {
                book.expire_lease(*node);
            }
        }
        let settles = !after_mark && self.is_enabled(Guard::OrdersWait);
        self.term = Some(Term {
            proof,
            orders_from: if settles {
                earlier + self.with_clock_margin(self.times.arbitration.self_stop)
            } else {
                now
            },
            epoch: None,
            begun: Position::START,
            book,
            answered: BTreeMap::new(),
            unbroken: BTreeMap::new(),
            over: false,
            higher_epoch_seen_at: None,
            known: BTreeMap::new(),
            parks: false,
        });
        self.grants.allow_running_until(proof + self.times.lease);
        self.succession.become_owner(self.me);
        // Announce the new owner immediately.
        self.send_heartbeats(now, None);
    }

    fn on_proof(&mut self, proof: Instant) {
        let end = proof + self.times.lease;
        let Some(term) = self.term.as_mut().filter(|term| !term.over) else {
            return;
        };
        term.proof = term.proof.max(proof);
        let acts = term.epoch.is_some();
        let answered = term
            .higher_epoch_seen_at
            .take_if(|since| proof >= *since)
            .is_some();
        self.grants.allow_running_until(end);
        if acts {
            self.grants.allow_acting_until(end);
        }
        if answered {
            let above = self.epoch;
            self.push(Output::BeginEpoch { above });
        }
    }

    /// Records that the owner's epoch has started: the epoch's first transaction, at `position`, is
    /// durable and applied locally. Call this again for each epoch started after
    /// [`Output::BeginEpoch`]. The call grants nothing to a node that is not the owner.
    pub fn on_epoch_started(&mut self, now: Instant, position: Position) {
        self.advance_listen_clock(now);
        self.advance_applied(now, position);
        self.epoch = self.epoch.max(position.epoch);
        self.grants.activate_pending(self.applied);
        if let Some(term) = self.term.as_mut().filter(|term| !term.over) {
            term.epoch = Some(position.epoch);
            // The previous epoch may have ended before its `Known` record was durable.
            term.known.clear();
            term.begun = term.begun.max(position);
            let end = term.proof + self.times.lease;
            self.grants.allow_acting_until(end);
            self.inherit_marks(position.epoch);
        }
        self.reevaluate(now);
    }

    /// Records that this is the cluster's first owner, so there are no earlier leases.
    pub(crate) const fn set_first_owner(&mut self) {
        if let Some(term) = &mut self.term {
            term.book.clear_earlier_grants();
        }
    }

    /// Records that every node's lease may have lasted until `end`, whatever this owner has booked.
    pub(crate) fn assume_leases_until(&mut self, end: Instant) {
        if let Some(term) = &mut self.term {
            term.book.extend_earlier_grants(end);
        }
    }

    /// Clears the term's epoch because the owner has lost its replica. Until the next epoch starts,
    /// its grants only allow running groups to continue. This also applies to its own lease.
    pub(super) fn clear_term_epoch(&mut self) {
        if let Some(term) = &mut self.term {
            term.epoch = None;
        }
    }

    /// Records that the owner is about to write the transaction at `position`. A node must apply
    /// this transaction before it acts on any later lease grant.
    pub fn on_transaction_begun(&mut self, position: Position) {
        if let Some(term) = &mut self.term {
            term.begun = term.begun.max(position);
        }
    }

    /// Returns when this owner may start serving requests, serving *latest* reads and acknowledging
    /// changes. Every earlier owner has stopped by then. Returns `None` if this node is not the
    /// owner or its epoch has not started.
    #[must_use]
    pub fn orders_from(&self) -> Option<Instant> {
        let term = self.ownership().filter(|_| self.may_lead());
        term.filter(|term| term.epoch.is_some())
            .map(|term| term.orders_from)
    }

    /// Returns when every earlier owner is certain to have stopped leading, or `None` if this node
    /// is not the owner.
    pub(crate) fn earlier_owners_stopped_at(&self) -> Option<Instant> {
        self.ownership().map(|term| term.orders_from)
    }

    /// Returns when the last successful reservation check was sent, or `None` if this node is not
    /// the owner.
    pub(crate) fn proved_at(&self) -> Option<Instant> {
        self.ownership().map(|term| term.proof)
    }

    /// Returns the lease table, or `None` if this node is not the owner.
    #[must_use]
    pub fn lease_table(&self) -> Option<&LeaseTable> {
        self.ownership().map(|term| &term.book)
    }

    pub(super) fn ownership(&self) -> Option<&Term> {
        self.term.as_ref().filter(|term| !term.over)
    }

    fn with_clock_margin(&self, span: std::time::Duration) -> std::time::Duration {
        if self.is_enabled(Guard::ClocksDiffer) {
            self.times.with_drift_margin(span)
        } else {
            span
        }
    }

    /// Returns whether this node may lead the cluster. An expelled owner may not.
    fn may_lead(&self) -> bool {
        let standing = self.nodes.get(&self.me);
        standing.is_some_and(|standing| *standing != NodeStanding::Expelled)
            || !self.is_enabled(Guard::ExpelledWinnerParks)
    }

    /// Returns whether the database shows this node as expelled or removed.
    pub(crate) fn is_expelled(&self) -> bool {
        !self.nodes.is_empty() && !self.may_lead()
    }

    /// Hands over the disk if this owner has been expelled.
    pub(super) fn park_if_expelled(&mut self) {
        let expelled = self.is_expelled();
        if let Some(term) = self.term.as_mut().filter(|term| !term.over && !term.parks)
            && expelled
        {
            term.parks = true;
            self.push(Output::Park);
        }
    }

    /// Handles an epoch seen in a message or transaction.
    pub(super) fn observe_epoch(&mut self, now: Instant, epoch: Epoch) {
        self.epoch = self.epoch.max(epoch);
        let (answers, ends) = (
            self.is_enabled(Guard::HigherEpochIsAnswered),
            self.is_enabled(Guard::OutdoneOwnerAsksNoMore),
        );
        let Some(term) = &mut self.term else { return };
        let is_superseded = term.epoch.is_some_and(|own| own < epoch);
        if !is_superseded {
            return;
        }
        if term.over {
            if ends {
                self.term = None;
            }
        } else if term.higher_epoch_seen_at.is_none() && answers {
            term.higher_epoch_seen_at = Some(now);
            self.push(Output::Prove);
        }
    }

    /// Records that this incarnation of `node` has stopped all its groups and accepts no more lease
    /// grants.
    pub(super) fn on_node_left(&mut self, node: NodeNumber, incarnation: Incarnation) {
        let any_incarnation = !self.is_enabled(Guard::LeavingNamesIncarnation);
        if let Some(term) = &mut self.term {
            term.book
                .record_departure(node, incarnation, any_incarnation);
        }
    }

    /// Replies to a heartbeat with the longest lease that the last proof of disk ownership allows.
    pub(super) fn grant_lease(&mut self, now: Instant, to: NodeNumber, answers: HeartbeatId) {
        if let Some(grant) = self.issue_grant(now, to, answers, self.promised_by_all()) {
            self.send(to, Body::Grant(grant));
        }
    }

    /// Creates the grant for a heartbeat and records it in the lease table. Ages count back from the
    /// heartbeat's arrival, so the grant may be sent later. The lease then starts at the heartbeat or
    /// at the proof, whichever is earlier.
    pub(super) fn issue_grant(
        &mut self,
        arrived: Instant,
        to: NodeNumber,
        answers: HeartbeatId,
        promised: Option<Instant>,
    ) -> Option<Grant> {
        let expelled = self.nodes.get(&to) == Some(&NodeStanding::Expelled);
        let deaf = !self.is_heard_by(to);
        if expelled && self.is_enabled(Guard::ExpelledNodesGetNone)
            || deaf && self.is_enabled(Guard::DeafMembersGetNone)
            || self.is_fenced(to)
        {
            return None;
        }
        let term = self.term.as_ref()?;
        let read_at = if self.is_enabled(Guard::AgeIsReadAfterwards) {
            arrived
        } else {
            self.beats.latest().unwrap_or(arrived)
        };
        let proof = (!term.over).then_some(term.proof);
        let since = proof.max(promised)?;
        // An outdated node may be running groups whose assignment records have been lost. Let its
        // lease expire unless it catches up.
        let runs = if term.epoch.is_none() || self.is_up_to_date(to) {
            since
        } else {
            since.min(self.term_since)
        };
        let time_alone = self.is_enabled(Guard::PromisesGiveTimeAlone);
        let proof = if time_alone { proof } else { Some(since) };
        let position = if self.is_enabled(Guard::PositionIsBegun) {
            term.begun
        } else {
            self.applied
        };
        let durable = term.epoch.is_some() || !self.is_enabled(Guard::EarlyGrantsAreTime);
        let position = (proof.is_some() && durable).then_some(position);
        let age = |since: Instant| read_at.saturating_since(since);
        let lease = self.times.lease;
        if age(since) >= lease {
            return None;
        }
        // A lease grant of zero duration must not extend the node's expiry time in the lease table.
        let end = |since: Instant| match lease.saturating_sub(age(since)) {
            left if left.is_zero() => Instant::ZERO,
            left => arrived + self.with_clock_margin(left),
        };
        let acts = proof.filter(|_| position.is_some());
        let (runs_end, acts_end) = (end(runs), acts.map(|proof| end(proof.min(runs))));
        let grant = Grant {
            answers,
            runs: Age::from(age(runs)),
            proof: proof.map(|proof| Age::from(age(proof))),
            position: position.or_else(|| self.thaw_position(runs)),
        };
        if self.is_enabled(Guard::GrantsAreBooked)
            && let Some(term) = &mut self.term
        {
            term.book
                .record_grant(to, answers.incarnation, runs_end, acts_end);
        }
        Some(grant)
    }
}
