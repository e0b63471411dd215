//! `filesystem`: a file system on a shared disk, for one node at a time.
//!
//! ```text
//!   start:  nobody here has the disk ─► fence it ─► (make it) ─► look at the fence ─► mount: the journal is replayed
//!   stop:   unmount, with everything written ─► take the fence away
//!   clear:  the same, and whoever is in the way is killed
//! ```
//!
//! | file | what it does |
//! |---|---|
//! | `settings`, `options` | the parameters |
//! | `guard` | who keeps every other node away from the disk |
//! | `key`, `fence`, `opened` | a fence of the group's own: whose disk it is, and that it refuses everybody else |
//! | `quorum_disk` | the room behind the log on the quorum disk |
//! | `format`, `driver` | what is on it, making a file system where there is nothing, and what mounts it |
//! | `mount` | mounting |
//! | `leave`, `users` | unmounting, and who is in the way |
//! | `brought` | which mounts of this host are the cluster's |
//!
//! Invariants:
//! * it is mounted only while the disk refuses every other node, unless people have said `fence=none`;
//! * it is never unmounted lazily, and never where somebody else has mounted it;
//! * a disk that somebody else uses on this host is not changed, and nobody who uses it is killed;
//! * a disk with anything on it is never made anew.

mod brought;
mod driver;
mod fence;
mod format;
mod guard;
mod key;
mod leave;
mod mount;
mod opened;
mod options;
mod quorum_disk;
mod reserved;
mod settings;
mod users;

pub(super) use reserved::{Reserved, Support};

use super::note::{self, Note, Stage};
use super::{Kind, Outcome, Place, Trouble};
use crate::block::mounts::Mount;
use brought::Brought;
use guard::Guard;
use mount::State;
use quorum_disk::QuorumDisk;
use settings::{Room, Settings};
use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::time::Duration;

/// What one command to the disk may take. Only the worker of this resource waits for it.
const COMMAND_MAX: Duration = Duration::from_secs(10);
/// The same where a monitor waits.
const COMMAND_OF_MONITOR_MAX: Duration = Duration::from_millis(800);

/// Where the notes of file systems are.
const FOLDER: &str = "mounts";

struct FileSystem {
    place: Place,
    settings: Settings,
    note: Note,
    /// What its kernel counted at the last look.
    errors: Vec<String>,
}

/// A file system by its parameters: `disk`, `at`, and where they are wanted `format`, `options` and `fence`.
///
/// # Errors
/// What is wrong with the parameters.
pub fn new(place: Place) -> Result<Box<dyn Kind>, Trouble> {
    let settings = Settings::new(&place)?;
    let note = Note::of_one(FOLDER, &settings.at.to_string_lossy(), &place);
    Ok(Box::new(FileSystem {
        place,
        settings,
        note,
        errors: Vec::new(),
    }))
}

impl FileSystem {
    /// Who guards the disk, and the settings with its device.
    fn look_up(&self, command_max: Duration) -> Result<(Guard, Settings), Trouble> {
        let guard = Guard::new(&self.place, &self.settings, command_max)?;
        let mut settings = self.settings.clone();
        if let Guard::Owner(disk) = &guard {
            // What is mounted can be unmounted when its device is gone.
            settings.disk = disk.partition().unwrap_or_default();
        }
        Ok((guard, settings))
    }

    /// Could this node mount it, as far as a look at the kernel's tables tells?
    fn is_usable(&self) -> Outcome {
        if let Some(format) = self.settings.format {
            format.is_usable()?;
        }
        let (disk, table) = (&self.settings.disk, mount::table()?);
        let mut mounts = table.iter();
        let there = mounts.find(|mount| mount.is_of(disk) == Some(true));
        let is_ours =
            || self.note.stage().is_some() || Brought::of(&self.place).has_disk(&table, disk);
        match there {
            Some(mount) if !is_ours() => Err(Trouble(format!(
                "{} is mounted on {} here, and not by this group",
                disk.display(),
                mount.at.display()
            ))),
            Some(_) | None => Ok(()),
        }
    }

    /// Does nobody else on this host have the disk? Another resource of the group may: it has brought it here for both.
    fn is_free(&self, settings: &Settings) -> Outcome {
        if Brought::of(&self.place).has_disk(&mount::table()?, &settings.disk) {
            return Ok(());
        }
        mount::free(&settings.disk)
    }

    fn noted(&self, stage: Stage, mount: Option<&Mount>) -> Outcome {
        let fence = self.settings.fence.as_deref();
        self.note.put(stage, &brought::detail(mount, fence))
    }

    /// Nothing of this resource is on the disk any more.
    fn give_back(&self, guard: &Guard) -> Outcome {
        // Of two that stop side by side the last one finds no other.
        self.note.put(Stage::Looks, &brought::detail(None, None))?;
        let fence = self.settings.fence.as_deref();
        if fence.is_some_and(|fence| Brought::of(&self.place).needs_fence(fence)) {
            return Ok(());
        }
        guard.give_back()
    }

    /// Mounts it, and notes which mount that is.
    fn mount(&self, settings: &Settings, say: &mut dyn FnMut(&str), guard: &Guard) -> Outcome {
        let driver = format::ready(&settings.disk, settings.format, say)?;
        // That may have taken long.
        guard.look()?;
        self.is_free(settings)?;
        self.noted(Stage::Acts, None)?;
        let mounted = mount::mount(settings, driver, &self.place);
        match mount::state(&mount::table()?, settings, &self.note) {
            State::Mounted(mount) => self.noted(Stage::Acts, Some(&mount))?,
            State::Another(_) | State::Nothing => self.noted(Stage::Looks, None)?,
        }
        mounted
    }
}

impl Kind for FileSystem {
    fn fits(&mut self) -> Outcome {
        let disk = &self.settings.disk;
        match self.settings.room {
            // Its owner looks for the partition when it has the disk.
            Room::QuorumDisk => QuorumDisk::find(COMMAND_MAX).map(drop),
            Room::Disk if disk.exists() => self.is_usable(),
            Room::Disk => Err(Trouble(format!(
                "this node does not see {}: `qctl disk list` tells what it sees",
                disk.display()
            ))),
        }
    }

    fn start(&mut self, say: &mut dyn FnMut(&str)) -> Outcome {
        let (guard, settings) = self.look_up(COMMAND_MAX)?;
        if let Guard::Owner(disk) = &guard {
            disk.partition()?;
        }
        let (disk, at) = (settings.disk.display(), settings.at.display());
        match mount::state(&mount::table()?, &settings, &self.note) {
            State::Nothing => {}
            State::Another(source) => {
                return Err(Trouble(format!("{source} is mounted on {at} already")));
            }
            State::Mounted(_) if self.note.has_acted() => return guard.keep(),
            State::Mounted(_) => {
                return Err(Trouble(format!(
                    "{disk} is mounted on {at} already, and not by this group: unmount it, and take it out of /etc/fstab"
                )));
            }
        }
        // Two resources could find the same disk empty, and each make a file system there.
        let _alone = alone_with(&settings)?;
        self.is_free(&settings)?;
        // What fails from here on is cleared.
        self.noted(Stage::Looks, None)?;
        guard.take(say)?;
        self.mount(&settings, say, &guard)?;
        // Another file system of this group on the same disk may just have stopped, and not have seen this one.
        guard.look().or_else(|_| guard.take(say))
    }

    fn check(&mut self, thorough: bool) -> Outcome {
        let (guard, settings) = self.look_up(COMMAND_MAX)?;
        let at = &settings.at;
        let at_name = at.display();
        let wants_writes = !settings.options.is_read_only();
        // An error may be the first sign of more: of a disk that knows this node no more, say.
        let errors = mount::errors(&settings.disk);
        let thorough = thorough || errors != self.errors;
        let read_only = || {
            Err(Trouble(format!(
                "{at_name} takes no writes any more: the kernel's log says which error it met"
            )))
        };
        match mount::state(&mount::table()?, &settings, &self.note) {
            State::Mounted(mount) if mount.is_read_only && wants_writes => return read_only(),
            State::Mounted(_) => {}
            State::Another(_) | State::Nothing => {
                return Err(Trouble(format!("{at_name} is not mounted any more")));
            }
        }
        if !thorough {
            return Ok(());
        }
        // Before anything is written.
        guard.keep()?;
        if wants_writes && !mount::takes_writes(at) {
            return read_only();
        }
        // Some disks refuse a part of what this look has asked them.
        self.errors = mount::errors(&settings.disk);
        let mut entries =
            fs::read_dir(at).map_err(|error| Trouble(format!("{at_name}: {error}")))?;
        match entries.next() {
            Some(Err(error)) => Err(Trouble(format!("{at_name}: {error}"))),
            Some(Ok(_)) | None => Ok(()),
        }
    }

    fn stop(&mut self, say: &mut dyn FnMut(&str)) -> Outcome {
        if !self.note.has_acted() {
            return Ok(());
        }
        let (guard, settings) = self.look_up(COMMAND_MAX)?;
        leave::unmount(&settings, &self.place, &self.note, say)?;
        self.give_back(&guard)?;
        self.note.remove();
        Ok(())
    }

    /// What stood still may have lost the disk meanwhile.
    fn restore(&mut self) -> Outcome {
        Guard::new(&self.place, &self.settings, COMMAND_OF_MONITOR_MAX)?.look()
    }

    fn clear(&mut self) -> Outcome {
        let Some(stage) = self.note.stage() else {
            return Ok(());
        };
        let (guard, settings) = self.look_up(COMMAND_MAX)?;
        if stage != Stage::Looks {
            leave::unmount_by_force(&settings, &self.place, &self.note)?;
        }
        // What is left on the disk is no harm: the next assignment takes it away.
        let _left_to_the_next = self.give_back(&guard);
        self.note.remove();
        Ok(())
    }
}

/// Waits until no other start on this host has the device, and keeps others waiting as long as the file lives.
fn alone_with(settings: &Settings) -> Result<File, Trouble> {
    let disk = &settings.disk;
    let of = |error| Trouble(format!("{}: {error}", disk.display()));
    let number = fs::metadata(disk).map_err(of)?.rdev();
    let lock = note::lock(FOLDER, &format!("{number:x}")).map_err(of)?;
    lock.lock().map_err(of)?;
    Ok(lock)
}
