//! Finds the file systems on which a process has a file open for writing. Reads only `/proc`, so a
//! file server that is down cannot block it.

use crate::mounts::Table;
use crate::stack::entries;
use std::collections::BTreeSet;
use std::path::Path;
use std::{fs, io};

/// Returns their numbers, as the mount tables have them. A process that has exited has none.
///
/// # Errors
/// Fails if the process's mount table cannot be read.
pub fn written_file_systems(process: u32) -> io::Result<BTreeSet<u64>> {
    let files = entries(Path::new(&format!("/proc/{process}/fdinfo")));
    let mounts = BTreeSet::from_iter(files.filter_map(|file| written_mount(&fs::read(file).ok()?)));
    if mounts.is_empty() {
        return Ok(mounts);
    }
    // A process in another namespace has its own mounts of the host's file systems.
    let table = Table::of(process)?;
    let written = table.iter().filter(|mount| mounts.contains(&mount.id));
    Ok(written.map(|mount| mount.file_system).collect())
}

/// Returns the mount ID in a descriptor's `fdinfo`, if the descriptor can write.
fn written_mount(about: &[u8]) -> Option<u64> {
    let about = String::from_utf8_lossy(about);
    let field = |name| about.lines().find_map(|line| line.strip_prefix(name));
    let flags = i32::from_str_radix(field("flags:")?.trim(), 8).ok()?;
    let id = field("mnt_id:")?.trim().parse().ok()?;
    (flags & libc::O_ACCMODE != libc::O_RDONLY).then_some(id)
}

#[cfg(test)]
mod tests {
    use super::{Path, Table, fs, written_file_systems};

    #[test]
    fn only_a_file_that_is_open_for_writing_counts() {
        let proc = Table::own()
            .unwrap()
            .at(Path::new("/proc"))
            .unwrap()
            .file_system;
        let is_written = || {
            written_file_systems(std::process::id())
                .unwrap()
                .contains(&proc)
        };
        let _reader = fs::File::open("/proc/self/comm").unwrap();
        assert!(!is_written());
        let _writer = fs::File::options()
            .write(true)
            .open("/proc/self/comm")
            .unwrap();
        assert!(is_written());
    }
}
