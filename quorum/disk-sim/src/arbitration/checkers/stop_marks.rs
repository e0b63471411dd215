//! Checks that a stop mark is true, and that it spares only the right node its wait.
//!
//! The checker does not decode a mark. It knows one by the node number 0, and remembers from the
//! world's own facts who has sent it, in which state, and which successor an operator had named.

use quorum_protocol::arbitration::{KeyParts, NodeNumber};
use scsi::reservation::Key;
use std::collections::{BTreeMap, BTreeSet};

/// The checker for stop marks.
#[derive(Default, Debug)]
pub struct StopMarkLedger {
    /// The keys under which `Owner` was reported.
    settled: BTreeSet<Key>,
    /// The keys for which a swap was issued.
    retired: BTreeSet<Key>,
    /// The marks of owners that had stopped.
    marks: BTreeMap<Key, Leaver>,
}

/// A node at the moment when it issues a swap.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Leaver {
    pub(crate) node: NodeNumber,
    /// The key of its last term.
    pub(crate) key: Option<Key>,
    /// Whether its command runs, or has writes in flight.
    pub(crate) is_working: bool,
    /// The node that an operator has named.
    pub(crate) successor: Option<NodeNumber>,
}

/// Returns whether `key` is one that no contender of version 0.1.6 issues.
pub(crate) fn is_mark(key: Key) -> bool {
    KeyParts::decode(key).is_some_and(|parts| parts.node.0 == 0)
}

impl StopMarkLedger {
    /// Records an `Owner` event.
    pub(crate) fn on_settled(&mut self, key: Option<Key>) {
        self.settled.extend(key);
    }

    /// Records a REGISTER that replaces `existing` with `mark`.
    ///
    /// # Errors
    /// Fails if the mark would be a lie.
    pub(crate) fn on_swap(
        &mut self,
        leaver: Leaver,
        existing: Option<Key>,
        mark: Key,
    ) -> Result<(), String> {
        let Some(key) = existing.filter(|_| existing == leaver.key) else {
            return Err("leaves a stop mark without naming the key of its term".into());
        };
        if !self.settled.contains(&key) {
            return Err("leaves a stop mark for a key under which it has not settled".into());
        }
        if leaver.is_working {
            return Err("leaves a stop mark while its command runs".into());
        }
        self.retired.insert(key);
        self.marks.insert(mark, leaver);
        Ok(())
    }

    /// Checks a term that begins or is proved under `key`.
    ///
    /// # Errors
    /// Fails if the key is a mark, or may turn into one.
    pub(crate) fn check_term(&self, key: Option<Key>) -> Result<(), String> {
        if key.is_some_and(|key| is_mark(key) || self.retired.contains(&key)) {
            return Err("has a term under a key that says that it has stopped".into());
        }
        Ok(())
    }

    /// Returns whether `victim` was left by an owner that had stopped, for `node` or for any.
    pub(crate) fn spares_wait(&self, victim: Option<Key>, node: NodeNumber) -> bool {
        let leaver = victim.and_then(|key| self.marks.get(&key));
        leaver.is_some_and(|leaver| leaver.successor.is_none_or(|named| named == node))
    }

    /// Returns the marks that were left under the number `node`.
    pub(crate) fn left_by(&self, node: NodeNumber) -> impl Iterator<Item = Key> {
        let own = (self.marks.iter()).filter(move |(_, leaver)| leaver.node == node);
        own.map(|(mark, _)| *mark)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::arbitration::words::key;

    #[test]
    fn only_a_true_mark_spares_a_wait_and_only_its_successors() {
        let (term, mark) = (key("1.7").ok(), key("0.9").unwrap());
        let leaver = Leaver {
            node: NodeNumber(1),
            key: term,
            is_working: false,
            successor: Some(NodeNumber(2)),
        };
        let mut ledger = StopMarkLedger::default();
        assert!(ledger.on_swap(leaver, term, mark).is_err());
        ledger.on_settled(term);
        let is_working = true;
        assert!(
            (ledger.on_swap(
                Leaver {
                    is_working,
                    ..leaver
                },
                term,
                mark
            ))
            .is_err()
        );
        assert!(ledger.on_swap(leaver, None, mark).is_err());
        assert!(!ledger.spares_wait(Some(mark), NodeNumber(2)));
        assert!(ledger.check_term(term).is_ok());

        assert!(ledger.on_swap(leaver, term, mark).is_ok());
        assert!(ledger.spares_wait(Some(mark), NodeNumber(2)));
        assert!(!ledger.spares_wait(Some(mark), NodeNumber(3)));
        assert!(ledger.check_term(term).is_err() && ledger.check_term(Some(mark)).is_err());
    }
}
