//! Checks whether the kernel can still reach a disk that it lists. The disk is not read, because a
//! read could block forever.

use std::fs;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};

/// The kernel's states for a disk that no longer responds. While recovery is still possible, the
/// state is "blocked".
const LOST_DEVICE_STATES: [&str; 2] = ["offline", "transport-offline"];

/// Maximum depth of stacked devices, such as a multipath device on top of its paths.
const DEPTH_MAX: usize = 8;

/// Returns whether the kernel has given up on this disk.
pub(super) fn is_lost(disk: &Path) -> bool {
    let Ok(found) = fs::metadata(disk) else {
        return false;
    };
    if !found.file_type().is_block_device() {
        return false;
    }
    let (major, minor) = (libc::major(found.rdev()), libc::minor(found.rdev()));
    let device = Path::new("/sys/dev/block").join(format!("{major}:{minor}"));
    fs::canonicalize(device).is_ok_and(|device| is_sysfs_device_lost(&device, DEPTH_MAX))
}

/// Like `is_lost`, for a directory in sysfs. A stacked device is lost once all its underlying
/// devices are lost.
fn is_sysfs_device_lost(device: &Path, depth: usize) -> bool {
    // A partition is a subdirectory of its disk's directory.
    let dirs = [Some(device), device.parent()].into_iter().flatten();
    let mut states = dirs.map(|dir| fs::read_to_string(dir.join("device/state")));
    if let Some(state) = states.find_map(Result::ok) {
        return LOST_DEVICE_STATES.contains(&state.trim());
    }
    let below = fs::read_dir(device.join("slaves")).into_iter().flatten();
    let below: Vec<PathBuf> = below.flatten().map(|entry| entry.path()).collect();
    let is_lost = |one: &PathBuf| {
        fs::canonicalize(one).is_ok_and(|one| depth > 0 && is_sysfs_device_lost(&one, depth - 1))
    };
    !below.is_empty() && below.iter().all(is_lost)
}

#[cfg(test)]
mod tests {
    use super::{DEPTH_MAX, is_sysfs_device_lost};
    use std::fs::{create_dir_all, write};
    use std::os::unix::fs::symlink;
    use test_support::Scratch;

    #[test]
    fn a_disk_is_lost_when_the_kernel_has_given_up_every_path_to_it() {
        let top = Scratch::vacant();
        let paths = ["sda", "sdb"].map(|name| top.join(name));
        for path in &paths {
            create_dir_all(path.join("device")).unwrap();
            create_dir_all(path.join("part1")).unwrap();
            write(path.join("device/state"), "running\n").unwrap();
        }
        let mapped = top.join("dm-0");
        create_dir_all(mapped.join("slaves")).unwrap();
        for (path, name) in paths.iter().zip(["sda", "sdb"]) {
            symlink(path, mapped.join("slaves").join(name)).unwrap();
        }
        let lost = || {
            let dirs = [paths[0].clone(), paths[0].join("part1"), mapped.clone()];
            dirs.map(|dir| is_sysfs_device_lost(&dir, DEPTH_MAX))
        };
        assert_eq!(lost(), [false, false, false]);
        write(paths[0].join("device/state"), "transport-offline\n").unwrap();
        assert_eq!(lost(), [true, true, false]);
        write(paths[1].join("device/state"), "blocked\n").unwrap();
        assert_eq!(lost(), [true, true, false]);
        write(paths[1].join("device/state"), "offline\n").unwrap();
        assert_eq!(lost(), [true, true, true]);
    }
}
