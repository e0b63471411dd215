//! Unmounts a file system completely, wherever it is mounted.
//!
//! A lazy unmount is not enough: processes with open files keep writing while the next node mounts
//! the disk. A busy file system therefore stays mounted, and its users are reported and eventually
//! killed.
//!
//! The file system can also have bind mounts, copies in newer mount namespaces, and other file
//! systems mounted on top. This module unmounts all of these first, and the resource's own mount
//! point last.
//!
//! An unprivileged namespace, as used by a browser or a rootless container, keeps its inherited
//! mounts for as long as it exists. Its processes may not even know of the file system, so this
//! module does not kill them. It makes the file system read-only instead, so that the remaining
//! mount harms no other node. The resource cannot start on this node again until the namespace is
//! gone.
//!
//! Invariant: the file system belongs to this group while it is mounted at its own mount point.
//! During that time, any mount or process that uses it is blocking the group. Once it is gone from
//! that mount point, any use of the disk belongs to someone else and is left alone.

use super::super::note::Note;
use super::super::{Outcome, Place, Trouble};
use super::managed::ManagedMounts;
use super::mount::{find_own_mount, read_mount_table};
use super::settings::Settings;
use super::users::{is_killed, processes_using_mounts};
use nix::errno::Errno;
use nix::mount::{MntFlags, MsFlags, mount as mount_as, umount2};
use nix::sched::{CloneFlags, setns, unshare};
use nix::sys::signal::{Signal, kill};
use quorum_arbiter::host::now;
use quorum_arbiter::process::threads;
use quorum_host::in_use;
use quorum_host::mounts::{Mount, Table, other_namespaces};
use quorum_host::pinned::{pin_mount_point, unmount_at};
use quorum_host::proc::{describe_process, pids};
use rustix::fs::syncfs;
use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::path::Path;
use std::thread::sleep;
use std::time::Duration;

/// Interval between unmount attempts.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// Interval at which a slow unmount reports the blocking processes and searches for new namespaces.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// How long to wait for a killed process to exit. A process that takes longer is stuck in the
/// kernel.
const KILLED_EXIT_TIMEOUT: Duration = Duration::from_secs(5);

/// How long the group's other resources may keep using the mount after this resource's worker
/// process has died. The other resources are stopping too.
const KILL_GRACE: Duration = Duration::from_secs(2);

/// Total timeout of a forced unmount. Killed processes that remain by then are stuck in the kernel.
const FORCED_UNMOUNT_TIMEOUT: Duration = Duration::from_secs(20);

/// Flushes and unmounts the file system. Waits for as long as it is busy, since the caller enforces
/// the stop timeout. Gives up if its only users are killed processes that are stuck in the kernel,
/// because waiting would not help.
pub(super) fn unmount(
    settings: &Settings,
    place: &Place,
    note: &Note,
    report: &mut dyn FnMut(&str),
) -> Outcome {
    let mut unmounter = Unmounter::new(settings, place, note);
    let mut report_at = now() + REPORT_INTERVAL;
    let mut only_dead_since = None;
    while !unmounter.try_unmount()? {
        if now() >= report_at {
            let busy = unmounter.busy_error();
            report(&busy.0);
            let since = only_dead_since.take().unwrap_or_else(now);
            only_dead_since = unmounter.has_only_dead_users().then_some(since);
            if only_dead_since.is_some_and(|since| now() >= since + KILLED_EXIT_TIMEOUT) {
                sync_file_system(&settings.at);
                return Err(busy);
            }
            unmounter.namespaces = None;
            report_at = now() + REPORT_INTERVAL;
        }
        sleep(RETRY_INTERVAL);
    }
    Ok(())
}

/// Flushes cached writes, as an unmount would. This may use up the whole stop timeout.
fn sync_file_system(at: &Path) {
    if let Ok(file_system) = File::open(at) {
        // Ignore errors: an unmount could not flush the cached writes either.
        let _lost = syncfs(file_system);
    }
}

/// Like `unmount`, but kills processes that keep the file system busy for too long.
pub(super) fn unmount_by_force(settings: &Settings, place: &Place, note: &Note) -> Outcome {
    let mut unmounter = Unmounter::new(settings, place, note);
    let since = now();
    while !unmounter.try_unmount()? {
        let taken = now().saturating_since(since);
        if taken >= FORCED_UNMOUNT_TIMEOUT {
            return Err(unmounter.busy_error());
        }
        if taken >= KILL_GRACE {
            unmounter.kill_mount_users();
            unmounter.namespaces = None;
        }
        sleep(RETRY_INTERVAL);
    }
    Ok(())
}

struct Unmounter<'a> {
    settings: &'a Settings,
    place: &'a Place,
    note: &'a Note,
    /// The file system's device number, as seen at the resource's mount point.
    file_system: Option<u64>,
    /// The IDs of the file system's remaining mounts, and of any mounts on top of them.
    left: BTreeSet<u64>,
    /// One PID for each other mount namespace in which the last scan found the file system. `None`
    /// if a scan is due.
    namespaces: Option<Vec<u32>>,
    /// The entries of `namespaces` in which the mount is locked.
    locked: BTreeSet<u32>,
    /// Whether another resource of the group has mounted the same file system.
    is_shared: bool,
}

impl<'a> Unmounter<'a> {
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

    /// Unmounts all idle mounts, and returns whether the file system is fully released. It may
    /// still be in use even if no mount is left.
    fn try_unmount(&mut self) -> Result<bool, Trouble> {
        let managed = ManagedMounts::read_all_except(self.place);
        let mut table = read_mount_table()?;
        while let Some(own) = find_own_mount(&table, self.settings, self.note) {
            self.file_system = Some(own.file_system);
            self.is_shared = managed.is_shared_in_group(&table, own);
            if !self.unmount_everywhere(&table, own, &managed)? {
                return Ok(false);
            }
            table = read_mount_table()?;
        }
        let disk = &self.settings.disk;
        // A device that is gone has no users.
        let claimed =
            disk.exists() && in_use::is_claimed(disk).map_err(|error| self.disk_error(&error))?;
        if !claimed || managed.has_disk(&table, disk) || has_only_inert_mounts(disk) {
            return Ok(true);
        }
        match self.file_system {
            Some(number) => {
                self.unmount_in_other_namespaces(number);
                Ok(false)
            }
            None => Err(self.busy_error()),
        }
    }

    /// Unmounts the file system everywhere, ending with its own mount point. Returns whether that
    /// succeeded.
    fn unmount_everywhere(
        &mut self,
        table: &Table,
        own: &Mount,
        managed: &ManagedMounts,
    ) -> Result<bool, Trouble> {
        let is_shared = self.is_shared;
        let all = table.select_with_submounts(|one| {
            one.id == own.id || !is_shared && one.file_system == own.file_system
        });
        let of_others = table.select_with_submounts(|one| {
            one.id != own.id && managed.belongs_to_other_resource(one)
        });
        let is_theirs = |mount: &&&Mount| of_others.iter().any(|theirs| theirs.id == mount.id);
        let in_the_way = all.iter().filter(|mount| !is_theirs(mount));
        self.left = in_the_way.map(|mount| mount.id).collect();
        if self.left.len() < all.len() {
            // Wait for the other resource to remove its own mounts.
            return Ok(false);
        }
        if !is_shared
            && !self.unmount_in_other_namespaces(own.file_system)
            && !self.try_remount_read_only(own)
        {
            return Ok(false);
        }
        let others = all.iter().filter(|mount| mount.id != own.id);
        for mount in others.copied().chain([own]) {
            match unmount_at(&mount.at, MntFlags::empty()) {
                Ok(()) => {}
                Err(Errno::EBUSY) => return Ok(false),
                // The mount was removed along with another mount, or another mount hides it.
                Err(Errno::EINVAL | Errno::ENOENT) if mount.id != own.id => {}
                // A concurrent stop removed the mount after we read the mount table.
                Err(Errno::EINVAL | Errno::ENOENT)
                    if read_mount_table()?.iter().all(|one| one.id != own.id) => {}
                Err(errno) => {
                    return Err(Trouble(format!(
                        "cannot unmount {}: {}",
                        mount.at.display(),
                        errno.desc()
                    )));
                }
            }
        }
        Ok(true)
    }

    /// Unmounts the file system in other mount namespaces. Returns whether it is gone from all of
    /// them.
    fn unmount_in_other_namespaces(&mut self, file_system: u64) -> bool {
        let has_it = |process: &u32| may_have_mount(*process, file_system);
        let known = self.namespaces.take();
        let known = known.unwrap_or_else(|| other_namespaces(&pids()));
        let known: Vec<u32> = known.into_iter().filter(has_it).collect();
        self.locked.clear();
        for process in &known {
            // The process may have exited in the meantime.
            let Ok(left) = unmount_in_namespace(*process, file_system) else {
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

    /// Remounts the file system read-only if it is unused and remains only in namespaces that lock
    /// their mounts. Returns whether the remount succeeded.
    fn try_remount_read_only(&self, own: &Mount) -> bool {
        let known = self.namespaces.as_deref().unwrap_or_default();
        let has_it = |process: &&u32| may_have_mount(**process, own.file_system);
        let is_locked = known
            .iter()
            .filter(has_it)
            .all(|one| self.locked.contains(one));
        // A FUSE daemon would still write when it exits.
        if !is_locked
            || own.driver.starts_with("fuse")
            || !processes_using_mounts(&self.left).is_empty()
        {
            return false;
        }
        let read_only = MsFlags::MS_REMOUNT | MsFlags::MS_RDONLY;
        let nothing = None::<&str>;
        own.is_read_only || mount_as(nothing, &own.at, nothing, read_only, nothing).is_ok()
    }

    /// Returns whether all processes that still use the file system have been killed but have not
    /// exited yet.
    fn has_only_dead_users(&self) -> bool {
        let users = processes_using_mounts(&self.left);
        !users.is_empty() && users.into_iter().all(is_killed)
    }

    /// Kills the users of the remaining mounts.
    fn kill_mount_users(&self) {
        let mut found = processes_using_mounts(&self.left);
        let is_there = read_mount_table().map(|table| {
            let own = find_own_mount(&table, self.settings, self.note);
            own.is_some()
        });
        if is_there == Ok(false) && self.file_system.is_some() {
            // Include processes with open files in a detached mount. After an error, the unmount
            // remains incomplete and tries again.
            found.extend(in_use::processes(&self.settings.disk).into_iter().flatten());
        }
        for process in found {
            // The process may have exited already.
            let _gone = kill(process, Signal::SIGKILL);
        }
    }

    fn busy_error(&self) -> Trouble {
        let by = if self.is_shared {
            let users = processes_using_mounts(&self.left);
            let users = users
                .iter()
                .map(|user| describe_process(user.as_raw().unsigned_abs()));
            format!("process {}", users.collect::<Vec<_>>().join(", "))
        } else {
            in_use::describe_device_users(&self.settings.disk)
        };
        let at = self.settings.at.display();
        if self.file_system.is_some() {
            return Trouble(format!("{at} is still in use: {by}"));
        }
        Trouble(format!(
            "{} is no longer mounted on {at}, but is still in use on this node: {by}",
            self.settings.disk.display()
        ))
    }

    fn disk_error(&self, error: &io::Error) -> Trouble {
        Trouble(format!("{}: {error}", self.settings.disk.display()))
    }
}

/// Returns `false` only if the namespace of `process` is known to lack the file system.
fn may_have_mount(process: u32, file_system: u64) -> bool {
    let lacks = |table: Table| table.iter().all(|mount| mount.file_system != file_system);
    !Table::of(process).is_ok_and(lacks)
}

/// Returns whether all remaining mounts of the disk are read-only, unused, and in namespaces where
/// they are locked.
fn has_only_inert_mounts(disk: &Path) -> bool {
    let tables = other_namespaces(&pids()).into_iter().map(Table::of);
    let Ok(tables) = tables.collect::<io::Result<Vec<Table>>>() else {
        return false;
    };
    let kept: Vec<&Mount> = (tables.iter().flat_map(Table::iter))
        .filter(|mount| mount.is_of(disk) == Some(true))
        .collect();
    let is_inert = |mount: &&Mount| mount.is_read_only && !mount.driver.starts_with("fuse");
    let numbers = kept.iter().map(|mount| mount.id).collect();
    !kept.is_empty() && kept.iter().all(is_inert) && processes_using_mounts(&numbers).is_empty()
}

/// The mounts that could not be removed from another mount namespace.
struct RemainingMounts {
    mounts: Vec<u64>,
    /// Whether the namespace is unprivileged, so that its inherited mounts are locked.
    is_locked: bool,
}

/// Like [`unmount_at`], without `/proc`. The thread must have its own working directory.
fn unmount_from_within(at: &Path) -> Result<(), Errno> {
    let (parent, name) = pin_mount_point(at)?;
    nix::unistd::fchdir(&parent)?;
    let unmounted = umount2(name, MntFlags::UMOUNT_NOFOLLOW);
    nix::unistd::chdir("/").and(unmounted)
}

/// Unmounts a file system, and the mounts on top of it, in the mount namespace of `process`.
fn unmount_in_namespace(process: u32, file_system: u64) -> io::Result<RemainingMounts> {
    let namespace = File::open(format!("/proc/{process}/ns/mnt"))?;
    // Use a separate thread, because the thread enters the other mount namespace and never leaves
    // it.
    let unmounted = threads::spawn("unmount", move || {
        // /proc may not be visible in the other namespace.
        let own = File::open("/proc/thread-self")?;
        unshare(CloneFlags::CLONE_FS)?;
        setns(namespace, CloneFlags::CLONE_NEWNS)?;
        let mounted = || Table::in_directory(&own);
        let mut refused = false;
        for mount in mounted()?.select_with_submounts(|mount| mount.file_system == file_system) {
            let unmounted = unmount_from_within(&mount.at);
            refused |= unmounted == Err(Errno::EINVAL);
        }
        let table = mounted()?;
        let left = table.select_with_submounts(|mount| mount.file_system == file_system);
        let left = RemainingMounts {
            mounts: left.iter().map(|mount| mount.id).collect(),
            // EINVAL also occurs for a mount that was removed together with another.
            is_locked: refused && !left.is_empty(),
        };
        io::Result::Ok(left)
    });
    let died = |_| io::Error::other("the unmount thread panicked");
    unmounted?.join().map_err(died)?
}
