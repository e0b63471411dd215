//! Lock files that other users cannot hold.
//!
//! `flock` needs only a readable file, so only those who may write a lock file can open it. Up to
//! version 0.1.4 everyone could, and a descriptor outlasts a change of the mode. A file that only
//! strangers hold is therefore replaced by a copy.
//!
//! Invariant: a file is never replaced while one of our programs has it open, because the new inode
//! would be no lock against that program. Every version opens these files for writing, which a
//! stranger cannot, and the kernel grants a [`Lease`] only on a file without writers. That proof
//! covers orphaned keepers, waiting processes and other containers.

mod holders;
mod lease;
#[cfg(test)]
mod tests;

pub use holders::{Holder, holders};
pub use lease::has_writers;

use super::files::{Readers, create_dirs, create_for, open_for};
use lease::Lease;
use std::fs::{self, File, TryLockError};
use std::io;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, fchown};
use std::path::Path;
use std::time::{Duration, Instant};

const RETRY_DELAY_MIN: Duration = Duration::from_millis(1);
const RETRY_DELAY_MAX: Duration = Duration::from_millis(20);

/// Whether several processes may hold a lock at once.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Sharing {
    /// One process holds it.
    Exclusive,
    /// Several may, and they exclude an exclusive holder.
    Shared,
}

impl Sharing {
    fn try_lock(self, file: &File) -> io::Result<bool> {
        let locked = match self {
            Self::Exclusive => file.try_lock(),
            Self::Shared => file.try_lock_shared(),
        };
        match locked {
            Ok(()) => Ok(true),
            Err(TryLockError::WouldBlock) => Ok(false),
            Err(TryLockError::Error(error)) => Err(error),
        }
    }
}

/// Opens a lock file without locking it. Creates it and its directory if necessary.
///
/// # Errors
/// Fails if the file cannot be opened, or is a link.
pub fn open(path: &Path) -> io::Result<File> {
    path.parent().map_or(Ok(()), create_dirs)?;
    let mut options = File::options();
    options.read(true).write(true).create(true).truncate(false);
    open_for(
        Readers::Writers,
        options.custom_flags(libc::O_NOFOLLOW),
        path,
    )
}

/// Locks a file, or returns `None` if it is held.
///
/// # Errors
/// Fails if the file cannot be opened or locked.
pub fn try_take(path: &Path, sharing: Sharing) -> io::Result<Option<File>> {
    let attempt = || {
        let file = open(path)?;
        io::Result::Ok((sharing.try_lock(&file)? && is_at(&file, path)?).then_some(file))
    };
    match attempt()? {
        // A file that cannot be replaced simply stays held.
        None if evict_strangers(path, sharing).unwrap_or(false) => attempt(),
        taken => Ok(taken),
    }
}

/// Locks a file, and waits for at most `timeout`.
///
/// # Errors
/// Fails with `WouldBlock` and the names of the holders if the time runs out.
#[expect(clippy::disallowed_methods, reason = "waits for another process")]
pub fn take(path: &Path, sharing: Sharing, timeout: Duration) -> io::Result<File> {
    let began = Instant::now();
    loop {
        if let Some(file) = try_take(path, sharing)? {
            return Ok(file);
        }
        if began.elapsed() >= timeout {
            return Err(io::Error::new(
                io::ErrorKind::WouldBlock,
                describe_holders(path),
            ));
        }
        std::thread::sleep((began.elapsed() / 4).clamp(RETRY_DELAY_MIN, RETRY_DELAY_MAX));
    }
}

/// Says who holds a lock.
#[must_use]
pub fn describe_holders(path: &Path) -> String {
    let names = Vec::from_iter(holders(path).iter().take(3).map(Holder::to_string));
    match names.is_empty() {
        true => format!(
            "{} is locked by a process that this one cannot see",
            path.display()
        ),
        false => format!("{} is locked by {}", path.display(), names.join(" and ")),
    }
}

fn is_at(file: &File, path: &Path) -> io::Result<bool> {
    let (open, named) = (file.metadata()?, path.symlink_metadata()?);
    Ok((open.dev(), open.ino()) == (named.dev(), named.ino()))
}

/// Replaces the file if only strangers hold it. Returns whether another attempt may succeed.
fn evict_strangers(path: &Path, sharing: Sharing) -> io::Result<bool> {
    let old = File::open(path)?;
    let Some(lease) = Lease::take(&old)? else {
        return Ok(false);
    };
    if sharing.try_lock(&old)? {
        return old.unlock().map(|()| true);
    }
    // An administrator's `flock` has a read-only descriptor too.
    let found = old.metadata()?;
    if holders(path)
        .iter()
        .any(|one| [0, found.uid()].contains(&one.user))
    {
        return Ok(false);
    }
    // Leases are shared, so a second repair could otherwise replace the copy of the first.
    let turn = open(&path.with_added_extension("repair"))?;
    if !Sharing::Exclusive.try_lock(&turn)? || !is_at(&old, path)? {
        return Ok(false);
    }
    let [copy, original] = ["copy", "original"].map(|name| path.with_added_extension(name));
    let mut new = create_for(Readers::Owner, &copy)?;
    new.try_lock()?;
    io::copy(&mut &old, &mut new)?;
    fchown(&new, Some(found.uid()), Some(found.gid()))?;
    new.set_permissions(found.permissions())?;
    new.sync_all()?;
    let _left_by_a_crash = fs::remove_file(&original);
    fs::hard_link(path, &original)?;
    fs::rename(&copy, path)?;
    // An older version that has just opened the original would not notice the copy.
    if !lease.is_intact() {
        return fs::rename(&original, path).map(|()| false);
    }
    fs::remove_file(&original)?;
    new.unlock().map(|()| true)
}
