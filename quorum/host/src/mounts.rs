//! Leads from the kernel's mount tables, which `scsi` reads, to the mounts and namespaces.

pub use scsi::host::mounts::{Mount, MountChanges, Table};

use crate::mount_calls::mount_id;
use nix::errno::Errno;
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::os::fd::AsFd;
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;

/// Opens the mount point, which may block. The table identifies what was opened, because the
/// files of a btrfs have device numbers that it does not list.
///
/// # Errors
/// Fails with `EINVAL` if the path leads to another file system, as it does after an unmount.
pub fn open_root(mount: &Mount) -> io::Result<File> {
    let mut options = File::options();
    options.read(true).custom_flags(libc::O_DIRECTORY);
    let root = options.open(&mount.at)?;
    let (id, table) = (mount_id(root.as_fd())?, Table::own()?);
    let opened = table.iter().find(|one| one.id == id);
    if opened.is_some_and(|one| one.file_system == mount.file_system && one.at == mount.at) {
        return Ok(root);
    }
    Err(Errno::EINVAL.into())
}

/// Returns one process for each mount namespace visible in `/proc`, except this process's
/// namespace.
#[must_use]
pub fn other_namespaces(processes: &[u32]) -> Vec<u32> {
    let namespace = |process: &str| fs::read_link(format!("/proc/{process}/ns/mnt")).ok();
    let mut seen: BTreeSet<PathBuf> = namespace("self").into_iter().collect();
    let is_new = |process: &&u32| {
        let namespace = namespace(&process.to_string());
        namespace.is_some_and(|namespace| seen.insert(namespace))
    };
    processes.iter().filter(is_new).copied().collect()
}

#[cfg(test)]
mod tests {
    use super::{Table, open_root};
    use std::path::Path;

    #[test]
    fn only_the_listed_file_system_is_opened() {
        let mut proc = Table::own()
            .unwrap()
            .at(Path::new("/proc"))
            .unwrap()
            .clone();
        open_root(&proc).unwrap();
        proc.at.push("sysvipc");
        assert!(open_root(&proc).is_err(), "this is no mount point");
        proc.at = "/".into();
        assert!(open_root(&proc).is_err(), "this is another file system");
    }
}
