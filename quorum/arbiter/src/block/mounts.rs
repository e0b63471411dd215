//! Reads the kernel's mount tables, without touching file systems that may hang.

use crate::host::mountinfo::unescape_octal;
use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs;
use std::io;
use std::os::unix::ffi::OsStringExt;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};

/// The mount options that mean read-only. After an error, ext4 shows the last two options in this
/// list together with `rw`.
const READ_ONLY_OPTIONS: [&str; 3] = ["ro", "emergency_ro", "shutdown"];

/// One mount.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Mount {
    /// The mount ID, which is unique across this host's namespaces while the mount exists.
    pub id: u64,
    /// The ID of the parent mount.
    pub parent: u64,
    /// The device number shared by all mounts of the file system. On btrfs, this number does not
    /// identify a block device.
    pub file_system: u64,
    /// The mount point.
    pub at: PathBuf,
    /// The kernel's name for the file system type.
    pub driver: String,
    /// The device, as the kernel's table names it.
    pub source: String,
    /// Whether the file system rejects writes.
    pub is_read_only: bool,
    /// The file system's options, separated by commas.
    pub options: String,
}

impl Mount {
    /// Parses a line of `mountinfo`.
    fn parse(line: &str) -> Option<Self> {
        let (mount, file_system) = line.split_once(" - ")?;
        let mut words = mount.split(' ');
        let id = words.next()?.parse().ok()?;
        let parent = words.next()?.parse().ok()?;
        let (major, minor) = words.next()?.split_once(':')?;
        let number = libc::makedev(major.parse().ok()?, minor.parse().ok()?);
        let at = OsString::from_vec(unescape_octal(words.nth(1)?));
        let mut words = file_system.split(' ');
        let (driver, source, options) = (words.next()?, words.next()?, words.next()?);
        Some(Self {
            id,
            parent,
            file_system: number,
            at: at.into(),
            driver: driver.to_owned(),
            source: source.to_owned(),
            options: options.to_owned(),
            is_read_only: options
                .split(',')
                .any(|option| READ_ONLY_OPTIONS.contains(&option)),
        })
    }

    /// Returns whether the device with this number backs the mount. Also checks the mount's source,
    /// because btrfs reports a device number of its own.
    #[must_use]
    pub fn is_on(&self, device: u64) -> bool {
        let is_source = || {
            self.source.starts_with("/dev/")
                && fs::metadata(&self.source)
                    .is_ok_and(|node| node.file_type().is_block_device() && node.rdev() == device)
        };
        self.file_system == device || is_source()
    }

    /// Returns whether the mount is backed by `device`, or `None` if the device does not exist.
    #[must_use]
    pub fn is_of(&self, device: &Path) -> Option<bool> {
        let number = fs::metadata(device).ok()?.rdev();
        Some(self.is_on(number))
    }
}

/// The mounts of one namespace, in creation order. A later mount hides earlier ones at the same
/// path.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Table(Vec<Mount>);

impl Table {
    /// Reads this process's mount table.
    ///
    /// # Errors
    /// Fails if the table cannot be read.
    pub fn own() -> io::Result<Self> {
        fs::read_to_string("/proc/self/mountinfo").map(|text| Self::parse(&text))
    }

    /// Reads another process's mount table, which is empty if the process has exited.
    #[must_use]
    pub fn of(process: u32) -> Self {
        let text = fs::read_to_string(format!("/proc/{process}/mountinfo"));
        Self::parse(&text.unwrap_or_default())
    }

    /// Parses the contents of a `mountinfo` file.
    #[must_use]
    pub fn parse(text: &str) -> Self {
        Self(text.lines().filter_map(Mount::parse).collect())
    }

    /// Returns all mounts.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &Mount> {
        self.0.iter()
    }

    /// Returns the topmost mount at `place`.
    #[must_use]
    pub fn at(&self, place: &Path) -> Option<&Mount> {
        self.iter().rev().find(|mount| mount.at == place)
    }

    /// Returns the selected mounts and all their descendants, in unmount order: deepest first.
    #[must_use]
    pub fn select_with_submounts(&self, is_meant: impl Fn(&Mount) -> bool) -> Vec<&Mount> {
        let meant = self.iter().filter(|mount| is_meant(mount));
        let mut found: Vec<&Mount> = meant.collect();
        let mut known: BTreeSet<u64> = found.iter().map(|mount| mount.id).collect();
        let mut next = 0;
        // A mount that was moved may precede its parent in the table.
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

    /// Returns the number of a mount's ancestors.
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
    fn child_mounts_are_listed_before_their_parent() {
        let table = Table::parse(TABLE);
        let number = libc::makedev(8, 17);
        let found = table.select_with_submounts(|mount| mount.is_on(number));
        let found: Vec<u64> = found.iter().map(|mount| mount.id).collect();
        assert_eq!(found, [40, 42, 43, 36]);
        let circle = Table::parse("1 2 0:1 / /a rw - a b rw\n2 1 0:1 / /b rw - a b rw\n");
        assert_eq!(circle.select_with_submounts(|_| true).len(), 2);
    }
}
