//! Replaces whole files, so that a reader finds either the old or the new contents.

use std::fs::{self, File, OpenOptions, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

/// The mode of a file that every user may read.
pub const DEFAULT_MODE: u32 = 0o644;

/// Replaces a file atomically. After a power loss, either the old or the new file exists.
#[expect(clippy::disallowed_methods, reason = "this is the one place")]
pub fn replace(path: &Path, mode: u32, bytes: &[u8]) -> io::Result<()> {
    let new = with_suffix(path, "new");
    write_new(&new, mode, bytes)?;
    fs::rename(&new, path)?;
    sync_parent_dir(path)
}

/// Replaces a file that every user may read. This is atomic, but does not wait for the disk.
pub fn publish(path: &Path, bytes: impl AsRef<[u8]>) -> io::Result<()> {
    publish_with(path, DEFAULT_MODE, |file| file.write_all(bytes.as_ref()))
}

/// Like [`publish`], with a mode and a function that writes the new file. Until then, that file has
/// a random name that begins with a dot, so several writers can replace one file.
pub fn publish_with(
    path: &Path,
    mode: u32,
    write: impl FnOnce(&mut File) -> io::Result<()>,
) -> io::Result<()> {
    let directory = path.parent().ok_or(io::ErrorKind::IsADirectory)?;
    let mut new = tempfile::Builder::new()
        .permissions(Permissions::from_mode(mode))
        .tempfile_in(directory)?;
    write(new.as_file_mut())?;
    Ok(new.into_temp_path().persist(path)?)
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
    ignore_missing(fs::remove_file(path))?;
    let mut file = OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(mode)
        .open(path)?;
    file.write_all(bytes)?;
    file.sync_all()
}

/// Counts a removal or a move as done if there was no such file.
pub fn ignore_missing(result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

/// Syncs the parent directory, to make the file's name durable.
pub fn sync_parent_dir(path: &Path) -> io::Result<()> {
    match path.parent() {
        Some(dir) => File::open(dir)?.sync_all(),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_write_leaves_only_the_old_file() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("state");
        publish(&path, "old").unwrap();
        let full = |file: &mut File| file.write_all(b"n").and(Err(io::Error::other("full")));
        publish_with(&path, 0o600, full).unwrap_err();
        assert_eq!(fs::read(&path).unwrap(), b"old");
        assert_eq!(fs::read_dir(&directory).unwrap().count(), 1);
    }
}
