//! Finds a process that has a block device open for writing. Without `O_EXCL` it has no claim on
//! the device, and its writes would land again as soon as this host has registered.

use quorum_host::proc::{describe_process, pids};
use std::fs;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};

/// Describes another process that can write to one of these device nodes.
pub(super) fn find_writer(nodes: &[PathBuf]) -> Option<String> {
    let numbered = nodes.iter().filter_map(|it| Some((block_number(it)?, it)));
    let numbered = Vec::from_iter(numbered);
    if numbered.is_empty() {
        return None;
    }
    let mut others = pids().into_iter().filter(|pid| *pid != std::process::id());
    others.find_map(|pid| {
        let mut open = writable_nodes(pid).filter_map(|link| block_number(&link));
        let (_, node) = open.find_map(|number| numbered.iter().find(|it| it.0 == number))?;
        let (process, node) = (describe_process(pid), node.display());
        Some(format!("process {process} has {node} open for writing"))
    })
}

/// Returns the links of a process's writable descriptors in `/dev`. No other link is followed,
/// because its file system may hang.
fn writable_nodes(pid: u32) -> impl Iterator<Item = PathBuf> {
    let entries = fs::read_dir(format!("/proc/{pid}/fd"))
        .into_iter()
        .flatten();
    entries.flatten().map(|entry| entry.path()).filter(|link| {
        // The link's own mode shows how the file was opened.
        fs::read_link(link).is_ok_and(|target| target.starts_with("/dev"))
            && fs::symlink_metadata(link).is_ok_and(|it| it.mode() & libc::S_IWUSR != 0)
    })
}

fn block_number(node: &Path) -> Option<u64> {
    let found = fs::metadata(node).ok()?;
    found.file_type().is_block_device().then(|| found.rdev())
}

#[cfg(test)]
mod tests {
    use super::{PathBuf, fs, writable_nodes};

    #[test]
    fn only_a_descriptor_that_can_write_is_listed() {
        let is_listed = |writes| {
            let file = fs::File::options()
                .read(true)
                .write(writes)
                .open("/dev/full");
            let mut links = writable_nodes(std::process::id());
            let is_full = |link| fs::read_link(link).ok() == Some(PathBuf::from("/dev/full"));
            let is_listed = links.any(is_full);
            drop(file.unwrap());
            is_listed
        };
        assert!(!is_listed(false));
        assert!(is_listed(true));
    }
}
