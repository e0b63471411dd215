//! Tells a new epoch of the same term from one that may follow lost records.
//!
//! Every failed write leads to a new epoch. The waits in [trust](super::trust) guard against group
//! moves that the log has lost, and would never end if each epoch restarted them. An owner that
//! finds its records intact therefore gives the new epoch the mark of the previous one. For all
//! waits, consecutive epochs with one mark count as one term.
//!
//! Older programs draw a new mark for every epoch, and restart their own waits.

use super::Node;
use crate::database::{Database, Effect, Standing, Transaction};
use crate::ids::Epoch;

/// Iterates over the epochs of the latest term in `database`, newest first.
pub(super) fn term_epochs(database: &Database) -> impl Iterator<Item = Epoch> {
    let (mark, epochs) = (database.standing().mark, database.epochs().iter().rev());
    epochs
        .take_while(move |epoch| epoch.mark == mark)
        .map(|epoch| epoch.number)
}

impl Node {
    /// Requires the next epoch's log to contain everything that this owner has acknowledged.
    pub(super) fn expect_durable_records(&mut self) {
        if self.is_ordering() {
            self.expect_in_log(self.replica().database().standing());
        }
    }

    /// Requires the next epoch's log to contain `transaction` if it changes a group. A node may
    /// read it from the disk and act on it, even if the write fails.
    pub(super) fn expect_group_change(&mut self, transaction: &Transaction) {
        let changes_group = |effect: &Effect| {
            let (Effect::Set(key, _) | Effect::Delete(key)) = effect;
            key.as_str().starts_with("groups/")
        };
        if self.is_ordering() && transaction.effects().iter().any(changes_group) {
            let (position, mark) = (
                transaction.position,
                self.replica().database().standing().mark,
            );
            self.expect_in_log(Standing { position, mark });
        }
    }

    fn expect_in_log(&mut self, record: Standing) {
        if let Some(term) = &mut self.term
            && term
                .continues_from
                .is_none_or(|last| last.position <= record.position)
        {
            term.continues_from = Some(record);
        }
    }

    /// Restarts the waits with the next epoch, unless both the log and the replica are intact.
    pub(super) fn check_continuity(&mut self, log: &Database, replica: &Database) {
        let is_intact = |last: &Standing| {
            log.includes(*last)
                && [log, replica]
                    .iter()
                    .all(|one| one.standing().mark == last.mark)
        };
        if let Some(term) = &mut self.term {
            term.continues_from = term.continues_from.filter(is_intact);
        }
    }
}
