//! Finds the processes that use a specific mount, rather than any mount of its file system.

use nix::sys::signal::Signal;
use nix::unistd::Pid;
use quorum_host::in_use::pids;
use rustix::fs::{AtFlags, CWD, StatxFlags, statx};
use std::collections::BTreeSet;
use std::fs::{read_dir, read_to_string};
use std::path::{Path, PathBuf};

/// Returns the processes with open files in `mounts`, except this process and PID 1.
pub(super) fn processes_using_mounts(mounts: &BTreeSet<u64>) -> Vec<Pid> {
    let uses = |process: &u32| {
        let process = Path::new("/proc").join(process.to_string());
        let single = ["cwd", "root", "exe"].map(|name| process.join(name));
        let open = ["fd", "map_files"].map(|directory| links_in(&process.join(directory)));
        let mut links = single.into_iter().chain(open.into_iter().flatten());
        links.any(|link| mount_of(&link).is_some_and(|mount| mounts.contains(&mount)))
    };
    matching_processes(uses)
}

/// Returns whether the process has SIGKILL pending, as happens when a thread is stuck in the
/// kernel.
pub(super) fn is_killed(process: Pid) -> bool {
    let threads = Path::new("/proc").join(process.to_string()).join("task");
    let mut threads = read_dir(threads).into_iter().flatten().flatten();
    threads.any(|thread| {
        let status = read_to_string(thread.path().join("status"));
        status.is_ok_and(|status| has_pending_kill(&status))
    })
}

/// Returns whether a thread's `status` file shows a pending SIGKILL. The lowest bit of each mask is
/// signal 1.
fn has_pending_kill(status: &str) -> bool {
    let kill = 1_u64 << (Signal::SIGKILL as u32 - 1);
    let pending = status.lines().filter_map(|line| {
        let signals = line
            .strip_prefix("SigPnd:")
            .or(line.strip_prefix("ShdPnd:"))?;
        u64::from_str_radix(signals.trim(), 16).ok()
    });
    pending.fold(0, |all, signals| all | signals) & kill != 0
}

fn matching_processes(predicate: impl Fn(&u32) -> bool) -> Vec<Pid> {
    let own = std::process::id();
    let others = pids().into_iter().filter(|pid| *pid != own && *pid != 1);
    let matching = others.filter(|pid| predicate(pid));
    matching
        .filter_map(|pid| Some(Pid::from_raw(i32::try_from(pid).ok()?)))
        .collect()
}

fn links_in(directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let entries = read_dir(directory).into_iter().flatten().flatten();
    entries.map(|entry| entry.path())
}

/// Returns the ID of the mount that a `/proc` link points into, without contacting a file server
/// that may be down.
fn mount_of(link: &Path) -> Option<u64> {
    let found = statx(CWD, link, AtFlags::STATX_DONT_SYNC, StatxFlags::MNT_ID).ok()?;
    let is_reported = found.stx_mask & StatxFlags::MNT_ID.bits() != 0;
    is_reported.then_some(found.stx_mnt_id)
}
