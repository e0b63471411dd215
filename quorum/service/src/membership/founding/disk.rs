//! Prepares one quorum disk. Writes an empty log at the start of the disk, and creates a partition
//! for the remaining space.

use qlog::{Cluster, CreateError, Format, Storage};
use quorum_arbiter::block::content;
use quorum_arbiter::block::partitions::{self, Layout};
use quorum_arbiter::disk::classify::first_data;
use quorum_arbiter::lun::Lun;
use quorum_core::arbitration::log_name_with_id;
use quorum_core::database::limits::{LARGE_DISK_BYTES, LARGE_LOG_BYTES, STANDARD_LOG_BYTES};
use quorum_core::ids::ClusterId;
use quorum_core::times::Times;
use quorum_core::views::DiskPlace;
use scsi::disk::Disk;
use scsi::reservation::Answer;
use std::fmt::Display;
use std::io;
use std::path::Path;
use std::time::Duration;

/// The time limit for each command.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(5);

/// Identifies the cluster that a log belongs to. A node refuses a log with another label.
#[derive(Clone, Debug)]
pub struct LogLabel {
    /// The cluster's name.
    pub cluster: String,
    /// The cluster's id.
    pub id: ClusterId,
    /// The cluster's arbitration times.
    pub times: Times,
}

/// A log that [`prepare_disk`] has written.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct LogOnDisk {
    /// The name by which the disk was opened.
    pub disk: String,
    /// The disk's world-wide name, or its ordinary name if it has none.
    pub wwid: String,
    /// The byte range of the log, or `None` if it fills the disk.
    pub bytes: Option<(u64, u64)>,
}

impl LogOnDisk {
    pub(super) fn place(&self) -> DiskPlace {
        DiskPlace::new(self.wwid.clone(), self.disk.clone(), self.bytes)
    }
}

/// Which data on the disk may be overwritten. For any value other than `Nothing`, the caller must
/// ensure that no machine uses the disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Overwrite {
    /// The disk must be blank where it will be written, unused on this host, and without keys.
    Nothing,
    /// The log and the partition table may be overwritten. Files in the partition after the log are
    /// kept.
    Log,
    /// The entire contents of the disk, even those of other cluster software.
    Everything,
}

/// Why a disk could not be prepared.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DiskError {
    /// The signs of use that were found under [`Overwrite::Nothing`]. Nothing was written.
    #[error("the disk is in use or not blank: {}", .0.join("; "))]
    InUse(Vec<String>),
    /// The disk cannot be read or written, or is too small.
    #[error("{0}")]
    Unusable(String),
    /// Writing the log failed; the disk may be partly overwritten.
    #[error(transparent)]
    Log(#[from] CreateError),
    /// The disk's log could not hold the database that is being recovered. Nothing was written.
    #[error("the log on this disk would be too small for the database")]
    LogTooSmall,
}

/// Writes an empty log with this label. `progress` gets the bytes written so far and their total.
///
/// # Errors
/// [`DiskError`].
pub fn prepare_disk(
    disk: Disk,
    label: &LogLabel,
    overwrite: Overwrite,
    progress: &mut dyn FnMut(u64, u64),
) -> Result<LogOnDisk, DiskError> {
    write_log(
        disk,
        label,
        overwrite,
        STANDARD_LOG_BYTES,
        |_| true,
        progress,
    )
}

/// Like [`prepare_disk`]. `former_bytes` is the size of the log that [`Overwrite::Log`] replaces,
/// in case the partition table is lost too. `is_large_enough` gets the new log's byte range.
pub(super) fn write_log(
    mut disk: Disk,
    label: &LogLabel,
    overwrite: Overwrite,
    former_bytes: u64,
    is_large_enough: impl FnOnce(Option<(u64, u64)>) -> bool,
    progress: &mut dyn FnMut(u64, u64),
) -> Result<LogOnDisk, DiskError> {
    let whole = Lun::on_disk(&mut disk, COMMAND_TIMEOUT).map_err(unusable_disk_error)?;
    let unit = whole.unfenced();
    if overwrite == Overwrite::Nothing {
        refuse_used_disk(&mut disk, &unit)?;
    }
    let (id, size) = (u128::from_be_bytes(label.id.0), unit.region_bytes());
    let log_bytes = match overwrite {
        Overwrite::Nothing | Overwrite::Everything => new_log_bytes(size),
        Overwrite::Log if size < LARGE_DISK_BYTES => STANDARD_LOG_BYTES,
        // The log must keep its size, because the files begin where it ends.
        Overwrite::Log => {
            let found = partitions::find_log_range(&unit).map_err(unusable_disk_error)?;
            match found.map_or(former_bytes, |log| log.end - log.start) {
                LARGE_LOG_BYTES => LARGE_LOG_BYTES,
                _ => STANDARD_LOG_BYTES,
            }
        }
    };
    let layout = partitions::lay_out(id, size, unit.block_bytes(), log_bytes);
    let bytes = match &layout {
        Some(layout) => Some((layout.log.start, layout.log.end)),
        None => (size > log_bytes).then_some((0, log_bytes)),
    };
    if !is_large_enough(bytes) {
        return Err(DiskError::LogTooSmall);
    }
    if let Some(layout) = &layout {
        write_table(&unit, layout, overwrite).map_err(unusable_disk_error)?;
    }
    let lun = match bytes {
        Some((from, to)) => whole.part(from..to).map_err(unusable_disk_error)?,
        None => whole,
    };
    let storage = lun.unfenced();
    let format = Format::for_region(storage.region_bytes(), storage.block_bytes());
    let format = format.map_err(unusable_disk_error)?;
    let cluster = Cluster {
        name: log_name_with_id(&label.cluster, id),
        times: label.times.to_bytes(),
    };
    qlog::create(&storage, format, cluster, &mut |done| {
        progress(done, format.region_bytes);
    })?;
    if layout.is_some() && disk.name.starts_with("/dev/") {
        // Make the data partition visible to `lsblk`. A failure does not matter, because mounting
        // looks for the partition again.
        let _not_seen_yet = partitions::data_partition_device(Path::new(&disk.name));
    }
    Ok(LogOnDisk {
        wwid: disk.identity.wwid.unwrap_or_else(|| disk.name.clone()),
        disk: disk.name,
        bytes,
    })
}

/// Returns the most that a new log takes of a disk of this size.
#[must_use]
pub const fn new_log_bytes(disk_bytes: u64) -> u64 {
    if disk_bytes < LARGE_DISK_BYTES {
        STANDARD_LOG_BYTES
    } else {
        LARGE_LOG_BYTES
    }
}

/// Applies the checks of [`Overwrite::Nothing`] without writing.
pub(crate) fn ensure_blank(mut disk: Disk) -> Result<(), DiskError> {
    let whole = Lun::on_disk(&mut disk, COMMAND_TIMEOUT).map_err(unusable_disk_error)?;
    refuse_used_disk(&mut disk, &whole.unfenced())
}

fn refuse_used_disk(disk: &mut Disk, unit: &dyn Storage) -> Result<(), DiskError> {
    let found = signs_of_use(disk, unit).map_err(unusable_disk_error)?;
    if found.is_empty() {
        Ok(())
    } else {
        Err(DiskError::InUse(found))
    }
}

fn unusable_disk_error(why: impl Display) -> DiskError {
    DiskError::Unusable(why.to_string())
}

/// Returns all signs that the disk is in use. An unreadable reservation state counts as a sign of
/// use.
fn signs_of_use(disk: &mut Disk, unit: &dyn Storage) -> io::Result<Vec<String>> {
    let usages = disk.usages.iter();
    let mut found: Vec<String> = usages
        .map(|usage| format!("it is in use on this host: {usage}"))
        .collect();
    match scsi::procedures::read_state(&mut disk.paths, COMMAND_TIMEOUT) {
        Ok(state) => {
            let keys = state.registrations.iter();
            found.extend(keys.map(|entry| format!("key {} is registered on it", entry.key)));
        }
        Err(Answer::Unsupported) => {}
        Err(answer) => found.push(format!("its reservations cannot be read ({answer})")),
    }
    if !found.is_empty() {
        return Ok(found);
    }
    let size = unit.region_bytes();
    let window = (content::WINDOW_BYTES as u64).next_multiple_of(u64::from(unit.block_bytes()));
    let read = |from: u64| {
        let mut bytes = vec![0; usize::try_from(window.min(size)).unwrap_or_default()];
        unit.read_at(from, &mut bytes).map(|()| bytes)
    };
    let (head, tail) = (read(0)?, read(size.saturating_sub(window))?);
    let ends = content::describe_content(&head, &tail, size);
    let mut contents = Vec::from_iter(ends.into_iter().map(str::to_owned));
    if contents.is_empty() {
        contents.extend(first_data(unit, new_log_bytes(size))?);
    }
    Ok(contents
        .iter()
        .map(|what| format!("it contains {what}"))
        .collect())
}

/// Partitions the disk. Empties the second partition by zeroing its start and end, where formats
/// keep their signatures.
fn write_table(unit: &dyn Storage, layout: &Layout, overwrite: Overwrite) -> io::Result<()> {
    if overwrite != Overwrite::Log {
        let zeros = vec![0; content::WINDOW_BYTES];
        for at in [layout.rest.start, layout.rest.end - zeros.len() as u64] {
            unit.write_at(at, &zeros)?;
        }
    }
    for (at, part) in &layout.table {
        unit.write_at(*at, part)?;
    }
    unit.flush()
}
