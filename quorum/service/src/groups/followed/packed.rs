//! Packs files and directories into one byte string, with owner, mode and attributes, and restores
//! them.

use super::attributes::{Attribute, attributes_of, set_attributes};
use super::swap::{exists, mount_within, swap_all, unused_name};
use minicbor::{Decode, Encode};
use nix::unistd::{Gid, Uid, chown};
use quorum_core::views::FILES_BYTES_MAX;
use quorum_net::files::{self, read, with_suffix};
use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{MetadataExt, PermissionsExt, lchown, symlink};
use std::path::{Component, Path, PathBuf};

/// Maximum number of files and directories.
const ENTRIES_MAX: usize = 1000;

/// The packed form of paths that do not exist.
pub(super) const NO_FILES: &[u8] = &[0x80];

/// One file, directory or symbolic link.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
struct Entry {
    /// The path that the operator configured.
    #[n(0)]
    root: String,
    /// The path relative to `root`; empty for `root` itself.
    #[n(1)]
    below: String,
    #[n(2)]
    content: Content,
    #[n(3)]
    mode: u32,
    #[n(4)]
    uid: u32,
    #[n(5)]
    gid: u32,
    /// The extended attributes, or `None` if there are none. Using `None` preserves the encoding
    /// from before attributes were supported.
    #[n(6)]
    attributes: Option<Vec<Attribute>>,
}

#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
enum Content {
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
        pack_subtree(path, Path::new(""), &mut entries, &mut bytes)?;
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

fn pack_subtree(
    root: &str,
    below: &Path,
    entries: &mut Vec<Entry>,
    bytes: &mut u64,
) -> Result<(), String> {
    let path = join(Path::new(root), below);
    let report = |why: io::Error| format!("{}: {why}", path.display());
    let found = match fs::symlink_metadata(&path) {
        Err(why) if why.kind() == ErrorKind::NotFound => return Ok(()),
        found => found.map_err(report)?,
    };
    let text = |path: &Path| {
        let text = path.to_str().map(str::to_owned);
        text.ok_or_else(|| format!("the file name {} is not valid UTF-8", path.display()))
    };
    let kind = found.file_type();
    let content = if kind.is_dir() {
        Content::Directory
    } else if kind.is_symlink() {
        Content::Link(text(&fs::read_link(&path).map_err(report)?)?)
    } else if kind.is_file() {
        *bytes += found.len();
        if *bytes > FILES_BYTES_MAX as u64 {
            return Err(too_large_error());
        }
        let limit = FILES_BYTES_MAX as u64;
        let Some(content) = read(&path, limit).map_err(report)? else {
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
        attributes_of(&path).map_err(|why| format!("{}: {why}", path.display()))?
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
        let names = fs::read_dir(&path).map_err(report)?;
        let names = names.map(|entry| entry.map(|entry| entry.file_name()));
        let mut names: Vec<_> = names.collect::<io::Result<_>>().map_err(report)?;
        names.sort();
        for name in names {
            let (child, count) = (below.join(&name), entries.len());
            let packed = pack_subtree(root, &child, entries, bytes);
            // A running program may remove a temporary file while it is being read.
            match fs::symlink_metadata(path.join(name)) {
                Err(why) if why.kind() == ErrorKind::NotFound => entries.truncate(count),
                Ok(_) | Err(_) => packed?,
            }
        }
    }
    Ok(())
}

/// Joins two paths, without adding a trailing slash if `below` is empty.
fn join(root: &Path, below: &Path) -> PathBuf {
    if below.as_os_str().is_empty() {
        root.to_owned()
    } else {
        root.join(below)
    }
}

/// Stores this state of the files as the baseline against which the node detects changes.
pub(super) fn save_baseline(baseline_path: &Path, state: &[u8]) -> Result<(), String> {
    let of = |why: io::Error| format!("{}: {why}", baseline_path.display());
    if read(baseline_path, FILES_BYTES_MAX as u64)
        .ok()
        .flatten()
        .as_deref()
        == Some(state)
    {
        return Ok(());
    }
    // The files may contain secrets.
    files::replace(baseline_path, 0o600, state).map_err(of)
}

/// What to do with the local files.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Step {
    Nothing,
    /// Replace them with the cluster's files.
    Restore,
    /// The files have changed both locally and in the cluster. Restore the cluster's files, and set
    /// the local files aside.
    RestoreKeepingLocal,
}

/// Chooses the step from the `local` files, this node's `baseline` and the files `stored` in the
/// cluster.
fn choose_step(local: &[u8], baseline: Option<&[u8]>, stored: &[u8]) -> Step {
    if local == stored {
        Step::Nothing
    } else if local == NO_FILES || baseline == Some(local) {
        Step::Restore
    } else if baseline == Some(stored) {
        // Only the local files have changed. The cluster picks up the change once the resource
        // runs.
        Step::Nothing
    } else {
        Step::RestoreKeepingLocal
    }
}

/// Restores the cluster's files on this node. Returns a warning about files that were changed both
/// locally and in the cluster. With `keeps_local`, restores them only if no local file exists.
/// Replaces nothing once `is_wanted` returns false.
pub(super) fn restore(
    paths: &[String],
    stored: &[u8],
    baseline_path: &Path,
    keeps_local: bool,
    is_wanted: &dyn Fn() -> bool,
) -> Result<Option<String>, String> {
    let baseline = read(baseline_path, FILES_BYTES_MAX as u64).ok().flatten();
    // Files that cannot be packed differ from every state that was ever stored.
    let local = pack(paths).unwrap_or_default();
    let step = choose_step(&local, baseline.as_deref(), stored);
    if step == Step::Nothing || keeps_local && local != NO_FILES {
        return Ok(None);
    }
    let entries: Vec<Entry> = minicbor::decode(stored).map_err(|why| why.to_string())?;
    let (mut aside, mut report) = (Vec::new(), Vec::new());
    let keeps_old = step == Step::RestoreKeepingLocal;
    for roots in layers(paths) {
        aside.extend(replace_trees(
            &roots,
            &entries,
            keeps_old,
            is_wanted,
            &mut report,
        )?);
    }
    save_baseline(baseline_path, stored)?;
    if !aside.is_empty() {
        report.push(format!(
            "files were changed both on this node and in the cluster; the cluster's \
             versions are used, and this node's were saved as {}",
            aside.join(", ")
        ));
    }
    Ok((!report.is_empty()).then(|| report.join("; ")))
}

/// Groups the paths so that each comes in a later layer than those that contain it.
fn layers(paths: &[String]) -> impl Iterator<Item = Vec<&String>> {
    let mut sorted = Vec::from_iter(paths);
    sorted.sort_by(|one, other| Path::new(one).cmp(Path::new(other)));
    let mut layers: BTreeMap<usize, Vec<&String>> = BTreeMap::new();
    for (index, path) in sorted.iter().copied().enumerate() {
        let outer = sorted[..index]
            .iter()
            .filter(|one| Path::new(path).starts_with(one));
        layers.entry(outer.count()).or_default().push(path);
    }
    layers.into_values()
}

/// Replaces all `roots` or none, and returns the names of the old trees that are kept. Every new
/// tree is built before the first is put into place.
fn replace_trees(
    roots: &[&String],
    entries: &[Entry],
    keeps_old: bool,
    is_wanted: &dyn Fn() -> bool,
    report: &mut Vec<String>,
) -> Result<Vec<String>, String> {
    let check_wanted = || {
        is_wanted()
            .then_some(())
            .ok_or_else(|| "the start was abandoned".to_owned())
    };
    check_wanted()?;
    let mut pairs = Vec::new();
    let built = roots.iter().try_for_each(|name| {
        // Strip any trailing slash, which would put the temporary name inside the directory.
        let root: PathBuf = Path::new(name).components().collect();
        // Removing the old tree would empty a file system that is mounted in it.
        if !keeps_old && let Some(mount) = mount_within(&root) {
            let mount = mount.display();
            return Err(format!(
                "cannot replace {name}, because {mount} is a mount point; follow other paths"
            ));
        }
        // The old tree gets this name in the exchange, so a crash cannot lose one that is kept.
        let new = if keeps_old {
            unused_name(&root, "before-cluster")
        } else {
            with_suffix(&root, "qctl-new")
        };
        let own = Vec::from_iter(entries.iter().filter(|entry| entry.root == **name));
        let built = build_tree(&root, &new, &own, report);
        pairs.push((root, new));
        built.map_err(|why| format!("{name}: {why}"))
    });
    let built = built.and_then(|()| check_wanted());
    if built.is_ok() {
        swap_all(&pairs, !keeps_old)?;
    }
    let mut kept = Vec::new();
    for (_, spare) in pairs {
        if built.is_err() || !keeps_old {
            let _best_effort = remove(&spare);
        } else if exists(&spare) {
            kept.push(spare.display().to_string());
        }
    }
    built.map(|()| kept)
}

/// Builds the tree for `root` at `new`, durably. Otherwise a power loss could leave a file empty or
/// missing, which would look like a local change and spread to all nodes.
///
/// If the file system does not support extended attributes, restores the files without attributes
/// and adds a warning.
fn build_tree(
    root: &Path,
    new: &Path,
    entries: &[&Entry],
    report: &mut Vec<String>,
) -> io::Result<()> {
    remove(new)?;
    if let Some(above) = root.parent() {
        fs::create_dir_all(above)?;
    }
    for entry in entries {
        let below = Path::new(&entry.below);
        let is_plain = |part| matches!(part, Component::Normal(_));
        if !below.components().all(is_plain) {
            return Err(io::Error::new(
                ErrorKind::InvalidData,
                "a file path is absolute or has a `.` or `..` component",
            ));
        }
        let path = join(new, below);
        match &entry.content {
            // Keep the file private until it has its final owner and mode.
            Content::File(bytes) => files::write_new(&path, 0o600, bytes)?,
            Content::Directory => fs::create_dir(&path)?,
            Content::Link(to) => {
                symlink(to, &path)?;
                // Ignore errors: an unprivileged node cannot give a link away, and it still works.
                let _denied = lchown(&path, Some(entry.uid), Some(entry.gid));
                continue;
            }
        }
        let (uid, gid) = (Uid::from_raw(entry.uid), Gid::from_raw(entry.gid));
        chown(&path, Some(uid), Some(gid))?;
        fs::set_permissions(&path, Permissions::from_mode(entry.mode))?;
        let attributes = entry.attributes.as_deref().unwrap_or_default();
        if let Err(why) = set_attributes(&path, attributes) {
            report.push(format!("{}: {why}", join(root, below).display()));
        }
    }
    for entry in entries
        .iter()
        .filter(|one| !matches!(one.content, Content::Link(_)))
    {
        fs::File::open(join(new, Path::new(&entry.below)))?.sync_all()?;
    }
    Ok(())
}

fn remove(path: &Path) -> io::Result<()> {
    let removed = match fs::symlink_metadata(path) {
        Ok(found) if found.is_dir() => fs::remove_dir_all(path),
        Ok(_) => fs::remove_file(path),
        Err(why) => Err(why),
    };
    match removed {
        Err(why) if why.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

#[cfg(test)]
mod tests {
    use super::{Step, choose_step, pack, restore, save_baseline};
    use rustix::fs::{XattrFlags, lsetxattr};
    use rustix::io::Errno;
    use std::fs::{self, Permissions};
    use std::os::unix::fs::PermissionsExt;

    /// An ACL for mode 640 that also lets user 7 read: version 2, then the tag, permissions and id
    /// of each entry.
    const ACL: &[u8] = b"\x02\0\0\0\
        \x01\0\x06\0\xff\xff\xff\xff\x02\0\x04\0\x07\0\0\0\x04\0\x04\0\xff\xff\xff\xff\
        \x10\0\x04\0\xff\xff\xff\xff\x20\0\0\0\xff\xff\xff\xff";

    /// The encoding must match what versions without attribute support have stored.
    #[test]
    fn file_without_attributes_keeps_its_old_encoding() {
        let dir = std::env::temp_dir().join(format!("quorum-plain-{}", std::process::id()));
        fs::create_dir_all(&dir).unwrap();
        let paths = [dir.display().to_string()];
        let packed = pack(&paths).unwrap();
        fs::remove_dir_all(&dir).unwrap();
        // One entry, an array of six.
        assert_eq!(packed[..2], [0x81, 0x86]);
    }

    #[test]
    fn step_depends_on_which_side_changed_the_files() {
        assert_eq!(choose_step(b"1", None, b"1"), Step::Nothing);
        assert_eq!(
            choose_step(b"2", Some(b"1"), b"1"),
            Step::Nothing,
            "people here"
        );
        assert_eq!(
            choose_step(b"1", Some(b"1"), b"2"),
            Step::Restore,
            "the cluster"
        );
        assert_eq!(
            choose_step(b"3", Some(b"1"), b"2"),
            Step::RestoreKeepingLocal,
            "both"
        );
        assert_eq!(
            choose_step(b"3", None, b"2"),
            Step::RestoreKeepingLocal,
            "nobody knows"
        );
    }

    #[test]
    fn directory_is_restored_exactly_and_a_conflict_keeps_the_old_one() {
        let dir = std::env::temp_dir().join(format!("quorum-followed-{}", std::process::id()));
        let etc = dir.join("etc");
        fs::create_dir_all(etc.join("sub")).unwrap();
        fs::write(etc.join("sub/key"), "secret").unwrap();
        fs::set_permissions(etc.join("sub/key"), Permissions::from_mode(0o640)).unwrap();
        // If the file system supports attributes, they are restored too, which `pack` verifies
        // below.
        let attribute = |name: &str, value: &[u8]| {
            let set = lsetxattr(etc.join("sub/key"), name, value, XattrFlags::empty());
            assert!(matches!(set, Ok(()) | Err(Errno::NOTSUP)), "{set:?}");
        };
        attribute("user.origin", b"anna");
        attribute("system.posix_acl_access", ACL);
        let paths = [etc.display().to_string()];
        let baseline_path = dir.join("note");
        let stored = pack(&paths).unwrap();

        // Simulate another node, which has none of the files.
        fs::remove_dir_all(&etc).unwrap();
        assert_eq!(
            restore(&paths, &stored, &baseline_path, false, &|| true),
            Ok(None)
        );
        assert_eq!(pack(&paths).unwrap(), stored);

        // A user changes a file on the simulated node while the resource is offline. Then the
        // cluster's files change too.
        fs::write(etc.join("sub/key"), "mine").unwrap();
        assert_eq!(
            restore(&paths, &stored, &baseline_path, false, &|| true),
            Ok(None)
        );
        assert_eq!(fs::read_to_string(etc.join("sub/key")).unwrap(), "mine");
        save_baseline(&baseline_path, b"older").unwrap();
        let report = restore(&paths, &stored, &baseline_path, false, &|| true)
            .unwrap()
            .unwrap();
        assert!(report.contains("etc.before-cluster"), "{report}");
        assert_eq!(pack(&paths).unwrap(), stored);
        let old = dir.join("etc.before-cluster/sub/key");
        assert_eq!(fs::read_to_string(old).unwrap(), "mine");
        fs::remove_dir_all(&dir).unwrap();
    }
}
