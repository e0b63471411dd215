//! Mounts a file system that another host may have left in a crash. Mounting replays the journal.

use crate::conflict;
use crate::driver::Driver;
use crate::mount_calls::UnattachedMount;
use crate::pinned::Pinned;
use crate::tools::{self, Run};
use std::ffi::OsStr;
use std::io;
use std::path::Path;

/// A device that nothing else on this host uses, and its mount point.
pub struct Mounting<'a> {
    /// The block device.
    pub device: &'a Path,
    /// The mount point.
    pub directory: &'a Pinned,
    /// The driver for the device's content.
    pub driver: Driver,
    /// Runs mount(8) and the driver's repair tool.
    pub run: &'a Run<'a>,
}

/// Why a mount has failed.
#[derive(Debug)]
pub struct MountError {
    /// The message of the kernel or of mount(8).
    pub refusal: String,
    /// The cause with its cure, if it is known.
    pub cause: Option<String>,
}

impl Mounting<'_> {
    /// Mounts with mount(8), so that all its options work.
    ///
    /// # Errors
    /// Fails if the file system is refused, also after its repair.
    pub fn mount(&self, options: &str, is_read_only: bool) -> Result<(), MountError> {
        self.with_repair(|| self.run_mount(options, is_read_only))
    }

    /// Mounts with `nosuid` and `nodev`, and returns a mount that the caller can record before it
    /// attaches it. Returns `None` if the kernel or the driver can only mount in one step.
    ///
    /// # Errors
    /// As for [`Self::mount`].
    pub fn mount_unattached(&self) -> Result<Option<UnattachedMount>, MountError> {
        self.with_repair(|| {
            if !self.driver.is_program {
                let made = UnattachedMount::new(self.device, self.driver.name);
                if let Some(made) = made.map_err(|errno| io::Error::from(errno).to_string())? {
                    return Ok(Some(made));
                }
            }
            self.run_mount("nosuid,nodev", false).map(|()| None)
        })
    }

    fn with_repair<T>(&self, attempt: impl Fn() -> Result<T, String>) -> Result<T, MountError> {
        attempt().or_else(|refusal| {
            let conflict = conflict::describe(&self.device.to_string_lossy());
            let cause = conflict.or_else(|| self.driver.require_repair_tool().err());
            let repair = |[program, option]: [&str; 2]| {
                (self.run)(program, &[option.as_ref(), self.device.as_os_str()]).is_ok()
            };
            let is_repaired = cause.is_none() && self.driver.repair_command().is_some_and(repair);
            let second = is_repaired.then(&attempt).and_then(Result::ok);
            second.ok_or(MountError { refusal, cause })
        })
    }

    fn run_mount(&self, options: &str, is_read_only: bool) -> Result<(), String> {
        let mut arguments = vec!["-t".as_ref(), self.driver.name.as_ref()];
        if !is_read_only {
            // Without `-w`, mounting a write-protected disk would fall back to read-only instead of
            // failing.
            arguments.push("-w".as_ref());
        }
        if !options.is_empty() {
            arguments.extend([OsStr::new("-o"), options.as_ref()]);
        }
        let target = match self.directory.stable_path() {
            Some(path) => path,
            None => {
                if !is_mount_of_busybox() {
                    arguments.push("--no-canonicalize".as_ref());
                }
                let path = self.directory.path_for_child();
                path.map_err(|error| error.to_string())?
            }
        };
        arguments.extend([self.device.as_os_str(), target.as_os_str()]);
        (self.run)("mount", &arguments)
    }
}

/// BusyBox never resolves the mount point, and would pass a long option on to the file system.
fn is_mount_of_busybox() -> bool {
    let program = tools::find("mount").and_then(|path| path.canonicalize().ok());
    program.is_some_and(|path| path.ends_with("busybox"))
}
