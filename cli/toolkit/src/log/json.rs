//! The JSON types that several `qctl log` documents share.

use super::location::Location;
use crate::disk::superblock::Number;
use qlog::{OpenError, inspect};
use schemars::JsonSchema;
use scsi::linux::BlockDevice;
use serde::Serialize;

/// A log sequence number.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Lsn(Number);

impl From<qlog::Lsn> for Lsn {
    fn from(lsn: qlog::Lsn) -> Self {
        Self(lsn.0.into())
    }
}

/// The location of a log.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Place {
    /// The path, as the user gave it.
    path: String,
    kind: PlaceKind,
    bytes: u64,
    /// The log's byte offset on the disk, if the log is in a partition.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    from: Option<u64>,
}

impl From<&Location> for Place {
    fn from(location: &Location) -> Self {
        Self {
            path: location.path.display().to_string(),
            kind: if location.is_unit {
                PlaceKind::LogicalUnit
            } else if location.is_device {
                PlaceKind::BlockDevice
            } else {
                PlaceKind::File
            },
            bytes: location.bytes,
            from: (location.offset > 0).then_some(location.offset),
        }
    }
}

#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
enum PlaceKind {
    File,
    BlockDevice,
    LogicalUnit,
}

/// The identity of a block device.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Device {
    node: String,
    partition: bool,
    vendor: Option<String>,
    model: Option<String>,
    /// The WWID of the whole disk.
    wwid: Option<String>,
}

impl From<&BlockDevice> for Device {
    fn from(device: &BlockDevice) -> Self {
        Self {
            node: device.node.clone(),
            partition: device.is_partition,
            vendor: device.vendor.clone(),
            model: device.model.clone(),
            wwid: device.wwid.clone(),
        }
    }
}

/// The sizes of a log, which are fixed when it is created.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Format {
    region_bytes: u64,
    block_bytes: u32,
    segments: u32,
    segment_bytes: u64,
    catalogue_bytes: u32,
    chunk_bytes: u32,
    chunks: u32,
}

impl From<qlog::Format> for Format {
    fn from(format: qlog::Format) -> Self {
        Self {
            region_bytes: format.region_bytes,
            block_bytes: format.block_bytes,
            segments: format.segments,
            segment_bytes: format.segment_bytes,
            catalogue_bytes: format.catalogue_bytes,
            chunk_bytes: format.chunk_bytes,
            chunks: format.chunks,
        }
    }
}

/// The health of one part of a log.
#[derive(Serialize, JsonSchema)]
#[serde(tag = "verdict", rename_all = "kebab-case")]
pub(crate) enum Health {
    /// The part is intact.
    Good,
    /// The part is damaged, but no data is lost.
    Degraded { why: String },
    /// Acknowledged data is damaged.
    Corrupt {
        why: String,
        /// The start of the damage, in bytes from the start of the log's region.
        from: u64,
        to: u64,
        advice: &'static str,
    },
}

impl From<&inspect::Health> for Health {
    fn from(health: &inspect::Health) -> Self {
        match health {
            inspect::Health::Good => Self::Good,
            inspect::Health::Degraded { why } => Self::Degraded { why: why.clone() },
            inspect::Health::Corrupt { why, range, advice } => Self::Corrupt {
                why: why.clone(),
                from: range.start,
                to: range.end,
                advice,
            },
        }
    }
}

/// The reason why a log cannot be opened.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Refusal {
    kind: RefusalKind,
    message: String,
    first_lost_lsn: Option<Lsn>,
    from: Option<u64>,
    to: Option<u64>,
}

#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
enum RefusalKind {
    Unreadable,
    NotALog,
    NoSuperblock,
    NewerFormat,
    Inactive,
    TwoOwners,
    Region,
    Corrupt,
}

impl From<&OpenError> for Refusal {
    fn from(error: &OpenError) -> Self {
        let (kind, corrupt) = match error {
            OpenError::Read { .. } => (RefusalKind::Unreadable, None),
            OpenError::NotALog => (RefusalKind::NotALog, None),
            OpenError::NoSuperblock { .. } => (RefusalKind::NoSuperblock, None),
            OpenError::NewerFormat { .. } => (RefusalKind::NewerFormat, None),
            OpenError::Inactive(_) => (RefusalKind::Inactive, None),
            OpenError::TwoOwners { .. } => (RefusalKind::TwoOwners, None),
            OpenError::Region(_) => (RefusalKind::Region, None),
            OpenError::Corrupt(corrupt) => (RefusalKind::Corrupt, Some(corrupt)),
        };
        Self {
            kind,
            message: error.to_string(),
            first_lost_lsn: corrupt.map(|corrupt| corrupt.first_lost.into()),
            from: corrupt.map(|corrupt| corrupt.range.start),
            to: corrupt.map(|corrupt| corrupt.range.end),
        }
    }
}

/// A checkpoint or a named object.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Content {
    name: String,
    /// Whether this is a named object rather than a checkpoint.
    object: bool,
    lsn: Lsn,
    bytes: u32,
    chunks: usize,
    health: Health,
}

impl From<&inspect::Content> for Content {
    fn from(content: &inspect::Content) -> Self {
        Self {
            name: content.name.clone(),
            object: content.is_object,
            lsn: content.lsn.into(),
            bytes: content.bytes,
            chunks: content.chunks,
            health: Health::from(&content.health),
        }
    }
}

/// The space for checkpoints and objects, in chunks.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Chunks {
    all: u32,
    used: u32,
    free: u32,
}

impl From<inspect::Chunks> for Chunks {
    fn from(chunks: inspect::Chunks) -> Self {
        Self {
            all: chunks.all,
            used: chunks.used,
            free: chunks.free(),
        }
    }
}
