//! Block I/O on a SCSI disk whose reservations go through `IOC_PR_*`.
//!
//! The kernel repeats ordinary writes, and a map moves them to another path. It does neither with
//! SG_IO, which needs no capability for reads, writes and flushes. One path therefore holds a log
//! as it does with CAP_SYS_RAWIO. A map does not: its registrations change on all paths together,
//! so a path that has lost a write cannot be shut out.

use crate::device::{Completion, Data, Device, DeviceError, ResetError};
use crate::linux::SgIo;
use crate::reservation::{ResetScope, Unsent};
use crate::wire::cdb::{Cdb, Command};
use nix::libc;
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The block node of one SCSI path.
pub(in crate::linux) struct PathBlocks {
    name: String,
    device: SgIo,
    /// The link in procfs to the open node, until it has been reopened for writing. Unlike the
    /// node's name, the link cannot come to mean another disk.
    read_only: Option<PathBuf>,
}

impl PathBlocks {
    /// Wraps a node that is open for reading. It stays so until the first write, because closing a
    /// writable node makes udev probe the disk.
    pub(in crate::linux) fn new(file: File, name: String, proc: &Path) -> Self {
        Self {
            read_only: Some(proc.join(format!("self/fd/{}", file.as_raw_fd()))),
            device: SgIo::new(file, name.clone()),
            name,
        }
    }

    fn make_writable(&mut self) -> io::Result<()> {
        if let Some(link) = &self.read_only {
            let mut options = File::options();
            options.read(true).write(true);
            let file = options.custom_flags(libc::O_NONBLOCK).open(link)?;
            self.device = SgIo::new(file, self.name.clone());
            self.read_only = None;
        }
        Ok(())
    }
}

impl Device for PathBlocks {
    #[expect(
        clippy::disallowed_methods,
        reason = "opening takes real time, and both steps share one timeout"
    )]
    fn execute(
        &mut self,
        cdb: &Cdb,
        data: Data<'_>,
        bound: Duration,
    ) -> Result<Completion, DeviceError> {
        let began = std::time::Instant::now();
        if let Ok(Command::Write { .. } | Command::SynchronizeCache { .. }) =
            Command::parse(cdb.as_bytes())
        {
            self.make_writable().map_err(|error| {
                let why = format!("cannot open {} for writing: {error}", self.name);
                DeviceError::NotSent(if error.kind() == io::ErrorKind::PermissionDenied {
                    Unsent::NotPermitted(why)
                } else {
                    Unsent::NoPath(why)
                })
            })?;
        }
        let left = bound.checked_sub(began.elapsed());
        let left = left.ok_or(DeviceError::NotSent(Unsent::Busy))?;
        self.device.execute(cdb, data, left)
    }

    fn reset(&mut self, _: ResetScope, _: bool, _: Duration) -> Result<(), ResetError> {
        Err(ResetError::Unsupported)
    }
}

/// A map of SCSI paths, which refuses every command with the reason.
pub(in crate::linux) struct MapBlocks {
    pub(in crate::linux) name: String,
    pub(in crate::linux) has_paths: bool,
}

impl Device for MapBlocks {
    fn execute(&mut self, _: &Cdb, _: Data<'_>, _: Duration) -> Result<Completion, DeviceError> {
        let name = &self.name;
        Err(DeviceError::NotSent(if self.has_paths {
            Unsent::NotPermitted(format!(
                "{name} cannot hold a log through IOC_PR, which cannot shut out a single path \
                 that has lost a write; use SG_IO, which needs CAP_SYS_RAWIO"
            ))
        } else {
            Unsent::NoPath(format!("{name} has no paths; see multipath -ll"))
        }))
    }

    fn reset(&mut self, _: ResetScope, _: bool, _: Duration) -> Result<(), ResetError> {
        Err(ResetError::Unsupported)
    }
}
