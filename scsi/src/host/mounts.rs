//! Reads the kernel's mount tables, without touching file systems that may hang.
//!
//! A table is read as bytes, because any user can give a mount point a name that is not UTF-8. An
//! error means that the mounts are unknown, and never that there are none.

use nix::fcntl::{OFlag, openat};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::stat::Mode;
use std::collections::BTreeSet;
use std::ffi::OsString;
use std::io::Read;
use std::os::fd::AsFd;
use std::os::unix::ffi::OsStringExt;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::{fs, io};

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
    /// The directory of the file system that the mount shows.
    pub root: PathBuf,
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
    fn parse(line: &[u8]) -> Option<Self> {
        let mut words = line.split(|byte| *byte == b' ');
        let text = |word| String::from_utf8_lossy(word).into_owned();
        let id = text(words.next()?).parse().ok()?;
        let parent = text(words.next()?).parse().ok()?;
        let number = text(words.next()?);
        let (major, minor) = number.split_once(':')?;
        let (root, at) = (unescape(words.next()?), unescape(words.next()?));
        let mut words = words.skip_while(|word| *word != b"-").skip(1).map(text);
        let (driver, source, options) = (words.next()?, words.next()?, words.next()?);
        Some(Self {
            id,
            parent,
            file_system: libc::makedev(major.parse().ok()?, minor.parse().ok()?),
            root,
            at,
            driver,
            source,
            is_read_only: options
                .split(',')
                .any(|option| READ_ONLY_OPTIONS.contains(&option)),
            options,
        })
    }

    /// Returns the source as a path.
    pub(crate) fn source_path(&self) -> PathBuf {
        unescape(self.source.as_bytes())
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
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Table(Vec<Mount>);

impl Table {
    /// Reads this process's mount table.
    ///
    /// # Errors
    /// Fails if the table cannot be read.
    pub fn own() -> io::Result<Self> {
        Self::read("self")
    }

    /// Reads the table of the calling thread, which may have a namespace of its own.
    ///
    /// # Errors
    /// Fails if the table cannot be read.
    pub fn of_thread() -> io::Result<Self> {
        Self::read("thread-self")
    }

    /// Reads another process's mount table, which is empty if the process has exited.
    ///
    /// # Errors
    /// Fails if the table cannot be read for another reason.
    pub fn of(process: u32) -> io::Result<Self> {
        // The kernel returns EINVAL for a zombie.
        let exited = [io::ErrorKind::NotFound, io::ErrorKind::InvalidInput];
        match Self::read(&process.to_string()) {
            Err(error) if exited.contains(&error.kind()) => Ok(Self(Vec::new())),
            read => read,
        }
    }

    /// Reads the table of the process or thread whose directory in `/proc` is open. That works in a
    /// namespace without `/proc` too.
    ///
    /// # Errors
    /// The table cannot be read.
    pub fn in_directory(process: &fs::File) -> io::Result<Self> {
        let (flags, mut bytes) = (OFlag::O_RDONLY | OFlag::O_CLOEXEC, Vec::new());
        fs::File::from(openat(process, "mountinfo", flags, Mode::empty())?)
            .read_to_end(&mut bytes)?;
        Ok(Self::parse(bytes))
    }

    fn read(process: &str) -> io::Result<Self> {
        Self::read_below(Path::new("/proc"), process)
    }

    /// Reads a process's table from the procfs at `proc`.
    pub(crate) fn read_below(proc: &Path, process: &str) -> io::Result<Self> {
        let path = proc.join(process).join("mountinfo");
        let failed =
            |error: io::Error| io::Error::new(error.kind(), format!("{}: {error}", path.display()));
        fs::read(&path).map(Self::parse).map_err(failed)
    }

    /// Parses the contents of a `mountinfo` file.
    #[must_use]
    pub fn parse(bytes: impl AsRef<[u8]>) -> Self {
        let lines = bytes.as_ref().split(|byte| *byte == b'\n');
        Self(lines.filter_map(Mount::parse).collect())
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

/// Detects changes of this host's mount table.
#[derive(Debug)]
pub struct MountChanges(Option<fs::File>);

impl MountChanges {
    /// Starts to watch. Without `/proc`, no change is ever reported.
    #[must_use]
    pub fn watch() -> Self {
        Self(fs::File::open("/proc/self/mountinfo").ok())
    }

    /// Returns whether the table has changed since the last call. Does not block.
    pub fn take(&mut self) -> bool {
        self.0.as_ref().is_some_and(|file| {
            let mut watched = [PollFd::new(file.as_fd(), PollFlags::POLLPRI)];
            poll(&mut watched, PollTimeout::ZERO) != Ok(0)
        })
    }
}

/// Undoes the kernel's escaping of space, tab, newline and backslash as `\` and three octal digits.
#[must_use]
pub fn unescape(mut rest: &[u8]) -> PathBuf {
    let mut bytes = Vec::with_capacity(rest.len());
    while let Some((first, after)) = rest.split_first() {
        let digits = after
            .get(..3)
            .and_then(|digits| std::str::from_utf8(digits).ok());
        let code = digits.and_then(|digits| u8::from_str_radix(digits, 8).ok());
        match (first, code) {
            (b'\\', Some(code)) => {
                bytes.push(code);
                rest = &after[3..];
            }
            (byte, _) => {
                bytes.push(*byte);
                rest = after;
            }
        }
    }
    OsString::from_vec(bytes).into()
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
    fn names_that_are_not_utf8_hide_no_mount() {
        let table = Table::parse(
            b"1 0 0:5 /\xff /caf\xe9\\040x rw - tmpfs \xfe rw,a=\xfd\n2 0 0:6 / /b rw - xfs  rw\n",
        );
        let places = Vec::from_iter(
            table
                .iter()
                .map(|one| one.at.as_os_str().as_encoded_bytes()),
        );
        assert_eq!(places, [&b"/caf\xe9 x"[..], b"/b"]);
    }

    #[test]
    fn a_process_that_is_gone_has_no_mounts() {
        assert_eq!(Table::of(u32::MAX).unwrap().iter().count(), 0);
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

    #[test]
    fn a_table_is_read_through_an_open_directory() {
        let table = Table::in_directory(&std::fs::File::open("/proc/thread-self").unwrap());
        assert!(table.unwrap().at(Path::new("/proc")).is_some());
    }
}
