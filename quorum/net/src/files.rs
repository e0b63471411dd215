//! Atomic file operations: a file is either complete or absent.

pub use quorum_host::files::{replace, sync_parent_dir, with_suffix, write_new};

use crate::random;
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

/// Creates a file. If it already exists, leaves it unchanged and returns `false`.
pub(crate) fn create(path: &Path, mode: u32, bytes: &[u8]) -> io::Result<bool> {
    // A random suffix gives each concurrent creator its own temporary file.
    let new = with_suffix(
        path,
        &format!("{:08x}", u32::from_be_bytes(random::bytes()?)),
    );
    let linked = write_new(&new, mode, bytes).and_then(|()| fs::hard_link(&new, path));
    drop(fs::remove_file(&new));
    match linked {
        Ok(()) => sync_parent_dir(path).map(|()| true),
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(false),
        Err(error) => Err(error),
    }
}

/// Renames a file to `NAME.WHY` (or `NAME.WHY-2` and so on), so that it is preserved but no longer
/// read.
#[expect(clippy::disallowed_methods, reason = "replaces nothing")]
pub fn set_aside(path: &Path, why: &str) -> io::Result<PathBuf> {
    for number in 1..=u32::MAX {
        let name = match number {
            1 => why.to_owned(),
            number => format!("{why}-{number}"),
        };
        let aside = with_suffix(path, &name);
        if !aside.try_exists()? {
            fs::rename(path, &aside)?;
            return Ok(aside);
        }
    }
    Err(io::ErrorKind::AlreadyExists.into())
}

/// Reads a file of at most `bytes_max` bytes. Returns `None` if it does not exist.
pub fn read(path: &Path, bytes_max: u64) -> io::Result<Option<Vec<u8>>> {
    let file = match File::open(path) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
    };
    let mut bytes = Vec::new();
    let read = file.take(bytes_max + 1).read_to_end(&mut bytes)?;
    if read as u64 > bytes_max {
        let why = format!("the file is larger than {bytes_max} bytes");
        return Err(io::Error::new(io::ErrorKind::InvalidData, why));
    }
    Ok(Some(bytes))
}
