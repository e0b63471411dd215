//! The small files in which copies keep their state. They are replaced atomically.

use crate::kinds::{Outcome, Trouble};
use quorum_host::files::ignore_missing;
use quorum_host::files::{publish_with, sync_parent_dir};
use quorum_host::pinned::Pinned;
use std::fs::{self, File, OpenOptions, Permissions};
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::fs::{PermissionsExt, fchown};
use std::path::Path;

/// Maximum file size in bytes. The largest file is a copy of `pg_hba.conf`.
const BYTES_MAX: u64 = 4 << 20;
const OWNER_ONLY_MODE: u32 = 0o600;

/// Returns a function that adds `path` to an I/O error.
pub fn error_with_path(path: &Path) -> impl Fn(io::Error) -> Trouble {
    move |error| Trouble(format!("{}: {error}", path.display()))
}

/// Returns the file's text, or `None` if it is missing or unreadable.
pub fn read(path: &Path) -> Option<String> {
    read_text(File::open(path).ok()?)
}

/// Like [`read`], for root in another user's directory.
pub(crate) fn read_pinned(path: &Path) -> Option<String> {
    read_text(Pinned::open(path).ok()?.read_regular().ok()?)
}

fn read_text(file: File) -> Option<String> {
    let mut text = Vec::new();
    file.take(BYTES_MAX).read_to_end(&mut text).ok()?;
    Some(String::from_utf8_lossy(&text).into_owned())
}

/// Writes a file that only the current user can read.
pub fn put(path: &Path, text: &str) -> Outcome {
    write(path, text, None, false, OWNER_ONLY_MODE).map_err(error_with_path(path))
}

/// Writes a file that only `user` can read.
pub(crate) fn write_for_user(path: &Path, text: &str, user: u32) -> Outcome {
    write(path, text, Some(user), false, OWNER_ONLY_MODE).map_err(error_with_path(path))
}

/// Writes a file that survives a loss of power.
pub fn put_durably(path: &Path, text: &str) -> Outcome {
    write(path, text, None, true, OWNER_ONLY_MODE).map_err(error_with_path(path))
}

/// Like `put_durably`, with the given mode. On a full disk the file is overwritten in place, if it
/// does not grow.
pub(crate) fn put_durably_even_if_full(path: &Path, text: &str, mode: u32) -> Outcome {
    let written = write(path, text, None, true, mode).or_else(|error| {
        let length = path.metadata().map_or(0, |file| file.len());
        let spare = usize::try_from(length)
            .ok()
            .and_then(|all| all.checked_sub(text.len()));
        let is_full = [ErrorKind::StorageFull, ErrorKind::QuotaExceeded].contains(&error.kind());
        let spare = spare.filter(|_| is_full).ok_or(error)?;
        let mut file = OpenOptions::new().write(true).open(path)?;
        file.write_all(format!("{text}{}", "\n".repeat(spare)).as_bytes())?;
        file.set_len(text.len() as u64)?;
        file.sync_all()
    });
    written.map_err(error_with_path(path))
}

fn write(
    path: &Path,
    text: &str,
    user: Option<u32>,
    is_durable: bool,
    mode: u32,
) -> io::Result<()> {
    publish_with(path, OWNER_ONLY_MODE, |file| {
        fchown(&file, user, None)?;
        file.set_permissions(Permissions::from_mode(mode))?;
        file.write_all(text.as_bytes())?;
        if is_durable { file.sync_all() } else { Ok(()) }
    })?;
    if is_durable {
        sync_parent_dir(path)
    } else {
        Ok(())
    }
}

/// Removes a file, if it is there.
pub fn remove(path: &Path) -> Outcome {
    ignore_missing(Pinned::in_parent(path, |at| fs::remove_file(at))).map_err(error_with_path(path))
}

/// Removes a file so that a loss of power does not bring it back.
pub(crate) fn remove_durably(path: &Path) -> Outcome {
    if !path.exists() {
        return Ok(());
    }
    remove(path)?;
    path.parent().map_or(Ok(()), sync)
}

/// Makes a directory's entries durable.
pub(crate) fn sync(directory: &Path) -> Outcome {
    let synced = File::open(directory.join(".")).and_then(|directory| directory.sync_all());
    synced.map_err(error_with_path(directory))
}

/// Creates a directory and its parents, accessible to all users regardless of the umask.
pub fn create_directory(directory: &Path) -> Outcome {
    if directory.is_dir() {
        return Ok(());
    }
    let above = directory.parent().unwrap_or(Path::new("/"));
    create_directory(above)?;
    let created = Pinned::create_directory(directory).map_err(error_with_path(directory))?;
    fs::set_permissions(created.path(), Permissions::from_mode(0o755))
        .map_err(error_with_path(directory))?;
    sync(above)
}
