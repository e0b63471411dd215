//! The file system of `--mount`. Only the disk's owner mounts it, after the barrier against the
//! previous owner's writes. The owner unmounts it before releasing the disk. An owner that loses
//! the disk unmounts it once all the command's processes have exited.
//!
//! A file system can outlive its mount, in another mount namespace or through an open file
//! ([`in_use`]). This module therefore checks whether the block device is in use:
//!
//! * Before the start and again before mounting, because a file system that is still active would
//!   bring back pages from an earlier term.
//! * After unmounting, because the disk may be released only when the device is unused.
//! * After losing the disk. The file system is first shut down, if it supports that ([`shutdown`]),
//!   so that it cannot write even if it stays active.
//!
//! If this process is killed, the command's keeper shuts the file system down. The mount is
//! recorded, so that the next start can remove it ([`super::Leftovers`]).
//!
//! The system calls block, so the term's loop must not make them itself.

pub mod protection;
pub(super) mod record;
mod rehearsal;

use super::{Site, tools};
use crate::process::threads::lock;
use nix::errno::Errno;
use nix::mount::MntFlags;
use nix::sys::statvfs::{FsFlags, fstatvfs};
use quorum_host::driver::{Driver, first_supported_type};
use quorum_host::mount_calls::UnattachedMount;
use quorum_host::mounting::{MountError, Mounting};
use quorum_host::mounts::{self, Table, open_root};
use quorum_host::pinned::{Pinned, unmount_at};
use quorum_host::{content, in_use, shutdown};
use record::{Position, RecordFile};
use scsi::disk::foreign_paths;
use std::fs::File;
use std::io;
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// Number of retries of a clean unmount. An exiting process may still be closing its files.
const UNMOUNT_RETRIES: u32 = 20;
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// How many times to check whether the device is still in use after this node loses the disk.
/// Nothing waits for the result.
const CHECKS_AFTER_LOSS: u32 = 3;

/// The error that `umount` returns if nothing is mounted at the target.
const NOT_MOUNTED_ERRNO: Errno = Errno::EINVAL;

/// A block device and its mount point.
#[derive(Clone, Debug)]
pub struct Mount {
    source: PathBuf,
    target: PathBuf,
    /// The resolved target, while this process has mounted it. Locked while that changes.
    mounted_at: Arc<Mutex<Option<PathBuf>>>,
    /// The record of that mount. Never locked during a call that can hang.
    record: Arc<Mutex<Option<RecordFile>>>,
    /// Whether that mount began writable. Some kinds of file system never are.
    was_writable: Arc<AtomicBool>,
}

/// The devices that an arbitration may mount.
#[derive(Clone, Debug)]
pub struct Permit {
    /// The arbitration.
    pub site: Site,
    /// Whether the device may lie outside the site's disk.
    pub accepts_unfenced: bool,
}

impl Permit {
    fn check(&self, device: &Path) -> Result<(), String> {
        if self.accepts_unfenced {
            return Ok(());
        }
        protection::check(device, &self.site)
    }
}

impl FromStr for Mount {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let wanted = "expected DEVICE:DIRECTORY, such as /dev/disk/by-id/wwn-0x5000c500a1b2c3d4-part1:/srv/q";
        let (source, target) = text.split_once(":/").ok_or(wanted)?;
        if source.is_empty() {
            return Err(wanted.to_owned());
        }
        let target = Path::new("/").join(target);
        Ok(Self {
            source: source.into(),
            target,
            mounted_at: Arc::default(),
            record: Arc::default(),
            was_writable: Arc::default(),
        })
    }
}

impl Mount {
    /// Formats the mount as `/dev/sdb1 on /srv/q`.
    pub fn describe(&self) -> String {
        format!("{} on {}", self.source.display(), self.target.display())
    }

    /// Returns the block device.
    pub fn source(&self) -> &Path {
        &self.source
    }

    /// Returns the mount point.
    pub fn directory(&self) -> &Path {
        &self.target
    }

    /// Mounts the device and returns the name of its driver.
    ///
    /// # Errors
    /// Returns the kernel's error. Also fails if a file system is still active on the device,
    /// because mounting it again would show its cached data instead of the disk's contents.
    pub fn mount(&self, permit: &Permit) -> io::Result<String> {
        let mut mounted_at = lock(&self.mounted_at);
        self.ensure_unused(UNMOUNT_RETRIES)?;
        if let Some((_, why)) = foreign_paths(&self.source.to_string_lossy()).pop_first() {
            return Err(io::Error::other(why));
        }
        let found = content::read(&self.source)?;
        permit.check(&self.source).map_err(io::Error::other)?;
        let target = Pinned::open(&self.target)?;
        let resolved = target.path().read_link()?;
        let mounting = Mounting {
            device: &self.source,
            directory: &target,
            driver: choose_driver(&found).map_err(io::Error::other)?,
            run: &tools::run_to_end,
        };
        let unattached = mounting
            .mount_unattached()
            .map_err(|MountError { refusal, cause }| {
                let cause = cause.unwrap_or_else(|| "see the kernel log (`dmesg`)".to_owned());
                io::Error::other(format!("{refusal}: {cause}"))
            })?;
        // Without the first step, the mount is in its place already.
        *mounted_at = unattached.is_none().then(|| resolved.clone());
        self.record_and_attach(&permit.site, unattached, &target, &resolved)
            .inspect_err(|_| self.undo(&mut mounted_at))?;
        (self.was_writable).store(shutdown::is_writable(&resolved), Ordering::Release);
        *mounted_at = Some(resolved);
        let listed = self
            .listed()
            .ok()
            .filter(|_| mounting.driver == Driver::AUTOMATIC);
        Ok(listed.map_or_else(|| mounting.driver.name.to_owned(), |it| it.driver))
    }

    /// Says so if the mounted file system has ceased to accept writes. The command may keep running
    /// on it, and even pass a check that only reads.
    pub fn find_fault(&self) -> Option<String> {
        let at = self.target.display();
        (self.was_writable.load(Ordering::Acquire) && !shutdown::is_writable(&self.target))
            .then(|| format!("{at} is no longer writable; see the kernel log for the error"))
    }

    /// Returns the kernel's entry for this process's mount.
    pub fn listed(&self) -> io::Result<mounts::Mount> {
        let table = Table::own()?;
        let record = lock(&self.record);
        let listed = record.as_ref().and_then(|it| it.find(&table, &self.source));
        Ok(listed.ok_or(NOT_MOUNTED_ERRNO)?.clone())
    }

    /// Records the mount first, so that a kill at any time leaves none without a record.
    fn record_and_attach(
        &self,
        site: &Site,
        unattached: Option<UnattachedMount>,
        target: &Pinned,
        at: &Path,
    ) -> io::Result<()> {
        let record = match &unattached {
            Some(root) => RecordFile::create(site, &self.source, at, root.as_fd()),
            None => RecordFile::create(site, &self.source, at, Pinned::open(at)?.as_fd()),
        };
        *lock(&self.record) = Some(record.map_err(|error| {
            let directory = site.runtime_dir.display();
            io::Error::other(format!("cannot record the mount in {directory}: {error}"))
        })?);
        Ok(unattached.map_or(Ok(()), |root| root.attach(target.as_fd()))?)
    }

    /// Removes a mount that could not be recorded or attached.
    fn undo(&self, mounted_at: &mut Option<PathBuf>) {
        let place = mounted_at.as_deref();
        if place.is_none_or(|at| unmount_at(at, MntFlags::MNT_DETACH).is_ok()) {
            self.forget(mounted_at);
        }
    }

    /// Forgets a mount that is gone.
    fn forget(&self, mounted_at: &mut Option<PathBuf>) {
        *mounted_at = None;
        let record = lock(&self.record).take();
        record.into_iter().for_each(RecordFile::remove);
    }

    /// Flushes and unmounts the file system while this node still owns the disk. It is not an error
    /// if it was already unmounted.
    ///
    /// # Errors
    /// Fails if the file system is busy, or stays active after the unmount. The error names its
    /// users, if they can be identified.
    pub fn unmount(&self) -> io::Result<()> {
        let mut mounted_at = lock(&self.mounted_at);
        if mounted_at.is_some() {
            // A busy file system may be detached later, which discards what is unwritten.
            let _best_effort = self.sync();
        }
        let mut tries = UNMOUNT_RETRIES;
        while let Some(target) = mounted_at.as_deref() {
            if !self.is_still_mounted()? {
                break;
            }
            match unmount_at(target, MntFlags::empty()) {
                Ok(()) | Err(NOT_MOUNTED_ERRNO | Errno::ENOENT) => break,
                Err(Errno::EBUSY) if tries > 0 => {
                    tries -= 1;
                    std::thread::sleep(RETRY_DELAY);
                }
                Err(Errno::EBUSY) => {
                    return Err(io::Error::other(format!(
                        "{} is in use: {}",
                        self.source.display(),
                        in_use::describe_device_users(&self.source)
                    )));
                }
                Err(errno) => return Err(errno.into()),
            }
        }
        self.forget(&mut mounted_at);
        self.ensure_unused(UNMOUNT_RETRIES)
    }

    /// Detaches the file system after the disk was lost. Unwritten data is deliberately discarded.
    ///
    /// # Errors
    /// Fails if the file system stays active. If it supports shutdown, it cannot write even then.
    pub fn detach(&self) -> io::Result<()> {
        let is_shut_down = self.shut_down_and_detach()?;
        self.ensure_unused(CHECKS_AFTER_LOSS)
            .map_err(|error| match is_shut_down {
                true => io::Error::other(format!(
                    "the file system is shut down and cannot write, but {error}"
                )),
                false => error,
            })
    }

    /// Removes the mount, if there is one. Returns whether its file system was shut down.
    fn shut_down_and_detach(&self) -> io::Result<bool> {
        let mut mounted_at = lock(&self.mounted_at);
        // The directory may be the mount point of another file system too.
        let Some(target) = mounted_at.as_deref() else {
            return Ok(false);
        };
        if !self.is_still_mounted()? {
            self.forget(&mut mounted_at);
            return Ok(false);
        }
        let is_shut_down = shut_down_and_detach(self.open_root(), target)?;
        self.forget(&mut mounted_at);
        Ok(is_shut_down)
    }

    /// Returns whether the mount still exists.
    ///
    /// # Errors
    /// Fails if another mount covers it, because an unmount would remove that one instead.
    fn is_still_mounted(&self) -> io::Result<bool> {
        let table = Table::own()?;
        let position = lock(&self.record)
            .as_ref()
            .map(|it| it.position(&table, &self.source));
        match position {
            None | Some(Position::OnTop) => Ok(true),
            Some(Position::Gone) => Ok(false),
            Some(Position::Covered) => Err(io::Error::other(format!(
                "another mount covers {}; unmount only that one, and start qctl arbitrate again",
                self.target.display()
            ))),
        }
    }

    /// Flushes the file system after a pause of the disk.
    ///
    /// # Errors
    /// Fails if a write was lost or the journal was aborted.
    pub fn sync(&self) -> io::Result<()> {
        let root = self.open_root()?;
        nix::unistd::syncfs(&root)?;
        // The call succeeds on a file system that an error has made read-only.
        if fstatvfs(&root)?.flags().contains(FsFlags::ST_RDONLY) {
            return Err(Errno::EROFS.into());
        }
        Ok(())
    }

    fn open_root(&self) -> io::Result<File> {
        open_root(&self.listed()?)
    }

    fn ensure_unused(&self, attempts: u32) -> io::Result<()> {
        match in_use::describe_claimant(&self.source, attempts)? {
            None => Ok(()),
            Some(by) => Err(io::Error::other(by)),
        }
    }
}

/// Detaches the mount at `at`, and returns whether its file system could be shut down first.
pub(super) fn shut_down_and_detach(root: io::Result<File>, at: &Path) -> io::Result<bool> {
    let is_shut_down = root.is_ok_and(|root| shutdown::shut_down(&root).is_ok());
    match unmount_at(at, MntFlags::MNT_DETACH) {
        Ok(()) | Err(NOT_MOUNTED_ERRNO | Errno::ENOENT) => Ok(is_shut_down),
        Err(errno) => Err(errno.into()),
    }
}

/// Returns the driver for a device's content.
fn choose_driver(found: &[&'static str]) -> Result<Driver, String> {
    if found.is_empty() {
        return Err("the device is empty; create a file system on it with mkfs".to_owned());
    }
    first_supported_type(found).map_or(Ok(Driver::AUTOMATIC), Driver::best_for)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mount_is_a_device_and_an_absolute_directory() {
        let mount: Mount = "/dev/disk/by-path/pci-0000:00:1f.2-part1:/srv/q"
            .parse()
            .unwrap();
        assert_eq!(
            mount.describe(),
            "/dev/disk/by-path/pci-0000:00:1f.2-part1 on /srv/q"
        );
        for wrong in ["/dev/sdb", "/dev/sdb:srv", ":/srv", ""] {
            assert!(wrong.parse::<Mount>().is_err(), "{wrong}");
        }
    }

    #[test]
    fn missing_device_is_an_error() {
        let mount: Mount = "/nonexistent/device:/nonexistent/directory"
            .parse()
            .unwrap();
        let site = Site {
            runtime_dir: "/nonexistent/run".into(),
            wwid: String::new(),
            nexuses: Vec::new(),
            device_names: Vec::new(),
        };
        let permit = Permit {
            site,
            accepts_unfenced: true,
        };
        assert!(mount.mount(&permit).is_err());
        assert!(mount.unmount().is_err());
        assert!(mount.detach().is_err());
    }
}
