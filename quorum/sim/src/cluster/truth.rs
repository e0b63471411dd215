//! What the log has, as the world knows it: every record that it acknowledged, or that a new owner has found in it.

use quorum_core::database::{Database, Transaction};
use quorum_core::ids::{Position, RequestId};
use std::collections::{BTreeMap, BTreeSet};

pub(super) struct Truth {
    pub(super) database: Database,
    requests: BTreeMap<RequestId, Position>,
    /// The disk has lost them, after it had acknowledged them.
    pub(super) lost: BTreeSet<Position>,
    /// What was given to disks of a set, whether it came to be done or not.
    proposed: BTreeMap<Position, Transaction>,
    /// Everything since somebody last read it; none where nobody does.
    pub(super) news: Option<Vec<Transaction>>,
}

impl Truth {
    pub(super) const fn new(database: Database) -> Self {
        Self {
            database,
            requests: BTreeMap::new(),
            lost: BTreeSet::new(),
            proposed: BTreeMap::new(),
            news: None,
        }
    }

    /// The log has this record.
    pub(super) fn follow(&mut self, transaction: &Transaction) -> Result<(), String> {
        let position = transaction.position;
        if let Err(why) = self.database.follow(transaction) {
            return Err(format!("the log has two orders: {why}"));
        }
        if let Some(news) = &mut self.news {
            news.push(transaction.clone());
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

    /// A disk of a set is given this record.
    pub(super) fn is_proposed(&mut self, transaction: &Transaction) -> Result<(), String> {
        let position = transaction.position;
        let first = self.proposed.entry(position);
        if first.or_insert_with(|| transaction.clone()) != transaction {
            return Err(format!("two records have the position {position}"));
        }
        Ok(())
    }

    /// An owner of a set takes everything up to there for done: what is new of that, in order.
    pub(super) fn way_to(&self, done: Position) -> Result<Vec<Transaction>, String> {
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

    /// A new owner has read this. A record whose answer was lost may be among it.
    pub(super) fn is_read(
        &mut self,
        log: &Database,
        transactions: &[Transaction],
    ) -> Result<(), String> {
        self.is_left(transactions)?;
        if self.database.position() != log.position() || self.database.digest() != log.digest() {
            let (has, had) = (log.position(), self.database.position());
            return Err(format!(
                "the log gives {has}, and it had acknowledged {had}"
            ));
        }
        Ok(())
    }

    /// The same of a log that counts no more.
    pub(super) fn is_left(&mut self, transactions: &[Transaction]) -> Result<(), String> {
        let known = self.database.position();
        let mut news = transactions.iter().filter(|one| one.position > known);
        news.try_for_each(|transaction| self.follow(transaction))
    }

    /// A new owner has stored a checkpoint that is ahead of the log: a node had kept what the disk has lost.
    pub(super) fn goes_on_from(&mut self, checkpoint: Database) {
        if checkpoint.position() > self.database.position() {
            self.database = checkpoint;
        }
    }

    /// People have begun the cluster anew with this.
    pub(super) fn begins_anew(&mut self, log: Database) {
        self.requests.clear();
        self.proposed.clear();
        self.database = log;
    }

    /// The disk has lost what was behind this.
    pub(super) fn lose(&mut self, log: Database) {
        let last = log.position();
        let gone = self.requests.extract_if(.., |_, position| *position > last);
        self.lost.extend(gone.map(|(_, position)| position));
        self.database = log;
    }
}
