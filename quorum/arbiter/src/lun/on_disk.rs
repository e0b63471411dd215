//! A unit on all paths of a disk.

use super::paths::LunPaths;
use super::{Lun, READ_CAPACITY};
use scsi::device::Data;
use scsi::disk::{Disk, doubt_identity};
use scsi::wire::capacity::ALLOCATION_LENGTH_16;
use std::io;
use std::time::Duration;

impl Lun {
    /// Like [`Lun::on_disk`], but uses the longer timeout `hosted` for a disk that `qctl` hosts.
    ///
    /// # Errors
    /// See [`Lun::on_disk`].
    pub fn on_any_disk(
        disk: &mut Disk,
        timeout: Duration,
        hosted: Option<Duration>,
    ) -> io::Result<Self> {
        let Some(paths) = LunPaths::take_from(disk, timeout) else {
            let why = format!("no path to {} supports direct block I/O", disk.name);
            return Err(io::Error::new(io::ErrorKind::Unsupported, why));
        };
        Self::on_paths(paths, Some(disk), timeout, hosted)
    }

    /// Reads the WWID from the device now, and on every other path before its next command.
    ///
    /// # Errors
    /// Fails if the disk has been replaced, does not respond, or reports a unit attention.
    pub fn confirm_disk(&self) -> io::Result<()> {
        if let Some(wwid) = &self.shared.wwid {
            doubt_identity(wwid);
        }
        let (path, mut reply) = (self.paths().current(), [0; ALLOCATION_LENGTH_16 as usize]);
        let (name, cdb) = (READ_CAPACITY.name(), READ_CAPACITY.cdb());
        // The path sends its query first.
        path.send(name, &cdb, Data::In(&mut reply), self.shared.timeout * 2)?;
        Ok(())
    }

    /// Calls `check` once for each path, which is the first that its reads try. A path that fails
    /// leaves them to the others. The paths keep their order.
    ///
    /// # Errors
    /// Returns the first error of `check`.
    pub fn check_each_path<E>(&self, check: impl Fn() -> Result<(), E>) -> Result<(), E> {
        let paths = self.paths().all();
        paths.iter().try_for_each(|path| {
            let checked = check();
            self.paths().avoid(path);
            checked
        })
    }

    /// Returns the owner's paths that have accepted I/O for at least `time`, but are not
    /// registered.
    #[must_use]
    pub fn unwritable_paths(&self, time: Duration) -> Vec<String> {
        self.paths().unwritable_for(time)
    }
}
