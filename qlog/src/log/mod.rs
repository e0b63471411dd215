//! The writable log. Many threads can append at once, but only one commit write is in flight at a
//! time. Checkpoints run concurrently with appends.
//!
//! ```text
//! append ─┐                        leader: seals the batch, writes, flushes, acknowledges
//! append ─┼─► open batch ─► commit ┤
//! append ─┘                        followers: wait for the leader's batch, or lead the next
//! ```
//!
//! Invariants:
//! * Only one frame is in flight at a time, and the next is sealed only after it has been flushed.
//! * An admitted append always fits: a full log is reported before anything is written.
//! * The first failed write or flush poisons the handle. Nothing is retried, and every waiter gets
//!   the error.
//! * Ownership is proved before each write, and again before the write is acknowledged.

pub(crate) mod activate;
mod batching;
pub(crate) mod begin;
mod commit;
mod create;
pub(crate) mod erase;
pub(crate) mod followers;
mod place;
pub(crate) mod repair;
mod space;
mod store;
mod superblocks;
pub(crate) mod test_write;
pub(crate) mod verify;
mod waiters;

pub(crate) use create::{Origin, create_from};
pub use create::{create, create_with, recreate};
pub(crate) use place::segments_to_keep_free;

use crate::buffer::Aligned;
use crate::catalogue::Catalogue;
use crate::claim::{Fencing, Owner};
use crate::error::{Poisoned, WriteError};
use crate::frame;
use crate::ids::{Epoch, Lsn};
use crate::layout::{Layout, RingSet};
use crate::recover::LogContext;
use crate::storage::Storage;
use crate::superblock::{Extent, Parked, Superblock};
use crate::terms::{End, end_term};
use batching::BatchPolicy;
use place::Tail;
use std::collections::BTreeSet;
use std::num::NonZeroU8;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use waiters::Waiters;

/// Polling interval while a superblock replacement waits for the in-flight frame to complete.
const FRAME_POLL_INTERVAL: Duration = Duration::from_millis(1);

/// A writable handle that owns the log's latest epoch. See the module documentation.
pub struct Log<S> {
    storage: S,
    shared: LogContext,
    fencing: Fencing,
    epoch: Epoch,
    owner: Owner,
    incarnation: u64,
    /// Segments that the previous owner may still be writing to.
    avoid: RingSet,
    state: Mutex<State>,
    waiters: Waiters,
    /// The superblock and catalogue on the medium. The lock is held while they are replaced.
    roots: Mutex<Roots>,
    /// The superblock that was written to claim this epoch. `None` once it has been read back.
    unverified_claim: Mutex<Option<Superblock>>,
}

/// The state shared by appenders and committers.
struct State {
    /// The encoded records of the open batch.
    body: Vec<u8>,
    records: u16,
    /// The LSN of the next append.
    next: Lsn,
    /// The first LSN that is not yet acknowledged.
    durable: Lsn,
    /// The end of the log, including any frame in flight.
    tail: Tail,
    /// The segments that hold retained records. The current segment is last.
    extents: Vec<Extent>,
    /// Whether the next frame should start a new segment if a free segment exists. This allows the
    /// current segment to be freed.
    roll: bool,
    /// Whether a seal frame has been requested.
    seal: bool,
    /// Whether the last frame has records.
    unsealed: bool,
    /// The state needed to write a frame. `None` while a leader thread is using it.
    writer: Option<Box<Writer>>,
    batching: BatchPolicy,
    /// The number of the open batch.
    batch: u64,
    /// The chunks in which damage was found. They are used only if no others are free.
    bad_chunks: BTreeSet<u32>,
    closed: bool,
    poisoned: Option<Poisoned>,
}

/// The buffers and chain state that the leader uses to write a frame.
struct Writer {
    /// The last frame's chain sum.
    sum: u32,
    /// The partial block, up to the tail's end.
    image: Vec<u8>,
    out: Aligned,
    spare_body: Vec<u8>,
}

struct Roots {
    superblock: Superblock,
    catalogue: Catalogue,
    /// What the superblock that closes or parks the log will say about the end of the term.
    term_end: Option<End>,
    /// The node that the superblock which parks the log will name.
    successor: Option<NonZeroU8>,
}

/// Makes the closing or parking of `log` record how its term has ended.
pub fn record_end<S: Storage>(log: &Log<S>, end: End) {
    log.lock_roots().term_end = Some(end);
}

/// Makes the parking of `log` name the only node that should take it over at once, if any.
pub fn record_successor<S: Storage>(log: &Log<S>, node: Option<u8>) {
    log.lock_roots().successor = node.and_then(NonZeroU8::new);
}

/// An append that may not be durable yet.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[must_use = "a record is durable after `commit`"]
pub struct Ticket {
    /// The record's LSN.
    pub lsn: Lsn,
}

/// A log's current position and free space.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Position {
    /// The LSN of the next append.
    pub next: Lsn,
    /// The first LSN that is not yet durable.
    pub durable: Lsn,
    /// The ring space available for frames before the next checkpoint, in bytes. If a record does
    /// not fit in the rest of a segment, the rest of that segment stays unused.
    pub free_bytes: u64,
    /// Whether a checkpoint is due: less than half a segment is free, or records occupy the space
    /// reserved for the next owner.
    pub wants_checkpoint: bool,
}

impl<S: Storage> Log<S> {
    /// Appends a record to the open batch. The record is durable once [`Self::commit`] returns.
    ///
    /// # Errors
    /// Returns a [`WriteError`], in which case no part of the record is ever written.
    pub fn append(&self, record: &[u8]) -> Result<Ticket, WriteError> {
        let (_state, lsn) = self.append_locked(record)?;
        Ok(Ticket { lsn })
    }

    fn append_locked(&self, record: &[u8]) -> Result<(MutexGuard<'_, State>, Lsn), WriteError> {
        let max = self.layout().max_record_bytes();
        if record.len() > max as usize {
            return Err(WriteError::TooLarge {
                what: "a record",
                bytes: record.len() as u64,
                max: u64::from(max),
            });
        }
        let mut state = self.lock();
        loop {
            self.check_usable(&state)?;
            if self.batch_accepts(&state, record.len()) {
                break;
            }
            if state.records == 0 {
                let needed = frame::frame_bytes(frame::record_bytes(record.len()));
                return Err(WriteError::Full { needed });
            }
            // The record does not fit in the open batch, so commit that batch first.
            let last = Lsn(state.next.0 - 1);
            self.commit_locked(state, last)?;
            state = self.lock();
        }
        frame::push_record(&mut state.body, record);
        state.records += 1;
        let lsn = state.next;
        state.next = lsn.next();
        Ok((state, lsn))
    }

    /// Waits until this record, and therefore every earlier one, is durable.
    ///
    /// # Errors
    /// Fails if the handle is poisoned. [`Poisoned`] lists the records that may or may not be
    /// durable.
    pub fn commit(&self, ticket: Ticket) -> Result<(), Poisoned> {
        self.commit_locked(self.lock(), ticket.lsn)
    }

    /// Appends a record and waits until it is durable.
    ///
    /// # Errors
    /// Returns any error from `append` or `commit`.
    pub fn append_durable(&self, record: &[u8]) -> Result<Lsn, WriteError> {
        let (state, lsn) = self.append_locked(record)?;
        self.commit_locked(state, lsn)?;
        Ok(lsn)
    }

    /// Writes an empty frame (a seal) after the last record, unless there already is one or the
    /// segment has no room. The seal proves that the record was flushed, so later damage to it
    /// cannot be mistaken for a torn write. Call this when the log has been idle for a while (50
    /// ms).
    ///
    /// # Errors
    /// See [`WriteError`].
    pub fn seal(&self) -> Result<(), WriteError> {
        let mut state = self.lock();
        self.check_usable(&state)?;
        if state.records > 0 || state.writer.is_none() {
            return Ok(()); // A pending frame will follow the last one anyway.
        }
        if state.unsealed && self.seal_fits(&state) {
            state.seal = true;
            self.write_batch_as_leader(state)?;
        }
        Ok(())
    }

    /// Returns the log's current position.
    pub fn position(&self) -> Position {
        let state = self.lock();
        Position {
            next: state.next,
            durable: state.durable,
            free_bytes: self.free_bytes(&state),
            wants_checkpoint: self.wants_checkpoint(&state),
        }
    }

    /// Returns this handle's epoch.
    #[must_use]
    pub const fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// Returns the owner that claimed the epoch.
    #[must_use]
    pub const fn owner(&self) -> Owner {
        self.owner
    }

    /// Returns the random number that was chosen when this handle claimed the log.
    #[must_use]
    pub const fn incarnation(&self) -> u64 {
        self.incarnation
    }

    /// Returns the region's layout.
    #[must_use]
    pub const fn layout(&self) -> &Layout {
        &self.shared.layout
    }

    /// Returns the error that poisoned the handle, if any.
    #[must_use]
    pub fn poisoned(&self) -> Option<Poisoned> {
        self.lock().poisoned.clone()
    }

    /// Commits all records and marks the log as cleanly closed. The handle accepts no further
    /// writes.
    ///
    /// # Errors
    /// See [`WriteError`].
    pub fn close(&self) -> Result<(), WriteError> {
        self.close_or_park(false).map(|_superblock| ())
    }

    /// Hands the log over. Like [`Self::close`], but also records that the next owner may preempt
    /// this owner without waiting.
    ///
    /// # Errors
    /// Returns a [`WriteError`]. Even then the handle accepts no further writes, because the mark
    /// may have reached the medium.
    pub fn park(&self) -> Result<Parked, WriteError> {
        if let Fencing::Proved(proof) = &self.fencing {
            proof.before_park().map_err(|why| self.fail(why, true))?;
        }
        let superblock = self.close_or_park(true)?;
        Ok(superblock
            .parked()
            .expect("the superblock was just marked as parked"))
    }

    fn close_or_park(&self, parked: bool) -> Result<Superblock, WriteError> {
        let mut state = self.lock();
        self.check_usable(&state)?;
        state.closed = true;
        let last = Lsn(state.next.0 - 1);
        self.commit_locked(state, last)?;
        // Wait for any seal frame that is still in flight, since committers do not wait for seal
        // frames. No other frame can follow the seal.
        let state = self.lock_when(|state| state.writer.is_some())?;
        let extent = self.current_extent(&state);
        drop(state);
        let mut roots = self.lock_roots();
        // The previous holder of the `roots` lock may have poisoned the handle. Do not reread the
        // superblock here, because a hand-over must mark the log as parked without reading first.
        // Skipping the read is safe: if this owner has been deposed, its superblock is ignored.
        if let Some(poisoned) = &self.lock().poisoned {
            return Err(poisoned.clone().into());
        }
        let mut superblock = roots.superblock.clone();
        superblock.clean = Some(extent);
        superblock.parked = parked;
        superblock.successor = roots.successor.filter(|_| parked);
        superblock.freed = RingSet::default();
        if let Some(end) = roots.term_end {
            end_term(&mut superblock, end);
        }
        self.replace_superblock(&mut roots, superblock)?;
        Ok(roots.superblock.clone())
    }

    fn check_usable(&self, state: &State) -> Result<(), WriteError> {
        if let Some(poisoned) = &state.poisoned {
            return Err(poisoned.clone().into());
        }
        if state.closed {
            Err(WriteError::Closed)
        } else {
            Ok(())
        }
    }

    /// Poisons the handle permanently. The first cause is kept.
    fn poison(&self, state: &mut State, cause: String, fenced: bool) -> Poisoned {
        let indeterminate = state.durable..if state.writer.is_none() {
            self.in_flight_end(state)
        } else {
            state.durable
        };
        let poisoned = state
            .poisoned
            .get_or_insert(Poisoned {
                indeterminate,
                cause,
                fenced,
            })
            .clone();
        self.waiters.fail_all_waits(&poisoned);
        poisoned
    }

    /// Returns the LSN after the frame in flight, which is the first LSN of the open batch.
    fn in_flight_end(&self, state: &State) -> Lsn {
        Lsn(state.next.0 - u64::from(state.records))
    }

    /// Locks the state. Code that holds this lock panics only on a broken invariant, after which
    /// nothing is trusted.
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Locks the state once `ready` holds, polling while the frame in flight completes.
    fn lock_when(&self, ready: impl Fn(&State) -> bool) -> Result<MutexGuard<'_, State>, Poisoned> {
        loop {
            let state = self.lock();
            if let Some(poisoned) = &state.poisoned {
                return Err(poisoned.clone());
            }
            if ready(&state) {
                return Ok(state);
            }
            drop(state);
            std::thread::sleep(FRAME_POLL_INTERVAL);
        }
    }

    fn lock_roots(&self) -> MutexGuard<'_, Roots> {
        self.roots.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<S> std::fmt::Debug for Log<S> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Log {} epoch {}", self.shared.id, self.epoch)
    }
}
