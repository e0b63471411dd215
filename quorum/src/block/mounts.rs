//! What is mounted where, by the kernel's tables alone: a file system that hangs is not touched.

use crate::host::mountinfo::unescaped;
use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs;
use std::io;
use std::os::unix::ffi::OsStringExt;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};

/// How the kernel shows a file system that takes no writes. After an error ext4 has the last two as well as `rw`.
const READ_ONLY: [&str; 3] = ["ro", "emergency_ro", "shutdown"];

/// One mount.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Mount {
    /// Its number. No other mount of this host has the same one, in whatever namespace, as long as it is there.
    pub id: u64,
    /// The mount that it stands on.
    pub parent: u64,
    /// The number of its file system, which all mounts of that have. For btrfs it is not that of a device.
    pub file_system: u64,
    /// Where it is.
    pub at: PathBuf,
    /// What the kernel calls its driver.
    pub driver: String,
    /// The device, as the kernel's table names it.
    pub source: String,
    /// The file system takes no writes.
    pub is_read_only: bool,
}

impl Mount {
    /// Of a line of `mountinfo`.
    fn parse(line: &str) -> Option<Self> {
        let (mount, file_system) = line.split_once(" - ")?;
        let mut words = mount.split(' ');
        let id = words.next()?.parse().ok()?;
        let parent = words.next()?.parse().ok()?;
        let (major, minor) = words.next()?.split_once(':')?;
        let number = libc::makedev(major.parse().ok()?, minor.parse().ok()?);
        let at = OsString::from_vec(unescaped(words.nth(1)?));
        let mut words = file_system.split(' ');
        let (driver, source, options) = (words.next()?, words.next()?, words.next()?);
        Some(Self {
            id,
            parent,
            file_system: number,
            at: at.into(),
            driver: driver.to_owned(),
            source: source.to_owned(),
            is_read_only: options.split(',').any(|option| READ_ONLY.contains(&option)),
        })
    }

    /// Is it of the device with this number? btrfs has a number of its own; its source names the device.
    #[must_use]
    pub fn is_on(&self, device: u64) -> bool {
        let is_source = || {
            self.source.starts_with("/dev/")
                && fs::metadata(&self.source)
                    .is_ok_and(|node| node.file_type().is_block_device() && node.rdev() == device)
        };
        self.file_system == device || is_source()
    }

    /// Is it of this device? None when the device is not there.
    #[must_use]
    pub fn is_of(&self, device: &Path) -> Option<bool> {
        let number = fs::metadata(device).ok()?.rdev();
        Some(self.is_on(number))
    }
}

/// All mounts of one namespace, in the order in which they were made: a later one hides what is below it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Table(Vec<Mount>);

impl Table {
    /// That of this process.
    ///
    /// # Errors
    /// When it cannot be read.
    pub fn own() -> io::Result<Self> {
        fs::read_to_string("/proc/self/mountinfo").map(|text| Self::parse(&text))
    }

    /// That of another one; empty when the process is gone.
    #[must_use]
    pub fn of(process: u32) -> Self {
        let text = fs::read_to_string(format!("/proc/{process}/mountinfo"));
        Self::parse(&text.unwrap_or_default())
    }

    /// The text of a `mountinfo`.
    #[must_use]
    pub fn parse(text: &str) -> Self {
        Self(text.lines().filter_map(Mount::parse).collect())
    }

    /// All of them.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &Mount> {
        self.0.iter()
    }

    /// What is seen in this place.
    #[must_use]
    pub fn at(&self, place: &Path) -> Option<&Mount> {
        self.iter().rev().find(|mount| mount.at == place)
    }

    /// These mounts and all that stands on them, in an order in which each can be unmounted: the last one first.
    #[must_use]
    pub fn with_all_on(&self, is_meant: impl Fn(&Mount) -> bool) -> Vec<&Mount> {
        let meant = self.iter().filter(|mount| is_meant(mount));
        let mut found: Vec<&Mount> = meant.collect();
        let mut known: BTreeSet<u64> = found.iter().map(|mount| mount.id).collect();
        let mut next = 0;
        // A mount that was moved stands in the table before what it is on.
        while let Some(below) = found.get(next).map(|mount| mount.id) {
            let on_it = self.iter().filter(|mount| mount.parent == below);
            found.extend(on_it.filter(|mount| known.insert(mount.id)));
            next += 1;
        }
        let depth = |mount: &&Mount| self.depth(mount);
        found.sort_by_key(depth);
        found.reverse();
        found
    }

    /// So many mounts it stands on.
    fn depth(&self, mount: &Mount) -> usize {
        let mut depth = 0;
        let mut one = mount;
        while let Some(below) = self.iter().find(|below| below.id == one.parent)
            && depth < self.0.len()
        {
            (one, depth) = (below, depth + 1);
        }
        depth
    }
}

/// One process of each mount namespace of this host, but for the own one, as far as `/proc` shows them.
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
    use super::Table;
    use std::path::Path;

    const TABLE: &str = "\
20 1 8:1 / / rw,relatime shared:1 - ext4 /dev/sda1 rw
36 20 8:17 / /mnt/a\\040b rw,noatime shared:2 - ext4 /dev/none ro,errors=continue
40 42 0:5 / /mnt/a\\040b/sub/deep rw - tmpfs none rw
42 36 8:33 / /mnt/a\\040b/sub rw master:1 - xfs /dev/other rw,emergency_ro
43 20 8:17 /www /var/www rw,noatime shared:2 - ext4 /dev/none ro
36 35 8:17
a - b

44 20 8:17 / /mnt - ext4
";

    #[test]
    fn mounts_are_read_from_the_kernels_table() {
        let table = Table::parse(TABLE);
        assert_eq!(table.iter().count(), 5);
        let found = table.at(Path::new("/mnt/a b")).unwrap();
        assert_eq!(
            (found.source.as_str(), found.is_read_only),
            ("/dev/none", true)
        );
        assert!(found.is_on(libc::makedev(8, 17)) && !found.is_on(libc::makedev(8, 1)));
        assert!(table.at(Path::new("/mnt/a b/sub")).unwrap().is_read_only);
        assert_eq!(table.at(Path::new("/mnt")), None);
        let proc = Table::own().unwrap();
        let proc = proc.at(Path::new("/proc")).unwrap();
        assert_eq!(proc.is_of(Path::new("/nonexistent/device")), None);
    }

    #[test]
    fn what_stands_on_a_mount_goes_before_it() {
        let table = Table::parse(TABLE);
        let number = libc::makedev(8, 17);
        let found = table.with_all_on(|mount| mount.is_on(number));
        let found: Vec<u64> = found.iter().map(|mount| mount.id).collect();
        assert_eq!(found, [40, 42, 43, 36]);
        let circle = Table::parse("1 2 0:1 / /a rw - a b rw\n2 1 0:1 / /b rw - a b rw\n");
        assert_eq!(circle.with_all_on(|_| true).len(), 2);
    }
}
