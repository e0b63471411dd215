//! Stores checkpoints and named objects. Each is written to free chunks and read back before
//! anything refers to it. See `FORMAT.md`, "Checkpoint".
//!
//! ```text
//! chunks ─flush─ read back ─► catalogue ─flush─ read back ─► superblock ─flush─► done
//! ```
//!
//! Appends continue while a checkpoint is stored. The old catalogue, its chunks and its segments
//! stay untouched until the new superblock is durable. After that, the catalogue, chunks and
//! segments that preceded the old ones are free.

use super::{Log, Roots, State};
use crate::buffer::Aligned;
use crate::catalogue::{Catalogue, Chunk, NAME_BYTES_MAX, Object};
use crate::error::{OpenError, Poisoned, WriteError};
use crate::guards::Guard;
use crate::ids::{Generation, Lsn};
use crate::layout::{MAX_OBJECTS, RingSet};
use crate::recover::state;
use crate::storage::{CheckedReads, Storage};
use crate::sum::Sums;
use crate::superblock::{CatalogueRef, Extent, Superblock};
use crate::words::{round_up, to_u32};
use std::collections::BTreeSet;

/// The part of the log that a superblock retains.
struct RetainedSegments {
    sealed: Vec<Extent>,
    start: Generation,
    start_lsn: Lsn,
    /// The segments that the superblock releases.
    freed: RingSet,
}

impl<S: Storage> Log<S> {
    /// Stores a checkpoint. `bytes` replaces all records up to and including `upto`, so that they
    /// need not be replayed.
    ///
    /// # Errors
    /// See [`WriteError`]. After [`WriteError::Poisoned`], the next open finds either this
    /// checkpoint or the previous one.
    pub fn checkpoint(&self, upto: Lsn, bytes: &[u8]) -> Result<(), WriteError> {
        self.store_checkpoint(upto, bytes, self.layout().max_object_bytes())
    }

    /// Like [`Self::checkpoint`], but accepts as many bytes as
    /// [`Layout::max_large_checkpoint_bytes`](crate::Layout::max_large_checkpoint_bytes). Versions
    /// before 0.1.3 take a checkpoint of more than 4 MiB for damage.
    ///
    /// # Errors
    /// See [`Self::checkpoint`].
    pub fn checkpoint_large(&self, upto: Lsn, bytes: &[u8]) -> Result<(), WriteError> {
        self.store_checkpoint(upto, bytes, self.layout().max_large_checkpoint_bytes())
    }

    fn store_checkpoint(&self, upto: Lsn, bytes: &[u8], max: u32) -> Result<(), WriteError> {
        let mut roots = self.begin_change()?;
        let least = roots
            .catalogue
            .state
            .as_ref()
            .map_or(Lsn(0), |state| state.lsn);
        let most = Lsn(self.lock().durable.0 - 1);
        if upto < least || upto > most {
            return Err(WriteError::Upto { upto, least, most });
        }
        let mut catalogue = roots.catalogue.clone();
        let object = self.write_object(catalogue.chunks(), upto, bytes, max, "a checkpoint")?;
        let before = catalogue.state.replace(object);
        catalogue.kept_from = before.as_ref().map_or(Lsn(1), |before| before.lsn.next());
        catalogue.previous = before;
        if !self.shared.guards.on(Guard::KeepPrevious)
            || !self.has_room_if_kept_from(catalogue.kept_from)
        {
            // Keeping the records since the previous checkpoint would leave no room to append, so
            // drop them.
            catalogue.previous = None;
            catalogue.kept_from = upto.next();
        }
        self.commit_catalogue(&mut roots, catalogue)?;
        self.lock().roll = true;
        Ok(())
    }

    /// Stores a named object, replacing any object with the same name.
    ///
    /// # Errors
    /// See [`WriteError`].
    pub fn put_object(&self, name: &str, bytes: &[u8]) -> Result<(), WriteError> {
        let mut roots = self.begin_change()?;
        let mut catalogue = roots.catalogue.clone();
        if name.is_empty() || name.len() > NAME_BYTES_MAX {
            return Err(WriteError::Object(format!(
                "an object name must be 1 to {NAME_BYTES_MAX} bytes long, not {}",
                name.len()
            )));
        }
        if !catalogue.objects.contains_key(name) && catalogue.objects.len() == MAX_OBJECTS {
            return Err(WriteError::Object(format!(
                "the limit of {MAX_OBJECTS} objects has been reached"
            )));
        }
        let lsn = Lsn(self.lock().durable.0 - 1);
        let max = self.layout().max_object_bytes();
        let object = self.write_object(catalogue.chunks(), lsn, bytes, max, "an object")?;
        catalogue.objects.insert(name.to_owned(), object);
        self.commit_catalogue(&mut roots, catalogue)
    }

    /// Removes a named object. Returns `false` if it does not exist.
    ///
    /// # Errors
    /// See [`WriteError`].
    pub fn remove_object(&self, name: &str) -> Result<bool, WriteError> {
        let mut roots = self.begin_change()?;
        let mut catalogue = roots.catalogue.clone();
        if catalogue.objects.remove(name).is_none() {
            return Ok(false);
        }
        self.commit_catalogue(&mut roots, catalogue)?;
        Ok(true)
    }

    /// Reads a named object, or returns `None` if it does not exist.
    ///
    /// # Errors
    /// Fails if the object is damaged or unreadable.
    pub fn object(&self, name: &str) -> Result<Option<Vec<u8>>, OpenError> {
        let roots = self.lock_roots();
        let object = roots.catalogue.objects.get(name);
        let read = |object| {
            CheckedReads::run_checked_pass(&self.storage, |storage| {
                state::read_object(storage, &self.shared, object, "an object")
            })
        };
        let bytes = object.map(read).transpose()?;
        Ok(bytes.map(|bytes| bytes.to_vec()))
    }

    /// Returns the names of all objects.
    pub fn object_names(&self) -> Vec<String> {
        self.lock_roots()
            .catalogue
            .objects
            .keys()
            .cloned()
            .collect()
    }

    /// Locks the superblock and catalogue. Checks that the handle is usable and still owns the log.
    pub(super) fn begin_change(&self) -> Result<std::sync::MutexGuard<'_, Roots>, WriteError> {
        let roots = self.lock_roots();
        self.check_usable(&self.lock())?;
        self.check_fencing_proof()?;
        let seen = self
            .verify_claim_once()
            .map_err(|why| self.fail(why, false))?;
        self.recheck_owner(&roots, seen)?;
        self.begin_epoch()?;
        Ok(roots)
    }

    /// Writes the epoch's first frame if there is none yet. If there are no records, writes an
    /// empty seal frame. An epoch must start a segment before it stores anything, because that
    /// segment reveals the epoch even if all its superblocks are lost.
    fn begin_epoch(&self) -> Result<(), Poisoned> {
        let mut state = self.lock();
        if state.tail.number > 0 {
            return Ok(());
        }
        state.seal = state.records == 0;
        self.write_batch_as_leader(state)
    }

    /// Writes bytes to chunks that nothing refers to, and reads them back.
    pub(super) fn write_object(
        &self,
        taken: impl Iterator<Item = u32>,
        lsn: Lsn,
        bytes: &[u8],
        max: u32,
        what: &'static str,
    ) -> Result<Object, WriteError> {
        let layout = self.layout();
        let format = layout.format();
        if bytes.len() > max as usize {
            return Err(WriteError::TooLarge {
                what,
                bytes: bytes.len() as u64,
                max: u64::from(max),
            });
        }
        let taken: BTreeSet<u32> = taken.collect();
        let mut free: Vec<u32> = (0..format.chunks)
            .filter(|index| !taken.contains(index))
            .collect();
        // Odd epochs allocate chunks from the end of the free list, away from the previous owner's
        // in-flight writes.
        if !self.epoch.0.is_multiple_of(2) {
            free.reverse();
        }
        let bad = self.lock().bad_chunks.clone();
        free.sort_by_key(|index| bad.contains(index));
        let needed = to_u32(bytes.len()).div_ceil(format.chunk_bytes);
        let mut indexes: Vec<u32> = free.into_iter().take(needed as usize).collect();
        indexes.sort_unstable(); // Adjacent chunks can then be read together.
        if to_u32(indexes.len()) < needed {
            return Err(WriteError::NoChunks {
                needed,
                free: to_u32(indexes.len()),
            });
        }
        let parts = bytes.chunks(format.chunk_bytes as usize);
        let mut chunks = Vec::with_capacity(indexes.len());
        for (index, part) in indexes.into_iter().zip(parts) {
            self.write_blocks(layout.chunk(index), part, what)?;
            let sums = Sums::of(self.shared.object_seed(layout.chunk(index)), part);
            chunks.push(Chunk { index, sums });
        }
        self.flush(what)?;
        let object = Object {
            lsn,
            bytes: to_u32(bytes.len()),
            chunks,
        };
        if self.shared.guards.on(Guard::ReadBack) {
            let back = state::read_object(&self.storage, &self.shared, &object, what);
            if let Err(error @ OpenError::Read { .. }) = &back {
                return Err(self.fail(error.to_string(), false));
            }
            if !back.is_ok_and(|back| *back == *bytes) {
                return Err(self.fail(format!("{what} failed read-back verification"), false));
            }
        }
        Ok(object)
    }

    /// Overwrites the older of the two catalogues, and then writes a superblock that refers to the
    /// new catalogue.
    pub(super) fn commit_catalogue(
        &self,
        roots: &mut Roots,
        mut catalogue: Catalogue,
    ) -> Result<(), WriteError> {
        catalogue.number = roots.catalogue.number + 1;
        let newest = roots.superblock.catalogues[0];
        let slot = self.next_catalogue(roots);
        let content = catalogue.emit();
        let layout = self.layout();
        let offset = layout.catalogue(u64::from(slot));
        let reference = CatalogueRef {
            slot,
            bytes: to_u32(content.len()),
            number: catalogue.number,
            sums: Sums::of(self.shared.object_seed(offset), &content),
        };
        self.write_blocks(offset, &content, "a catalogue")?;
        self.flush("a catalogue")?;
        if self.shared.guards.on(Guard::ReadBack) {
            let back = state::read_catalogue(&self.storage, &self.shared, reference);
            if let Err(error @ OpenError::Read { .. }) = &back {
                return Err(self.fail(error.to_string(), false));
            }
            if !back.is_ok_and(|back| back == catalogue) {
                return Err(self.fail("a catalogue failed read-back verification".into(), false));
            }
        }
        let kept = self.retained_segments(roots, catalogue.kept_from)?;
        let superblock = Superblock {
            catalogues: [Some(reference), newest],
            objects: if catalogue.objects == roots.catalogue.objects {
                roots.superblock.objects
            } else {
                catalogue.number
            },
            sealed: kept.sealed,
            start: kept.start,
            start_lsn: kept.start_lsn,
            freed: kept.freed,
            ..roots.superblock.clone()
        };
        self.replace_superblock(roots, superblock)?;
        self.free_unreferenced_segments(&roots.superblock);
        roots.catalogue = catalogue;
        Ok(())
    }

    /// Returns whichever of this epoch's two catalogue slots is unused. Adjacent epochs use the
    /// other two slots, so their late writes cannot damage a live catalogue.
    fn next_catalogue(&self, roots: &Roots) -> u8 {
        let first = if self.epoch.0.is_multiple_of(2) { 0 } else { 2 };
        let [newest, previous] = roots
            .superblock
            .catalogues
            .map(|used| used.map(|used| used.slot));
        if newest == Some(first) || (newest != Some(first + 1) && previous == Some(first)) {
            first + 1
        } else {
            first
        }
    }

    /// Returns the segments that the next superblock must list: the current segment and all
    /// segments with retained records. Reads the state once, at a time when no new segment is being
    /// started.
    fn retained_segments(
        &self,
        roots: &Roots,
        kept_from: Lsn,
    ) -> Result<RetainedSegments, Poisoned> {
        let is_begun = |state: &State| state.writer.is_some() || state.tail.number > 1;
        let state = self.lock_when(is_begun)?;
        let current = state.tail.generation;
        let is_kept = |extent: &&Extent| extent.end_lsn > kept_from || extent.generation == current;
        let kept: Vec<Extent> = state.extents.iter().filter(is_kept).copied().collect();
        let places = kept.iter().map(|extent| extent.generation);
        let places = self.layout().ring_set(places.chain([current]));
        let is_own = |extent: &Extent| extent.generation >= roots.superblock.start;
        let (own, sealed): (Vec<_>, Vec<_>) = kept.into_iter().partition(is_own);
        let first = own.first();
        Ok(RetainedSegments {
            // If there are no records, the current segment is the epoch's first.
            start: first.map_or(roots.superblock.start, |first| first.generation),
            start_lsn: first.map_or(roots.superblock.start_lsn, |first| first.first_lsn),
            freed: self.segments_in_use(&state).without(places),
            sealed,
        })
    }

    /// Frees the segments that the new superblock no longer refers to. Segments started while the
    /// superblock was being written come after `superblock.start`, so they are kept.
    fn free_unreferenced_segments(&self, superblock: &Superblock) {
        let named = |extent: &Extent| {
            extent.generation >= superblock.start || superblock.sealed.contains(extent)
        };
        self.lock().extents.retain(named);
    }

    pub(super) fn write_blocks(
        &self,
        offset: u64,
        content: &[u8],
        what: &str,
    ) -> Result<(), WriteError> {
        let length = round_up(content.len() as u64, self.layout().block());
        let mut buffer = Aligned::zeroed(usize::try_from(length).expect("bounded"));
        buffer[..content.len()].copy_from_slice(content);
        let written = self.storage.write_at(offset, &buffer);
        written.map_err(|error| {
            self.fail(
                format!("failed to write {what} at byte {offset}: {error}"),
                false,
            )
        })
    }

    pub(super) fn flush(&self, what: &str) -> Result<(), WriteError> {
        let flushed = self.storage.flush();
        flushed.map_err(|error| self.fail(format!("failed to flush {what}: {error}"), false))
    }
}
