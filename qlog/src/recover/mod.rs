//! Recovery: finds a region's newest superblock, its checkpoint and every later record, or reports
//! why it cannot.
//!
//! ```text
//! superblocks ─roots─► newest ─state─► checkpoint ─chain─► segments in order ─tail─► end
//! ```
//!
//! This module never writes. Data passed to a [`Replay`] is valid only once [`open`] has returned
//! successfully.
//!
//! Invariants:
//! * The replayed records follow the checkpoint without a gap, up to the last one that may have
//!   been acknowledged.
//! * A missing record that was certainly acknowledged causes an error, never a shorter log.
//! * Only a medium error counts as an unreadable block. Any other failed read makes the whole
//!   attempt inconclusive.
//! * Damage that the checkpoint covers, or a single flipped bit, is only a [`Note`].

mod chain;
mod checkpoint_cache;
pub(crate) mod cursor;
pub(crate) mod follow;
pub(crate) mod heads;
pub(crate) mod mark_watch;
mod outline;
mod prefetch;
mod read_ahead;
pub(crate) mod reader;
pub(crate) mod roots;
pub(crate) mod state;
pub(crate) mod survey;
mod tail;
mod window;

pub use checkpoint_cache::prefetch_checkpoint;
pub(crate) use window::WindowBuffers;

use crate::catalogue::Catalogue;
use crate::claim::Owner;
use crate::error::OpenError;
use crate::guards::Guard;
use crate::guards::Guards;
use crate::ids::{Epoch, Generation, LogId, Lsn};
use crate::layout::Layout;
use crate::storage::{CheckedReads, Storage};
use crate::sum::Seed;
use crate::superblock::{Cluster, Extent, Inactive, Parked, Superblock};
use prefetch::PrefetchedRanges;
use std::fmt;
use std::panic::resume_unwind;

/// Minimum segment size for reading the heads on a separate thread. For smaller segments, the reads
/// take no longer than spawning the thread.
const PARALLEL_SEGMENT_BYTES_MIN: u64 = 256 << 10;

/// One record.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Entry<'a> {
    /// The record's LSN.
    pub lsn: Lsn,
    /// The epoch that wrote it.
    pub epoch: Epoch,
    /// The record's payload.
    pub bytes: &'a [u8],
}

/// Receives the contents of a log in order.
pub trait Replay {
    /// Receives the newest intact checkpoint, which covers all records up to and including `upto`.
    /// Called first, if there is a checkpoint.
    fn checkpoint(&mut self, upto: Lsn, state: &[u8]);

    /// Receives a record that follows the checkpoint.
    fn record(&mut self, entry: Entry<'_>);
}

/// Discards everything.
impl Replay for () {
    fn checkpoint(&mut self, _upto: Lsn, _state: &[u8]) {}
    fn record(&mut self, _entry: Entry<'_>) {}
}

/// A problem found during recovery that lost no data, but that an operator should know about.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Note {
    /// The log accepts no owner. Only an inspection opens such a log.
    Inactive(Inactive),
    /// A superblock copy is damaged or unreadable, so another one was used.
    SuperblockCopy {
        /// The byte offset in the region.
        offset: u64,
    },
    /// The newest checkpoint or its catalogue is damaged, so recovery used the previous checkpoint.
    OlderCheckpoint {
        /// The damaged structure.
        what: &'static str,
    },
    /// A segment's head is damaged, but its frames passed verification without it.
    SegmentHead {
        /// The byte offset in the region.
        offset: u64,
    },
    /// A flipped bit was repaired in the replayed data, but not on the medium.
    FlippedBit {
        /// The frame's byte offset in the region.
        offset: u64,
    },
    /// Some records are damaged, but the checkpoint covers them.
    CoveredDamage {
        /// The byte offset in the region.
        offset: u64,
        /// The first record after the damage.
        resumed_at: Lsn,
    },
    /// The last write was torn before it was acknowledged.
    TornTail {
        /// The byte offset in the region.
        offset: u64,
        /// The first incomplete record.
        lsn: Lsn,
    },
    /// Some blocks are unreadable. At most, they held data from a write that was still in flight.
    UnreadableTail {
        /// The byte offset in the region.
        offset: u64,
    },
}

impl fmt::Display for Note {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Inactive(why) => why.fmt(f),
            Self::SuperblockCopy { offset } => {
                write!(
                    f,
                    "the superblock copy at byte {offset} is damaged; another copy was used"
                )
            }
            Self::OlderCheckpoint { what } => {
                write!(
                    f,
                    "{what} is damaged; recovered from the previous checkpoint and the log after it"
                )
            }
            Self::SegmentHead { offset } => {
                write!(
                    f,
                    "the head of the segment at byte {offset} is damaged; its frames are intact"
                )
            }
            Self::FlippedBit { offset } => {
                write!(f, "corrected a flipped bit in the frame at byte {offset}")
            }
            Self::CoveredDamage { offset, resumed_at } => write!(
                f,
                "damage at byte {offset}, before LSN {resumed_at}: the checkpoint already includes the affected records"
            ),
            Self::TornTail { offset, lsn } => write!(
                f,
                "the last write (LSN {lsn} at byte {offset}) is incomplete; it had not been acknowledged"
            ),
            Self::UnreadableTail { offset } => {
                write!(
                    f,
                    "the last write, at byte {offset}, cannot be read; it had not been acknowledged"
                )
            }
        }
    }
}

/// The context shared by all operations on one log: its layout, id and enabled guards.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LogContext {
    pub(crate) layout: Layout,
    pub(crate) id: LogId,
    pub(crate) guards: Guards,
}

impl LogContext {
    pub(crate) fn of(superblock: &Superblock, guards: Guards) -> Self {
        let layout = superblock.format.layout();
        Self {
            layout: layout.expect("the layout was validated during parsing"),
            id: superblock.id,
            guards,
        }
    }

    /// Returns the checksum seed for this generation and region offset.
    pub(crate) fn seed(&self, generation: Generation, offset: u64) -> Seed {
        let on = |guard| self.guards.on(guard);
        Seed {
            log: if on(Guard::SeedOfLog) {
                self.id
            } else {
                LogId::default()
            },
            generation: if on(Guard::SeedOfLap) {
                generation
            } else {
                Generation(0)
            },
            offset: if on(Guard::SeedOfPlace) { offset } else { 0 },
        }
    }

    /// Returns the checksum seed for catalogues and chunks, which have no segment generation.
    pub(crate) fn object_seed(&self, offset: u64) -> Seed {
        self.seed(Generation(0), offset)
    }
}

/// A recovered, read-only log, which can be claimed for writing.
#[derive(Debug)]
pub struct Recovered<S> {
    pub(crate) storage: S,
    pub(crate) shared: LogContext,
    pub(crate) superblock: Superblock,
    pub(crate) catalogue: Catalogue,
    /// Whether the newer of the superblock's two catalogues was used.
    pub(crate) used_newest_catalogue: bool,
    /// The segments that hold records, in order. The last owner was using these segments and
    /// `last`.
    pub(crate) extents: Vec<Extent>,
    /// The most recently written segment of the last epoch.
    pub(crate) last: Generation,
    /// The highest generation found.
    pub(crate) highest: Generation,
    pub(crate) next: Lsn,
    pub(crate) checkpoint: Lsn,
    /// Whether the last record or the last claim may be only in the disk's cache.
    pub(crate) is_last_unproved: bool,
    pub(crate) notes: Vec<Note>,
    /// What a claim stores in place of a damaged log's contents.
    pub(crate) replacement: Option<survey::Replacement>,
    /// Whether the claim serves to replace the label.
    pub(crate) is_relabelled: bool,
}

/// A summary of the newest superblock: the last owner, and whether that owner handed the log over.
/// It is available without reading the log's records.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Root {
    /// The log's own id.
    pub id: LogId,
    /// The log's label.
    pub cluster: Cluster,
    /// The last epoch that was claimed.
    pub epoch: Epoch,
    /// The owner of that epoch.
    pub owner: Owner,
    /// The random number that the owner chose when it claimed the log.
    pub incarnation: u64,
    /// The hand-over record, if the last owner handed the log over.
    pub parked: Option<Parked>,
}

/// Reads the newest superblock. If two owners claimed the same epoch, also checks which of them
/// went on to write.
///
/// # Errors
/// Returns an [`OpenError`], but never for damage outside the superblocks.
pub fn peek<S: Storage>(storage: &S) -> Result<Root, OpenError> {
    match peek_any(storage)? {
        (root, None) => Ok(root),
        (_, Some(why)) => Err(OpenError::Inactive(why)),
    }
}

/// Like [`peek`], but also for a log that accepts no owner. Returns the reason for that too.
///
/// # Errors
/// See [`peek`].
pub fn peek_any<S: Storage>(storage: &S) -> Result<(Root, Option<Inactive>), OpenError> {
    let superblock = CheckedReads::run_checked_pass(storage, |storage| {
        roots::read_newest_superblock(storage, Guards::ALL_ON, &mut Vec::new())
    })?;
    let root = Root {
        id: superblock.id,
        epoch: superblock.epoch,
        owner: superblock.owner,
        incarnation: superblock.incarnation,
        parked: superblock.parked(),
        cluster: superblock.cluster,
    };
    Ok((root, superblock.inactive))
}

/// Reads a log and passes its contents to `replay`. Writes nothing.
///
/// # Errors
/// Returns an [`OpenError`], in which case everything passed to `replay` must be discarded.
pub fn open<S: Storage>(storage: S, replay: &mut dyn Replay) -> Result<Recovered<S>, OpenError> {
    open_with(storage, replay, Guards::ALL_ON)
}

/// Like [`open`], but with selected guards (safety checks) disabled. Tests use this to show that
/// each guard is needed.
///
/// # Errors
/// See [`OpenError`].
#[doc(hidden)]
pub fn open_with<S: Storage>(
    storage: S,
    replay: &mut dyn Replay,
    guards: Guards,
) -> Result<Recovered<S>, OpenError> {
    let found =
        CheckedReads::run_checked_pass(&storage, |storage| read_checked(storage, replay, guards))?;
    found.superblock.check_active()?;
    Ok(found.with_storage(storage))
}

/// Like [`open`], but also for a log that accepts no owner.
pub(crate) fn open_any<S: Storage>(
    storage: S,
    replay: &mut dyn Replay,
) -> Result<Recovered<S>, OpenError> {
    let mut found = CheckedReads::run_checked_pass(&storage, |storage| {
        read_checked(storage, replay, Guards::ALL_ON)
    })?;
    found
        .notes
        .extend(found.superblock.inactive.map(Note::Inactive));
    Ok(found.with_storage(storage))
}

fn read_checked(
    storage: &CheckedReads<'_>,
    replay: &mut dyn Replay,
    guards: Guards,
) -> Result<Recovered<()>, OpenError> {
    let mut notes = Vec::new();
    let superblock = roots::read_superblock_to_follow(storage, guards, &mut notes)?;
    let shared = LogContext::of(&superblock, guards);
    let read_heads = || {
        let mut prefetched = PrefetchedRanges::default();
        heads::prefetch_last_epoch(storage, &shared, &superblock, &mut prefetched);
        let heads = heads::read_heads(&prefetched.overlay(storage), &shared);
        (heads, prefetched)
    };
    let (found, (heads, prefetched)) = std::thread::scope(|scope| {
        // Read the segment heads and the checkpoint concurrently, if both reads take long enough to
        // justify a thread.
        let is_worth_it = superblock.catalogues[0].is_some()
            && shared.layout.format().segment_bytes >= PARALLEL_SEGMENT_BYTES_MIN;
        let heads_thread = is_worth_it.then(|| {
            let builder = std::thread::Builder::new().name("qlog-read-heads".into());
            builder.spawn_scoped(scope, read_heads).ok()
        });
        let found = checkpoint_cache::load(storage, &shared, &superblock, &mut notes)?;
        if let Some((upto, bytes)) = &found.state {
            replay.checkpoint(*upto, bytes);
        }
        let heads = match heads_thread.flatten() {
            Some(heads_thread) => heads_thread.join().unwrap_or_else(|why| resume_unwind(why)),
            None => read_heads(),
        };
        Ok::<_, OpenError>((found, heads))
    })?;
    let (checkpoint, spare) = found.state.unwrap_or_default();
    let chain = chain::walk(
        &prefetched.overlay(storage),
        &shared,
        &superblock,
        checkpoint,
        replay,
        &mut notes,
        heads,
        spare,
    )?;
    Ok(Recovered {
        storage: (),
        shared,
        superblock,
        catalogue: found.catalogue,
        used_newest_catalogue: found.newest,
        extents: chain.extents,
        last: chain.last,
        highest: chain.highest,
        next: Lsn(chain.next.0.max(checkpoint.0 + 1)),
        checkpoint,
        is_last_unproved: chain.is_last_unproved,
        notes,
        replacement: None,
        is_relabelled: false,
    })
}

/// Replays the log from the newest intact checkpoint. Salvage uses this after [`open`] has rejected
/// a checkpoint. Returns `false` if no checkpoint is intact.
///
/// # Errors
/// Returns an [`OpenError`], but the data passed to `replay` before the damage remains valid.
pub(crate) fn replay_from_any_checkpoint<S: Storage>(
    storage: &S,
    superblock: &Superblock,
    replay: &mut dyn Replay,
) -> Result<bool, OpenError> {
    let shared = LogContext::of(superblock, Guards::ALL_ON);
    let Some((upto, bytes)) = state::newest_intact_checkpoint(storage, &shared, superblock) else {
        return Ok(false);
    };
    replay.checkpoint(upto, &bytes);
    let heads = heads::read_heads(storage, &shared);
    chain::walk(
        storage,
        &shared,
        superblock,
        upto,
        replay,
        &mut Vec::new(),
        heads,
        bytes,
    )?;
    Ok(true)
}

impl<S> Recovered<S> {
    /// Returns the LSN of the next append.
    #[must_use]
    pub const fn next_lsn(&self) -> Lsn {
        self.next
    }

    /// Returns the last LSN that the checkpoint covers, or 0 without a checkpoint.
    #[must_use]
    pub const fn checkpoint_lsn(&self) -> Lsn {
        self.checkpoint
    }

    /// Returns the last claimed epoch.
    #[must_use]
    pub const fn epoch(&self) -> Epoch {
        self.superblock.epoch
    }

    /// Returns the owner of the last epoch.
    #[must_use]
    pub const fn owner(&self) -> Owner {
        self.superblock.owner
    }

    /// Returns the log's id.
    #[must_use]
    pub const fn id(&self) -> LogId {
        self.superblock.id
    }

    /// Returns the cluster information stored at creation.
    #[must_use]
    pub const fn cluster(&self) -> &Cluster {
        &self.superblock.cluster
    }

    /// Returns the hand-over record, if the last owner handed the log over.
    #[must_use]
    pub fn parked(&self) -> Option<Parked> {
        self.superblock.parked()
    }

    /// Returns whether the last owner closed the log or handed it over.
    #[must_use]
    pub const fn is_clean(&self) -> bool {
        self.superblock.clean.is_some()
    }

    /// Returns the harmless findings of recovery.
    #[must_use]
    pub fn notes(&self) -> &[Note] {
        &self.notes
    }

    /// Returns the region's layout.
    #[must_use]
    pub const fn layout(&self) -> &Layout {
        &self.shared.layout
    }

    /// Returns the names of the stored objects.
    pub fn object_names(&self) -> impl Iterator<Item = &str> {
        self.catalogue.objects.keys().map(String::as_str)
    }
}

impl Recovered<()> {
    fn with_storage<S>(self, storage: S) -> Recovered<S> {
        Recovered {
            storage,
            shared: self.shared,
            superblock: self.superblock,
            catalogue: self.catalogue,
            used_newest_catalogue: self.used_newest_catalogue,
            extents: self.extents,
            last: self.last,
            highest: self.highest,
            next: self.next,
            checkpoint: self.checkpoint,
            is_last_unproved: self.is_last_unproved,
            notes: self.notes,
            replacement: self.replacement,
            is_relabelled: self.is_relabelled,
        }
    }
}

impl<S: Storage> Recovered<S> {
    /// Reads a named object, or returns `None` if it does not exist.
    ///
    /// # Errors
    /// Fails if the object is damaged or unreadable.
    pub fn object(&self, name: &str) -> Result<Option<Vec<u8>>, OpenError> {
        let object = self.catalogue.objects.get(name);
        let read = |object| {
            CheckedReads::run_checked_pass(&self.storage, |storage| {
                state::read_object(storage, &self.shared, object, "an object")
            })
        };
        let bytes = object.map(read).transpose()?;
        Ok(bytes.map(|bytes| bytes.to_vec()))
    }
}
