//! One disk's log during one period of ownership. Turns the cluster's jobs into calls of the
//! [`LogWriter`], and reports the results.
//!
//! The driver provides the storage: a disk for the service, memory for the simulator. After an
//! error the handle accepts no more jobs.

use super::io::{LogClaim, LogJob, LogState, LogUpdate};
use super::plain_copies::{PlainCopies, SharedKeys};
use super::term_log_index::TermLogIndex;
use crate::Instant;
use crate::database::{Database, Transaction};
use crate::disks::encryption::{self, Keys, MissingKey};
use crate::ids::{Epoch, Position};
use crate::update::{Bytes, Record};
use qlog::maintenance::{Damage, Part, Verdict, is_mostly_records};
use qlog::{Entry, Log, Lsn, OpenError, Recovered, Replay, Storage, WriteError};
use quorum_protocol::log_writer::{self, LogKind, LogWriter, ParkError};
use std::collections::VecDeque;

/// The name of the log object in which a disk of a set stores its highest claimed epoch, as eight
/// big-endian bytes.
pub(super) const CLAIMED_EPOCH_OBJECT: &str = "claimed-epoch";

/// Number of bytes of a log's tail that are kept during replay. They cover the records that an
/// owner had written but not yet sent to its members.
const RECENT_BYTES_MAX: usize = 256 << 10;

/// Rebuilds the database from a log's checkpoint and the transactions after it.
#[derive(Debug, Default)]
pub struct Replayed {
    database: Database,
    last: Lsn,
    /// The first replay error, such as a record that is not the next transaction.
    error: Option<String>,
    recent: VecDeque<Vec<u8>>,
    recent_bytes: usize,
    /// The damage that the claim of the log replaces.
    pub(super) replaced: Option<String>,
}

impl Replayed {
    /// Wraps the `database` that another machine obtained by replaying `log`.
    #[must_use]
    pub fn from_remote_replay<S>(log: &Recovered<S>, database: Database) -> Self {
        Self {
            database,
            last: Lsn(log.next_lsn().0.saturating_sub(1)),
            ..Self::default()
        }
    }

    /// Decrypts the database, which a claim needs.
    ///
    /// # Errors
    /// Fails without a change if a value needs another key.
    pub fn decrypt(&mut self, keys: &dyn Keys) -> Result<(), MissingKey> {
        encryption::decrypt(&mut self.database, keys)
    }

    /// Takes the views of unchanged objects from the node's replica. Otherwise the node's thread
    /// would read every group again for each log.
    pub fn reuse_views_of(&mut self, replica: &Database) {
        self.database.reuse_views_of(replica);
    }

    /// Returns the database, or `None` if the log has an invalid or out-of-order record.
    #[must_use]
    pub fn into_database(self) -> Option<Database> {
        self.error.is_none().then_some(self.database)
    }

    /// Returns the contents of a log that was read without a claim, or `None` if the log is
    /// damaged or needs another key.
    pub fn into_log_state<S: Storage>(
        mut self,
        log: &Recovered<S>,
        keys: &dyn Keys,
    ) -> Option<LogState> {
        self.decrypt(keys).ok()?;
        let claimed = parse_claimed_epoch(log.object(CLAIMED_EPOCH_OBJECT)).ok()?;
        self.error.is_none().then(|| LogState {
            database: Box::new(self.database),
            claimed,
        })
    }

    /// Returns the database in `log`, or `None` if a record is invalid.
    #[must_use]
    pub fn database(&self) -> Option<&Database> {
        self.error.is_none().then_some(&self.database)
    }

    fn record_error(&mut self, error: String) {
        self.error.get_or_insert(error);
    }
}

impl Replay for Replayed {
    fn checkpoint(&mut self, upto: Lsn, state: &[u8]) {
        self.last = upto;
        match Database::from_bytes(state) {
            Ok(database) => self.database = database,
            Err(damaged) => {
                self.record_error(format!(
                    "the checkpoint up to record {upto} is invalid: {damaged}"
                ));
            }
        }
    }

    fn record(&mut self, entry: Entry<'_>) {
        self.last = entry.lsn;
        if self.error.is_some() {
            return;
        }
        let transaction: Transaction = match minicbor::decode(entry.bytes) {
            Ok(transaction) => transaction,
            Err(why) => {
                return self.record_error(format!("record {} cannot be decoded: {why}", entry.lsn));
            }
        };
        if let Err(mismatch) = self.database.follow(&transaction) {
            self.record_error(format!(
                "record {} cannot be applied: {mismatch}",
                entry.lsn
            ));
        }
        self.recent.push_back(entry.bytes.to_vec());
        self.recent_bytes += entry.bytes.len();
        while self.recent_bytes > RECENT_BYTES_MAX
            && let Some(oldest) = self.recent.pop_front()
        {
            self.recent_bytes -= oldest.len();
        }
    }
}

fn decode(checkpoint: &Bytes) -> Result<Database, String> {
    Database::from_bytes(&checkpoint.0).map_err(|why| format!("a checkpoint is invalid: {why}"))
}

pub(super) fn parse_claimed_epoch(
    object: Result<Option<Vec<u8>>, OpenError>,
) -> Result<Epoch, String> {
    let Some(bytes) = object.map_err(|why| why.to_string())? else {
        return Ok(Epoch(0));
    };
    let number = bytes.try_into().ok().map(u64::from_be_bytes);
    let number = number.filter(|number| *number < Position::HIGHEST);
    number
        .map(Epoch)
        .ok_or_else(|| format!("log object {CLAIMED_EPOCH_OBJECT} is not a valid epoch"))
}

/// A log that this node has claimed.
#[derive(Debug)]
pub struct TermLog<S> {
    log: Log<S>,
    writer: LogWriter,
    /// Tracks the log's transactions and what may be appended next.
    written: TermLogIndex<Lsn>,
    /// The sequence number of the last record.
    last: Lsn,
    has_ended: bool,
    /// The highest epoch that was claimed on this disk of a set.
    claimed: Epoch,
    /// The damage that awaits a repair.
    damage: Option<Damage>,
    plain: PlainCopies,
}

impl<S: Storage> TermLog<S> {
    /// Opens a log that was just claimed. If `claim` carries initial state that the log lacks,
    /// writes that state first. `read` comes from a [`LogOpener`](super::LogOpener). The last of
    /// the updates is [`LogUpdate::Opened`].
    ///
    /// # Errors
    /// Returns the reason why the log cannot be used, for [`LogUpdate::Ended`].
    pub fn begin(
        log: Log<S>,
        read: Replayed,
        claim: LogClaim,
        keys: SharedKeys,
        kind: LogKind,
        now: Instant,
    ) -> Result<(Self, Vec<LogUpdate>), String> {
        if let Some(error) = read.error {
            return Err(format!("the log is intact, but {error}"));
        }
        let mut database = Box::new(read.database);
        let mut plain = PlainCopies::new(&log, (&database, read.last), keys);
        let brought = claim.brought.filter(|_| !claim.is_of_a_set);
        if let Some(brought) = brought.filter(|one| one.is_missing_in(&database)) {
            let stored = plain.store_checkpoint(&log, (&brought.database, read.last), read.last);
            stored.map_err(|why| why.to_string())?;
            plain.on_replaced(&brought.database);
            database = brought.database;
        }
        let claimed = if claim.is_of_a_set {
            parse_claimed_epoch(log.object(CLAIMED_EPOCH_OBJECT))?
        } else {
            Epoch(0)
        };
        let written = TermLogIndex::new((database.position(), read.last), claim.wwid);
        let mut updates = Vec::new();
        if claim.is_of_a_set {
            // A record under a lost key must not leave a gap among them.
            let newest = read.recent.iter().rev();
            let newest = newest.map_while(|bytes| encryption::decrypt_record(bytes, &*plain.keys));
            let mut records = Vec::from_iter(newest);
            records.reverse();
            updates.push(LogUpdate::Recent(records));
        }
        updates.extend(read.replaced.map(LogUpdate::Repaired));
        updates.push(LogUpdate::Opened {
            state: LogState { database, claimed },
            claims: log.epoch().0,
            incarnation: log.incarnation(),
        });
        let term = Self {
            claimed,
            writer: LogWriter::new(&log, kind, now),
            damage: None,
            plain,
            log,
            written,
            last: read.last,
            has_ended: false,
        };
        Ok((term, updates))
    }

    /// Returns whether the handle accepts no more jobs, in which case the driver drops it.
    pub const fn has_ended(&self) -> bool {
        self.has_ended
    }

    /// Returns the result of `job` when no log is open.
    pub fn without_log(job: &LogJob) -> Option<LogUpdate> {
        (*job == LogJob::Park).then(|| LogUpdate::Ended("there is no log to park".into()))
    }

    /// Carries out a job. `is_settled` means that every earlier holder has stopped the work that
    /// the disk cannot fence.
    pub fn perform(
        &mut self,
        job: LogJob,
        is_settled: bool,
        clock: impl Fn() -> Instant,
    ) -> Vec<LogUpdate> {
        let result = match job {
            LogJob::Append(records) => return self.append(&records, clock),
            LogJob::Checkpoint(upto, bytes) => {
                decode(&bytes).and_then(|database| self.checkpoint(upto, &database))
            }
            LogJob::CheckpointReplica(replica) if replica.is_sound() => {
                self.checkpoint(replica.position(), &replica)
            }
            LogJob::Repair(replica) if replica.is_sound() => match self.damage.take() {
                Some(damage) => self.repair(&damage, &replica),
                None => return Vec::new(),
            },
            LogJob::CheckpointReplica(_) | LogJob::Repair(_) => Ok(LogUpdate::CorruptReplica),
            LogJob::Replace(upto, bytes) => decode(&bytes).and_then(|database| {
                self.written = TermLogIndex::new((upto, self.last), None);
                self.plain.on_replaced(&database);
                self.store_checkpoint(self.last, upto, &database)
            }),
            LogJob::ClaimEpoch(epoch) => {
                self.claimed = epoch;
                let stored = self.store_claimed_epoch();
                stored.map(|()| LogUpdate::EpochClaimed(epoch))
            }
            // A cluster's rights are leases, which the manager has ended by now.
            LogJob::Park => match log_writer::park(&self.log, is_settled, || ()) {
                Err(why @ ParkError::NotOwner) => Err(why.to_string()),
                Ok(()) | Err(ParkError::Write(_)) => {
                    self.has_ended = true;
                    Ok(LogUpdate::MarkSent)
                }
            },
            LogJob::TestWrite => qlog::maintenance::test_write(&self.log)
                .map(|()| LogUpdate::TestPassed)
                .map_err(|why| why.to_string()),
            LogJob::Close => {
                self.has_ended = true;
                return Vec::new();
            }
        };
        vec![result.unwrap_or_else(|why| self.end(why))]
    }

    /// Returns when [`Self::tend`] has work.
    pub fn due(&self) -> Instant {
        let erasure = self.plain.due().map(|due| self.writer.claimed_at() + due);
        erasure.map_or(self.writer.due(), |at| at.min(self.writer.due()))
    }

    /// Seals the log, reads it back and erases its plain copies, as far as those are due.
    pub fn tend(&mut self, clock: impl Fn() -> Instant) -> Vec<LogUpdate> {
        let is_hosted = self.writer.kind() == LogKind::Hosted;
        let mut updates = match self.writer.tend(&self.log, None, &clock) {
            Ok(None) => Vec::new(),
            // A hosted log is kept short, because each pass crosses the network.
            Ok(Some(Verdict::Intact)) if is_hosted && is_mostly_records(&self.log) => {
                vec![LogUpdate::Verified, LogUpdate::WantsCheckpoint]
            }
            Ok(Some(Verdict::Intact)) => vec![LogUpdate::Verified],
            Ok(Some(Verdict::Damaged(damage))) => {
                vec![LogUpdate::Damaged(self.damage.insert(damage).to_string())]
            }
            // The driver's next claim refuses a log that another term has claimed.
            Ok(Some(Verdict::Superseded(rival))) => return vec![self.end(rival.to_string())],
            Err(why) => return vec![self.end(why.to_string())],
        };
        let age = || clock().saturating_since(self.writer.claimed_at());
        let wanted = self.plain.step(&self.log, self.last, age);
        updates.extend(wanted.unwrap_or_else(|why| Some(self.end(why.to_string()))));
        updates
    }

    fn repair(&mut self, damage: &Damage, replica: &Database) -> Result<LogUpdate, String> {
        let lsn = self.lsn_of(replica.position())?;
        let state = self.plain.encode_checkpoint(&self.log, replica, self.last);
        let state = state.map_err(|why| why.to_string())?;
        let repaired = self.writer.repair(&self.log, damage, Some((lsn, &state)));
        repaired.map_err(|why| why.to_string())?;
        match &damage.part {
            Part::Object(name) if name == CLAIMED_EPOCH_OBJECT => self.store_claimed_epoch()?,
            // Another program has stored it, so this node does not know its contents.
            Part::Object(_) => return Ok(LogUpdate::Damaged(damage.to_string())),
            Part::Superblock
            | Part::Catalogue
            | Part::Checkpoint
            | Part::Frame(_)
            | Part::UnusedBlocks => {}
        }
        Ok(LogUpdate::Repaired(damage.to_string()))
    }

    fn store_claimed_epoch(&self) -> Result<(), String> {
        let stored = (self.log).put_object(CLAIMED_EPOCH_OBJECT, &self.claimed.0.to_be_bytes());
        stored.map_err(|why| why.to_string())
    }

    fn lsn_of(&mut self, position: Position) -> Result<Lsn, String> {
        let lsn = self.written.place_of(position);
        lsn.ok_or_else(|| format!("the log has no record at {position}"))
    }

    fn checkpoint(&mut self, upto: Position, database: &Database) -> Result<LogUpdate, String> {
        let lsn = self.lsn_of(upto)?;
        self.store_checkpoint(lsn, upto, database)
    }

    fn store_checkpoint(
        &mut self,
        lsn: Lsn,
        upto: Position,
        database: &Database,
    ) -> Result<LogUpdate, String> {
        let stored = (self.plain).store_checkpoint(&self.log, (database, lsn), self.last);
        stored.map_err(|why| why.to_string())?;
        Ok(LogUpdate::Checkpointed(upto))
    }

    /// Appends all records in one write.
    fn append(&mut self, records: &[Record], clock: impl Fn() -> Instant) -> Vec<LogUpdate> {
        let (mut last, mut full) = (None, None);
        for record in records {
            let transaction = record.transaction();
            if !self.written.may_append(transaction) {
                continue;
            }
            let bytes = self.plain.encode_record(&self.log, record, self.last);
            match bytes.and_then(|bytes| self.log.append(&bytes)) {
                Ok(ticket) => {
                    self.written.appended(transaction, ticket.lsn);
                    self.last = ticket.lsn;
                    last = Some((record.position(), ticket));
                }
                Err(WriteError::Full { .. }) => {
                    self.written.record_no_room_for(transaction);
                    full = Some(record.position());
                }
                Err(why) => return vec![self.end(why.to_string())],
            }
        }
        let mut events = Vec::new();
        if let Some((position, ticket)) = last {
            if let Err(why) = self.writer.commit(&self.log, ticket, clock) {
                return vec![self.end(why.to_string())];
            }
            events.push(LogUpdate::Durable(position));
        }
        if self.written.has_left() {
            self.has_ended = true;
        } else if let Some(first) = full {
            events.push(LogUpdate::Full(first));
        } else if self.log.position().wants_checkpoint {
            events.push(LogUpdate::WantsCheckpoint);
        }
        events
    }

    const fn end(&mut self, why: String) -> LogUpdate {
        self.has_ended = true;
        LogUpdate::Ended(why)
    }
}
