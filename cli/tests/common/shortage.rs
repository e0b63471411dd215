//! Makes a test's own processes run out of resources, and inspects their memory.

use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use nix::unistd::Pid;
use std::fs::{self, read_to_string};
use std::path::{Path, PathBuf};
use std::process::Command;

#[path = "../../../quorum/tests/kinds_disk/hung_fs.rs"]
mod hung_fs;

/// Mounts a hung file system that only this thread and its future children see.
pub(crate) fn mount_hung_file_system(at: &Path) -> Option<hung_fs::HungFs> {
    let (none, private) = (None::<&str>, MsFlags::MS_REC | MsFlags::MS_PRIVATE);
    let own = unshare(CloneFlags::CLONE_NEWNS).and_then(|()| mount(none, "/", none, private, none));
    let mounted = own.ok().and_then(|()| hung_fs::HungFs::mount(at));
    if mounted.is_none() {
        test_support::skip("a hung file system needs root and FUSE");
    }
    mounted
}

pub(crate) fn limit_descriptors(pid: Pid, count: u32) {
    let arguments = [format!("--pid={pid}"), format!("--nofile={count}:")];
    let status = Command::new("prlimit").args(arguments).status();
    assert!(status.unwrap().success());
}

/// Lowers the process's limit so that it has no free descriptor from the number `first` on.
pub(crate) fn exhaust_descriptors(pid: Pid, first: u32) {
    let is_free = |number: &u32| fs::read_link(format!("/proc/{pid}/fd/{number}")).is_err();
    limit_descriptors(pid, (first..u32::MAX).find(is_free).unwrap());
}

/// Limits the new threads and children of one process until it is dropped.
pub(crate) struct TaskLimit(PathBuf);

impl TaskLimit {
    pub(crate) fn new(pid: Pid, spare: usize) -> Option<Self> {
        let own = read_to_string("/proc/self/cgroup").unwrap();
        let own = own.lines().find_map(|line| line.split_once(":pids:"));
        let directory = own.map(|(_, own)| format!("/sys/fs/cgroup/pids{own}/qctl-test-{pid}"));
        let Some(directory) = directory.filter(|one| fs::create_dir(one).is_ok()) else {
            test_support::skip("a task limit needs root and the pids controller of cgroup 1");
            return None;
        };
        let limit = Self(directory.into());
        let tasks = fs::read_dir(format!("/proc/{pid}/task")).unwrap().count();
        // Threads that exit must not make room where the test wants none.
        let max = if spare == 0 { 0 } else { tasks + spare };
        fs::write(limit.0.join("pids.max"), max.to_string()).unwrap();
        fs::write(limit.0.join("cgroup.procs"), pid.to_string()).unwrap();
        Some(limit)
    }
}

impl Drop for TaskLimit {
    fn drop(&mut self) {
        for pid in read_to_string(self.0.join("cgroup.procs")).unwrap().lines() {
            let _gone = fs::write(self.0.with_file_name("cgroup.procs"), pid);
        }
        let _busy = fs::remove_dir(&self.0);
    }
}

fn status_field(pid: Pid, name: &str) -> String {
    let status = read_to_string(format!("/proc/{pid}/status")).unwrap();
    let mut words = status.split_once(name).unwrap().1.split_whitespace();
    words.next().unwrap().to_owned()
}

pub(crate) fn status_kib(pid: Pid, name: &str) -> u64 {
    status_field(pid, name).parse().unwrap()
}

pub(crate) fn may_lock_memory() -> bool {
    const CAP_IPC_LOCK: u64 = 1 << 14;
    let capabilities = u64::from_str_radix(&status_field(Pid::this(), "CapEff:"), 16).unwrap();
    let users = read_to_string("/proc/self/uid_map").unwrap();
    let may = capabilities & CAP_IPC_LOCK != 0 && users.contains(&u32::MAX.to_string());
    if !may {
        test_support::skip("locking memory needs CAP_IPC_LOCK");
    }
    may
}

/// Asserts that all code of the mapped file whose path contains `name` is resident and locked.
pub(crate) fn assert_code_is_locked(pid: Pid, name: &str) {
    let maps = read_to_string(format!("/proc/{pid}/smaps")).unwrap();
    let is_code = |line: &&str| line.contains(" r-xp ") && line.contains(name);
    let mut lines = maps.lines().skip_while(|line| !is_code(line));
    let [size, resident, flags] = ["Size:", "Rss:", "VmFlags:"]
        .map(|field| lines.find_map(|line| line.strip_prefix(field)).unwrap());
    assert_eq!(resident.trim(), size.trim(), "{name}");
    assert!(flags.contains(" lo"), "{name}: {flags}");
}

pub(crate) fn oom_adjustment(pid: Pid) -> i32 {
    let text = read_to_string(format!("/proc/{pid}/oom_score_adj")).unwrap();
    text.trim().parse().unwrap()
}

/// An adjustment from which a process can protect itself without privileges.
pub(crate) const RAISED_OOM_ADJUSTMENT: i32 = 1000;

/// Returns whether the host lets a process return from [`RAISED_OOM_ADJUSTMENT`] to zero.
pub(crate) fn may_lower_oom_adjustment() -> bool {
    let may = oom_adjustment(Pid::this()) <= 0;
    if !may {
        test_support::skip("the tests run with a positive OOM score adjustment");
    }
    may
}
