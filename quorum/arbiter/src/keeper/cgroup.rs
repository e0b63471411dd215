//! A cgroup2 control group, whose processes are frozen and killed together even while they fork.
//!
//! The mount point comes from the kernel's mount table, because it is not `/sys/fs/cgroup` on a
//! host with both cgroup versions. The version 1 freezer is unsuitable, because SIGKILL does not
//! terminate a process that it has frozen.

use nix::unistd::Pid;
use quorum_host::mounts::Table;
use scsi::host::files::create_dirs;
use std::fs::{File, OpenOptions, create_dir, read_dir, read_to_string, remove_dir};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

/// A control group below the mount point of cgroup2.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Cgroup {
    directory: PathBuf,
}

impl Cgroup {
    /// Returns this host's cgroup2 root, if one is mounted.
    ///
    /// # Errors
    /// Fails if the mount table cannot be read. A process that has found the root once never fails,
    /// so a freeze needs no descriptor for it.
    pub fn root() -> io::Result<Option<Self>> {
        static FOUND: OnceLock<PathBuf> = OnceLock::new();
        if FOUND.get().is_none()
            && let Some(directory) = mount_point(&Table::own()?)
        {
            FOUND.get_or_init(|| directory);
        }
        Ok(FOUND.get().cloned().map(Self::at))
    }

    /// Creates a handle to the cgroup in `directory`.
    #[must_use]
    pub fn at(directory: PathBuf) -> Self {
        Self { directory }
    }

    /// Returns the cgroup's directory.
    #[must_use]
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Returns the child cgroup `name`, creating it if necessary.
    ///
    /// # Errors
    /// Fails if permission is denied or the cgroup has no freezer.
    pub fn child(&self, name: &str) -> io::Result<Self> {
        let directory = self.directory.join(name);
        create_dirs(&self.directory)?;
        match create_dir(&directory) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
            Ok(()) | Err(_) => {}
        }
        let made = Self { directory };
        // The root cgroup has no freezer, and kernels before 5.2 have none at all.
        made.file("cgroup.freeze").metadata()?;
        Ok(made)
    }

    /// Moves the calling process into this cgroup.
    ///
    /// # Errors
    /// Fails if the move is not permitted.
    pub fn enter(&self) -> io::Result<()> {
        self.write("cgroup.procs", "0")
    }

    /// Opens `cgroup.procs`, to which a process writes `0` to join this cgroup.
    pub(crate) fn open_procs_file(&self) -> io::Result<File> {
        OpenOptions::new()
            .write(true)
            .open(self.file("cgroup.procs"))
    }

    /// Opens `cgroup.freeze` for writing.
    pub(super) fn open_freeze_file(&self) -> io::Result<File> {
        OpenOptions::new()
            .write(true)
            .open(self.file("cgroup.freeze"))
    }

    #[doc(hidden)]
    pub fn freeze(&self) -> io::Result<()> {
        self.write("cgroup.freeze", "1")
    }

    #[doc(hidden)]
    pub fn thaw(&self) -> io::Result<()> {
        self.write("cgroup.freeze", "0")
    }

    /// Returns whether a freeze has been requested. Returns false if the cgroup no longer exists.
    #[doc(hidden)]
    pub fn is_freeze_requested(&self) -> bool {
        read_to_string(self.file("cgroup.freeze")).is_ok_and(|text| text.trim() == "1")
    }

    /// Sends SIGKILL to all processes, including those being forked. Requires Linux 5.14.
    pub(crate) fn kill(&self) -> io::Result<()> {
        self.write("cgroup.kill", "1")
    }

    /// Returns whether the kernel reports all processes as frozen. A process that hangs in the
    /// kernel prevents that.
    #[doc(hidden)]
    pub fn is_frozen(&self) -> bool {
        let events = read_to_string(self.file("cgroup.events")).unwrap_or_default();
        events.lines().any(|line| line == "frozen 1")
    }

    /// Moves process `pid` into this cgroup.
    #[doc(hidden)]
    pub fn add_process(&self, pid: Pid) -> io::Result<()> {
        self.write("cgroup.procs", &pid.to_string())
    }

    /// Returns the processes in this cgroup, excluding its descendants.
    #[doc(hidden)]
    pub fn own_processes(&self) -> Vec<Pid> {
        let own = read_to_string(self.file("cgroup.procs")).unwrap_or_default();
        let own = own.lines().filter_map(|line| line.parse().ok());
        own.map(Pid::from_raw).collect()
    }

    /// Returns the processes in this cgroup and all its descendants.
    #[doc(hidden)]
    pub fn processes(&self) -> Vec<Pid> {
        let mut found = self.own_processes();
        for below in self.children() {
            found.extend(below.processes());
        }
        found
    }

    /// Removes this cgroup and its descendants, which must be empty.
    ///
    /// # Errors
    /// Fails if a process remains or the cgroup does not exist.
    pub fn remove(&self) -> io::Result<()> {
        for below in self.children() {
            below.remove()?;
        }
        remove_dir(&self.directory)
    }

    /// Returns the direct child cgroups.
    #[doc(hidden)]
    pub fn children(&self) -> impl Iterator<Item = Self> {
        let entries = read_dir(&self.directory).into_iter().flatten().flatten();
        let directories = entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
        directories.map(|entry| Self::at(entry.path()))
    }

    fn write(&self, name: &str, value: &str) -> io::Result<()> {
        // Never create the file, so that this fails on a directory that is not a cgroup.
        let mut file = OpenOptions::new().write(true).open(self.file(name))?;
        io::Write::write_all(&mut file, value.as_bytes())
    }

    fn file(&self, name: &str) -> PathBuf {
        self.directory.join(name)
    }
}

/// Returns where the cgroup2 root is mounted.
fn mount_point(table: &Table) -> Option<PathBuf> {
    let mut mounts = table.iter();
    let whole = mounts.find(|one| one.driver == "cgroup2" && one.root == Path::new("/"))?;
    Some(whole.at.clone())
}

#[cfg(test)]
mod tests {
    use super::{Table, mount_point};
    use std::path::PathBuf;

    #[test]
    fn cgroup2_is_found_where_it_is_mounted() {
        let lines = [
            "32 23 0:29 / /sys/fs/cgroup rw,relatime - tmpfs tmpfs rw,mode=755",
            "38 32 0:35 / /sys/fs/cgroup/freezer rw,relatime - cgroup cgroup rw,freezer",
            r"41 32 0:39 /below /a rw - cgroup2 cgroup2 rw",
            r"42 32 0:39 / /sys/fs/c\040group rw,relatime shared:9 - cgroup2 cgroup2 rw",
        ];
        let found = mount_point(&Table::parse(lines.join("\n")));
        assert_eq!(found, Some(PathBuf::from("/sys/fs/c group")));
    }
}
