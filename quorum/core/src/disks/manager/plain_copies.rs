//! Encrypts what is written to one log, and erases the plain copies that the log has from before.
//!
//! ```text
//!   a key is named ─► two checkpoints free all that is older ─► free blocks are zeroed ─► a mark
//! ```
//!
//! The mark is an object in the log, so a later owner begins again if it is missing.

use super::LogUpdate;
use crate::database::Database;
use crate::disks::encryption::{self, Keys, has_private_value, key_named_by, named_key};
use crate::update::Record;
use crate::views::is_private;
use qlog::maintenance::{begin_segment, erase_step, retains_records_upto};
use qlog::{Log, Lsn, Storage, WriteError};
use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

/// The name of the object which says that no block of the log has a plain private value.
const MARK: &str = "no-plain-copies";

/// The delay after a claim, which keeps this work out of a takeover, and between two requests for a
/// checkpoint.
const DELAY: Duration = Duration::from_secs(1);

/// The delay after a request for a record.
const RECORD_DELAY: Duration = Duration::from_secs(5);

/// The pause after a step, as a multiple of its duration.
const PAUSE_FACTOR: u32 = 4;

/// The keys of a node, which its threads share.
pub type SharedKeys = Arc<dyn Keys + Send + Sync>;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stage {
    /// Records up to this one, or a checkpoint, may have plain values.
    Plain(Lsn),
    /// Only free blocks from this offset on may have any.
    Erasing(u64),
    /// No block has any.
    Clean,
    /// No block has any, and the log has the mark.
    Marked,
}

#[derive(Debug)]
pub(super) struct PlainCopies {
    pub(super) keys: SharedKeys,
    /// The key that the log's last record names.
    named: Option<String>,
    stage: Stage,
    /// The log's last record when a checkpoint was last stored to free plain values.
    checkpointed: Option<Lsn>,
    /// When the next step is due, counted from the claim.
    due: Duration,
}

impl PlainCopies {
    /// Begins a term in `log`, which has `database` after the record `last`.
    pub(super) fn new<S: Storage>(
        log: &Log<S>,
        (database, last): (&Database, Lsn),
        keys: SharedKeys,
    ) -> Self {
        let stage = if log.object_names().iter().any(|name| name == MARK) {
            Stage::Marked
        } else if database.cluster().is_none() && last == Lsn(0) {
            // Formatting has zeroed the log.
            Stage::Clean
        } else {
            Stage::Plain(last)
        };
        Self {
            keys,
            named: named_key(database).map(str::to_owned),
            stage,
            checkpointed: None,
            due: DELAY,
        }
    }

    fn key(&self) -> Option<&str> {
        self.named.as_deref().filter(|id| self.keys.has(id))
    }

    /// Returns the bytes to append for `record`, which follows the record `last`.
    pub(super) fn encode_record<'a, S: Storage>(
        &mut self,
        log: &Log<S>,
        record: &'a Record,
        last: Lsn,
    ) -> Result<Cow<'a, [u8]>, WriteError> {
        if let Some(id) = key_named_by(record.transaction()) {
            self.named = Some(id.to_owned());
            if let Stage::Plain(_) = self.stage {
                log.commit(qlog::Ticket { lsn: last })?;
                begin_segment(log);
            }
        }
        if has_private_value(record.transaction()) {
            if let Some(id) = self.key() {
                return Ok(encryption::encrypt_record(record, id, &*self.keys).into());
            }
            self.note_plain(log, last.next())?;
        }
        Ok(record.bytes().into())
    }

    /// Returns the bytes to store as a checkpoint of `database`. `last` is the log's last record.
    pub(super) fn encode_checkpoint<S: Storage>(
        &mut self,
        log: &Log<S>,
        database: &Database,
        last: Lsn,
    ) -> Result<Vec<u8>, WriteError> {
        let stored = encryption::encrypt(database, &*self.keys);
        if matches!(stored, Cow::Borrowed(_)) && database.below("").any(|(key, _)| is_private(key))
        {
            self.note_plain(log, last)?;
        }
        Ok(stored.to_bytes())
    }

    /// Follows a checkpoint that has replaced the log's contents with `database`.
    pub(super) fn on_replaced(&mut self, database: &Database) {
        self.named = named_key(database).map(str::to_owned);
    }

    fn note_plain<S: Storage>(&mut self, log: &Log<S>, upto: Lsn) -> Result<(), WriteError> {
        if self.stage == Stage::Marked {
            log.remove_object(MARK)?;
        }
        (self.stage, self.checkpointed) = (Stage::Plain(upto), None);
        Ok(())
    }

    /// Stores a checkpoint of `database`, which covers the records up to `upto`.
    pub(super) fn store_checkpoint<S: Storage>(
        &mut self,
        log: &Log<S>,
        (database, upto): (&Database, Lsn),
        last: Lsn,
    ) -> Result<(), WriteError> {
        let bytes = self.encode_checkpoint(log, database, last)?;
        log.checkpoint_large(upto, &bytes)?;
        let is_encrypted = named_key(database).is_some_and(|id| self.keys.has(id));
        if let (Stage::Plain(plain), true) = (self.stage, is_encrypted) {
            // A log also keeps the checkpoint before the newest, and the records after that.
            log.checkpoint_large(upto, &bytes)?;
            self.checkpointed = Some(upto);
            if !retains_records_upto(log, plain) {
                self.stage = Stage::Erasing(0);
            }
        }
        Ok(())
    }

    /// Returns when [`Self::step`] has work, counted from the claim.
    pub(super) fn due(&self) -> Option<Duration> {
        (self.stage != Stage::Marked && self.key().is_some()).then_some(self.due)
    }

    /// Does the next piece of work, if one is due. Returns what that needs from the owner.
    pub(super) fn step<S: Storage>(
        &mut self,
        log: &Log<S>,
        last: Lsn,
        clock: impl Fn() -> Duration,
    ) -> Result<Option<LogUpdate>, WriteError> {
        let Some(began) = self
            .due()
            .and_then(|due| Some(clock()).filter(|at| *at >= due))
        else {
            return Ok(None);
        };
        self.stage = match self.stage {
            Stage::Plain(_) if self.checkpointed == Some(last) => {
                begin_segment(log);
                self.due = began + RECORD_DELAY;
                return Ok(Some(LogUpdate::WantsRecord));
            }
            Stage::Plain(_) => {
                self.due = began + DELAY;
                return Ok(Some(LogUpdate::WantsCheckpoint));
            }
            Stage::Erasing(from) => erase_step(log, from)?.map_or(Stage::Clean, Stage::Erasing),
            Stage::Clean | Stage::Marked => log.put_object(MARK, &[]).map(|()| Stage::Marked)?,
        };
        let now = clock();
        self.due = now + now.saturating_sub(began) * PAUSE_FACTOR;
        Ok(None)
    }
}
