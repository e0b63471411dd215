//! `filesystem`: a file system on a shared disk, for one node at a time.
//!
//! ```text
//!   start:  disk is unused here ─► fence ─► (format) ─► verify fence ─► mount, replay journal
//!   stop:   flush and unmount ─► release the fence
//!   clear:  the same, but kill processes that block the unmount
//! ```
//!
//! The service takes and releases the disks, and this resource only checks them.
//!
//! | file | purpose |
//! |---|---|
//! | `settings`, `options` | the parameters |
//! | `guard` | how the disk is protected from other nodes |
//! | `precheck` | what must hold before any disk is reserved |
//! | `rehearsal` | what a standby checks |
//! | `key`, `fence`, `opened` | the group's own fence: its key and its reservation |
//! | `quorum_disk` | the space after the log on the quorum disk |
//! | `format` | formatting an empty disk |
//! | `mount` | the mount point's state, and mounting through [`quorum_host::mounting`] |
//! | `unmount`, `users` | unmounting, and the processes that block it |
//! | `lost_mounts` | shutting down a file system on a lost quorum disk |
//! | `managed` | which mounts of this host belong to the cluster |
//!
//! Invariants:
//! * the file system is mounted only while the disk rejects every other node, unless `fence=none`
//!   is set;
//! * it is never unmounted lazily, and never if something else mounted it;
//! * a disk that something else uses on this host is not changed, and its users are not killed;
//! * a disk with any content is never formatted, nor is any disk after the first mount.

mod declaration;
pub(super) mod fence;
mod format;
mod guard;
mod key;
pub(super) mod lost_mounts;
mod managed;
mod mount;
mod opened;
mod options;
pub(super) mod precheck;
mod quorum_disk;
pub(super) mod rehearsal;
mod reserved;
mod settings;
mod unmount;
mod users;

pub(super) use declaration::DECLARATION;
pub(super) use reserved::{ReservationSupport, ReservedDisk};

use super::note::{self, Note, Stage};
use super::{Kind, Outcome, Place, Trouble};
use guard::Guard;
use managed::ManagedMounts;
use mount::State;
use quorum_disk::QuorumDisk;
use quorum_host::mounts::{Mount, Table};
use scsi::disk::foreign_paths;
use scsi::host::lock_file;
use scsi::host::lock_file::Sharing;
use settings::{Location, Settings};
use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::time::Duration;

/// The name of this resource type.
pub const TYPE: &str = quorum_core::kinds::FILESYSTEM.name;

/// Timeout of one disk command. Only this resource's worker waits for it.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout of one disk command when the monitor itself waits for the result.
const MONITOR_COMMAND_TIMEOUT: Duration = Duration::from_millis(800);

/// The directory for the state files (notes) of file system resources.
const NOTES_DIRECTORY: &str = "mounts";

struct FileSystem {
    place: Place,
    settings: Settings,
    note: Note,
    /// The kernel's error counters at the last check.
    errors: Vec<String>,
}

/// Creates a file system resource from the parameters `disk` and `at`, and optionally `format`,
/// `options` and `fence`.
///
/// # Errors
/// Fails if the parameters are invalid.
pub fn new(place: Place) -> Result<Box<dyn Kind>, Trouble> {
    Ok(Box::new(FileSystem::new(place)?))
}

impl FileSystem {
    fn new(place: Place) -> Result<Self, Trouble> {
        let settings = Settings::new(&place)?;
        let note = Note::exclusive(NOTES_DIRECTORY, &settings.at.to_string_lossy(), &place);
        Ok(Self {
            place,
            settings,
            note,
            errors: Vec::new(),
        })
    }

    /// Returns the guard that fences the disk, and a copy of the settings with the device path
    /// resolved.
    fn resolve_disk(&self, command_max: Duration) -> Result<(Guard, Settings), Trouble> {
        let guard = Guard::new(&self.place, &self.settings, command_max)?;
        let mut settings = self.settings.clone();
        if let Guard::Owner(disk) = &guard {
            // Unmounting must work even if the device is gone.
            settings.disk = disk.partition().unwrap_or_default();
        }
        Ok((guard, settings))
    }

    /// Checks, from the kernel's tables alone, that this node could mount the file system.
    fn check_usable(&self) -> Outcome {
        if let Some(format) = self.settings.format {
            format.require_driver()?;
        }
        let (disk, table) = (&self.settings.disk, mount::read_mount_table()?);
        let mut mounts = table.iter();
        let there = mounts.find(|mount| mount.is_of(disk) == Some(true));
        let is_ours = || {
            self.note.stage().is_some()
                || ManagedMounts::read_all_except(&self.place).has_disk(&table, disk)
                || self.may_be_mounted_by_peer(&table)
        };
        match there {
            Some(mount) if !is_ours() => Err(Trouble(format!(
                "{} is mounted on {} on this node, but not by this group",
                disk.display(),
                mount.at.display()
            ))),
            Some(_) | None => Ok(()),
        }
    }

    /// Returns whether the mount point may have another node's mount. Hosts that one machine
    /// simulates share their mount table. A start still refuses a mount that remains.
    fn may_be_mounted_by_peer(&self, table: &Table) -> bool {
        let at = mount::resolve_mount_point(&self.settings.at);
        quorum_arbiter::host::host_files().is_some() && table.at(&at).is_some()
    }

    /// Checks that nothing else on this host uses the disk. Other resources of the same group may
    /// share it.
    fn check_free(&self, settings: &Settings) -> Outcome {
        if ManagedMounts::read_all_except(&self.place)
            .has_disk(&mount::read_mount_table()?, &settings.disk)
        {
            return Ok(());
        }
        mount::check_unclaimed(&settings.disk)
    }

    fn write_note(&self, stage: Stage, mount: Option<&Mount>) -> Outcome {
        let fence = self.settings.fence.as_deref();
        self.note
            .put(stage, &managed::format_note_detail(mount, fence))
    }

    /// Releases the fence, unless another resource of the group needs it.
    fn release_fence(&self, guard: &Guard) -> Outcome {
        // Update the state file first. If two resources stop concurrently, the second then sees
        // that no other resource needs the disk fenced.
        self.note
            .put(Stage::Inspecting, &managed::format_note_detail(None, None))?;
        let fence = self.settings.fence.as_deref();
        if fence.is_some_and(|fence| ManagedMounts::read_all_except(&self.place).needs_fence(fence))
        {
            return Ok(());
        }
        guard.release()
    }

    /// Mounts the file system, and records the mount ID in the state file.
    fn mount(&self, settings: &Settings, report: &mut dyn FnMut(&str), guard: &Guard) -> Outcome {
        self.check_on_held_disks(settings)?;
        if let Some((_, why)) = foreign_paths(&settings.disk.to_string_lossy()).pop_first() {
            return Err(Trouble(why));
        }
        let was_mounted = super::data_disks::store::was_mounted(&self.place);
        let driver =
            format::ensure_formatted(&settings.disk, settings.format, was_mounted, report)?;
        // Formatting may have taken a long time.
        guard.verify()?;
        self.check_free(settings)?;
        self.write_note(Stage::Applied, None)?;
        let mounted = mount::mount(settings, driver, &self.place);
        match mount::state(&mount::read_mount_table()?, settings, &self.note) {
            State::Mounted(mount) => self.write_note(Stage::Applied, Some(&mount))?,
            State::Another(_) | State::Nothing => self.write_note(Stage::Inspecting, None)?,
        }
        mounted
    }
}

impl Kind for FileSystem {
    fn fits(&mut self) -> Outcome {
        let disk = &self.settings.disk;
        match self.settings.location {
            // The partition is looked up only once this node owns the disk.
            Location::QuorumDisk => QuorumDisk::find(COMMAND_TIMEOUT).map(drop),
            Location::Disk if disk.exists() => self.check_usable(),
            Location::Disk => Err(Trouble(format!(
                "{} does not exist on this node; `qctl disk list` shows the available disks",
                disk.display()
            ))),
        }
    }

    fn start(&mut self, report: &mut dyn FnMut(&str)) -> Outcome {
        let (guard, settings) = self.resolve_disk(COMMAND_TIMEOUT)?;
        if let Guard::Owner(disk) = &guard {
            disk.partition()?;
        }
        if self.is_mounted(&settings)? {
            return guard.check_and_repair();
        }
        // Without this lock, two resources could both find the disk empty and format it.
        let _lock = lock_device(&settings)?;
        self.check_free(&settings)?;
        // From here on, `clear` cleans up after a failure.
        self.write_note(Stage::Inspecting, None)?;
        guard.take(report)?;
        self.mount(&settings, report, &guard)?;
        // Another file system of this group may share the disk. If that resource has just stopped,
        // it may have released the fence, unaware that this resource needs it.
        guard.verify().or_else(|_| guard.take(report))
    }

    fn check(&mut self, thorough: bool) -> Outcome {
        let (guard, settings) = self.resolve_disk(COMMAND_TIMEOUT)?;
        let at = &settings.at;
        let at_name = at.display();
        let wants_writes = !settings.options.is_read_only();
        // A new I/O error may indicate a larger problem, such as a lost registration.
        let errors = mount::read_error_counters(&settings.disk);
        let thorough = thorough || errors != self.errors;
        let read_only = || {
            Err(Trouble(format!(
                "{at_name} is no longer writable; see the kernel log for the error"
            )))
        };
        match mount::state(&mount::read_mount_table()?, &settings, &self.note) {
            State::Mounted(mount) if mount.is_read_only && wants_writes => return read_only(),
            State::Mounted(_) => {}
            State::Another(_) | State::Nothing => {
                return Err(Trouble(format!("{at_name} is no longer mounted")));
            }
        }
        if !thorough {
            return Ok(());
        }
        // Check the fence before writing anything.
        guard.check_and_repair()?;
        if wants_writes && !quorum_host::shutdown::is_writable(at) {
            return read_only();
        }
        // Reread the error counters. This check may have raised them, because some disks reject
        // some of its commands.
        self.errors = mount::read_error_counters(&settings.disk);
        let mut entries =
            fs::read_dir(at).map_err(|error| Trouble(format!("{at_name}: {error}")))?;
        match entries.next() {
            Some(Err(error)) => Err(Trouble(format!("{at_name}: {error}"))),
            Some(Ok(_)) | None => Ok(()),
        }
    }

    fn stop(&mut self, report: &mut dyn FnMut(&str)) -> Outcome {
        if !self.note.may_have_added_object() {
            return Ok(());
        }
        let (guard, settings) = self.resolve_disk(COMMAND_TIMEOUT)?;
        unmount::unmount(&settings, &self.place, &self.note, report)?;
        self.release_fence(&guard)?;
        self.note.remove();
        Ok(())
    }

    /// Verifies that this node still holds the disk. The node may have lost it while the group was
    /// frozen.
    fn restore(&mut self) -> Outcome {
        Guard::new(&self.place, &self.settings, MONITOR_COMMAND_TIMEOUT)?.verify()
    }

    fn clear(&mut self) -> Outcome {
        let Some(stage) = self.note.stage() else {
            return Ok(());
        };
        let (guard, settings) = self.resolve_disk(COMMAND_TIMEOUT)?;
        if stage != Stage::Inspecting {
            unmount::unmount_by_force(&settings, &self.place, &self.note)?;
        }
        // A leftover reservation is harmless. The next node to be assigned the group removes it.
        let _best_effort = self.release_fence(&guard);
        self.note.remove();
        Ok(())
    }
}

/// Locks the device against other starts on this host until the returned file is dropped. Blocks
/// while another start holds the lock.
fn lock_device(settings: &Settings) -> Result<File, Trouble> {
    let disk = &settings.disk;
    let of = |error| Trouble(format!("{}: {error}", disk.display()));
    let number = fs::metadata(disk).map_err(of)?.rdev();
    let path = note::lock_path(NOTES_DIRECTORY, &format!("{number:x}"));
    lock_file::take(&path, Sharing::Exclusive, Duration::MAX).map_err(of)
}
