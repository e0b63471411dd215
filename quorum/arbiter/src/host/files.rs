//! Durable writes of whole files.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

/// The mode of a file that every user may read.
pub const DEFAULT_MODE: u32 = 0o644;

/// Replaces a file atomically. After a power loss, either the old or the new file exists.
pub fn replace(path: &Path, mode: u32, bytes: &[u8]) -> io::Result<()> {
    let new = with_suffix(path, "new");
    write_new(&new, mode, bytes)?;
    fs::rename(&new, path)?;
    sync_parent_dir(path)
}

/// Returns the path with an additional extension.
pub fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".");
    name.push(suffix);
    name.into()
}

/// Writes a file that has no readers yet, and syncs it to disk.
pub fn write_new(path: &Path, mode: u32, bytes: &[u8]) -> io::Result<()> {
    // A leftover file may have different permissions.
    if let Err(error) = fs::remove_file(path)
        && error.kind() != io::ErrorKind::NotFound
    {
        return Err(error);
    }
    let mut file = OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(mode)
        .open(path)?;
    file.write_all(bytes)?;
    file.sync_all()
}

/// Syncs the parent directory, to make the file's name durable.
pub fn sync_parent_dir(path: &Path) -> io::Result<()> {
    match path.parent() {
        Some(dir) => File::open(dir)?.sync_all(),
        None => Ok(()),
    }
}
