//! Tracks where the current owner's transactions are in the log, and what may be appended next.
//!
//! The caller performs the writes. It consults this module before appending a record or storing a
//! checkpoint, and then reports the result.
//!
//! Invariants:
//! * After a record is rejected for lack of space, nothing is appended until that record is
//!   resubmitted.
//! * Nothing follows the record that moves the cluster to another disk.
//! * A checkpoint is placed at the last record that it covers. A checkpoint that is ahead of the
//!   whole log replaces the log, which happens when a new owner has more than the disk.

use crate::database::Transaction;
use crate::disks::selection::ends_log;
use crate::ids::Position;
use std::collections::VecDeque;

/// The log bookkeeping for one period of ownership. `P` is the log's own type for a record's
/// location.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TermLogIndex<P> {
    /// The locations of the transactions from this period of ownership, and of the last transaction
    /// before it.
    places: VecDeque<(Position, P)>,
    /// The transaction that did not fit. Nothing is appended until it is resubmitted.
    no_room_for: Option<Position>,
    /// The disk that has the log, if the cluster may move from it to another disk.
    wwid: Option<String>,
    has_left: bool,
}

impl<P: Copy> TermLogIndex<P> {
    /// Creates the state for a newly claimed log. `last` is its last transaction's position and
    /// location.
    #[must_use]
    pub fn new(last: (Position, P), wwid: Option<String>) -> Self {
        Self {
            places: VecDeque::from([last]),
            no_room_for: None,
            wwid,
            has_left: false,
        }
    }

    /// Returns whether the transaction may be appended now.
    #[must_use]
    pub(crate) fn may_append(&self, transaction: &Transaction) -> bool {
        let position = transaction.position;
        !self.has_left && self.no_room_for.is_none_or(|first| first == position)
    }

    /// Records that the transaction was appended at `place`.
    pub fn appended(&mut self, transaction: &Transaction, place: P) {
        self.no_room_for = None;
        self.places.push_back((transaction.position, place));
        let own = self.wwid.as_deref();
        self.has_left = own.is_some_and(|own| ends_log(own, transaction));
    }

    /// Records that the transaction did not fit.
    pub(crate) fn record_no_room_for(&mut self, transaction: &Transaction) {
        self.no_room_for = Some(transaction.position);
    }

    /// Returns whether the cluster has moved to another disk. If so, the log is closed once its
    /// last record is durable.
    #[must_use]
    pub const fn has_left(&self) -> bool {
        self.has_left
    }

    /// Returns the location for a checkpoint up to `upto`, or `None` if the log has no such
    /// transaction.
    pub fn place_of(&mut self, upto: Position) -> Option<P> {
        while self.places.get(1).is_some_and(|(next, _)| *next <= upto) {
            self.places.pop_front();
        }
        let is_ahead = self.places.len() == 1;
        let (position, place) = self.places.front_mut()?;
        if is_ahead && *position < upto {
            *position = upto;
        }
        (*position == upto).then_some(*place)
    }
}

#[cfg(test)]
mod tests {
    use super::TermLogIndex;
    use crate::database::{Effect, Transaction, TransactionPayload};
    use crate::ids::{ClusterId, Epoch, NodeNumber, Position};

    const fn at(place: u64) -> Position {
        Position {
            epoch: Epoch(1),
            place,
        }
    }

    fn change(place: u64, effects: Vec<Effect>) -> Transaction {
        Transaction {
            cluster: ClusterId([1; 16]),
            position: at(place),
            previous: at(place - 1),
            at_ms: 0,
            owner: NodeNumber(1),
            who: String::new(),
            reason: String::new(),
            request: None,
            what: TransactionPayload::Change(effects),
        }
    }

    #[test]
    fn checkpoint_is_at_its_last_transaction_or_ahead_of_the_log() {
        let mut written = TermLogIndex::new((at(3), 30), None);
        written.appended(&change(4, Vec::new()), 31);
        written.appended(&change(5, Vec::new()), 32);
        assert_eq!(written.place_of(at(4)), Some(31));
        assert_eq!(written.place_of(at(3)), None, "it is gone");
        assert_eq!(written.place_of(at(5)), Some(32));
        // A new owner restores transactions that the disk has lost.
        assert_eq!(written.place_of(at(9)), Some(32));
        written.appended(&change(10, Vec::new()), 33);
        assert_eq!(written.place_of(at(10)), Some(33));
    }

    #[test]
    fn record_that_did_not_fit_must_be_resubmitted_first() {
        let mut written = TermLogIndex::new((at(3), 30), None);
        written.record_no_room_for(&change(4, Vec::new()));
        assert!(!written.may_append(&change(5, Vec::new())));
        assert!(written.may_append(&change(4, Vec::new())));
        written.appended(&change(4, Vec::new()), 31);
        assert!(written.may_append(&change(5, Vec::new())));
    }

    #[test]
    fn nothing_follows_the_record_that_leads_to_another_disk() {
        let mut written = TermLogIndex::new((at(3), 30), Some("old".into()));
        let names = |disk: &str| Effect::Set("cluster/disk".parse().expect("a key"), disk.into());
        written.appended(&change(4, vec![names("old")]), 31);
        assert!(written.may_append(&change(5, Vec::new())));
        written.appended(&change(5, vec![names("new")]), 32);
        assert!(written.has_left() && !written.may_append(&change(6, Vec::new())));
    }
}
