//! The on-disk structures of a log, as `qctl --json log show` prints them.

use super::json::{Chunks, Content, Format, Health, Lsn};
use super::view::role_name;
use crate::disk::superblock::{Number, Owner};
use crate::disk::times::Timings;
use qlog::inspect::{self, CopyState};
use schemars::JsonSchema;
use serde::Serialize;

/// One copy of the superblock.
#[derive(Serialize, JsonSchema)]
pub(super) struct Superblock {
    /// The epoch modulo 4.
    slot: u64,
    bank: u64,
    /// Which copy of the superblock this is: 0 at the start of the log's region, or 1 at its end.
    copy: u64,
    offset: u64,
    state: SuperblockState,
    health: Health,
    #[serde(flatten)]
    intact: Option<IntactSuperblock>,
}

#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
enum SuperblockState {
    Absent,
    Damaged,
    NewerFormat,
    Whole,
}

#[derive(Serialize, JsonSchema)]
struct IntactSuperblock {
    number: Number,
    epoch: Number,
    owner: Owner,
    /// Whether this is the current superblock.
    counts: bool,
}

impl From<&inspect::SuperblockCopy> for Superblock {
    fn from(copy: &inspect::SuperblockCopy) -> Self {
        let (state, intact) = match copy.state {
            CopyState::Absent => (SuperblockState::Absent, None),
            CopyState::Damaged => (SuperblockState::Damaged, None),
            CopyState::Newer { .. } => (SuperblockState::NewerFormat, None),
            CopyState::Whole {
                number,
                epoch,
                owner,
                counts,
            } => (
                SuperblockState::Whole,
                Some(IntactSuperblock {
                    number: number.into(),
                    epoch: epoch.into(),
                    owner: owner.into(),
                    counts,
                }),
            ),
        };
        Self {
            slot: copy.slot,
            bank: copy.bank,
            copy: copy.copy,
            offset: copy.offset,
            state,
            health: Health::from(&copy.health),
            intact,
        }
    }
}

/// The log that the current superblock describes.
#[derive(Serialize, JsonSchema)]
pub(super) struct Log {
    id: String,
    cluster: String,
    times_bytes: usize,
    /// The cluster's timings, or null if the log has none that this version can read.
    times: Option<Timings>,
    format: Format,
    /// The number of the current superblock.
    superblock: Number,
    /// The current epoch, or 0 if the log has never been claimed.
    epoch: Number,
    owner: Option<Owner>,
    /// The first record of the current epoch.
    cut_lsn: Lsn,
    closed: bool,
    parked: Option<Parked>,
    /// The LSN of the next record, or null if the log cannot be opened.
    next_lsn: Option<Lsn>,
    /// The last record that the checkpoint covers, or 0 without a checkpoint.
    checkpoint_lsn: Option<Lsn>,
    kept_from_lsn: Option<Lsn>,
    segments: Vec<Segment>,
    catalogues: Vec<Catalogue>,
    contents: Vec<Content>,
    chunks: Chunks,
}

impl From<&inspect::Description> for Log {
    fn from(log: &inspect::Description) -> Self {
        Self {
            id: log.id.to_string(),
            cluster: log.cluster.name.clone(),
            times_bytes: log.cluster.times.len(),
            times: Timings::of(&log.cluster),
            format: log.format.into(),
            superblock: log.superblock.into(),
            epoch: log.epoch.into(),
            owner: (log.epoch.0 != 0).then(|| log.owner.into()),
            cut_lsn: log.cut.into(),
            closed: log.clean,
            parked: log.parked.map(|parked| Parked {
                epoch: parked.epoch.into(),
                owner: parked.owner.into(),
            }),
            next_lsn: log.next.map(Lsn::from),
            checkpoint_lsn: log.checkpoint.map(Lsn::from),
            kept_from_lsn: log.kept_from.map(Lsn::from),
            segments: log.segments.iter().map(Segment::from).collect(),
            catalogues: log.catalogues.iter().map(Catalogue::from).collect(),
            contents: log.contents.iter().map(Content::from).collect(),
            chunks: log.chunks.into(),
        }
    }
}

#[derive(Serialize, JsonSchema)]
struct Parked {
    epoch: Number,
    owner: Owner,
}

/// One segment of the ring.
#[derive(Serialize, JsonSchema)]
struct Segment {
    index: u32,
    offset: u64,
    bytes: u64,
    #[schemars(extend("enum" = ["fresh", "free", "sealed", "last-epoch"]))]
    role: &'static str,
    generation: Option<Number>,
    epoch: Option<Number>,
    first_lsn: Option<Lsn>,
    /// The LSN after the segment's last record.
    end_lsn: Option<Lsn>,
    frames: u64,
    records: u64,
    used_bytes: u64,
    epoch_start: Option<EpochStart>,
    /// Whether the last write was cut short. That write had not been acknowledged.
    torn_tail: bool,
    shadows: [Shadow; 2],
    health: Health,
}

impl From<&inspect::Segment> for Segment {
    fn from(segment: &inspect::Segment) -> Self {
        Self {
            index: segment.index,
            offset: segment.offset,
            bytes: segment.bytes,
            role: role_name(segment.role),
            generation: segment.generation.map(Number::from),
            epoch: segment.epoch.map(Number::from),
            first_lsn: segment.first_lsn.map(Lsn::from),
            end_lsn: segment.end_lsn.map(Lsn::from),
            frames: segment.frames,
            records: segment.records,
            used_bytes: segment.used_bytes,
            epoch_start: segment.epoch_start.map(|started| EpochStart {
                epoch: started.epoch.into(),
                owner: started.owner.into(),
                cut_lsn: started.cut.into(),
            }),
            torn_tail: segment.torn,
            shadows: segment.shadows.map(Shadow::from),
            health: Health::from(&segment.health),
        }
    }
}

#[derive(Serialize, JsonSchema)]
struct EpochStart {
    epoch: Number,
    owner: Owner,
    cut_lsn: Lsn,
}

#[derive(Serialize, JsonSchema)]
#[serde(tag = "state", rename_all = "kebab-case")]
enum Shadow {
    Empty,
    Damaged,
    Image { block: u32, bytes: u32 },
    Old { generation: Number },
}

impl From<inspect::Shadow> for Shadow {
    fn from(shadow: inspect::Shadow) -> Self {
        match shadow {
            inspect::Shadow::Empty => Self::Empty,
            inspect::Shadow::Damaged => Self::Damaged,
            inspect::Shadow::Image { block, bytes } => Self::Image { block, bytes },
            inspect::Shadow::Old { generation } => Self::Old {
                generation: generation.into(),
            },
        }
    }
}

/// One list of checkpoints and objects.
#[derive(Serialize, JsonSchema)]
struct Catalogue {
    place: u64,
    offset: u64,
    number: Option<Number>,
    newest: bool,
    health: Health,
}

impl From<&inspect::Catalogue> for Catalogue {
    fn from(catalogue: &inspect::Catalogue) -> Self {
        Self {
            place: catalogue.place,
            offset: catalogue.offset,
            number: catalogue.number.map(Number::from),
            newest: catalogue.newest,
            health: Health::from(&catalogue.health),
        }
    }
}
