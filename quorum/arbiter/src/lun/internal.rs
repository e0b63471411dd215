//! Options of the block layer that only the cluster service needs. This module is not part of the
//! supported API.

use super::Lun;
use super::paths::LunPaths;
use quorum_protocol::arbitration::PathId;
use scsi::disk::Disk;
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
    Lun::on_paths(paths, timeout, hosted)
}
