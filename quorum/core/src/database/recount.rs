//! [`Database::is_sound`] in steps of bounded work, for a thread that must not be held up.
//!
//! It counts the database as it was at the first step. The values are shared with the database and not copied, so changes may go on
//! between two steps.

use super::answers::Entry;
use super::sum::Sum;
use super::tree::{entry_bytes, entry_sum};
use super::{Database, Key};

/// A step ends after this many bytes. With the longest value at its end it takes well below a millisecond.
const STEP_BYTES: usize = 32 * 1024;

/// A count that has begun.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Recount {
    database: Database,
    digest: u64,
    forgotten: u64,
    /// The first value that is not counted yet.
    next: Option<Key>,
    values: Sum,
    /// The remembered answers that are not counted yet.
    answers_left: Vec<Entry>,
    answers: Sum,
}

impl Recount {
    pub(crate) fn of(database: &Database) -> Self {
        Self {
            database: database.picture(),
            digest: database.digest(),
            forgotten: database.answers.forgotten(),
            next: database.tree.values().keys().next().cloned(),
            values: Sum::default(),
            answers_left: database.answers.entries().iter().cloned().collect(),
            answers: Sum::default(),
        }
    }

    /// Counts a little more. After the last step it returns whether the database holds what its transactions gave.
    pub(crate) fn step(&mut self) -> Option<bool> {
        let mut bytes = 0;
        if let Some(first) = self.next.take() {
            for (key, value) in self.database.tree.values().from_key(&first) {
                if bytes >= STEP_BYTES {
                    self.next = Some(key.clone());
                    return None;
                }
                bytes += entry_bytes(key, value);
                self.values.add(entry_sum(key, value));
            }
        }
        while bytes < STEP_BYTES {
            let Some(entry) = self.answers_left.pop() else {
                let epochs = self.database.epochs.recount();
                let sums = [self.values, epochs, self.answers];
                return Some(self.digest == self.database.digest_with(sums, self.forgotten));
            };
            bytes += entry.bytes();
            self.answers.add(entry.sum());
        }
        None
    }
}
