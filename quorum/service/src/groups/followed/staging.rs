//! Builds a tree of stored files next to the one that it will replace.
//!
//! The tree's directories get their owners while it is being built. It therefore grows inside a
//! pinned directory that no other user can enter, and leaves that only when it is complete.

use super::attributes::set_attributes;
use super::labels::label;
use super::packed::{Content, Entry, join};
use super::swap::Pair;
use quorum_host::files::ignore_missing;
use quorum_host::pinned::{Pinned, split};
use quorum_net::files::{with_suffix, write_new};
use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{
    DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt, lchown, symlink,
};
use std::path::{Component, Path};

/// Builds the pair's new tree, durably. Otherwise a power loss could leave a file empty or missing,
/// which would look like a local change and spread to all nodes.
///
/// Attributes and labels that cannot be set only add a warning to `report`.
#[expect(clippy::disallowed_methods, reason = "moves a whole tree")]
pub(super) fn build_tree(
    pair: &Pair,
    entries: &[&Entry],
    report: &mut Vec<String>,
) -> io::Result<()> {
    remove(&pair.new)?;
    if entries.is_empty() {
        return Ok(());
    }
    check_paths(entries)?;
    let staging = with_suffix(&pair.root, "qctl-tmp");
    remove(&staging)?;
    DirBuilder::new().mode(0o700).create(&staging)?;
    let built = pin_private(&pair.parent, &staging).and_then(|private| {
        let top = private.join("tree");
        fill(pair, &top, entries, report)?;
        fs::rename(top, &pair.new)
    });
    let _best_effort = remove(&staging);
    built
}

/// Pins the new directory, and checks that its parent's owner has not replaced it.
fn pin_private(parent: &Pinned, staging: &Path) -> io::Result<Pinned> {
    let directory = parent.subdirectory(split(staging)?.1)?;
    // A file system may force an owner and a mode on all files, so compare with a new one.
    let mut options = File::options();
    options.write(true).create_new(true).mode(0o700);
    let own = options.open(directory.join("own"))?.metadata()?;
    let found = directory.metadata()?;
    if found.uid() != own.uid() || found.mode() & !own.mode() & 0o077 != 0 {
        return Err(io::Error::other(
            "another process has replaced the temporary directory",
        ));
    }
    Ok(directory)
}

/// Checks that each entry is in a directory of an earlier entry, and so not behind a link.
fn check_paths(entries: &[&Entry]) -> io::Result<()> {
    let mut directories = BTreeSet::new();
    for entry in entries {
        let below = Path::new(&entry.below);
        let is_plain = below
            .components()
            .all(|part| matches!(part, Component::Normal(_)));
        if !is_plain || below.parent().is_some_and(|one| !directories.contains(one)) {
            let why = format!("the stored path {below:?} is not in a stored directory");
            return Err(io::Error::new(ErrorKind::InvalidData, why));
        }
        if entry.content == Content::Directory {
            directories.insert(below);
        }
    }
    Ok(())
}

fn fill(pair: &Pair, top: &Path, entries: &[&Entry], report: &mut Vec<String>) -> io::Result<()> {
    let root_name = split(&pair.root)?.1;
    for entry in entries {
        let below = Path::new(&entry.below);
        let (path, destination) = (join(top, below), join(&pair.name, below));
        let mut warn = |why| report.push(format!("{}: {why}", destination.display()));
        match &entry.content {
            Content::File(bytes) => write_new(&path, 0o600, bytes)?,
            Content::Directory => fs::create_dir(&path)?,
            Content::Link(to) => symlink(to, &path)?,
        }
        let local = pair.parent.child(root_name);
        let local = local.and_then(|root| below.iter().try_fold(root, |at, name| at.child(name)));
        if let Err(why) = label(&path, local.ok().as_ref(), &destination) {
            warn(format!("cannot set its SELinux label: {why}"));
        }
        let given = lchown(&path, Some(entry.uid), Some(entry.gid));
        // An unprivileged node cannot give a link away, and it still works.
        if matches!(entry.content, Content::Link(_)) {
            continue;
        }
        given?;
        fs::set_permissions(&path, Permissions::from_mode(entry.mode))?;
        let attributes = entry.attributes.as_deref().unwrap_or_default();
        set_attributes(&path, attributes).unwrap_or_else(warn);
    }
    for entry in entries
        .iter()
        .filter(|one| !matches!(one.content, Content::Link(_)))
    {
        File::open(join(top, Path::new(&entry.below)))?.sync_all()?;
    }
    Ok(())
}

/// Removes an entry of a pinned directory, and follows no link.
pub(super) fn remove(path: &Path) -> io::Result<()> {
    let removed = match fs::symlink_metadata(path) {
        Ok(found) if found.is_dir() => fs::remove_dir_all(path),
        Ok(_) => fs::remove_file(path),
        Err(why) => Err(why),
    };
    ignore_missing(removed)
}
