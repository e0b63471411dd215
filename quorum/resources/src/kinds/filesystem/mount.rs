//! Mounts a file system whose device is otherwise unused.

use super::super::note::Note;
use super::super::subprocess::{Subprocess, TimeoutAction};
use super::super::{Outcome, Place, Trouble};
use super::settings::Settings;
use crate::kinds::data_disks::btrfs;
use quorum_host::btrfs::are_mounted_together;
use quorum_host::driver::Driver;
use quorum_host::in_use;
use quorum_host::mounting::{MountError, Mounting};
use quorum_host::mounts::{Mount, Table};
use quorum_host::pinned::Pinned;
use quorum_host::stack::Block;
use quorum_host::tools::describe_failure;
use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// How many times to check a busy device. An exiting process may still be closing its files.
const BUSY_CHECKS: u32 = 20;

/// Effectively unlimited: the caller enforces the start timeout.
const MOUNT_TIMEOUT: Duration = Duration::from_hours(24);

/// What is mounted at the mount point.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum State {
    Mounted(Mount),
    /// A different file system, with its source.
    Another(String),
    Nothing,
}

/// Reads this process's mount table.
pub(super) fn read_mount_table() -> Result<Table, Trouble> {
    Table::own().map_err(|error| Trouble(error.to_string()))
}

/// Returns what is visible at the mount point.
pub(super) fn state(table: &Table, settings: &Settings, note: &Note) -> State {
    match table.at(&resolve_mount_point(&settings.at)) {
        None => State::Nothing,
        Some(found) if is_ours(found, settings, note) => State::Mounted(found.clone()),
        Some(other) => State::Another(other.source.clone()),
    }
}

/// Finds our mount at the mount point, even if another file system hides it.
pub(super) fn find_own_mount<'a>(
    table: &'a Table,
    settings: &Settings,
    note: &Note,
) -> Option<&'a Mount> {
    let at = resolve_mount_point(&settings.at);
    let mut there = table.iter().filter(|mount| mount.at == at);
    there.find(|mount| is_ours(mount, settings, note))
}

/// Returns whether `found` is a mount of our disk. Falls back to the mount recorded in `note`,
/// because a mount can outlive its device.
fn is_ours(found: &Mount, settings: &Settings, note: &Note) -> bool {
    let is_noted = || {
        let detail = note.detail();
        let noted = detail.split(' ').next().unwrap_or_default();
        ["", "-"].contains(&noted) || noted == found.id.to_string()
    };
    found.is_of(&settings.disk).unwrap_or_else(is_noted)
        || found.driver == "btrfs"
            && are_mounted_together(&found.source, &settings.disk.to_string_lossy())
}

/// Resolves a path to its form in the mount table. The last component is not followed, because it
/// may be a hung file system.
pub(super) fn resolve_mount_point(at: &Path) -> PathBuf {
    let parent = at.parent().and_then(|parent| parent.canonicalize().ok());
    match (parent, at.file_name()) {
        (Some(parent), Some(name)) => parent.join(name),
        _ => at.to_owned(),
    }
}

/// Returns the kernel's error counters for the device and its underlying disks. A change triggers a
/// thorough check.
pub(super) fn read_error_counters(disk: &Path) -> Vec<String> {
    let node = disk.canonicalize().unwrap_or_default();
    let name = node.file_name().unwrap_or_default();
    let block = Block::named(&node.to_string_lossy());
    let counts = block.iter().flat_map(Block::error_counters);
    let of_ext4 = Path::new("/sys/fs/ext4").join(name).join("errors_count");
    let counts = counts.chain([of_ext4]).map(fs::read_to_string);
    counts.flatten().collect()
}

/// Checks that nothing on this host has claimed the device, in any mount namespace.
pub(super) fn check_unclaimed(disk: &Path) -> Outcome {
    match in_use::describe_claimant(disk, BUSY_CHECKS) {
        Ok(None) => Ok(()),
        Ok(Some(by)) => Err(Trouble(by)),
        Err(error) => Err(Trouble(format!("{}: {error}", disk.display()))),
    }
}

/// Creates the mount point if it is missing, and mounts the file system.
pub(super) fn mount(settings: &Settings, driver: Driver, place: &Place) -> Outcome {
    let (disk, at) = (&settings.disk, &settings.at);
    let at_name = at.display();
    let failed = |error| Trouble(format!("{at_name}: {error}"));
    let directory = Pinned::create_directory(at).map_err(failed)?;
    if fs::symlink_metadata(at).is_ok_and(|found| found.is_symlink()) {
        return Err(Trouble(format!(
            "{at_name} is a symbolic link; set at= to its target directory"
        )));
    }
    if driver.name == "btrfs" {
        // The kernel may know the devices already, and otherwise the mount fails.
        let _checked_next = btrfs::register_devices(&disk.to_string_lossy());
    }
    let mounting = Mounting {
        device: disk,
        directory: &directory,
        driver,
        run: &|program, arguments| run(program, arguments, place),
    };
    let mounted = mounting.mount(&settings.options.text(), settings.options.is_read_only());
    mounted.map_err(|MountError { refusal, cause }| {
        let disk = disk.display();
        Trouble(match cause {
            Some(why) => format!("cannot mount {disk} on {at_name} ({refusal}): {why}"),
            None => format!(
                "cannot mount {disk} on {at_name}: {refusal}. See the kernel log (`dmesg`) for \
                 details. If the file system is damaged, stop the group and run fsck"
            ),
        })
    })
}

/// Runs a program that prints nothing on success. Returns its error message on failure.
fn run(program: &str, arguments: &[&OsStr], place: &Place) -> Result<(), String> {
    let mut subprocess = Subprocess::new(program.as_ref(), place, MOUNT_TIMEOUT);
    subprocess.command().args(arguments);
    let ended = subprocess
        .run(&mut |_| Ok(TimeoutAction::Keep))
        .map_err(|why| why.0)?;
    if ended.status == 0 {
        return Ok(());
    }
    Err(describe_failure(program, ended.status, &ended.errors))
}
