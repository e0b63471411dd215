//! Ways to block a probe in the kernel. Each hang ends when its value is dropped.

use crate::world::{World, until};
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use std::fs::{self, File};
use std::os::fd::AsRawFd;
use std::path::PathBuf;

/// Returns this process's directory in the freezer of cgroup 1, which can freeze single threads.
pub(super) fn own_freezer() -> Option<PathBuf> {
    let own = fs::read_to_string("/proc/self/cgroup").ok()?;
    let (_, own) = own.lines().find_map(|line| line.split_once(":freezer:"))?;
    let directory = PathBuf::from(format!("/sys/fs/cgroup/freezer{own}"));
    nix::unistd::access(&directory, nix::unistd::AccessFlags::W_OK).ok()?;
    Some(directory)
}

/// A thread of a service that sleeps uninterruptibly.
pub(super) struct FrozenThread(PathBuf);

impl FrozenThread {
    pub(super) fn new(world: &World, host: &str, name: &str) -> Self {
        let service = world.service(host).unwrap();
        let frozen = Self(own_freezer().unwrap().join(format!("qctl-test-{service}")));
        fs::create_dir(&frozen.0).unwrap();
        // A running thread could hold a lock of the allocator.
        let sleeping = format!(" ({name}) S ");
        let find = || {
            let mut tasks = fs::read_dir(format!("/proc/{service}/task"))
                .ok()?
                .flatten();
            tasks.find_map(|task| {
                let stat = fs::read_to_string(task.path().join("stat")).ok()?;
                Some(stat.split_once(&sleeping)?.0.to_owned())
            })
        };
        fs::write(frozen.0.join("tasks"), until(name, find)).unwrap();
        until(name, find);
        fs::write(frozen.0.join("freezer.state"), "FROZEN").unwrap();
        frozen
    }
}

impl Drop for FrozenThread {
    fn drop(&mut self) {
        // Leaving the cgroup thaws a thread.
        for task in fs::read_to_string(self.0.join("tasks"))
            .unwrap_or_default()
            .lines()
        {
            let _gone = fs::write(self.0.with_file_name("tasks"), task);
        }
        let _busy = fs::remove_dir(&self.0);
    }
}

/// A FUSE mount without a server. It blocks every access, like NFS whose server is down.
pub(super) struct HungMount {
    at: PathBuf,
    _device: File,
}

impl HungMount {
    pub(super) fn new(at: PathBuf) -> Option<Self> {
        let device = File::options()
            .read(true)
            .write(true)
            .open("/dev/fuse")
            .ok()?;
        let options = format!(
            "fd={},rootmode=40000,user_id=0,group_id=0",
            device.as_raw_fd()
        );
        mount(
            Some("hung"),
            &at,
            Some("fuse"),
            MsFlags::empty(),
            Some(options.as_str()),
        )
        .ok()?;
        Some(Self {
            at,
            _device: device,
        })
    }
}

impl Drop for HungMount {
    fn drop(&mut self) {
        let _gone = umount2(&self.at, MntFlags::MNT_DETACH);
    }
}
