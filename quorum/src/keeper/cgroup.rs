//! A control group of cgroup2: processes that are frozen and killed as one, whatever they fork meanwhile.
//!
//! It is looked for where the kernel says that cgroup2 is mounted: on a host with both versions that is not
//! /sys/fs/cgroup. The freezer of the first version is of no use here: a process that it froze does not die by KILL.

use crate::host::mountinfo::unescaped;
use nix::unistd::Pid;
use std::ffi::OsString;
use std::fs::{
    File, OpenOptions, create_dir, create_dir_all, read_dir, read_to_string, remove_dir,
};
use std::io;
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};

/// A control group below the mount point of cgroup2.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Cgroup {
    directory: PathBuf,
}

impl Cgroup {
    /// The root of cgroup2 on this host, if it has one.
    #[must_use]
    pub fn root() -> Option<Self> {
        let mounts = read_to_string("/proc/self/mountinfo").ok()?;
        let directory = mounts.lines().find_map(mount_point)?;
        Some(Self { directory })
    }

    /// The group in this directory.
    #[must_use]
    pub fn at(directory: PathBuf) -> Self {
        Self { directory }
    }

    /// Its directory.
    #[must_use]
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// A group below this one, which is made if it is missing.
    ///
    /// # Errors
    /// When this process may not, or the kernel has no freezer there.
    pub fn child(&self, name: &str) -> io::Result<Self> {
        let directory = self.directory.join(name);
        create_dir_all(&self.directory)?;
        match create_dir(&directory) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
            Ok(()) | Err(_) => {}
        }
        let made = Self { directory };
        // The root has no freezer, and a kernel before 5.2 none at all.
        made.file("cgroup.freeze").metadata()?;
        Ok(made)
    }

    /// Moves this very process into it.
    ///
    /// # Errors
    /// When it may not.
    pub fn enter(&self) -> io::Result<()> {
        self.write("cgroup.procs", "0")
    }

    /// The file to which a process writes `0` to move itself here.
    pub(crate) fn entrance(&self) -> io::Result<File> {
        OpenOptions::new()
            .write(true)
            .open(self.file("cgroup.procs"))
    }

    pub(crate) fn freeze(&self) -> io::Result<()> {
        self.write("cgroup.freeze", "1")
    }

    pub(crate) fn thaw(&self) -> io::Result<()> {
        self.write("cgroup.freeze", "0")
    }

    /// Was it told to stand still? A group that is gone was not.
    #[cfg(feature = "cluster")]
    pub(crate) fn is_to_be_frozen(&self) -> bool {
        read_to_string(self.file("cgroup.freeze")).is_ok_and(|text| text.trim() == "1")
    }

    /// KILL to all, also to what is being forked. (Since Linux 5.14.)
    pub(crate) fn kill(&self) -> io::Result<()> {
        self.write("cgroup.kill", "1")
    }

    /// Does the kernel say that every process is frozen? One that hangs in the kernel keeps it from saying so.
    pub(crate) fn is_frozen(&self) -> bool {
        let events = read_to_string(self.file("cgroup.events")).unwrap_or_default();
        events.lines().any(|line| line == "frozen 1")
    }

    /// Moves this process here.
    #[cfg(feature = "cluster")]
    pub(crate) fn take_in(&self, pid: Pid) -> io::Result<()> {
        self.write("cgroup.procs", &pid.to_string())
    }

    /// The processes in it, without those in the groups below.
    pub(crate) fn own_processes(&self) -> Vec<Pid> {
        let own = read_to_string(self.file("cgroup.procs")).unwrap_or_default();
        let own = own.lines().filter_map(|line| line.parse().ok());
        own.map(Pid::from_raw).collect()
    }

    /// The processes in it and in all groups below.
    pub(crate) fn processes(&self) -> Vec<Pid> {
        let mut found = self.own_processes();
        for below in self.below() {
            found.extend(below.processes());
        }
        found
    }

    /// Removes it and the groups below, when nothing is left in them.
    ///
    /// # Errors
    /// When a process is left, or it is not there.
    pub fn remove(&self) -> io::Result<()> {
        for below in self.below() {
            below.remove()?;
        }
        remove_dir(&self.directory)
    }

    /// The groups right below it.
    pub(crate) fn below(&self) -> impl Iterator<Item = Self> {
        let entries = read_dir(&self.directory).into_iter().flatten().flatten();
        let directories = entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
        directories.map(|entry| Self::at(entry.path()))
    }

    fn write(&self, name: &str, value: &str) -> io::Result<()> {
        // Never made anew: on a directory that is no control group that has to fail.
        let mut file = OpenOptions::new().write(true).open(self.file(name))?;
        io::Write::write_all(&mut file, value.as_bytes())
    }

    fn file(&self, name: &str) -> PathBuf {
        self.directory.join(name)
    }
}

/// Where a line of mountinfo mounts the root of cgroup2, if it does.
fn mount_point(line: &str) -> Option<PathBuf> {
    let (mount, file_system) = line.split_once(" - ")?;
    let mut fields = mount.split(' ').skip(3);
    let (root, point) = (fields.next()?, fields.next()?);
    let is_whole = file_system.starts_with("cgroup2 ") && root == "/";
    is_whole.then(|| PathBuf::from(OsString::from_vec(unescaped(point))))
}

#[cfg(test)]
mod tests {
    use super::mount_point;
    use std::path::PathBuf;

    #[test]
    fn cgroup2_is_found_where_it_is_mounted() {
        let lines = [
            "32 23 0:29 / /sys/fs/cgroup rw,relatime - tmpfs tmpfs rw,mode=755",
            "38 32 0:35 / /sys/fs/cgroup/freezer rw,relatime - cgroup cgroup rw,freezer",
            r"41 32 0:39 /below /a rw - cgroup2 cgroup2 rw",
            r"42 32 0:39 / /sys/fs/c\040group rw,relatime shared:9 - cgroup2 cgroup2 rw",
        ];
        let found: Vec<PathBuf> = lines.into_iter().filter_map(mount_point).collect();
        assert_eq!(found, [PathBuf::from("/sys/fs/c group")]);
    }
}
