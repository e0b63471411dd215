//! A node's replica of the database, with its most recent records.
//!
//! A replica applies only records that continue from its own position. Replication messages may
//! therefore arrive twice, late or from any node. After each message, the replica reports its
//! position, and the owner continues from there.

use super::guards::{Guard, Guards};
use super::message::{
    Batch, Bytes, ContradictionNotice, Records, ReplicaMismatch, ReplicationMessage, Report,
    SetAside, Snapshot,
};
use super::record::Record;
use super::tail::Tail;
use crate::database::{ApplyError, Damaged, Database, Standing};
use crate::ids::Position;
use std::sync::Arc;

/// A replica of the database with its most recent records.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct DatabaseReplica {
    pub(super) database: Database,
    pub(super) tail: Tail,
    pub(super) guards: Guards,
}

/// The effect of a replication message on a replica.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Received {
    /// Whether the database has changed.
    pub moved: bool,
    /// The reply to the sender.
    pub reply: Option<ReplicationMessage>,
    /// The previous replica, if it was set aside because it does not match the log.
    pub aside: Option<SetAsideReplica>,
    /// The log's position, if this replica and the log contradict each other.
    pub contradicts: Option<Position>,
}

/// A replica that was set aside. Its node keeps the file under a new name, and notifies the
/// operator of any records that exist only in this replica.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct SetAsideReplica {
    /// Why the replica was set aside.
    pub why: ReplicaMismatch,
    /// The replica.
    pub replica: DatabaseReplica,
}

impl SetAsideReplica {}

/// Whether a replica has reached a position.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Reached {
    /// The replica has that transaction.
    Yes,
    /// The transaction may still arrive.
    NotYet,
    /// The transaction is not part of this history, because the log has lost it.
    Never,
}

impl DatabaseReplica {
    /// Creates a replica of `database`.
    #[must_use]
    pub fn new(database: Database) -> Self {
        Self {
            tail: Tail::starting_after(database.standing()),
            database,
            guards: Guards::ALL_ON,
        }
    }

    /// Replaces the guards, for tests.
    #[must_use]
    pub const fn with_guards(mut self, guards: Guards) -> Self {
        self.guards = guards;
        self
    }

    /// Injects memory corruption, for tests.
    pub fn inject_corruption(&mut self, key: &crate::database::Key, noticed: bool) {
        self.database.inject_corruption(key, noticed);
    }

    /// Returns the database.
    #[must_use]
    pub const fn database(&self) -> &Database {
        &self.database
    }

    /// Returns the position of the last applied transaction.
    #[must_use]
    pub const fn position(&self) -> Position {
        self.database.position()
    }

    /// Returns whether the replica has reached `position`.
    #[must_use]
    pub fn reached(&self, position: Position) -> Reached {
        let here = self.position();
        if self.database.knows(position) {
            Reached::Yes
        } else if position.epoch > here.epoch
            || (position.epoch == here.epoch && position.place > here.place)
        {
            Reached::NotYet
        } else {
            Reached::Never
        }
    }

    /// Returns the records after `position`, oldest first, or `None` if the replica no longer has
    /// them all.
    #[must_use]
    pub fn records_after(&self, position: Position) -> Option<impl Iterator<Item = &Record>> {
        let entries = self.tail.entries_after(position)?;
        Some(entries.map(|entry| &entry.record))
    }

    /// Applies the next record, as during log replay.
    ///
    /// # Errors
    /// [`ApplyError`] if the record cannot be applied. The replica is then unchanged.
    pub fn follow(&mut self, record: Record) -> Result<(), ApplyError> {
        self.database.follow(record.transaction())?;
        let (digest, standing) = (self.database.digest(), self.database.standing());
        self.tail.push(record, digest, standing);
        Ok(())
    }

    /// Returns the report that a node sends to the presumed owner on each new connection.
    #[must_use]
    pub fn report(&self) -> ReplicationMessage {
        ReplicationMessage::Report(self.build_report(0, true, false))
    }

    fn build_report(&self, about: u64, missing: bool, differs: bool) -> Report {
        Report {
            about,
            standing: self.database.standing(),
            missing,
            differs,
        }
    }

    /// Handles a replication message from any node.
    ///
    /// # Errors
    /// If a snapshot cannot be decoded. Requesting it again would only bring the same bytes.
    pub fn receive(&mut self, message: ReplicationMessage) -> Result<Received, Damaged> {
        match message {
            ReplicationMessage::Records(records) => Ok(self.apply_records(records)),
            ReplicationMessage::Snapshot(snapshot) => self.apply_snapshot(&snapshot),
            ReplicationMessage::SetAside(aside) => Ok(self.set_aside(aside)),
            ReplicationMessage::Contradicts(ContradictionNotice { standing, log }) => {
                Ok(Received {
                    contradicts: (standing == self.database.standing()).then_some(log),
                    ..Received::default()
                })
            }
            ReplicationMessage::Want(after) => Ok(Received {
                reply: Some(self.updates_since(after)),
                ..Received::default()
            }),
            // Ignore position reports, because this node is not the owner.
            ReplicationMessage::Report(_) => Ok(Received::default()),
        }
    }

    fn apply_records(&mut self, message: Records) -> Received {
        let before = self.position();
        let last = message.records.0.last().map(Record::position);
        let mut missing =
            message.after.position == before && message.after != self.database.standing();
        for record in message.records.0 {
            if missing {
                break;
            }
            // Any other record is a duplicate or belongs to another history, which the replica's
            // position report will reveal.
            if record.position().place > self.position().place {
                missing = self.follow(record).is_err();
            }
        }
        let is_at_last = last == Some(self.position());
        let differs = is_at_last && message.digest != self.database.digest();
        Received {
            moved: self.position() != before,
            reply: Some(ReplicationMessage::Report(self.build_report(
                message.number,
                missing,
                differs,
            ))),
            ..Received::default()
        }
    }

    /// Adopts the log's state if it is newer. Sets this replica aside if it has records that the
    /// log lacks. In that case, the disk must have lost those records before a new epoch began.
    pub fn catch_up(&mut self, log: Database) -> Option<SetAsideReplica> {
        let here = self.database.standing();
        if log.position() <= here.position {
            return None;
        }
        let known = log.includes(here);
        if !known && log.position().epoch == here.position.epoch {
            return None;
        }
        let aside = (!known).then(|| self.reset(ReplicaMismatch::LogHasLost));
        *self = Self::new(log).with_guards(self.guards);
        aside
    }

    fn apply_snapshot(&mut self, snapshot: &Snapshot) -> Result<Received, Damaged> {
        let database = Database::from_bytes(&snapshot.database.0)?;
        let is_new = database.position() != self.position();
        // This also rejects a snapshot that is older than the replica.
        let same_history = database.includes(self.database.standing())
            || !self.guards.stands(Guard::SnapshotsIncludeTheReplica);
        let same_cluster =
            self.database.cluster().is_none() || self.database.cluster() == database.cluster();
        let moved = is_new && same_history && same_cluster;
        if moved {
            *self = Self::new(database).with_guards(self.guards);
        }
        let report = self.build_report(snapshot.number, !same_history, false);
        Ok(Received {
            moved,
            reply: Some(ReplicationMessage::Report(report)),
            ..Received::default()
        })
    }

    fn set_aside(&mut self, aside: SetAside) -> Received {
        if self.database.standing() != aside.standing || self.position() == Position::START {
            return Received::default(); // The message was meant for an earlier replica.
        }
        let aside = self.reset(aside.why);
        Received {
            moved: true,
            reply: Some(self.report()),
            aside: Some(aside),
            ..Received::default()
        }
    }

    /// Checks the replica for memory corruption. A corrupt replica is set aside and replaced by an
    /// empty one, after which the node [reports](Self::report) its position.
    pub fn check(&mut self) -> Option<SetAsideReplica> {
        (!self.database.is_sound()).then(|| self.reset(ReplicaMismatch::Differs))
    }

    /// Replaces the replica with an empty one, and returns the old one.
    pub(crate) fn reset(&mut self, why: ReplicaMismatch) -> SetAsideReplica {
        let empty = Self::default().with_guards(self.guards);
        let replica = std::mem::replace(self, empty);
        SetAsideReplica { why, replica }
    }

    /// Returns the update for another replica with the same history. The update contains the
    /// records after that replica's position, or a snapshot if the records are no longer retained.
    fn updates_since(&self, after: Standing) -> ReplicationMessage {
        let records = self.batch_after(after);
        let is_later = self.position() > after.position && self.database.includes(after);
        if is_later && records.records.0.is_empty() && self.database.is_sound() {
            return ReplicationMessage::Snapshot(Snapshot {
                number: 0,
                database: Bytes(Arc::new(self.database.to_bytes())),
            });
        }
        ReplicationMessage::Records(records)
    }

    /// Returns as many records following `after` as fit into one message. The batch is empty if
    /// this replica does not have them all.
    pub(super) fn batch_after(&self, after: Standing) -> Records {
        let known = self.database.includes(after);
        let found = known
            .then(|| self.tail.entries_after(after.position))
            .flatten();
        let (mut records, mut digest, mut left) = (Vec::new(), 0, Batch::BYTES_MAX);
        for entry in found.into_iter().flatten() {
            let Some(rest) = left.checked_sub(entry.record.bytes().len()) else {
                break;
            };
            left = rest;
            digest = entry.digest;
            records.push(entry.record.clone());
        }
        Records {
            number: 0,
            after,
            records: Batch(records),
            digest,
        }
    }
}
