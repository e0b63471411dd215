//! Lets root work in directories that another user controls.
//!
//! Such a user can replace any name with a symbolic link between two system calls. A [`Pinned`]
//! file is therefore resolved once, name by name, and then reached only through its descriptor.
//!
//! A path from the configuration may contain links. Those of root and of this process's user are
//! followed. Another user's link is followed only to something that this user owns. The kernel's
//! `openat2`, and the crates around it, can confine or forbid links, but cannot tell whose they are.

use nix::errno::Errno;
use nix::fcntl::{OFlag, open, openat, readlinkat};
use nix::mount::{MntFlags, umount2};
use nix::sys::stat::{Mode, mkdirat};
use nix::unistd::geteuid;
use std::ffi::OsStr;
use std::fs::{File, Metadata};
use std::io::{self, ErrorKind};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};
use std::os::unix::fs::MetadataExt;
use std::path::{Component, Path, PathBuf};

/// The kernel's limit for one path.
const LINKS_MAX: u32 = 40;

/// Opens no device and waits for no FIFO.
const ONLY_LOCATE: OFlag = OFlag::O_PATH.union(OFlag::O_CLOEXEC);

/// A file, directory or link that stays the same when its name changes.
#[derive(Debug)]
pub struct Pinned(File);

impl Pinned {
    /// Resolves a path.
    pub fn open(path: &Path) -> io::Result<Self> {
        Self::resolve(path, LINKS_MAX, false)
    }

    /// Resolves a path that must not contain any link.
    pub fn open_without_links(path: &Path) -> io::Result<Self> {
        Self::resolve(path, 0, false)
    }

    /// Resolves a path as the kernel does, for a caller that neither changes nor shows the file.
    pub fn open_through_any_link(path: &Path) -> io::Result<Self> {
        Ok(Self(open(path, ONLY_LOCATE, Mode::empty())?.into()))
    }

    /// Resolves a directory, and creates it and its parents if they are missing.
    pub fn create_directory(path: &Path) -> io::Result<Self> {
        Self::resolve(path, LINKS_MAX, true)?.subdirectory(".")
    }

    /// Calls `act` with a path that has the last name of `path`, in its pinned directory. `act`
    /// must not follow that name.
    pub fn in_parent<T>(path: &Path, act: impl FnOnce(&Path) -> io::Result<T>) -> io::Result<T> {
        let (parent, name) = split(path)?;
        let parent = Self::open(parent)?;
        act(&parent.join(name))
    }

    /// Pins an entry of this directory. A link is not followed.
    pub fn child(&self, name: impl AsRef<OsStr>) -> io::Result<Self> {
        self.open_entry(name.as_ref(), OFlag::empty())
    }

    /// Pins an entry that must be a directory, and no link to one.
    pub fn subdirectory(&self, name: impl AsRef<OsStr>) -> io::Result<Self> {
        self.open_entry(name.as_ref(), OFlag::O_DIRECTORY)
    }

    /// Returns a path that leads to this very file, while `self` lives.
    pub fn path(&self) -> PathBuf {
        format!("/proc/self/fd/{}", self.0.as_raw_fd()).into()
    }

    /// Like [`Self::path`], for a child process.
    pub(crate) fn path_for_child(&self) -> io::Result<PathBuf> {
        let process = Path::new("/proc/self").canonicalize()?;
        Ok(process.join(format!("fd/{}", self.0.as_raw_fd())))
    }

    /// Returns the path of an entry of this directory, for calls that do not follow the last name.
    pub fn join(&self, name: impl AsRef<Path>) -> PathBuf {
        self.path().join(name)
    }

    /// Returns the file's type, owner and mode.
    pub fn metadata(&self) -> io::Result<Metadata> {
        self.0.metadata()
    }

    /// Returns the target of this link.
    pub fn link_target(&self) -> io::Result<PathBuf> {
        Ok(readlinkat(&self.0, "")?.into())
    }

    /// Opens the file for reading, if it is a regular one.
    pub fn read_regular(&self) -> io::Result<File> {
        if !self.metadata()?.is_file() {
            return Err(io::Error::other("it is not a regular file"));
        }
        File::open(self.path())
    }

    /// Returns the file's real path, if no other user can make that lead elsewhere.
    pub(crate) fn stable_path(&self) -> Option<PathBuf> {
        let path = self.path().read_link().ok()?;
        for (entry, directory) in path.ancestors().zip(path.ancestors().skip(1)) {
            let found = directory.symlink_metadata().ok()?;
            let is_protected = found.mode() & 0o022 == 0
                || found.mode() & libc::S_ISVTX != 0
                    && is_trusted(entry.symlink_metadata().ok()?.uid());
            if !is_protected || !is_trusted(found.uid()) {
                return None;
            }
        }
        Some(path)
    }

    fn open_entry(&self, name: &OsStr, flags: OFlag) -> io::Result<Self> {
        let flags = flags | ONLY_LOCATE | OFlag::O_NOFOLLOW;
        Ok(Self(openat(&self.0, name, flags, Mode::empty())?.into()))
    }

    fn resolve(path: &Path, mut links_left: u32, creates: bool) -> io::Result<Self> {
        let start = if path.is_absolute() { "/" } else { "." };
        Self::open_through_any_link(Path::new(start))?.walk(path, &mut links_left, creates)
    }

    fn walk(self, path: &Path, links_left: &mut u32, creates: bool) -> io::Result<Self> {
        let mut names = path.components().map(Component::as_os_str);
        // Asking for a directory first also triggers an automount.
        names.try_fold(self, |here, name| match here.subdirectory(name) {
            Err(error) if error.kind() == ErrorKind::NotFound && creates => {
                match mkdirat(&here.0, name, Mode::from_bits_truncate(0o755)) {
                    Ok(()) | Err(Errno::EEXIST) => here.subdirectory(name),
                    Err(errno) => Err(errno.into()),
                }
            }
            Err(error) if error.kind() == ErrorKind::NotADirectory => here.follow(name, links_left),
            found => found,
        })
    }

    /// Pins an entry, or its target if it is a link that may be followed.
    fn follow(self, name: &OsStr, links_left: &mut u32) -> io::Result<Self> {
        let entry = self.child(name)?;
        let found = entry.metadata()?;
        if !found.is_symlink() {
            return Ok(entry);
        }
        *links_left = links_left.checked_sub(1).ok_or(Errno::ELOOP)?;
        let target = self.walk(&entry.link_target()?, links_left, false)?;
        let user = found.uid();
        if is_trusted(user) || target.metadata()?.uid() == user {
            return Ok(target);
        }
        let why = format!(
            "the link {name:?} belongs to user {user}, but its target does not; \
             name the target instead, or approve the link with `chown -h root`"
        );
        Err(io::Error::new(ErrorKind::PermissionDenied, why))
    }
}

impl AsFd for Pinned {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

/// Pins the parent of a mount point, and returns it with the last name. A descriptor of the mount
/// point itself would keep it busy.
pub fn pin_mount_point(at: &Path) -> Result<(Pinned, &OsStr), Errno> {
    let (parent, name) = split(at).unwrap_or((at, OsStr::new(".")));
    let parent = Pinned::open(parent).map_err(|error| error.try_into().unwrap_or(Errno::EACCES))?;
    Ok((parent, name))
}

/// Unmounts `at`, and no other file system to which a user has linked that path.
pub fn unmount_at(at: &Path, flags: MntFlags) -> Result<(), Errno> {
    let (parent, name) = pin_mount_point(at)?;
    umount2(&parent.join(name), flags | MntFlags::UMOUNT_NOFOLLOW)
}

/// Splits a path into its directory and its last name.
pub fn split(path: &Path) -> io::Result<(&Path, &OsStr)> {
    let parts = path.parent().zip(path.file_name());
    parts.ok_or_else(|| io::Error::new(ErrorKind::InvalidInput, "the path ends in no name"))
}

fn is_trusted(user: u32) -> bool {
    user == 0 || user == geteuid().as_raw()
}
