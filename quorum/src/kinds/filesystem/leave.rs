//! Unmounting a file system for good, wherever it is mounted by then.
//!
//! A lazy unmount is none: what still has a file open goes on writing, and the next node would mount beside it. So a file system
//! that is busy stays mounted, and whoever keeps it is named, or killed in the end.
//!
//! It can be mounted in more places than its own: bind mounts, and copies in the mount namespaces that were made since. Other file
//! systems may stand on it. All of that goes first, and its own place last.
//!
//! A namespace of users with fewer rights, such as that of a browser or of a container without root, keeps what it was made with for
//! as long as it lives. Nobody in it need know of the file system, so nobody is ended for that: the file system takes no writes from
//! then on, and what is left of it here harms no other node. On this node it cannot start before that namespace is gone.
//!
//! Invariant: as long as it is in its own place, it is the one that this group has brought to this host, so whatever stands on it
//! or uses it is in the group's way. When it is not there any more, somebody else has the disk: nothing of that is touched.

use super::super::note::Note;
use super::super::{Outcome, Place, Trouble};
use super::brought::Brought;
use super::mount::{self, below_all, table};
use super::settings::Settings;
use super::users::{is_killed, users};
use crate::block::in_use::{self, named, pids};
use crate::block::mounts::{Mount, Table, other_namespaces};
use crate::host::now;
use nix::errno::Errno;
use nix::mount::{MntFlags, MsFlags, mount as mount_as, umount2};
use nix::sched::{CloneFlags, setns, unshare};
use nix::sys::signal::{Signal, kill};
use rustix::fs::{Mode, OFlags, openat, syncfs};
use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use std::thread::{self, sleep};
use std::time::Duration;

/// From one try to unmount to the next.
const AGAIN: Duration = Duration::from_millis(50);

/// Whoever keeps it is named when an unmount has taken so long, and again each time. Then it is also looked for in new places.
const NAMED_AFTER: Duration = Duration::from_secs(1);

/// What was killed and is still there after so long hangs in the kernel. Nobody can end it, so nobody waits for it.
const KILLED_MAX: Duration = Duration::from_secs(5);

/// What a dead worker has left is used by others of its group, which are ending as well. They have so long.
const LEAVE_MAX: Duration = Duration::from_secs(2);

/// So long it is tried in all. What was killed by then hangs in the kernel.
const FORCE_MAX: Duration = Duration::from_secs(20);

/// Unmounts it with everything written, however long somebody is in the way: whoever stops it has a time for that. It gives up when only
/// dead processes are, which hang in the kernel: no time would be enough.
pub(super) fn unmount(
    settings: &Settings,
    place: &Place,
    note: &Note,
    say: &mut dyn FnMut(&str),
) -> Outcome {
    let mut leaving = Leaving::new(settings, place, note);
    let mut name_at = now() + NAMED_AFTER;
    let mut only_dead_since = None;
    while !leaving.is_gone()? {
        if now() >= name_at {
            let busy = leaving.busy();
            say(&busy.0);
            let since = only_dead_since.take().unwrap_or_else(now);
            only_dead_since = leaving.has_only_dead_users().then_some(since);
            if only_dead_since.is_some_and(|since| now() >= since + KILLED_MAX) {
                write_out(&settings.at);
                return Err(busy);
            }
            leaving.namespaces = None;
            name_at = now() + NAMED_AFTER;
        }
        sleep(AGAIN);
    }
    Ok(())
}

/// Writes what is in memory, as an unmount would. That may take all the time of the stop.
fn write_out(at: &Path) {
    if let Ok(file_system) = File::open(at) {
        // What cannot be written now could not be when it is unmounted.
        let _lost = syncfs(file_system);
    }
}

/// The same, and whoever is in the way for long is killed.
pub(super) fn unmount_by_force(settings: &Settings, place: &Place, note: &Note) -> Outcome {
    let mut leaving = Leaving::new(settings, place, note);
    let since = now();
    while !leaving.is_gone()? {
        let taken = now().saturating_since(since);
        if taken >= FORCE_MAX {
            return Err(leaving.busy());
        }
        if taken >= LEAVE_MAX {
            leaving.kill();
            leaving.namespaces = None;
        }
        sleep(AGAIN);
    }
    Ok(())
}

struct Leaving<'a> {
    settings: &'a Settings,
    place: &'a Place,
    note: &'a Note,
    /// Its number, from when it was seen in its own place.
    file_system: Option<u64>,
    /// The mounts that are still there: of it, and on it.
    left: BTreeSet<u64>,
    /// A process of each other mount namespace that had it at the last look; none before that.
    namespaces: Option<Vec<u32>>,
    /// Those that keep it as long as they live.
    locked: BTreeSet<u32>,
    /// Another resource of the group has the same file system.
    is_shared: bool,
}

impl<'a> Leaving<'a> {
    fn new(settings: &'a Settings, place: &'a Place, note: &'a Note) -> Self {
        Self {
            settings,
            place,
            note,
            file_system: None,
            left: BTreeSet::new(),
            namespaces: None,
            locked: BTreeSet::new(),
            is_shared: false,
        }
    }

    /// Unmounts what nobody uses. Does nothing of it live any more? A mount that is gone does not prove that.
    fn is_gone(&mut self) -> Result<bool, Trouble> {
        let brought = Brought::of(self.place);
        let mut table = table()?;
        while let Some(own) = below_all(&table, self.settings, self.note) {
            self.file_system = Some(own.file_system);
            self.is_shared = brought.has_another(&table, own);
            if !self.leaves(&table, own, &brought)? {
                return Ok(false);
            }
            table = mount::table()?;
        }
        let disk = &self.settings.disk;
        // A device that is gone has nobody.
        let claimed = disk.exists() && in_use::is_claimed(disk).map_err(|error| self.of(&error))?;
        if !claimed || brought.has_disk(&table, disk) || is_only_kept(disk) {
            return Ok(true);
        }
        match self.file_system {
            Some(number) => {
                self.leaves_others(number);
                Ok(false)
            }
            None => Err(self.busy()),
        }
    }

    /// Unmounts it in its own place, and everywhere else before.
    fn leaves(&mut self, table: &Table, own: &Mount, brought: &Brought) -> Result<bool, Trouble> {
        let is_shared = self.is_shared;
        let all = table.with_all_on(|one| {
            one.id == own.id || !is_shared && one.file_system == own.file_system
        });
        let of_others = table.with_all_on(|one| one.id != own.id && brought.is_of_another(one));
        let is_theirs = |mount: &&&Mount| of_others.iter().any(|theirs| theirs.id == mount.id);
        let in_the_way = all.iter().filter(|mount| !is_theirs(mount));
        self.left = in_the_way.map(|mount| mount.id).collect();
        if self.left.len() < all.len() {
            // Another resource unmounts itself what is its own.
            return Ok(false);
        }
        if !is_shared && !self.leaves_others(own.file_system) && !self.retires(own) {
            return Ok(false);
        }
        let others = all.iter().filter(|mount| mount.id != own.id);
        for mount in others.copied().chain([own]) {
            match umount2(&mount.at, MntFlags::UMOUNT_NOFOLLOW) {
                Ok(()) => {}
                Err(Errno::EBUSY) => return Ok(false),
                // It has gone with another one, or is hidden by one.
                Err(Errno::EINVAL | Errno::ENOENT) if mount.id != own.id => {}
                // A concurrent stop has unmounted it since the table was read.
                Err(Errno::EINVAL | Errno::ENOENT)
                    if mount::table()?.iter().all(|one| one.id != own.id) => {}
                Err(errno) => {
                    return Err(Trouble(format!(
                        "{} cannot be unmounted: {}",
                        mount.at.display(),
                        errno.desc()
                    )));
                }
            }
        }
        Ok(true)
    }

    /// Unmounts it in other mount namespaces. Is it in none any more?
    fn leaves_others(&mut self, file_system: u64) -> bool {
        let has_it = |process: &u32| {
            let table = Table::of(*process);
            table.iter().any(|mount| mount.file_system == file_system)
        };
        let known = self.namespaces.take();
        let known = known.unwrap_or_else(|| other_namespaces(&pids()));
        let known: Vec<u32> = known.into_iter().filter(has_it).collect();
        self.locked.clear();
        for process in &known {
            // A process that has ended meanwhile has none.
            let Ok(left) = unmount_in(*process, file_system) else {
                continue;
            };
            self.left.extend(&left.mounts);
            if left.is_locked {
                self.locked.insert(*process);
            }
        }
        let left: BTreeSet<u32> = known.iter().filter(|one| has_it(one)).copied().collect();
        self.locked.retain(|process| left.contains(process));
        self.namespaces = Some(known);
        left.is_empty()
    }

    /// When nobody uses it, and only those have it still who cannot give it up, it takes no writes any more.
    fn retires(&self, own: &Mount) -> bool {
        let known = self.namespaces.as_deref().unwrap_or_default();
        let has_it = |process: &&u32| {
            let table = Table::of(**process);
            table
                .iter()
                .any(|mount| mount.file_system == own.file_system)
        };
        let is_locked = known
            .iter()
            .filter(has_it)
            .all(|one| self.locked.contains(one));
        // A program that serves it writes when it ends.
        if !is_locked || own.driver.starts_with("fuse") || !users(&self.left).is_empty() {
            return false;
        }
        let read_only = MsFlags::MS_REMOUNT | MsFlags::MS_RDONLY;
        let nothing = None::<&str>;
        own.is_read_only || mount_as(nothing, &own.at, nothing, read_only, nothing).is_ok()
    }

    /// Do only processes use it that were killed, and have yet to end?
    fn has_only_dead_users(&self) -> bool {
        let users = users(&self.left);
        !users.is_empty() && users.into_iter().all(is_killed)
    }

    /// Ends whoever uses what is left.
    fn kill(&self) {
        let mut found = users(&self.left);
        let is_there = table().map(|table| {
            let own = below_all(&table, self.settings, self.note);
            own.is_some()
        });
        if is_there == Ok(false) && self.file_system.is_some() {
            // What has files open in a mount that is in no table any more.
            found.extend(in_use::processes(&self.settings.disk));
        }
        for process in found {
            // It may have ended by itself.
            let _gone = kill(process, Signal::SIGKILL);
        }
    }

    fn busy(&self) -> Trouble {
        let by = if self.is_shared {
            let users = users(&self.left);
            let users = users.iter().map(|user| named(user.as_raw().unsigned_abs()));
            format!("process {}", users.collect::<Vec<_>>().join(", "))
        } else {
            in_use::keepers(&self.settings.disk)
        };
        let at = self.settings.at.display();
        if self.file_system.is_some() {
            return Trouble(format!("{at} is still in use: {by}"));
        }
        Trouble(format!(
            "{} is not mounted on {at} any more, and somebody else uses it here: {by}",
            self.settings.disk.display()
        ))
    }

    fn of(&self, error: &io::Error) -> Trouble {
        Trouble(format!("{}: {error}", self.settings.disk.display()))
    }
}

/// Has nobody this disk but namespaces that cannot give it up, where it takes no writes and nobody uses it?
fn is_only_kept(disk: &Path) -> bool {
    let tables = other_namespaces(&pids()).into_iter().map(Table::of);
    let mounts = tables.flat_map(|table| table.iter().cloned().collect::<Vec<Mount>>());
    let kept: Vec<Mount> = mounts
        .filter(|mount| mount.is_of(disk) == Some(true))
        .collect();
    let is_still = |mount: &Mount| mount.is_read_only && !mount.driver.starts_with("fuse");
    let numbers = kept.iter().map(|mount| mount.id).collect();
    !kept.is_empty() && kept.iter().all(is_still) && users(&numbers).is_empty()
}

/// What another mount namespace has not given up.
struct Left {
    mounts: Vec<u64>,
    /// It belongs to users with fewer rights, and gives nothing up that it was made with.
    is_locked: bool,
}

/// Unmounts a file system, and what stands on it, in the mount namespace of this process.
fn unmount_in(process: u32, file_system: u64) -> io::Result<Left> {
    let namespace = File::open(format!("/proc/{process}/ns/mnt"))?;
    // A thread of its own: it does not come back from there.
    let unmounted = thread::spawn(move || {
        // From there /proc need not be seen.
        let own = File::open("/proc/thread-self")?;
        unshare(CloneFlags::CLONE_FS)?;
        setns(namespace, CloneFlags::CLONE_NEWNS)?;
        let mounted = || {
            let flags = OFlags::RDONLY | OFlags::CLOEXEC;
            let mut text = String::new();
            let mut file = File::from(openat(&own, "mountinfo", flags, Mode::empty())?);
            file.read_to_string(&mut text)?;
            io::Result::Ok(Table::parse(&text))
        };
        let mut refused = false;
        for mount in mounted()?.with_all_on(|mount| mount.file_system == file_system) {
            let unmounted = umount2(&mount.at, MntFlags::UMOUNT_NOFOLLOW);
            refused |= unmounted == Err(Errno::EINVAL);
        }
        let table = mounted()?;
        let left = table.with_all_on(|mount| mount.file_system == file_system);
        let left = Left {
            mounts: left.iter().map(|mount| mount.id).collect(),
            // What had gone with another one is refused, too.
            is_locked: refused && !left.is_empty(),
        };
        io::Result::Ok(left)
    });
    let died = |_| io::Error::other("the thread that unmounts has died");
    unmounted.join().map_err(died)?
}
