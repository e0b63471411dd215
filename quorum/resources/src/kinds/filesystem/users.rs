//! Finds the processes that use a specific mount, rather than any mount of its file system.

use nix::unistd::Pid;
use quorum_host::proc::{Fields, pids, threads};
use quorum_host::stack::entries;
use rustix::fs::{AtFlags, CWD, StatxFlags, statx};
use std::collections::BTreeSet;
use std::path::Path;

/// Returns the processes with open files in `mounts`, except this process and PID 1.
pub(super) fn processes_using_mounts(mounts: &BTreeSet<u64>) -> Vec<Pid> {
    let uses = |process: &u32| {
        let process = Path::new("/proc").join(process.to_string());
        let single = ["cwd", "root", "exe"].map(|name| process.join(name));
        let open = ["fd", "map_files"].map(|directory| entries(&process.join(directory)));
        let mut links = single.into_iter().chain(open.into_iter().flatten());
        links.any(|link| mount_of(&link).is_some_and(|mount| mounts.contains(&mount)))
    };
    matching_processes(uses)
}

/// Returns whether the process has SIGKILL pending, as happens when a thread is stuck in the
/// kernel.
pub(super) fn is_killed(process: Pid) -> bool {
    let mut statuses = threads(process).into_iter().map(Fields::status);
    statuses.any(|status| status.is_pending(libc::SIGKILL))
}

fn matching_processes(predicate: impl Fn(&u32) -> bool) -> Vec<Pid> {
    let own = std::process::id();
    let others = pids().into_iter().filter(|pid| *pid != own && *pid != 1);
    let matching = others.filter(|pid| predicate(pid));
    matching
        .filter_map(|pid| Some(Pid::from_raw(i32::try_from(pid).ok()?)))
        .collect()
}

/// Returns the ID of the mount that a `/proc` link points into, without contacting a file server
/// that may be down.
fn mount_of(link: &Path) -> Option<u64> {
    let found = statx(CWD, link, AtFlags::STATX_DONT_SYNC, StatxFlags::MNT_ID).ok()?;
    let is_reported = found.stx_mask & StatxFlags::MNT_ID.bits() != 0;
    is_reported.then_some(found.stx_mnt_id)
}
