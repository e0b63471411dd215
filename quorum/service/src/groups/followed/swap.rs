//! Puts prepared files and directories into place.

#![expect(clippy::disallowed_methods, reason = "exchanges whole trees")]

use quorum_host::mounts::Table;
use quorum_host::pinned::Pinned;
use quorum_net::files::{sync_parent_dir, with_suffix};
use rustix::fs::{CWD, RenameFlags, renameat_with};
use rustix::io::Errno;
use std::path::{Path, PathBuf};
use std::{fs, io};

/// A followed path and its replacement, as entries of one pinned directory.
pub(super) struct Pair {
    /// The path as the operator knows it.
    pub(super) name: PathBuf,
    pub(super) parent: Pinned,
    pub(super) root: PathBuf,
    pub(super) new: PathBuf,
}

/// Exchanges the two paths of each pair. After an error, exchanges the earlier pairs back.
/// `may_discard` means that the old content of the first paths is no longer needed.
pub(super) fn swap_all(pairs: &[Pair], may_discard: bool) -> Result<(), String> {
    for (
        done,
        Pair {
            name, root, new, ..
        },
    ) in pairs.iter().enumerate()
    {
        if let Err(why) = swap(root, new, may_discard) {
            for Pair { root, new: old, .. } in &pairs[..done] {
                let _best_effort = swap(root, old, false);
            }
            return Err(format!("{}: {why}", name.display()));
        }
    }
    Ok(())
}

/// Exchanges two paths of one directory durably. Either may be absent.
fn swap(root: &Path, new: &Path, may_discard: bool) -> io::Result<()> {
    match (exists(root), exists(new)) {
        (false, false) => {}
        (false, true) => fs::rename(new, root)?,
        (true, false) => fs::rename(root, new)?,
        (true, true) => match renameat_with(CWD, root, CWD, new, RenameFlags::EXCHANGE) {
            // NFS cannot exchange. There, `root` is absent for a moment.
            Err(Errno::INVAL | Errno::NOSYS | Errno::NOTSUP) => {
                let old = unused_name(root, "qctl-old");
                fs::rename(root, &old)?;
                fs::rename(new, root)?;
                fs::rename(&old, new)?;
            }
            // An overlay cannot rename a directory of its lower layer, but can remove it.
            Err(Errno::XDEV) if may_discard => {
                fs::remove_dir_all(root)?;
                fs::rename(new, root)?;
            }
            exchanged => exchanged?,
        },
    }
    sync_parent_dir(root)
}

/// Returns a mount point at or below `root`.
pub(super) fn mount_within(root: &Path) -> io::Result<Option<PathBuf>> {
    // If `root` itself is a link, only the link is replaced.
    let resolve = || Some(root.parent()?.canonicalize().ok()?.join(root.file_name()?));
    let Some(root) = resolve() else {
        return Ok(None);
    };
    let mounts = Table::own()?;
    let found = mounts.iter().find(|one| one.at.starts_with(&root));
    Ok(found.map(|one| one.at.clone()))
}

pub(super) fn exists(path: &Path) -> bool {
    fs::symlink_metadata(path).is_ok()
}

/// Returns `PATH.SUFFIX`, with a number if that exists.
pub(super) fn unused_name(path: &Path, suffix: &str) -> PathBuf {
    let (mut name, mut number) = (with_suffix(path, suffix), 1_u64);
    while exists(&name) {
        number += 1;
        name = with_suffix(path, &format!("{suffix}-{number}"));
    }
    name
}
