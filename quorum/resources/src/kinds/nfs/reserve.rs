//! Keeps space on the group's disk for the client records.
//!
//! If `nfsdcld` cannot write at a start, the kernel starts anyway and lets no client reclaim its
//! locks. A start on a full disk therefore deletes one spare file first. Clients soon fill that
//! space, so there are several.

use nix::fcntl::posix_fallocate;
use nix::sys::statvfs::statvfs;
use quorum_host::pinned::Pinned;
use scsi::host::files::{Readers, open_for};
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

const SPARE_FILES: u32 = 8;

/// A record has at most 1 KiB, and a start keeps two generations of them and a journal.
const SPARE_BYTES: u32 = 1 << 20;

fn spares(state: &Path) -> impl Iterator<Item = PathBuf> {
    (0..SPARE_FILES).map(|number| state.join(format!("spare{number}")))
}

/// Returns whether users could still create this many spare files.
fn has_room_for(state: &Path, files: u32) -> io::Result<bool> {
    let found = statvfs(state)?;
    let bytes = u128::from(found.blocks_available()) * u128::from(found.fragment_size());
    // Btrfs reports no inodes at all.
    let has_inodes = found.files() == 0 || found.files_available() > files.into();
    Ok(has_inodes && bytes >= u128::from(files) * u128::from(SPARE_BYTES))
}

/// Returns whether the next record may not fit.
pub(super) fn is_full(on_disk: &Path) -> io::Result<bool> {
    Ok(!has_room_for(on_disk, 1)?)
}

/// Deletes one spare file if the disk is full.
pub(super) fn make_room(state: &Path) -> io::Result<()> {
    match spares(state).find(|spare| spare.exists()) {
        Some(spare) if is_full(state)? => Pinned::in_parent(&spare, |at| fs::remove_file(at)),
        Some(_) | None => Ok(()),
    }
}

/// Creates the missing spare files, as far as that leaves the disk some room.
pub(super) fn refill(state: &Path) -> io::Result<()> {
    let is_complete = |spare: &Path| spare.metadata().is_ok_and(|found| found.len() > 0);
    for spare in spares(state).filter(|spare| !is_complete(spare)) {
        if has_room_for(state, 4)? {
            let file = Pinned::in_parent(&spare, |at| {
                let _if_incomplete = fs::remove_file(at);
                open_for(
                    Readers::Owner,
                    File::options().write(true).create_new(true),
                    at,
                )
            })?;
            posix_fallocate(file, 0, SPARE_BYTES.into())?;
        }
    }
    Ok(())
}
