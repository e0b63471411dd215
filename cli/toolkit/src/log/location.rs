//! Locates a log and opens it for reading, without disturbing its owner.

use super::{failure, unit};
use crate::common::Context;
use crate::common::exit::Failure;
use crate::common::output::HEADING_STYLE;
use crate::disk::opening;
use qlog::storage::{FileStorage, Mapped};
use qlog::{Aligned, Storage};
use quorum_arbiter::block::partitions;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Number of bytes per read when checking that every block of the log is readable.
const SCAN_CHUNK_BYTES: usize = 1 << 20;

/// The location of a log.
#[derive(Clone, Debug)]
pub(crate) struct Location {
    pub(super) path: PathBuf,
    pub(super) is_device: bool,
    /// Whether the disk is opened in user space.
    pub(super) is_unit: bool,
    pub(super) bytes: u64,
    /// The log's byte offset on the disk, if it is in a partition.
    pub(crate) offset: u64,
}

impl Location {
    /// Writes the first line of a report.
    pub(super) fn write_heading(&self, page: &mut dyn io::Write) -> io::Result<()> {
        let (name, what) = (self.path.display(), self.describe());
        writeln!(page, "{HEADING_STYLE}{name}{HEADING_STYLE:#}  {what}")
    }

    pub(super) fn describe(&self) -> String {
        let what = if self.is_unit {
            "a logical unit"
        } else if self.is_device {
            "a block device"
        } else {
            "a file"
        };
        if self.offset > 0 {
            let (size, before) = (format_bytes(self.bytes), format_bytes(self.offset));
            return format!("a partition of {size} at an offset of {before} on {what}");
        }
        format!("{what} of {}", format_bytes(self.bytes))
    }
}

/// A read-only view of part of a disk.
struct DiskRegion {
    disk: Arc<dyn Storage>,
    range: Range<u64>,
}

impl Storage for DiskRegion {
    fn region_bytes(&self) -> u64 {
        self.range.end - self.range.start
    }

    fn block_bytes(&self) -> u32 {
        self.disk.block_bytes()
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        let end = offset.checked_add(buffer.len() as u64);
        if end.is_none_or(|end| end > self.region_bytes()) {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        self.disk.read_at(self.range.start + offset, buffer)
    }

    fn write_at(&self, _offset: u64, _bytes: &[u8]) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn flush(&self) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }
}

/// Opens a log for reading. Bypasses the page cache, because another node may have written to the
/// log. On a cluster's quorum disk, opens the log's partition.
pub(crate) fn open(
    path: &Path,
    context: &Context,
) -> Result<(Location, Arc<dyn Storage>), Failure> {
    let (mut place, disk) = open_whole_disk(path, context)?;
    let (log, before) = log_region(disk);
    (place.bytes, place.offset) = (log.region_bytes(), before);
    Ok((place, log))
}

/// Opens an existing log for writing, without a reservation.
pub(super) fn open_for_writing(
    path: &Path,
    context: &Context,
) -> Result<Arc<dyn Storage>, Failure> {
    if unit::is_unit_name(path) {
        return Ok(Arc::new(unit::open(path, context)?.lun.unfenced()));
    }
    let is_device = path
        .metadata()
        .is_ok_and(|it| it.file_type().is_block_device());
    if let Some(Some(lun)) = is_device.then(|| unit::open_paths_of_map(path, context)) {
        return Ok(Arc::new(lun.unfenced()));
    }
    let storage = FileStorage::open_for_writing(path);
    Ok(Arc::new(storage.map_err(|error| {
        failure::from_io(path, "open it for writing", &error)
    })?))
}

/// Returns the log's region and its byte offset: the log partition if there is one, or else the
/// whole disk.
pub(super) fn log_region(disk: Arc<dyn Storage>) -> (Arc<dyn Storage>, u64) {
    // A read error is reported later, when the caller opens the log.
    match partitions::find_log_range(&*disk).ok().flatten() {
        Some(range) => (
            Arc::new(DiskRegion {
                disk,
                range: range.clone(),
            }),
            range.start,
        ),
        None => (disk, 0),
    }
}

fn open_whole_disk(
    path: &Path,
    context: &Context,
) -> Result<(Location, Arc<dyn Storage>), Failure> {
    let is_unit = unit::is_unit_name(path);
    let (storage, is_device): (Arc<dyn Storage>, bool) = if is_unit {
        opening::reject_missing_disk(path.to_str().unwrap_or_default())?;
        (Arc::new(unit::open(path, context)?.lun.reader()), false)
    } else {
        let metadata =
            std::fs::metadata(path).map_err(|error| failure::from_io(path, "access it", &error))?;
        // Opening a FIFO would wait for a writer.
        if metadata.file_type().is_fifo() {
            let message = format!("{} is neither a file nor a block device", path.display());
            return Err(Failure::usage(message, "copy the log to a file first"));
        }
        let storage =
            FileStorage::open(path).map_err(|error| failure::from_io(path, "open it", &error))?;
        let is_device = metadata.file_type().is_block_device();
        match is_device.then(|| unit::open_paths_of_map(path, context)) {
            Some(Some(lun)) => (Arc::new(lun.reader()), is_device),
            Some(None) | None => (Arc::new(storage), is_device),
        }
    };
    let place = Location {
        path: path.to_owned(),
        is_device,
        is_unit,
        bytes: storage.region_bytes(),
        offset: 0,
    };
    Ok((place, storage))
}

/// The result of an initial scan of all blocks.
pub(super) struct ScanResult {
    /// Whether every block could be read.
    pub(super) all_readable: bool,
    /// The memory-mapped log, or `None` if there is no file to map. Also `None` if a block is
    /// unreadable, because accessing that block through a mapping would crash the process.
    pub(super) mapped: Option<Mapped>,
}

/// Reads all of a log once, and maps it into memory.
pub(super) fn scan(
    path: &Path,
    storage: &impl Storage,
    progress: &mut dyn FnMut(u64),
) -> Result<ScanResult, qlog::OpenError> {
    let storage = qlog::storage::CheckedReads::new(storage);
    let all_readable = is_readable(&storage, progress);
    storage.check()?;
    let maps = all_readable && !unit::is_unit_name(path);
    let mapped = maps.then(|| Mapped::open(path).ok()).flatten();
    Ok(ScanResult {
        all_readable,
        mapped,
    })
}

fn is_readable(storage: &dyn Storage, progress: &mut dyn FnMut(u64)) -> bool {
    let mut buffer = Aligned::zeroed(SCAN_CHUNK_BYTES);
    let (mut offset, end) = (0, storage.region_bytes());
    while offset < end {
        let step = usize::try_from(end - offset)
            .map_or(SCAN_CHUNK_BYTES, |left| left.min(SCAN_CHUNK_BYTES));
        buffer.resize(step);
        if storage.read_at(offset, &mut buffer).is_err() {
            return false;
        }
        offset += step as u64;
        progress(offset);
    }
    true
}

/// Formats a byte count exactly, since messages compare sizes that `ByteSize` would round alike.
pub(super) fn format_bytes(count: u64) -> String {
    const UNITS: [(&str, u64); 3] = [("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10)];
    for (unit, size) in UNITS {
        if count >= size && count.is_multiple_of(size) {
            return format!("{} {unit}", count / size);
        }
    }
    format!("{count} bytes")
}
