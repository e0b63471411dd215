//! Claims the next epoch, using a superblock slot and a segment that no earlier owner writes to.
//! See `FORMAT.md`, "Claim".
//!
//! The superblock is written first, and read back. It records the new epoch and the cut, which is
//! the LSN at which earlier epochs end. The first segment is written later, together with the first
//! record. The claim takes effect only once the superblock is durable. From then on, frames of
//! earlier epochs beyond the cut are void.

use super::batching::BatchPolicy;
use super::place::{RESERVED_SEGMENTS, Tail};
use super::waiters::Waiters;
use super::{Log, Roots, State, Writer, superblocks};
use crate::claim::{Claim, Fencing};
use crate::error::ClaimError;
use crate::guards::Guard;
use crate::ids::{Epoch, Generation};
use crate::layout::RingSet;
use crate::recover::Recovered;
use crate::storage::Storage;
use crate::superblock::{Cluster, Extent, Superblock};
use std::collections::BTreeSet;
use std::sync::Mutex;

/// Makes the claim of `log` replace its label. That is in the superblock that claims the epoch,
/// so a crash leaves either the old one or the new one.
///
/// # Panics
/// Panics if the label does not fit in a superblock.
pub fn relabel<S>(log: &mut Recovered<S>, label: Cluster) {
    assert!(label.fits_in_superblock(), "the caller limits the label");
    log.superblock.cluster = label;
    log.is_relabelled = true;
}

/// Makes the claim of `log` exceed `used`, an epoch that is known to have had an owner. Returns
/// whether the log would not have done so anyway.
pub fn claim_above<S>(log: &mut Recovered<S>, used: Epoch) -> bool {
    let is_behind = used.is_possible() && used >= log.superblock.next_epoch();
    if is_behind {
        log.superblock.epoch_floor = used;
    }
    is_behind
}

impl<S: Storage> Recovered<S> {
    /// Starts a new epoch and returns a writable handle. From then on, the log ignores late writes
    /// by earlier owners.
    ///
    /// # Errors
    /// See [`ClaimError`].
    pub fn claim(self, claim: Claim) -> Result<Log<S>, ClaimError> {
        let epoch = self.superblock.next_epoch();
        self.claim_epoch(claim, epoch)
    }

    /// Like [`Self::claim`], but claims `epoch`, which must be above the log's own.
    pub(crate) fn claim_epoch(self, claim: Claim, epoch: Epoch) -> Result<Log<S>, ClaimError> {
        claim.fencing.check().map_err(ClaimError::Fenced)?;
        let scratch = self.shared.layout.scratch();
        self.storage
            .tune(scratch)
            .map_err(|source| ClaimError::Io {
                what: "write",
                offset: scratch,
                source,
            })?;
        let superblock = self.next_superblock(&claim, epoch)?;
        self.flush_recovered_data()?;
        let is_intact = self.replacement.is_none();
        if is_intact {
            self.write_claim(&superblock)?;
        }
        // If the disk fences all other writers, no competing claim can exist. The disk could still
        // have silently lost the claim's write, but that check can wait until the first record is
        // durable.
        let is_exclusive = matches!(claim.fencing, Fencing::Proved(_));
        if is_intact && !is_exclusive {
            self.verify_claim(&superblock)?;
        }
        let mut catalogue = self.catalogue;
        if self.checkpoint
            < catalogue
                .state
                .as_ref()
                .map_or(self.checkpoint, |state| state.lsn)
        {
            // The newest checkpoint is damaged, so drop it and free its space.
            catalogue.state = catalogue.previous.take();
        }
        let state = State {
            body: Vec::new(),
            records: 0,
            next: self.next,
            durable: self.next,
            tail: Tail::empty(superblock.start),
            extents: superblock.sealed.clone(),
            roll: false,
            seal: false,
            unsealed: false,
            writer: Some(Box::new(Writer {
                sum: 0,
                image: Vec::new(),
                out: crate::buffer::Aligned::default(),
                spare_body: Vec::new(),
            })),
            batching: BatchPolicy::default(),
            batch: 0,
            bad_chunks: BTreeSet::new(),
            closed: false,
            poisoned: None,
        };
        let log = Log {
            storage: self.storage,
            shared: self.shared,
            fencing: claim.fencing,
            epoch: superblock.epoch,
            owner: claim.owner,
            incarnation: claim.incarnation,
            avoid: superblock.avoid,
            unverified_claim: Mutex::new((is_intact && is_exclusive).then(|| superblock.clone())),
            waiters: Waiters::new(state.durable),
            state: Mutex::new(state),
            roots: Mutex::new(Roots {
                superblock,
                catalogue,
                term_end: None,
                successor: None,
            }),
        };
        if let Some(replacement) = &self.replacement {
            log.claim_with(replacement).map_err(|why| ClaimError::Io {
                what: "replace the damaged log",
                offset: 0,
                source: std::io::Error::other(why),
            })?;
        }
        Ok(log)
    }

    fn next_superblock(&self, claim: &Claim, epoch: Epoch) -> Result<Superblock, ClaimError> {
        let mut catalogues = self.superblock.catalogues;
        if !self.used_newest_catalogue {
            catalogues = [catalogues[1], None];
        }
        let kept = self.retained_extents();
        let avoid = self.segments_of_the_last_owner();
        let start = self
            .fresh_segment(&kept, avoid)
            .ok_or(ClaimError::NoSegment { epoch })?;
        Ok(Superblock {
            number: self.superblock.number + 1,
            epoch,
            owner: claim.owner,
            incarnation: claim.incarnation,
            start,
            avoid,
            freed: RingSet::default(),
            start_lsn: self.next,
            durable: self.next,
            sealed: kept,
            catalogues,
            clean: None,
            parked: false,
            successor: None,
            epoch_floor: Epoch(0),
            ..self.superblock.clone()
        })
    }

    /// Flushes the recovered data if necessary. The data must be durable before the superblock
    /// refers to it. If the last owner was killed during a write, the data may be only in the
    /// disk's cache. So may its claim, and an epoch must not be built on one that a power cut can
    /// undo. No flush is needed if a later seal frame or clean close proves that both are durable.
    fn flush_recovered_data(&self) -> Result<(), ClaimError> {
        if !self.is_last_unproved {
            return Ok(());
        }
        self.storage.flush().map_err(|source| ClaimError::Io {
            what: "flush",
            offset: 0,
            source,
        })
    }

    fn write_claim(&self, superblock: &Superblock) -> Result<(), ClaimError> {
        let (layout, guards) = (&self.shared.layout, self.shared.guards);
        let written = superblocks::write(&self.storage, layout, superblock, guards);
        written.map_err(|(offset, source)| ClaimError::Io {
            what: "write the claim",
            offset,
            source,
        })
    }

    /// Reads all superblocks once. Checks that both copies of this claim's superblock are present,
    /// and that no newer superblock exists.
    fn verify_claim(&self, superblock: &Superblock) -> Result<(), ClaimError> {
        let (storage, layout, guards) = (&self.storage, &self.shared.layout, self.shared.guards);
        let failed = |(offset, source)| ClaimError::Io {
            what: "read the claim back",
            offset,
            source,
        };
        let found = superblocks::read_all(storage, layout, guards)
            .map_err(|why| failed((0, std::io::Error::other(why))))?;
        if guards.on(Guard::ClaimReadBack) {
            let newest = superblocks::newest(&found)
                .map_err(|why| failed((0, std::io::Error::other(why))))?;
            let is_overtaken =
                (newest.epoch, newest.number) >= (superblock.epoch, superblock.number);
            if newest != *superblock && is_overtaken {
                return Err(ClaimError::Lost {
                    epoch: newest.epoch,
                    node: newest.owner.node,
                });
            }
        }
        superblocks::verify_copies(&found, layout, superblock, guards).map_err(failed)
    }
}

impl<S> Recovered<S> {
    /// Returns the segments in which the previous owner's in-flight writes may still land. These
    /// are that owner's last segment and any segment it may have been about to start.
    fn segments_of_the_last_owner(&self) -> RingSet {
        if self.superblock.epoch == Epoch(0) || !self.shared.guards.on(Guard::FreshSegment) {
            return RingSet::default();
        }
        let layout = &self.shared.layout;
        let with_records = self.extents.iter().map(|extent| extent.generation);
        let in_use = layout.ring_set(with_records.chain([self.last]));
        let had_one_to_spare =
            |in_use: RingSet| in_use.len() + RESERVED_SEGMENTS < layout.format().segments;
        let spare = [in_use, in_use | self.superblock.freed].map(had_one_to_spare);
        let next = self
            .superblock
            .possible_successors(layout, self.last, in_use);
        let next = next
            .into_iter()
            .zip(spare)
            .filter_map(|(next, spare)| next.filter(|_| spare));
        layout.ring_set(next.chain([self.last]))
    }

    /// Returns the extents that contain retained records.
    fn retained_extents(&self) -> Vec<Extent> {
        let kept_from = self.catalogue.kept_from;
        let kept = self.extents.iter();
        kept.filter(|extent| extent.end_lsn > kept_from)
            .copied()
            .collect()
    }

    /// Picks a segment without retained records, avoiding any that the previous owner may have been
    /// writing to. Appends always leave such a segment free.
    fn fresh_segment(
        &self,
        kept: &[Extent],
        previous_owner_segments: RingSet,
    ) -> Option<Generation> {
        let layout = &self.shared.layout;
        let count = kept.len();
        let kept = layout.ring_set(kept.iter().map(|extent| extent.generation));
        let above = if self.shared.guards.on(Guard::FreshSegment) {
            Generation(self.highest.0 + 1)
        } else {
            self.last
        };
        let is_possible = count <= layout.format().segments as usize;
        is_possible
            .then(|| layout.next_generation(above, kept | previous_owner_segments))
            .flatten()
    }
}
