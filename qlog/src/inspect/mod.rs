//! Reports the health of every part of a region to operators: which copies are intact, and what
//! each segment holds.
//!
//! ```text
//! superblock copies ─► newest ─► segments, shadow slots │ catalogues ─► checkpoints, objects
//!                                           └───────────┬─────────────┘
//!                               open ─► notes, damage ──┴─► a health for each part
//! ```
//!
//! Each part is checked on its own, including parts that a reader would not currently need. The
//! final verdict comes from [`crate::open`], so that the rules exist in only one place. Any damage
//! found while opening is reported here, and a region is usable only if it opens.
//!
//! Invariants:
//! * Nothing is written.
//! * Every image gets a description. Unreadable or invalid data affects a part's health, and never
//!   causes an error or a panic.
//! * Memory use is bounded by one segment window and one object, regardless of the image.
//!
//! This module never decides which records were acknowledged. That is the job of `recover`.

mod contents;
mod dump;
mod health;
mod segments;
mod superblocks;
mod watched;

pub use contents::{Catalogue, Chunks, Content, ContentSelector, extract};
pub(crate) use contents::{LoadedCatalogue, load_newest_catalogue};
pub use dump::{Dump, Item, dump};
pub use health::{Health, Part};
pub use segments::{EpochStarted, Role, Segment, Shadow};
pub use superblocks::{CopyState, SuperblockCopy};

use crate::claim::Owner;
use crate::error::OpenError;
use crate::guards::Guards;
use crate::ids::{Epoch, LogId, Lsn};
use crate::layout::Format;
use crate::recover::{LogContext, Note, open_any};
use crate::storage::{CheckedReads, Storage};
use crate::superblock::{Cluster, Parked};
use watched::ProgressStorage;

/// A callback that receives the number of bytes read and the estimated total.
pub type Progress<'a> = &'a mut (dyn FnMut(u64, u64) + Send);

/// The result of inspecting a region.
#[derive(Debug)]
pub struct Inspection {
    /// The size of the inspected storage in bytes.
    pub storage_bytes: u64,
    /// Every superblock place.
    pub superblocks: Vec<SuperblockCopy>,
    /// The log that the newest superblock describes, or `None` if no superblock is valid.
    pub log: Option<Description>,
    /// The error from opening the region, or `None` if it opens.
    pub refused: Option<OpenError>,
    /// Harmless findings from opening the region.
    pub notes: Vec<Note>,
}

/// The description of a log.
#[derive(Debug)]
pub struct Description {
    /// The log's own id.
    pub id: LogId,
    /// The log's geometry.
    pub format: Format,
    /// The cluster information stored at creation.
    pub cluster: Cluster,
    /// The number of the superblock in effect.
    pub superblock: u64,
    /// The last epoch that an owner claimed, or 0 if the log has never been claimed.
    pub epoch: Epoch,
    /// The owner of that epoch.
    pub owner: Owner,
    /// The first LSN of the current epoch. Records from earlier epochs are invalid at or after this
    /// LSN.
    pub cut: Lsn,
    /// Whether the last owner closed the log or handed it over.
    pub clean: bool,
    /// The hand-over marker, if the log is parked.
    pub parked: Option<Parked>,
    /// The LSN of the next append, or `None` if the region does not open.
    pub next: Option<Lsn>,
    /// The last record covered by the checkpoint in use, or 0 without a checkpoint.
    pub checkpoint: Option<Lsn>,
    /// The first record that is retained for the previous checkpoint.
    pub kept_from: Option<Lsn>,
    /// The segments of the ring. Empty if the region is truncated.
    pub segments: Vec<Segment>,
    /// The four catalogues.
    pub catalogues: Vec<Catalogue>,
    /// The newest checkpoint, the one before it, then the named objects.
    pub contents: Vec<Content>,
    /// Usage of the space for checkpoints and objects.
    pub chunks: Chunks,
}

/// Inspects a region. If [`Inspection::refused`] is [inconclusive](OpenError::is_inconclusive), the
/// result describes none of the region's parts.
pub fn inspect<S: Storage>(storage: &S, progress: Progress<'_>) -> Inspection {
    let checked =
        CheckedReads::run_checked_pass(storage, |storage| Ok(describe(storage, progress)));
    checked.unwrap_or_else(|error| Inspection {
        storage_bytes: storage.region_bytes(),
        superblocks: Vec::new(),
        log: None,
        refused: Some(error),
        notes: Vec::new(),
    })
}

fn describe(storage: &CheckedReads<'_>, progress: Progress<'_>) -> Inspection {
    let watched = ProgressStorage::new(storage, progress);
    let storage = &watched;
    let found = superblocks::inspect_superblocks(&storage);
    let mut inspection = Inspection {
        storage_bytes: storage.region_bytes(),
        superblocks: found.copies,
        log: None,
        refused: None,
        notes: Vec::new(),
    };
    if let Some(superblock) = &found.newest {
        let shared = LogContext::of(superblock, Guards::ALL_ON);
        let format = superblock.format;
        storage.set_remaining_bytes(
            2 * u64::from(format.segments) * format.segment_bytes
                + u64::from(format.chunk_bytes) * u64::from(format.chunks) / 4,
        );
        let contents = contents::inspect_contents(&storage, &shared, superblock);
        // Skip the segments of a truncated region, whose recorded sizes cannot be trusted.
        let segments = if storage.region_bytes() < format.region_bytes {
            Vec::new()
        } else {
            segments::inspect_segments(&storage, &shared, superblock, &contents)
        };
        inspection.log = Some(Description {
            id: superblock.id,
            format,
            cluster: superblock.cluster.clone(),
            superblock: superblock.number,
            epoch: superblock.epoch,
            owner: superblock.owner,
            cut: superblock.start_lsn,
            clean: superblock.clean.is_some(),
            parked: superblock.parked(),
            next: None,
            checkpoint: None,
            kept_from: contents.kept_from,
            segments,
            catalogues: contents.catalogues,
            contents: contents.contents,
            chunks: contents.chunks,
        });
    }
    match open_any(storage, &mut ()) {
        Ok(recovered) => {
            if let Some(log) = &mut inspection.log {
                log.next = Some(recovered.next);
                log.checkpoint = Some(recovered.checkpoint);
            }
            inspection.notes = recovered.notes;
        }
        Err(error) => inspection.refused = Some(error),
    }
    inspection.apply_open_findings();
    storage.report_done();
    inspection
}

impl Inspection {
    /// Returns whether the region opens and every part is healthy.
    #[must_use]
    pub fn is_good(&self) -> bool {
        self.refused.is_none() && self.parts().iter().all(|part| part.health.is_good())
    }

    /// Returns every part with its location and health, in region order.
    #[must_use]
    pub fn parts(&self) -> Vec<Part> {
        let mut parts: Vec<Part> = self.superblocks.iter().map(SuperblockCopy::part).collect();
        if let Some(log) = &self.log {
            for segment in &log.segments {
                parts.push(segment.part());
            }
            parts.extend(log.catalogues.iter().map(Catalogue::part));
            parts.extend(log.contents.iter().map(Content::part));
        }
        parts
    }

    /// Applies the findings from opening the log to the affected parts.
    fn apply_open_findings(&mut self) {
        let Some(log) = &mut self.log else { return };
        for note in &self.notes {
            let offset = match note {
                Note::Inactive(_) | Note::SuperblockCopy { .. } | Note::OlderCheckpoint { .. } => {
                    continue;
                }
                Note::SegmentHead { offset }
                | Note::FlippedBit { offset }
                | Note::CoveredDamage { offset, .. }
                | Note::TornTail { offset, .. }
                | Note::UnreadableTail { offset } => *offset,
            };
            // A torn last write is the normal result of a crash, not damage.
            let harmless = matches!(note, Note::TornTail { .. });
            if let Some(segment) = log
                .segments
                .iter_mut()
                .find(|part| part.contains_offset(offset))
            {
                if harmless {
                    segment.torn = true;
                } else {
                    segment.health.degrade(note.to_string());
                }
            }
        }
        if let Some(OpenError::Corrupt(corrupt)) = &self.refused {
            let start = corrupt.range.start;
            if let Some(segment) = log
                .segments
                .iter_mut()
                .find(|part| part.contains_offset(start))
            {
                segment.health.mark_corrupt(corrupt);
            }
        }
    }
}
