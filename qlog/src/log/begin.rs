//! A claim: the next epoch, in a superblock slot and a segment that no earlier owner addresses. `FORMAT.md`,
//! "Claim".
//!
//! Order: superblock with the epoch and where the log was cut; read back; then, with the first record, the first
//! segment. Before the superblock is durable nothing has changed; after it frames of earlier epochs beyond
//! the cut are void.

use super::crowd::Crowd;
use super::place::{RESERVE, Tail};
use super::sleepers::Sleepers;
use super::{Log, Roots, State, Writer, superblocks};
use crate::claim::{Claim, Fencing};
use crate::error::ClaimError;
use crate::guards::Guard;
use crate::ids::{Epoch, Generation};
use crate::layout::RingSet;
use crate::recover::Recovered;
use crate::storage::Storage;
use crate::superblock::{Extent, Superblock};
use std::sync::Mutex;

impl<S: Storage> Recovered<S> {
    /// Begins an epoch: from here on this handle writes, and no earlier owner's late write counts.
    ///
    /// # Errors
    /// [`ClaimError`].
    pub fn claim(self, claim: Claim) -> Result<Log<S>, ClaimError> {
        let last = self.superblock.epoch;
        self.claim_after(claim, last)
    }

    /// As [`Self::claim`], with the epoch behind this one, which is not below the log's own last.
    pub(crate) fn claim_after(self, claim: Claim, last: Epoch) -> Result<Log<S>, ClaimError> {
        claim.fencing.check().map_err(ClaimError::Fenced)?;
        let scratch = self.shared.layout.scratch();
        self.storage
            .tune(scratch)
            .map_err(|source| ClaimError::Io {
                what: "write",
                offset: scratch,
                source,
            })?;
        let superblock = self.next_superblock(&claim, last.next())?;
        self.keep_what_was_read()?;
        self.write_claim(&superblock)?;
        // Where the disk refuses everybody else nobody has come first, and whether it has lost the claim without a word may
        // be asked when the first record is durable.
        let is_refusing = matches!(claim.fencing, Fencing::Proved(_));
        if !is_refusing {
            self.look_up_claim(&superblock)?;
        }
        let mut catalogue = self.catalogue;
        if self.checkpoint
            < catalogue
                .state
                .as_ref()
                .map_or(self.checkpoint, |state| state.lsn)
        {
            // The newest checkpoint is damaged: it serves no more, nor is its room kept.
            catalogue.state = catalogue.previous.take();
        }
        let state = State {
            body: Vec::new(),
            records: 0,
            next: self.next,
            durable: self.next,
            tail: Tail::of_new(superblock.start),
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
            crowd: Crowd::default(),
            batch: 0,
            closed: false,
            poisoned: None,
        };
        Ok(Log {
            storage: self.storage,
            shared: self.shared,
            fencing: claim.fencing,
            epoch: superblock.epoch,
            owner: claim.owner,
            incarnation: claim.incarnation,
            avoid: superblock.avoid,
            unseen: Mutex::new(is_refusing.then(|| superblock.clone())),
            sleepers: Sleepers::new(state.durable),
            state: Mutex::new(state),
            roots: Mutex::new(Roots {
                superblock,
                catalogue,
            }),
        })
    }

    fn next_superblock(&self, claim: &Claim, epoch: Epoch) -> Result<Superblock, ClaimError> {
        let mut catalogues = self.superblock.catalogues;
        if !self.newest_served {
            catalogues = [catalogues[1], None];
        }
        let kept = self.kept();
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
            ..self.superblock.clone()
        })
    }

    /// What was read may still be in the disk's cache, when the last owner was killed under its write. The superblock
    /// will say that it is there, so it has to be on the medium before. It is when something was sent after it: a seal, the
    /// mark of a clean end, or a claim.
    fn keep_what_was_read(&self) -> Result<(), ClaimError> {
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

    /// Reads all superblocks back once: is each copy of the claim there, and is there no newer one?
    fn look_up_claim(&self, superblock: &Superblock) -> Result<(), ClaimError> {
        let (storage, layout, guards) = (&self.storage, &self.shared.layout, self.shared.guards);
        let failed = |(offset, source)| ClaimError::Io {
            what: "read the claim back",
            offset,
            source,
        };
        let found = superblocks::look(storage, layout, guards)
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
        superblocks::are_written(&found, layout, superblock, guards).map_err(failed)
    }
}

impl<S> Recovered<S> {
    /// Where a claim would begin.
    pub(crate) fn next_start(&self) -> Option<Generation> {
        self.fresh_segment(&self.kept(), self.segments_of_the_last_owner())
    }

    /// The segment that the owner before wrote last, and each that it may have been about to begin: what it had under
    /// way may still land there.
    fn segments_of_the_last_owner(&self) -> RingSet {
        if self.superblock.epoch == Epoch(0) || !self.shared.guards.on(Guard::FreshSegment) {
            return RingSet::default();
        }
        let layout = &self.shared.layout;
        let with_records = self.extents.iter().map(|extent| extent.generation);
        let in_use = layout.ring_set(with_records.chain([self.last]));
        let had_one_to_spare = |in_use: RingSet| in_use.len() + RESERVE < layout.format().segments;
        let spare = [in_use, in_use | self.superblock.freed].map(had_one_to_spare);
        let next = self.superblock.may_come_next(layout, self.last, in_use);
        let next = next
            .into_iter()
            .zip(spare)
            .filter_map(|(next, spare)| next.filter(|_| spare));
        layout.ring_set(next.chain([self.last]))
    }

    /// The segments that hold something which is kept.
    fn kept(&self) -> Vec<Extent> {
        let kept_from = self.catalogue.kept_from;
        let kept = self.extents.iter();
        kept.filter(|extent| extent.end_lsn > kept_from)
            .copied()
            .collect()
    }

    /// A segment that holds nothing which is kept, and that the owner before could not have been writing to.
    /// Appends leave one.
    fn fresh_segment(&self, kept: &[Extent], of_the_last: RingSet) -> Option<Generation> {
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
            .then(|| layout.next_generation(above, kept | of_the_last))
            .flatten()
    }
}
