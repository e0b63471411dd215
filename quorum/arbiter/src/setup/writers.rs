//! Finds what on this host may still write to a disk, without a command of its own.
//!
//! A file system keeps its claim on a device until its last write has completed, whether that is
//! buffered, direct or queued in multipath. The kernel's counters show writes without a claim.

use super::known_disk::device_with;
use super::{OPEN_TIMEOUT, within};
use nix::fcntl::{PosixFadviseAdvice, posix_fadvise};
use quorum_host::in_use;
use scsi::disk::disk_of_partition;
use scsi::linux::{Roots, claimable_nodes};
use std::collections::BTreeSet;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fmt, fs};

/// The pause before a claim is confirmed, since another probe also claims a device for a moment.
const CONFIRM_AFTER: Duration = Duration::from_millis(10);

/// A source of writes, with its device node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Writer {
    /// The device has writes that have not completed.
    InFlight(PathBuf),
    /// A file system or a program has claimed the device.
    Claim(PathBuf),
    /// The device cannot be inspected.
    Unknown(PathBuf),
}

/// Searches `/proc` for the users of a claimed device, which can take seconds.
impl fmt::Display for Writer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::InFlight(node) => write!(f, "writes to {} are pending", node.display()),
            Self::Claim(node) => {
                let users = in_use::describe_device_users(node);
                write!(f, "{} is in use ({users})", node.display())
            }
            Self::Unknown(node) => write!(f, "{} does not open", node.display()),
        }
    }
}

/// The block devices that write through this host's paths to one disk.
#[derive(Clone, Debug)]
pub struct DeviceStack {
    roots: Roots,
    /// The kernel's names of the disk or its multipath map, and of everything above.
    names: BTreeSet<String>,
}

impl DeviceStack {
    /// Returns the devices on these disks or paths. Names that are no device nodes have none.
    pub fn on<'a>(disks: impl IntoIterator<Item = &'a str>) -> Self {
        let roots = Roots::default();
        let nodes = disks
            .into_iter()
            .flat_map(|disk| claimable_nodes(disk, &roots));
        let bottom = nodes.map(|node| kernel_name(Path::new(&node))).collect();
        Self::above(bottom, roots)
    }

    /// Returns the devices on the disk with this WWID, if this host has it.
    pub(crate) fn of_wwid(wwid: &str) -> Self {
        Self::on(device_with(wwid, scsi::linux::list(&Roots::default())).as_deref())
    }

    fn above(mut open: Vec<String>, roots: Roots) -> Self {
        // A map with mapped partitions is not claimable, but can have writes of its own.
        let disks = open.iter().filter_map(|one| disk_of_partition(one, &roots));
        open.extend(Vec::from_iter(disks));
        let names = BTreeSet::new();
        let mut stack = Self { roots, names };
        while let Some(name) = open.pop() {
            if stack.names.insert(name.clone()) {
                open.extend(stack.holders(&name));
                open.extend(stack.partitions(&name));
            }
        }
        stack
    }

    /// Returns the device nodes.
    pub fn nodes(&self) -> impl Iterator<Item = PathBuf> {
        self.names.iter().map(|name| self.roots.dev.join(name))
    }

    /// Returns a source of writes, or `None` if this host has none left for the disk.
    #[must_use]
    pub fn find_writer(&self) -> Option<Writer> {
        // An open waits for a close that is flushing, so the counters come first.
        let in_flight = || self.with_writes_in_flight().map(Writer::InFlight);
        in_flight().or_else(|| self.claim()).or_else(in_flight)
    }

    /// Returns a device that has uncompleted writes.
    pub(super) fn with_writes_in_flight(&self) -> Option<PathBuf> {
        let is_busy = |name: &&String| {
            let counts = fs::read_to_string(self.directory(name).join("inflight"));
            counts.is_ok_and(|text| text.split_whitespace().nth(1) != Some("0"))
        };
        Some(self.roots.dev.join(self.names.iter().find(is_busy)?))
    }

    fn claim(&self) -> Option<Writer> {
        let nodes = self.unstacked_nodes();
        let first = nodes.first()?.clone();
        let all = Vec::from_iter(self.nodes());
        let probe = move || {
            let claim = nodes.into_iter().find_map(claim_on);
            if claim.is_none() {
                all.into_iter().for_each(start_writeback);
            }
            claim
        };
        within(OPEN_TIMEOUT, probe).unwrap_or(Some(Writer::Unknown(first)))
    }

    /// Leaves out the devices that another one claims, which writes nothing of its own. A partition
    /// comes before its disk, which is busy whenever the partition is.
    pub(super) fn unstacked_nodes(&self) -> Vec<PathBuf> {
        let is_unstacked = |name: &&String| {
            let mut parts = self.partitions(name).into_iter().chain([(*name).clone()]);
            parts.all(|part| self.holders(&part).is_empty())
        };
        let names = self.names.iter().rev().filter(is_unstacked);
        names.map(|name| self.roots.dev.join(name)).collect()
    }

    fn holders(&self, name: &str) -> Vec<String> {
        list(&self.directory(name).join("holders"), |_| true)
    }

    fn partitions(&self, name: &str) -> Vec<String> {
        list(&self.directory(name), |one| one.join("partition").exists())
    }

    fn directory(&self, name: &str) -> PathBuf {
        self.roots.sys.join("class/block").join(name)
    }
}

/// Turns the dirty pages of a user without a claim into writes in flight. Unlike a sync, this sends
/// nothing to a clean device.
fn start_writeback(node: PathBuf) {
    let mut options = fs::File::options();
    if let Ok(device) = options.read(true).custom_flags(libc::O_NONBLOCK).open(node) {
        let _only_advice = posix_fadvise(&device, 0, 0, PosixFadviseAdvice::POSIX_FADV_DONTNEED);
    }
}

fn claim_on(node: PathBuf) -> Option<Writer> {
    let mut probe = in_use::is_claimed(&node);
    if !matches!(probe, Ok(false)) {
        std::thread::sleep(CONFIRM_AFTER);
        probe = in_use::is_claimed(&node);
    }
    match probe.map_err(|error| error.raw_os_error()) {
        Ok(true) => Some(Writer::Claim(node)),
        // The kernel tests the claim before it opens the device, so an offline disk reports one
        // too. And a process cannot have mounted a node that it lacks or may not open.
        Ok(false) | Err(Some(libc::ENXIO | libc::ENOENT | libc::EACCES | libc::EPERM)) => None,
        Err(_) => Some(Writer::Unknown(node)),
    }
}

fn list(directory: &Path, is_wanted: impl Fn(&Path) -> bool) -> Vec<String> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let paths = entries
        .map(|entry| entry.path())
        .filter(|path| is_wanted(path));
    paths.map(|path| kernel_name(&path)).collect()
}

fn kernel_name(path: &Path) -> String {
    path.file_name().unwrap_or_default().display().to_string()
}

#[cfg(test)]
mod tests {
    use super::{DeviceStack, Roots, Writer, fs};
    use crate::test_dir::TestDir;

    #[test]
    fn a_write_is_found_on_a_partition_and_on_its_map() {
        let dir = TestDir::new("writers");
        let put = |file: &str, text: &str| {
            let path = dir.path().join("class/block").join(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        };
        put("dm-0/inflight", "0 0\n");
        put("dm-0/holders/dm-1", "");
        put("dm-1/inflight", "3 0\n");
        put("dm-1/dm/uuid", "part1-mpath-3600");
        put("dm-1/slaves/dm-0", "");
        let (sys, dev) = (dir.path().to_owned(), dir.path().to_owned());
        let stack = DeviceStack::above(
            vec!["dm-1".into()],
            Roots {
                sys,
                dev,
                ..Roots::default()
            },
        );
        assert_eq!(stack.unstacked_nodes(), [dir.path().join("dm-1")]);
        assert_eq!(stack.find_writer(), None, "reads are harmless");
        put("dm-1/inflight", "0 1\n");
        assert_eq!(
            stack.find_writer(),
            Some(Writer::InFlight(dir.path().join("dm-1")))
        );
        put("dm-1/inflight", "0 0\n");
        put("dm-0/inflight", "0 1\n");
        assert_eq!(
            stack.find_writer(),
            Some(Writer::InFlight(dir.path().join("dm-0")))
        );
    }
}
