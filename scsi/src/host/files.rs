//! Creates a host's lock, state and log files, each with the mode that its purpose needs.
//!
//! Invariant: whatever the umask is, strangers cannot write to these files or their directories.

use super::places;
use std::fs::{DirBuilder, File, OpenOptions, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::Path;

const GROUP_WRITES: u32 = 0o020;

/// Who may read a file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Readers {
    /// Only its owner, because it may hold a secret or a command's output.
    Owner,
    /// Only those who may write it, because any reader can lock it. That includes its group, if the
    /// umask or a default ACL says so.
    Writers,
    /// Every user, unless the umask is stricter.
    Everyone,
}

impl Readers {
    const fn initial_mode(self) -> u32 {
        match self {
            Self::Owner => 0o600,
            Self::Writers => 0o600 | GROUP_WRITES,
            Self::Everyone => 0o644,
        }
    }

    const fn corrected(self, mode: u32) -> u32 {
        match self {
            Self::Writers if mode & GROUP_WRITES != 0 => 0o660,
            Self::Owner | Self::Writers => 0o600,
            Self::Everyone => mode & 0o644,
        }
    }
}

/// Opens or creates a file as `options` say, and corrects the mode that an earlier release gave it.
///
/// # Errors
/// Fails if the file cannot be opened.
pub fn open_for(readers: Readers, options: &mut OpenOptions, path: &Path) -> io::Result<File> {
    let file = options.mode(readers.initial_mode()).open(path)?;
    let found = file.metadata()?;
    let mode = found.mode() & 0o777;
    // An operator may have linked a log to a device.
    if found.is_file() && mode != readers.corrected(mode) {
        let _only_its_owner_can =
            file.set_permissions(Permissions::from_mode(readers.corrected(mode)));
    }
    Ok(file)
}

/// Creates or empties a file.
///
/// # Errors
/// Fails if the file cannot be opened.
pub fn create_for(readers: Readers, path: &Path) -> io::Result<File> {
    open_for(
        readers,
        File::options().write(true).create(true).truncate(true),
        path,
    )
}

/// Opens or creates a log.
///
/// # Errors
/// Fails if the file cannot be opened.
pub fn append_for(readers: Readers, path: &Path) -> io::Result<File> {
    open_for(readers, File::options().append(true).create(true), path)
}

/// Writes a file that every user may read, neither atomically nor durably.
///
/// # Errors
/// Fails if the file cannot be written.
pub fn write_public(path: impl AsRef<Path>, bytes: impl AsRef<[u8]>) -> io::Result<()> {
    create_for(Readers::Everyone, path.as_ref())?.write_all(bytes.as_ref())
}

/// Opens the file of an emulated disk, or creates it for [`Readers::Writers`]. An existing file
/// keeps its mode, which its user may have chosen.
#[cfg(any(feature = "emulated", feature = "target"))]
pub(crate) fn open_disk(path: &Path, may_create: bool) -> io::Result<File> {
    let mut options = File::options();
    match options.read(true).write(true).open(path) {
        Err(error) if may_create && error.kind() == io::ErrorKind::NotFound => {
            open_for(Readers::Writers, options.create(true).truncate(false), path)
        }
        opened => opened,
    }
}

/// Creates a directory and its missing parents.
///
/// # Errors
/// Also fails below a user's temporary directory, if another user has created that first.
pub fn create_dirs(path: impl AsRef<Path>) -> io::Result<()> {
    let path = path.as_ref();
    let create = |path| DirBuilder::new().recursive(true).mode(0o755).create(path);
    if let Some((top, user)) = places::temporary_dir_above(path) {
        create(top)?;
        let owner = top.symlink_metadata()?.uid();
        if owner != user && owner != 0 {
            let why = format!(
                "{} belongs to user {owner}; remove it, or set XDG_RUNTIME_DIR and XDG_STATE_HOME",
                top.display()
            );
            return Err(io::Error::new(io::ErrorKind::PermissionDenied, why));
        }
    }
    create(path)
}
