//! Detects whether a block device still has a live file system, wherever it is mounted, and what
//! keeps it busy.
//!
//! `umount` returns when the mount is gone, but the file system may outlive the mount. A mount in
//! another namespace (a container), a working directory or an open file keeps the file system
//! alive. The file system then continues to write. A later mount of the device reuses it, with
//! pages cached during an earlier term of ownership. It may not appear in any mount table that this
//! process can read.
//!
//! The kernel, however, knows whether the device is in use. File systems, device mapper, md and
//! swap all claim their block device, and an open with `O_EXCL` fails while such a claim exists. A
//! plain open makes no claim, so an arbiter or a log on the device does not interfere.
//!
//! The device's users are listed as far as `/proc` shows them. That list is only for messages, and
//! no decision depends on it.

use super::mounts::{Mount, Table, other_namespaces};
use crate::proc::{describe_process, pids};
use nix::unistd::Pid;
use std::fs::{self, OpenOptions};
use std::io;
use std::os::unix::fs::{FileTypeExt, MetadataExt, OpenOptionsExt};
use std::path::Path;
use std::sync::mpsc::channel;
use std::thread::Builder;
use std::time::Duration;

/// Interval between two probes. Another process's probe also claims the device briefly.
const PROBE_INTERVAL: Duration = Duration::from_millis(100);

/// Maximum number of users listed in a message.
const LISTED_USERS_MAX: usize = 4;

/// Timeout for searching `/proc`, which can hang on a file system whose server is gone.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(2);

/// Describes what has claimed the device, or returns `None` if it is free. The device counts as
/// claimed only if all `looks` probes find it busy.
///
/// # Errors
/// Fails if the device cannot be opened for another reason, in which case its state is unknown.
pub fn describe_claimant(device: &Path, looks: u32) -> io::Result<Option<String>> {
    for attempt in 1..=looks.max(1) {
        if !is_claimed(device)? {
            return Ok(None);
        }
        if attempt < looks {
            std::thread::sleep(PROBE_INTERVAL);
        }
    }
    let device_words = device.display();
    Ok(Some(format!(
        "{device_words} is still in use on this host: {}",
        describe_device_users(device)
    )))
}

/// Returns whether the device is currently claimed.
///
/// # Errors
/// Fails if the device cannot be opened for another reason.
pub fn is_claimed(device: &Path) -> io::Result<bool> {
    let mut options = OpenOptions::new();
    options
        .read(true)
        .custom_flags(libc::O_EXCL | libc::O_NONBLOCK);
    match options.open(device) {
        Ok(_closed_at_once) => Ok(false),
        Err(error) if error.raw_os_error() == Some(libc::EBUSY) => Ok(true),
        Err(error) => Err(error),
    }
}

/// Describes the mounts, devices and processes that keep the device busy.
pub fn describe_device_users(device: &Path) -> String {
    let (found_in, found) = channel();
    let device = device.to_owned();
    // Without a thread, the search finds nothing.
    let _search = Builder::new().name("device-users".into()).spawn(move || {
        let _nobody_waits_any_more = found_in.send(find_device_users(&device));
    });
    let mut keepers = found.recv_timeout(SEARCH_TIMEOUT).unwrap_or_default();
    if keepers.is_empty() {
        return "no process that uses it was found in /proc".to_owned();
    }
    let more = keepers.len().saturating_sub(LISTED_USERS_MAX);
    keepers.truncate(LISTED_USERS_MAX);
    let mut words = keepers.join(", ");
    if more > 0 {
        words.push_str(&format!(", and {more} more"));
    }
    words
}

/// Returns the processes that use the device's file system, except this process and PID 1.
///
/// # Errors
/// Fails if the mount table cannot be read.
pub fn processes(device: &Path) -> io::Result<Vec<Pid>> {
    let Ok(number) = fs::metadata(device).map(|node| node.rdev()) else {
        return Ok(Vec::new());
    };
    let mut numbers = vec![number];
    let table = Table::own()?;
    numbers.extend(
        mounts_of_device(&table, number).filter_map(|mount| mounted_device_number(&mount.at)),
    );
    let own = std::process::id();
    let uses = |pid: u32| {
        let of = |number: &u64| matches!(device_use_by_process(pid, *number), DeviceUse::Of(_));
        pid != own && pid != 1 && numbers.iter().any(of)
    };
    let found = pids().into_iter().filter(|pid| uses(*pid));
    Ok(found
        .filter_map(|pid| Some(Pid::from_raw(i32::try_from(pid).ok()?)))
        .collect())
}

/// Returns the processes that have the block device itself open, except this process and PID 1.
pub fn processes_with_device_open(device: &Path) -> Vec<Pid> {
    let number_of = |path: &Path| {
        let file = fs::metadata(path).ok()?;
        file.file_type().is_block_device().then(|| file.rdev())
    };
    let Some(number) = number_of(device) else {
        return Vec::new();
    };
    let has_it = |pid: &u32| {
        let directory = format!("/proc/{pid}/fd");
        let mut files = fs::read_dir(directory).into_iter().flatten().flatten();
        files.any(|file| number_of(&file.path()) == Some(number))
    };
    let is_other = |pid: &u32| ![1, std::process::id()].contains(pid);
    let found = pids().into_iter().filter(is_other).filter(has_it);
    found
        .filter_map(|pid| Some(Pid::from_raw(i32::try_from(pid).ok()?)))
        .collect()
}

/// Returns the device number of the files under a mount point. On btrfs, this differs from the
/// block device's number. Returns `None` if nothing is mounted there, because the number would
/// belong to the parent file system.
fn mounted_device_number(at: &Path) -> Option<u64> {
    let around = fs::metadata(at.parent()?).ok()?.dev();
    let inside = fs::metadata(at).ok()?.dev();
    (inside != around).then_some(inside)
}

/// Lists the device's mounts in all namespaces, then the devices stacked on it, then the processes
/// that use it.
fn find_device_users(device: &Path) -> Vec<String> {
    let Ok(found) = fs::metadata(device) else {
        return Vec::new();
    };
    if !found.file_type().is_block_device() {
        return Vec::new();
    }
    let number = found.rdev();
    let pids = pids();
    let mut keepers = describe_mounts(number, &pids).unwrap_or_else(|why| vec![why.to_string()]);
    keepers.extend(describe_stacked_devices(number));
    // A file system that was shut down may fail to report its device number.
    let mut unconfirmed = Vec::new();
    for pid in pids {
        match device_use_by_process(pid, number) {
            DeviceUse::Of(what) => keepers.push(format!(
                "process {} has {what} on the device",
                describe_process(pid)
            )),
            DeviceUse::Unreadable(what) => unconfirmed.push(format!(
                "possibly process {} (cannot read {what})",
                describe_process(pid)
            )),
            DeviceUse::None => {}
        }
    }
    if keepers.is_empty() {
        unconfirmed
    } else {
        keepers
    }
}

fn describe_mounts(number: u64, pids: &[u32]) -> io::Result<Vec<String>> {
    let own = Table::own()?;
    let mut found: Vec<String> = mounts_of_device(&own, number)
        .map(|mount| format!("mounted on {}", mount.at.display()))
        .collect();
    for pid in other_namespaces(pids) {
        found.extend(mounts_of_device(&Table::of(pid)?, number).map(|mount| {
            format!(
                "mounted on {} in the mount namespace of process {}",
                mount.at.display(),
                describe_process(pid)
            )
        }));
    }
    Ok(found)
}

fn mounts_of_device(table: &Table, number: u64) -> impl Iterator<Item = &Mount> {
    table.iter().filter(move |mount| mount.is_on(number))
}

fn major_minor(number: u64) -> String {
    format!("{}:{}", libc::major(number), libc::minor(number))
}

fn describe_stacked_devices(number: u64) -> Vec<String> {
    let directory = format!("/sys/dev/block/{}/holders", major_minor(number));
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries
        .map(|entry| format!("held by /dev/{}", entry.file_name().display()))
        .collect()
}

enum DeviceUse {
    Of(&'static str),
    Unreadable(&'static str),
    None,
}

fn device_use_by_process(pid: u32, number: u64) -> DeviceUse {
    let process = Path::new("/proc").join(pid.to_string());
    let single = ["cwd", "root", "exe"].map(|name| process.join(name));
    let words = [
        "its working directory",
        "its root directory",
        "its executable",
    ];
    let mut unreadable = DeviceUse::None;
    let open = fs::read_dir(process.join("fd"))
        .into_iter()
        .flatten()
        .flatten();
    let files = open.map(|entry| (entry.path(), "an open file"));
    for (link, what) in single.into_iter().zip(words).chain(files) {
        match fs::metadata(link) {
            Ok(file) if file.dev() == number => return DeviceUse::Of(what),
            Err(error) if error.raw_os_error() == Some(libc::EIO) => {
                unreadable = DeviceUse::Unreadable(what);
            }
            Ok(_) | Err(_) => {}
        }
    }
    unreadable
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_directory_has_no_mounted_device_number() {
        assert_eq!(mounted_device_number(Path::new("/proc/self")), None);
    }

    #[test]
    fn unclaimed_device_is_free_and_missing_device_is_an_error() {
        assert_eq!(
            describe_claimant(Path::new("/proc/self/stat"), 1).unwrap(),
            None
        );
        assert!(describe_claimant(Path::new("/nonexistent/device"), 3).is_err());
    }
}
