//! The simulator's ground truth for the log: every record that was acknowledged or that a new owner
//! found.

use super::checkers::roll::check_entry;
use quorum_core::database::{Database, Standing, Transaction};
use quorum_core::ids::{Position, RequestId};
use std::collections::{BTreeMap, BTreeSet};

pub(super) struct ReferenceLog {
    pub(super) database: Database,
    /// The histories that a recovery or a rollback has ended.
    former: Vec<Database>,
    requests: BTreeMap<RequestId, Position>,
    /// The positions of the acknowledged requests that the disk has lost.
    pub(super) lost: BTreeSet<Position>,
    /// The records sent to any disk in a set of quorum disks, whether or not they were committed.
    proposed: BTreeMap<Position, Transaction>,
    /// The records added since a script last read this field, or `None` if they are not being
    /// collected.
    pub(super) unread: Option<Vec<Transaction>>,
}

impl ReferenceLog {
    pub(super) const fn new(database: Database) -> Self {
        Self {
            database,
            former: Vec::new(),
            requests: BTreeMap::new(),
            lost: BTreeSet::new(),
            proposed: BTreeMap::new(),
            unread: None,
        }
    }

    /// Appends a committed record.
    pub(super) fn append_committed(&mut self, transaction: &Transaction) -> Result<(), String> {
        let position = transaction.position;
        let before = (transaction.who == "roll").then(|| self.database.views().clone());
        if let Err(why) = self.database.follow(transaction) {
            return Err(format!("the log has two orders: {why}"));
        }
        if let Some(why) =
            before.and_then(|before| check_entry(transaction, &before, self.database.views()))
        {
            return Err(why);
        }
        if let Some(update) = &mut self.unread {
            update.push(transaction.clone());
        }
        if let Some(asked) = transaction.request
            && let Some(first) = self.requests.insert(asked.id, position)
        {
            return Err(format!(
                "{} was done at {first} and at {position}",
                asked.id
            ));
        }
        Ok(())
    }

    /// Records that a transaction was sent to one disk in a set of quorum disks.
    pub(super) fn note_proposed(&mut self, transaction: &Transaction) -> Result<(), String> {
        let position = transaction.position;
        let first = self.proposed.entry(position);
        if first.or_insert_with(|| transaction.clone()) != transaction {
            return Err(format!("two records have the position {position}"));
        }
        Ok(())
    }

    /// Returns, in order, the records that become committed when the owner of a disk set commits up
    /// to `done`.
    pub(super) fn records_up_to(&self, done: Position) -> Result<Vec<Transaction>, String> {
        let (known, mut at, mut way) = (self.database.position(), done, Vec::new());
        while !self.database.knows(at) {
            let transaction = self.proposed.get(&at);
            let transaction = transaction.ok_or_else(|| format!("nobody has written {at}"))?;
            way.push(transaction.clone());
            at = transaction.previous;
        }
        if !way.is_empty() && at != known {
            return Err(format!("an owner goes on from {at}, and {known} was done"));
        }
        way.reverse();
        Ok(way)
    }

    /// Checks the log that a new owner has read. The log may include a record that was written but
    /// whose write response was lost.
    pub(super) fn check_replay(
        &mut self,
        log: &Database,
        transactions: &[Transaction],
    ) -> Result<(), String> {
        self.adopt_new_records(transactions)?;
        if self.database.position() != log.position() || self.database.digest() != log.digest() {
            let (has, had) = (log.position(), self.database.position());
            return Err(format!(
                "the log gives {has}, and it had acknowledged {had}"
            ));
        }
        Ok(())
    }

    /// Adds the new records read from a log to the ground truth, without comparing the resulting
    /// state. Called directly for a superseded log.
    pub(super) fn adopt_new_records(&mut self, transactions: &[Transaction]) -> Result<(), String> {
        let known = self.database.position();
        let mut update = transactions.iter().filter(|one| one.position > known);
        update.try_for_each(|transaction| self.append_committed(transaction))
    }

    /// Adopts a new owner's checkpoint if it is ahead of the log. This happens when a node still
    /// has records that the disk has lost.
    pub(super) fn adopt_checkpoint(&mut self, checkpoint: Database) {
        if checkpoint.position() > self.database.position() {
            self.database = checkpoint;
        }
    }

    /// Resets the ground truth to the log that an operator's recovery created.
    pub(super) fn restart_from(&mut self, log: Database) {
        self.requests.clear();
        self.proposed.clear();
        self.former.push(std::mem::replace(&mut self.database, log));
    }

    /// Returns whether this record was committed in a history that has since ended.
    pub(super) fn was_committed(&self, standing: Standing) -> bool {
        self.former.iter().any(|log| log.includes(standing))
    }

    /// Returns to the committed state `log`, because no reachable disk has a record after `last`.
    pub(super) fn roll_back_set_to(&mut self, log: Database, last: Position) {
        self.former.push(self.database.clone());
        self.proposed.retain(|position, _| *position <= last);
        self.roll_back_to(log);
    }

    /// Rolls the ground truth back to `log`, because the disk has lost all later records.
    pub(super) fn roll_back_to(&mut self, log: Database) {
        let last = log.position();
        let gone = self.requests.extract_if(.., |_, position| *position > last);
        self.lost.extend(gone.map(|(_, position)| position));
        self.database = log;
    }
}
