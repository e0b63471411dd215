//! [`Database::is_sound`] in steps of bounded work, for a thread that must not block.
//!
//! The verification runs on a snapshot taken at the start, so the database may keep changing
//! between steps. The snapshot shares its values with the database instead of copying them.

use super::reply_cache::Entry;
use super::sum::Sum;
use super::tree::{entry_bytes, entry_sum};
use super::{Database, Key};

/// Number of bytes after which a checksum verification step ends. A step takes well under a
/// millisecond, even if it ends with a value of maximum size.
const STEP_BYTES: usize = 32 * 1024;

/// A checksum verification in progress.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct DigestVerification {
    database: Database,
    digest: u64,
    forgotten: u64,
    /// The key of the next value to checksum.
    next: Option<Key>,
    values: Sum,
    /// The cached replies that remain to be checksummed.
    replies_left: Vec<Entry>,
    replies: Sum,
}

impl DigestVerification {
    pub(crate) fn of(database: &Database) -> Self {
        Self {
            database: database.reader_snapshot(),
            digest: database.digest(),
            forgotten: database.replies.last_evicted_index(),
            next: database.tree.values().keys().next().cloned(),
            values: Sum::default(),
            replies_left: database.replies.entries().iter().cloned().collect(),
            replies: Sum::default(),
        }
    }

    /// Performs one verification step. The final step returns whether the database contents match
    /// the digest.
    pub(crate) fn step(&mut self) -> Option<bool> {
        let mut bytes = 0;
        if let Some(first) = self.next.take() {
            for (key, value) in self.database.tree.values().range_from(&first) {
                if bytes >= STEP_BYTES {
                    self.next = Some(key.clone());
                    return None;
                }
                bytes += entry_bytes(key, value);
                self.values.add(entry_sum(key, value));
            }
        }
        while bytes < STEP_BYTES {
            let Some(entry) = self.replies_left.pop() else {
                let epochs = self.database.epochs.recompute_sum();
                let sums = [self.values, epochs, self.replies];
                return Some(self.digest == self.database.digest_with(sums, self.forgotten));
            };
            bytes += entry.bytes();
            self.replies.add(entry.checksum());
        }
        None
    }
}
