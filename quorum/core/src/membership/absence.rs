//! Lets an owner do without the promises of nodes that are known to be away.
//!
//! [Promises](super::promises) need every node, and in a large cluster some node is usually off. The
//! owner therefore logs an *absence mark* with a limit X. The mark stands in for the node's promise
//! until X after the owner's last proof: the node is *excused*. If the node wins the disk, it finds
//! its mark in the log, and counts earlier leases from G + X.
//!
//! ```text
//!   away for a minute ─► marked ─► on the disk for a minute ─► excused
//!   member again ─► no longer excused ─► a later proof ─► mark removed
//! ```
//!
//! Invariant: a mark stays in the log until a proof that is later than any time for which it can
//! stand in. The G of every later winner is at least that proof.
//!
//! A node without the disk is always marked. If it contends because its replica is old, or gets the
//! disk back, the same rules keep that safe.

use super::absence_guards::{Guard, Guards};
use super::promises::WRITE_BACK_DELAY;
use super::{Membership, NodeStanding};
use crate::Instant;
use crate::ids::{Epoch, NodeNumber};
use crate::views::{AbsenceMark, Views};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long a node must be away before it is marked, so that a restart delays no failover.
const MARK_AFTER: Duration = Duration::from_mins(1);

/// What this node knows about absent nodes.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Absences {
    guards: Guards,
    /// The marks in the local replica.
    marks: BTreeMap<NodeNumber, KnownMark>,
    without_disk: BTreeSet<NodeNumber>,
    /// The limit of new marks. Zero if no node should be marked.
    limit: Duration,
    /// The heartbeat at which the state was last updated.
    updated_at: Option<Instant>,
    term: TermState,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
struct KnownMark {
    mark: AbsenceMark,
    /// When the mark reached the local replica.
    seen_at: Instant,
    is_written_back: bool,
    /// Since when this owner has not used the mark, if the mark is no longer wanted.
    unused_since: Option<Instant>,
    /// Whether a record that removes the mark may have reached the disk.
    is_being_removed: bool,
}

/// The state of this node's latest term as the owner.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
struct TermState {
    /// The latest possible proof of an earlier owner (G).
    earlier_proof: Instant,
    /// The term's first epoch. Earlier owners may be using the marks that predate it.
    first_epoch: Option<Epoch>,
    /// When every node had reached this owner's epoch, which ends all earlier terms.
    all_joined_at: Option<Instant>,
    away_since: BTreeMap<NodeNumber, Instant>,
    has_given_up_disks: bool,
    /// Until when no marks are wanted, because this owner means to yield the disk to a marked node.
    yields_until: Instant,
    /// The records that the owner should log.
    due: Vec<(NodeNumber, MarkChange)>,
}

/// A change to a node's absence mark.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum MarkChange {
    /// Write a mark with this limit.
    Write(Duration),
    Remove,
}

impl Membership {
    pub(crate) const fn set_absence_guards(&mut self, guards: Guards) {
        self.absences.guards = guards;
    }

    fn enforces(&self, guard: Guard) -> bool {
        self.absences.guards.stands(guard)
    }

    /// Reads the marks and their settings from the local replica.
    pub(crate) fn set_absences(&mut self, now: Instant, views: &Views) {
        let absences = &mut self.absences;
        let before = std::mem::take(&mut absences.marks);
        absences.without_disk.clear();
        for node in views.nodes.values() {
            if !node.has_disk {
                absences.without_disk.insert(node.number);
            }
            let Some(mark) = node.absence else { continue };
            let known = before.get(&node.number).filter(|known| known.mark == mark);
            let known = known.copied().unwrap_or(KnownMark {
                mark,
                seen_at: now,
                is_written_back: false,
                unused_since: None,
                is_being_removed: false,
            });
            absences.marks.insert(node.number, known);
        }
        absences.limit = views.absence_limit();
    }

    /// Returns whether `node` is configured to use the quorum disk.
    pub(crate) fn has_disk(&self, node: NodeNumber) -> bool {
        !self.absences.without_disk.contains(&node)
    }

    /// Returns whether the local replica marks `node` as absent.
    pub(crate) fn is_marked_absent(&self, node: NodeNumber) -> bool {
        self.absences.marks.contains_key(&node)
    }

    /// Resets the owner's state. Call this before the previous term is discarded.
    pub(super) fn begin_absence_term(&mut self, earlier_proof: Instant) {
        let own_proof = self.term.as_ref().map_or(Instant::ZERO, |term| term.proof);
        self.absences.term = TermState {
            earlier_proof: earlier_proof.max(own_proof),
            ..TermState::default()
        };
        for known in self.absences.marks.values_mut() {
            (known.unused_since, known.is_being_removed) = (None, false);
        }
    }

    /// Accounts for this owner's own mark, now that the local replica equals the log.
    pub(super) fn inherit_marks(&mut self, epoch: Epoch) {
        self.absences.term.first_epoch.get_or_insert(epoch);
        self.book_own_mark();
    }

    fn book_own_mark(&mut self) {
        let Some(own) = self.absences.marks.get(&self.me) else {
            return;
        };
        let expiry = self.earlier_excuses_expiry(own.mark);
        if self.enforces(Guard::MarkedWinnerWaits)
            && let Some(term) = &mut self.term
        {
            term.book.set_excused_expiry(expiry);
        }
    }

    /// Returns when all leases expire that earlier owners can base on `mark`.
    fn earlier_excuses_expiry(&self, mark: AbsenceMark) -> Instant {
        let term = &self.absences.term;
        if term.first_epoch.is_some_and(|first| mark.at.epoch >= first) {
            return Instant::ZERO;
        }
        let bound = term.earlier_proof + self.times.with_drift_margin(mark.limit);
        let last_use = term.all_joined_at.map_or(bound, |at| at.min(bound));
        last_use + self.times.with_drift_margin(self.times.lease)
    }

    /// Returns when the groups are certain to have stopped that earlier owners can keep running
    /// because the present owner is marked. Without a known owner, any marked node may be it.
    pub(crate) fn excused_groups_stop_at(&self) -> Option<Instant> {
        let marks = &self.absences.marks;
        let expiry = if self.ownership().is_some() {
            self.earlier_excuses_expiry(marks.get(&self.me)?.mark)
        } else {
            let limit = match self.followed_owner() {
                Some(owner) => marks.get(&owner)?.mark.limit,
                None => marks.values().map(|known| known.mark.limit).max()?,
            };
            self.term_since + self.times.with_drift_margin(limit + self.times.lease)
        };
        self.enforces(Guard::OldAssignmentsWait)
            .then(|| expiry + self.times.stop(true))
    }

    /// Returns whether this owner is marked, and some node has not joined it.
    pub(crate) fn awaits_earlier_excuses(&self) -> bool {
        self.is_marked_absent(self.me) && self.absences.term.all_joined_at.is_none()
    }

    /// Stops using marks for the rest of this term, because this node has agreed to a recovery.
    pub(crate) fn end_excuses(&mut self) {
        self.absences.term.has_given_up_disks = self.enforces(Guard::RecoveryEndsExcuses);
    }

    /// Returns the latest time for which the mark of `node` stands in for its promise.
    pub(super) fn excused_until(&self, node: NodeNumber) -> Option<Instant> {
        // In any other epoch, the marks in the replica may not be those in this term's log.
        let term = self.term.as_ref()?;
        if term.epoch != Some(self.applied.epoch) || self.absences.term.has_given_up_disks {
            return None;
        }
        let limit = match self.absences.marks.get(&node) {
            Some(known) => self.is_usable(known).then_some(known.mark.limit)?,
            None if self.enforces(Guard::MarkComesFirst) => return None,
            None => self.absences.limit,
        };
        if self.enforces(Guard::ExcuseIsBounded) {
            Some(term.proof + limit)
        } else {
            self.beats.latest()
        }
    }

    fn is_usable(&self, known: &KnownMark) -> bool {
        (known.is_written_back || !self.enforces(Guard::MarkIsWrittenBack))
            && (known.unused_since.is_none() || !self.enforces(Guard::ExcuseEndsBeforeRemoval))
    }

    /// Advances the marks, once for each heartbeat.
    pub(super) fn update_absences(&mut self, now: Instant) {
        let beat = self.beats.latest();
        if std::mem::replace(&mut self.absences.updated_at, beat) == beat {
            return;
        }
        self.age_marks();
        if self
            .ownership()
            .is_some_and(|term| term.epoch == Some(self.applied.epoch))
        {
            self.track_members(now);
            self.retire_marks(now);
            self.absences.term.due = self.due_mark_changes(now);
        }
        // If all other nodes are excused, no promise arrives to extend the lease.
        if self.term.is_some() && !self.peers.is_empty() {
            self.extend_own_lease();
        }
    }

    /// Finds the marks that the disk has had time to write back. Only a proof shows that the disk
    /// kept its power, and a new term may have had to append a lost mark again.
    fn age_marks(&mut self) {
        let acts_until = self.lease().acts_until;
        for known in self.absences.marks.values_mut() {
            let written_at = known.seen_at.max(self.term_since);
            known.is_written_back |= acts_until >= written_at + WRITE_BACK_DELAY + self.times.lease;
        }
    }

    fn track_members(&mut self, now: Instant) {
        let before = std::mem::take(&mut self.absences.term.away_since);
        // A node that is being fenced is no member, but needs no mark while it sends promises.
        let away = self
            .others()
            .filter(|peer| !peer.is_there || !self.is_heard_by(peer.node));
        let away = away.map(|peer| (peer.node, before.get(&peer.node).copied().unwrap_or(now)));
        self.absences.term.away_since = away.collect();
        let term = &self.absences.term;
        if term.all_joined_at.is_none()
            && term.away_since.is_empty()
            && self.peers.keys().all(|node| self.is_up_to_date(*node))
        {
            self.absences.term.all_joined_at = Some(now);
            self.book_own_mark();
        }
    }

    /// Stops using the marks of members, and those with an outdated limit.
    fn retire_marks(&mut self, now: Instant) {
        let absences = &mut self.absences;
        for (node, known) in &mut absences.marks {
            let is_away = absences.term.away_since.contains_key(node)
                || absences.without_disk.contains(node) && *node != self.me;
            let is_wanted = known.mark.limit == absences.limit && now >= absences.term.yields_until;
            if is_away && is_wanted && !known.is_being_removed {
                known.unused_since = None;
            } else {
                known.unused_since.get_or_insert(now);
            }
        }
    }

    fn due_mark_changes(&self, now: Instant) -> Vec<(NodeNumber, MarkChange)> {
        let Absences {
            marks, limit, term, ..
        } = &self.absences;
        let changes = self.nodes.iter().filter_map(|(&node, standing)| {
            if let Some(known) = marks.get(&node) {
                return self.may_remove(known).then_some((node, MarkChange::Remove));
            }
            let away_since = term.away_since.get(&node);
            let is_absent =
                !self.has_disk(node) || away_since.is_some_and(|at| now >= *at + MARK_AFTER);
            let may_mark =
                node != self.me && *standing != NodeStanding::Expelled && !limit.is_zero();
            (is_absent && may_mark && now >= term.yields_until)
                .then_some((node, MarkChange::Write(*limit)))
        });
        changes.collect()
    }

    fn may_remove(&self, known: &KnownMark) -> bool {
        let (Some(proof), Some(unused_since)) = (self.proved_at(), known.unused_since) else {
            return false;
        };
        (proof >= unused_since || !self.enforces(Guard::RemovalNeedsProof))
            && !self.may_serve_earlier_owner(known.mark)
    }

    /// Returns whether an earlier owner may have kept groups running with `mark` at the last proof.
    fn may_serve_earlier_owner(&self, mark: AbsenceMark) -> bool {
        let expiry = if self.enforces(Guard::RemovalWaitsForLimit) {
            self.earlier_excuses_expiry(mark)
        } else {
            self.absences.term.earlier_proof + self.times.lease
        };
        self.proved_at() < Some(expiry + self.times.stop(true))
            && self.enforces(Guard::RemovalWaitsForEarlierOwners)
    }

    /// Returns whether no node should be marked, and this owner is about to remove a mark.
    pub(crate) fn is_clearing_marks(&self) -> bool {
        let mut marks = self.absences.marks.values();
        self.absences.limit.is_zero() && marks.any(|one| !self.may_serve_earlier_owner(one.mark))
    }

    /// Returns whether this owner must remove marks before it yields the disk to `to`, or to any
    /// node, and starts doing so. Otherwise nothing would run while the next owner waits.
    pub(crate) fn unmarks_before_yield(&mut self, now: Instant, to: Option<NodeNumber>) -> bool {
        let is_removable = |node: &NodeNumber| {
            let known = self.absences.marks.get(node);
            known.is_some_and(|known| !self.may_serve_earlier_owner(known.mark))
        };
        let unmarks = match to {
            Some(node) => is_removable(&node),
            None => !self.peers.is_empty() && self.peers.keys().all(is_removable),
        };
        if unmarks {
            self.absences.term.yields_until = now + MARK_AFTER;
        }
        unmarks
    }

    /// Returns the changes to log. They fall due again until the local replica has them.
    pub(crate) fn take_mark_changes(&mut self) -> Vec<(NodeNumber, MarkChange)> {
        let due = std::mem::take(&mut self.absences.term.due);
        for (node, change) in &due {
            if let Some(known) = self.absences.marks.get_mut(node) {
                known.is_being_removed |= *change == MarkChange::Remove;
            }
        }
        due
    }
}
