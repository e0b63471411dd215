//! Packs files and directories into one byte string, with owner, mode and attributes.
//!
//! Each entry is pinned first, so its owner and its content always belong to the same file.

use super::attributes::{Attribute, attributes_of};
use minicbor::{Decode, Encode};
use quorum_core::views::FILES_BYTES_MAX;
use quorum_host::pinned::{Pinned, split};
use quorum_net::files::read;
use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// Maximum depth of directories, each of which needs a descriptor.
const DEPTH_MAX: usize = 128;

/// Maximum number of files and directories.
const ENTRIES_MAX: usize = 1000;

/// The packed form of paths that do not exist.
pub(super) const NO_FILES: &[u8] = &[0x80];

/// One file, directory or symbolic link.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub(super) struct Entry {
    /// The path that the operator configured.
    #[n(0)]
    pub(super) root: String,
    /// The path relative to `root`; empty for `root` itself.
    #[n(1)]
    pub(super) below: String,
    #[n(2)]
    pub(super) content: Content,
    #[n(3)]
    pub(super) mode: u32,
    #[n(4)]
    pub(super) uid: u32,
    #[n(5)]
    pub(super) gid: u32,
    /// The extended attributes, or `None` if there are none. Using `None` preserves the encoding
    /// from before attributes were supported.
    #[n(6)]
    pub(super) attributes: Option<Vec<Attribute>>,
}

#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub(super) enum Content {
    #[n(0)]
    File(#[cbor(n(0), with = "minicbor::bytes")] Vec<u8>),
    #[n(1)]
    Directory,
    #[n(2)]
    Link(#[n(0)] String),
}

/// Packs the current contents of these paths. Equal files give equal bytes.
pub(super) fn pack(paths: &[String]) -> Result<Vec<u8>, String> {
    let mut entries = Vec::new();
    let mut bytes = 0;
    for path in paths {
        pack_subtree(
            pin_root(path),
            path,
            Path::new(""),
            &mut entries,
            &mut bytes,
        )?;
    }
    let packed = minicbor::to_vec(&entries).map_err(|why| why.to_string())?;
    if packed.len() > FILES_BYTES_MAX {
        return Err(too_large_error());
    }
    Ok(packed)
}

fn too_large_error() -> String {
    let limit = FILES_BYTES_MAX / 1024;
    format!(
        "the resource's replicated files exceed {limit} KiB; put them on one of the group's disks"
    )
}

/// Pins a configured path. If that is a link, only a trailing slash means its target.
fn pin_root(path: &str) -> io::Result<Pinned> {
    if path.ends_with('/') {
        return Pinned::open(Path::new(path));
    }
    let (parent, name) = split(Path::new(path))?;
    Pinned::open(parent)?.child(name)
}

fn pack_subtree(
    pinned: io::Result<Pinned>,
    root: &str,
    below: &Path,
    entries: &mut Vec<Entry>,
    bytes: &mut u64,
) -> Result<(), String> {
    let path = join(Path::new(root), below);
    let report = |why: io::Error| format!("{}: {why}", path.display());
    let pinned = match pinned {
        Err(why) if why.kind() == ErrorKind::NotFound => return Ok(()),
        pinned => pinned.map_err(report)?,
    };
    if below.iter().count() > DEPTH_MAX {
        return Err(format!(
            "{root} has more than {DEPTH_MAX} levels of directories"
        ));
    }
    let found = pinned.metadata().map_err(report)?;
    let text = |path: &Path| {
        let text = path.to_str().map(str::to_owned);
        text.ok_or_else(|| format!("the file name {} is not valid UTF-8", path.display()))
    };
    let kind = found.file_type();
    let content = if kind.is_dir() {
        Content::Directory
    } else if kind.is_symlink() {
        Content::Link(text(&pinned.link_target().map_err(report)?)?)
    } else if kind.is_file() {
        *bytes += found.len();
        if *bytes > FILES_BYTES_MAX as u64 {
            return Err(too_large_error());
        }
        let limit = FILES_BYTES_MAX as u64;
        let Some(content) = read(&pinned.path(), limit).map_err(report)? else {
            return Ok(());
        };
        Content::File(content)
    } else {
        // Skip sockets and other special files; the programs that need them create them.
        return Ok(());
    };
    if entries.len() == ENTRIES_MAX {
        return Err(format!(
            "the resource has more than {ENTRIES_MAX} files to replicate"
        ));
    }
    let is_dir = content == Content::Directory;
    let attributes = if found.file_type().is_symlink() {
        Vec::new()
    } else {
        attributes_of(&pinned.path()).map_err(|why| format!("{}: {why}", path.display()))?
    };
    *bytes += attributes.iter().map(Attribute::bytes).sum::<u64>();
    if *bytes > FILES_BYTES_MAX as u64 {
        return Err(too_large_error());
    }
    entries.push(Entry {
        attributes: (!attributes.is_empty()).then_some(attributes),
        root: root.to_owned(),
        below: text(below)?,
        content,
        mode: found.mode() & 0o7777,
        uid: found.uid(),
        gid: found.gid(),
    });
    if is_dir {
        let names = fs::read_dir(pinned.path()).map_err(report)?;
        let names = names.map(|entry| entry.map(|entry| entry.file_name()));
        let mut names: Vec<_> = names.collect::<io::Result<_>>().map_err(report)?;
        names.sort();
        for name in names {
            let (child, count) = (below.join(&name), entries.len());
            let packed = pack_subtree(pinned.child(&name), root, &child, entries, bytes);
            // A running program may remove a temporary file while it is being read.
            match fs::symlink_metadata(pinned.join(name)) {
                Err(why) if why.kind() == ErrorKind::NotFound => entries.truncate(count),
                Ok(_) | Err(_) => packed?,
            }
        }
    }
    Ok(())
}

/// Joins two paths, without adding a trailing slash if `below` is empty.
pub(super) fn join(root: &Path, below: &Path) -> PathBuf {
    if below.as_os_str().is_empty() {
        root.to_owned()
    } else {
        root.join(below)
    }
}
