//! Options of the block layer that only the cluster service needs. This module is not part of the
//! supported API.

use super::paths::LunPaths;
use super::{Lun, READ_CAPACITY};
use quorum_protocol::arbitration::PathId;
use scsi::device::Data;
use scsi::disk::Disk;
use scsi::disk::internal::doubt_identity;
use scsi::wire::capacity::ALLOCATION_LENGTH_16;
use std::io;
use std::time::Duration;

/// Like [`Lun::on_disk`], but uses the longer timeout `hosted` for a disk that `qctl` hosts.
///
/// # Errors
/// See [`Lun::on_disk`].
pub fn on_disk(disk: &mut Disk, timeout: Duration, hosted: Option<Duration>) -> io::Result<Lun> {
    let paths = (0..=u16::MAX).map(PathId).zip(&mut disk.paths);
    let devices = paths.filter_map(|(id, path)| Some((id, path.name.clone(), path.device.take()?)));
    let Some(paths) = LunPaths::new(devices, timeout) else {
        let why = format!("no path to {} supports direct block I/O", disk.name);
        return Err(io::Error::new(io::ErrorKind::Unsupported, why));
    };
    Lun::on_paths(paths, Some(disk), timeout, hosted)
}

/// Reads the WWID from the device now, and on every other path before its next command.
///
/// # Errors
/// Fails if the disk has been replaced, does not respond, or reports a unit attention.
pub fn confirm_disk(lun: &Lun) -> io::Result<()> {
    if let Some(wwid) = &lun.shared.wwid {
        doubt_identity(wwid);
    }
    let (path, mut reply) = (lun.paths().current(), [0; ALLOCATION_LENGTH_16 as usize]);
    let (name, cdb) = (READ_CAPACITY.name(), READ_CAPACITY.cdb());
    // The path sends its query first.
    path.send(name, &cdb, Data::In(&mut reply), lun.shared.timeout * 2)?;
    Ok(())
}

/// Calls `check` once for each path, which is the first that its reads try. A path that fails
/// leaves them to the others. The paths keep their order.
///
/// # Errors
/// Returns the first error of `check`.
pub fn check_each_path<E>(lun: &Lun, check: impl Fn() -> Result<(), E>) -> Result<(), E> {
    let paths = lun.paths().all();
    paths.iter().try_for_each(|path| {
        let checked = check();
        lun.paths().avoid(path);
        checked
    })
}

/// Returns the owner's paths that have accepted I/O for at least `time`, but are not registered.
#[must_use]
pub fn unwritable_paths(lun: &Lun, time: Duration) -> Vec<String> {
    lun.paths().unwritable_for(time)
}

/// The size in bytes of a log's longest read.
pub const READ_BYTES_MAX: usize = super::READ_BYTES_MAX;

/// The size in bytes of a log's longest write.
pub const TRANSFER_BYTES_MAX: usize = super::TRANSFER_BYTES_MAX;
