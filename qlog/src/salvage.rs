//! Copies the intact part of a damaged log into a new log. The damaged log is never written.
//!
//! The source is read twice, so that memory holds a checkpoint and one object, but no records. The
//! first pass finds out what is intact, before anything is written. The second copies that. A copy
//! is closed only if both have read the same, and only a closed copy can be activated.

use crate::claim::{Claim, Fencing, Owner};
use crate::error::{ClaimError, CreateError, OpenError, WriteError};
use crate::frame;
use crate::ids::{Epoch, Lsn};
use crate::inspect::{self, LoadedCatalogue};
use crate::layout::{Format, MAX_SEGMENTS};
use crate::log::{Log, Origin, Ticket, create_from, segments_to_keep_free};
use crate::recover::{
    Entry, LogContext, Replay, heads, open_any, replay_from_any_checkpoint, roots, state,
};
use crate::storage::{CheckedReads, Storage};
use crate::superblock::{Inactive, Superblock};
use crate::terms::{self, Term};
use crate::words::round_up;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The result of a salvage.
#[derive(Debug)]
pub struct Salvaged {
    /// The new log's format. Its ring is larger than requested if the records needed more space.
    pub format: Format,
    /// The last LSN that the checkpoint covers, or `None` if there was no readable checkpoint.
    pub checkpoint: Option<Lsn>,
    /// The number of records copied after the checkpoint.
    pub records: u64,
    /// The last record that was copied.
    pub last: Lsn,
    /// Named objects that were copied.
    pub objects: Vec<String>,
    /// Named objects that were not copied because they are damaged.
    pub lost_objects: Vec<String>,
    /// Whether salvage used an older catalogue because the newest catalogue is lost. If so, the
    /// copied objects may be out of date, and newer objects are missing.
    pub older_objects: bool,
    /// The error from opening the source log, or `None` if it was intact.
    pub damage: Option<OpenError>,
}

/// An error that prevented some or all of the intact data from being copied.
#[derive(Debug, thiserror::Error)]
pub enum SalvageError {
    /// Nothing can be read from the source log.
    #[error(transparent)]
    Source(OpenError),
    /// What was intact in the source log could not be read again, with this error or because an
    /// owner has replaced it. The new log is incomplete.
    #[error("the old log has changed or become unreadable while it was copied")]
    Reread(#[source] Option<OpenError>),
    /// The new log cannot be created.
    #[error("the new log: {0}")]
    Create(#[from] CreateError),
    /// The new log cannot be opened.
    #[error("the new log: {0}")]
    Open(OpenError),
    /// The new log cannot be claimed.
    #[error("the new log: {0}")]
    Claim(#[from] ClaimError),
    /// The new log cannot be written.
    #[error("the new log: {0}")]
    Write(#[from] WriteError),
}

/// What the first pass has found in the source log.
struct Source {
    superblock: Superblock,
    prefix: IntactPrefix,
    damage: Option<OpenError>,
    last_epoch: Epoch,
    terms: Vec<Term>,
    catalogue: Option<LoadedCatalogue>,
    lost_objects: BTreeSet<String>,
}

impl Source {
    fn survey(from: &CheckedReads<'_>) -> Result<Self, OpenError> {
        let guards = crate::Guards::ALL_ON;
        let superblock = roots::read_superblock_to_follow(from, guards, &mut Vec::new())?;
        let (prefix, damage) = read_intact_prefix(from, &superblock)?;
        let shared = LogContext::of(&superblock, guards);
        let catalogue = inspect::load_newest_catalogue(from).ok();
        let lost_objects = (catalogue.iter())
            .flat_map(LoadedCatalogue::objects)
            .filter(|(_, object)| state::read_object(from, &shared, object, "an object").is_err())
            .map(|(name, _)| name.clone())
            .collect();
        let last_epoch = last_epoch(from, &superblock);
        Ok(Self {
            prefix,
            damage,
            last_epoch,
            terms: terms::salvage_terms(from, &superblock, last_epoch),
            catalogue,
            lost_objects,
            superblock,
        })
    }

    /// Copies the intact objects, and returns their names.
    fn copy_objects<T: Storage>(
        &self,
        from: &dyn Storage,
        log: &Log<T>,
    ) -> Result<Vec<String>, SalvageError> {
        let shared = LogContext::of(&self.superblock, crate::Guards::ALL_ON);
        let objects = self.catalogue.iter().flat_map(LoadedCatalogue::objects);
        let mut copied = Vec::new();
        for (name, object) in objects.filter(|(name, _)| !self.lost_objects.contains(*name)) {
            let bytes = CheckedReads::run_checked_pass(from, |from| {
                state::read_object(from, &shared, object, "an object")
            });
            log.put_object(name, &bytes.map_err(|why| SalvageError::Reread(Some(why)))?)?;
            copied.push(name.clone());
        }
        Ok(copied)
    }

    /// Copies the intact records, and commits them.
    fn copy_records<T: Storage>(
        &self,
        from: &dyn Storage,
        log: &Log<T>,
    ) -> Result<(), SalvageError> {
        let mut copier = RecordCopier {
            log,
            expected: &self.prefix.records,
            copied: Records::default(),
            last: Ok(None),
        };
        let read = CheckedReads::run_checked_pass(from, |from| {
            if self.prefix.is_after_any_checkpoint {
                replay_from_any_checkpoint(from, &self.superblock, &mut copier).map(drop)
            } else {
                open_any(ReadOnlyStorage(from), &mut copier).map(drop)
            }
        });
        let last = copier.last?;
        // Damage behind the last intact record is known from the first pass.
        let has_failed_read = read.as_ref().is_err_and(OpenError::is_inconclusive);
        if has_failed_read || copier.copied != self.prefix.records {
            return Err(SalvageError::Reread(read.err()));
        }
        let committed = last.map_or(Ok(()), |last| log.commit(last));
        Ok(committed.map_err(WriteError::Poisoned)?)
    }
}

/// A summary of consecutive records.
#[derive(Default, PartialEq, Eq)]
struct Records {
    first: Option<Lsn>,
    count: u64,
    /// The space that they take in frames.
    bytes: u64,
    checksum: u32,
}

impl Records {
    fn add(&mut self, entry: Entry<'_>) {
        self.first.get_or_insert(entry.lsn);
        self.count += 1;
        self.bytes += frame::record_bytes(entry.bytes.len()) as u64;
        self.checksum = crc32c::crc32c_append(self.checksum, entry.bytes);
    }
}

/// The checkpoint and records that precede the damage.
#[derive(Default)]
struct IntactPrefix {
    checkpoint: Option<(Lsn, Vec<u8>)>,
    records: Records,
    /// Whether opening the log yields nothing, so that any intact checkpoint was taken.
    is_after_any_checkpoint: bool,
}

impl Replay for IntactPrefix {
    fn checkpoint(&mut self, upto: Lsn, state: &[u8]) {
        self.checkpoint = Some((upto, state.to_vec()));
    }

    fn record(&mut self, entry: Entry<'_>) {
        self.records.add(entry);
    }
}

/// Appends as many records to the new log as the first pass has found. An owner may have added more.
struct RecordCopier<'a, T: Storage> {
    log: &'a Log<T>,
    expected: &'a Records,
    copied: Records,
    /// The result of the last append.
    last: Result<Option<Ticket>, WriteError>,
}

impl<T: Storage> Replay for RecordCopier<'_, T> {
    fn checkpoint(&mut self, _upto: Lsn, _state: &[u8]) {}

    fn record(&mut self, entry: Entry<'_>) {
        if self.last.is_ok() && self.copied.count < self.expected.count {
            self.copied.add(entry);
            self.last = self.log.append(entry.bytes).map(Some);
        }
    }
}

/// Reads the log up to the first damage. Returns what is intact and the error that describes the
/// damage.
///
/// Opening may fail because both checkpoints are damaged, or because the older catalogue has an
/// outdated object. Salvage then uses the newest intact checkpoint. If there is none, nothing is
/// copied, because the records describe changes to a state that is lost.
fn read_intact_prefix<S: Storage>(
    from: &S,
    superblock: &Superblock,
) -> Result<(IntactPrefix, Option<OpenError>), OpenError> {
    let mut prefix = IntactPrefix::default();
    let damage = match open_any(ReadOnlyStorage(from), &mut prefix) {
        Ok(_whole) => return Ok((prefix, None)),
        Err(damage @ OpenError::Corrupt(_)) => damage,
        Err(error) => return Err(error),
    };
    if prefix.checkpoint.is_some() || prefix.records.first.is_some() {
        return Ok((prefix, Some(damage)));
    }
    prefix.is_after_any_checkpoint = true;
    match replay_from_any_checkpoint(from, superblock, &mut prefix) {
        Ok(true) => Ok((prefix, Some(damage))),
        // All records are lost, but the objects may have survived.
        Ok(false) if has_only_objects(from, superblock) => Ok((prefix, Some(damage))),
        // Without a checkpoint or a record there is nothing to continue from, not even an LSN.
        Ok(false) => Err(damage),
        // The records after the checkpoint are also damaged. This error shows where the intact
        // records end.
        Err(records @ OpenError::Corrupt(_)) => Ok((prefix, Some(records))),
        Err(error) => Err(error),
    }
}

/// Returns whether the log has objects but has never stored a checkpoint.
fn has_only_objects<S: Storage>(from: &S, superblock: &Superblock) -> bool {
    let shared = LogContext::of(superblock, crate::Guards::ALL_ON);
    state::load(from, &shared, superblock, &mut Vec::new())
        .is_ok_and(|found| found.state.is_none() && !found.catalogue.objects.is_empty())
}

/// Returns the highest epoch that may have had an owner. An epoch's segments may outlive its
/// superblocks.
fn last_epoch<S: Storage>(from: &S, superblock: &Superblock) -> Epoch {
    let heads = heads::read_heads(from, &LogContext::of(superblock, crate::Guards::ALL_ON));
    let begun = heads.iter().flatten().map(|head| head.epoch);
    begun.fold(Epoch(superblock.next_epoch().0 - 1), Epoch::max)
}

/// Copies the intact contents of `from` to a new log in `to`: the checkpoint, the records up to the
/// first damage, the named objects, and the history of its owners. LSNs are preserved. `progress`
/// receives the number of bytes of `to` formatted so far. The new log's epochs start above the
/// highest epoch in `from`, so that the old log can never appear newer.
///
/// The new log opens only after [`activate`](crate::activate), because `from` may still get an
/// owner.
///
/// The records may pack less densely in the new log. If they do not fit, the salvage restarts with
/// a larger ring than `format` has, at the cost of space for checkpoints.
///
/// # Errors
/// See [`SalvageError`].
pub fn salvage<S: Storage, T: Storage>(
    from: &S,
    to: T,
    format: Format,
    progress: &mut dyn FnMut(u64),
) -> Result<Salvaged, SalvageError> {
    salvage_as(from, to, format, Owner::default(), progress)
}

/// Like [`salvage`], but the epoch that writes the copy belongs to `copier`.
pub(crate) fn salvage_as<S: Storage, T: Storage>(
    from: &S,
    to: T,
    format: Format,
    copier: Owner,
    progress: &mut dyn FnMut(u64),
) -> Result<Salvaged, SalvageError> {
    let source =
        CheckedReads::run_checked_pass(from, Source::survey).map_err(SalvageError::Source)?;
    let to = Arc::new(to);
    let mut full = None;
    let bytes = source.prefix.records.bytes;
    for format in std::iter::successors(Some(format), larger_ring) {
        let for_records = u64::from(format.segments - segments_to_keep_free(format.segments));
        if full.is_some() && for_records * format.segment_bytes < bytes {
            continue;
        }
        match write_new_log(from, &source, &to, format, copier, progress) {
            Ok(written) => {
                let damage = source.damage;
                return Ok(Salvaged { damage, ..written });
            }
            Err(error @ SalvageError::Write(WriteError::Full { .. })) => {
                full.get_or_insert(error);
            }
            Err(error @ SalvageError::Reread(_)) => return Err(error),
            Err(error) => return Err(full.unwrap_or(error)),
        }
    }
    Err(full.expect("at least one attempt was made"))
}

/// Returns the next larger ring for the same region, or `None` if it leaves no space for chunks.
fn larger_ring(format: &Format) -> Option<Format> {
    let block = u64::from(format.block_bytes);
    let larger = if format.segments < MAX_SEGMENTS {
        format.with_ring(format.segments + 1, format.segment_bytes)
    } else {
        format.with_ring(
            MAX_SEGMENTS,
            round_up(format.segment_bytes * 9 / 8 + 1, block),
        )
    };
    larger.ok()
}

/// Writes a new log.
fn write_new_log<T: Storage>(
    from: &dyn Storage,
    source: &Source,
    to: &Arc<T>,
    format: Format,
    copier: Owner,
    progress: &mut dyn FnMut(u64),
) -> Result<Salvaged, SalvageError> {
    let prefix = &source.prefix;
    let checkpoint = prefix.checkpoint.as_ref().map(|(upto, _)| *upto);
    let first = prefix
        .records
        .first
        .unwrap_or(checkpoint.map_or(Lsn(1), Lsn::next));
    let guards = crate::Guards::ALL_ON;
    let origin = Origin {
        first,
        inactive: Some(Inactive::Copy),
        ..Origin::NEW
    };
    create_from(
        to,
        format,
        source.superblock.cluster.clone(),
        origin,
        guards,
        progress,
    )?;
    let mut new = open_any(Arc::clone(to), &mut ()).map_err(SalvageError::Open)?;
    terms::inherit(&mut new, source.terms.clone());
    let claim = Claim::new(copier, Fencing::Unfenced);
    let log = new.claim_epoch(claim, source.last_epoch.next())?;
    if let Some((_, state)) = &prefix.checkpoint {
        log.checkpoint_large(Lsn(first.0 - 1), state)?;
    }
    let objects = source.copy_objects(from, &log)?;
    source.copy_records(from, &log)?;
    log.close()?;
    let records = prefix.records.count;
    Ok(Salvaged {
        format,
        checkpoint,
        records,
        last: Lsn(first.0 - 1 + records),
        objects,
        lost_objects: source.lost_objects.iter().cloned().collect(),
        older_objects: (source.catalogue.as_ref())
            .is_some_and(LoadedCatalogue::objects_may_be_stale),
        damage: None,
    })
}

/// A borrowed, read-only storage.
struct ReadOnlyStorage<'a, S>(&'a S);

impl<S: Storage> Storage for ReadOnlyStorage<'_, S> {
    fn region_bytes(&self) -> u64 {
        self.0.region_bytes()
    }

    fn block_bytes(&self) -> u32 {
        self.0.block_bytes()
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> std::io::Result<()> {
        self.0.read_at(offset, buffer)
    }

    fn write_at(&self, _offset: u64, _bytes: &[u8]) -> std::io::Result<()> {
        Err(std::io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn flush(&self) -> std::io::Result<()> {
        Err(std::io::ErrorKind::ReadOnlyFilesystem.into())
    }
}
