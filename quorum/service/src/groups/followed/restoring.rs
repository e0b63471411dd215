//! Replaces this node's files with those that the cluster has stored.

use super::packed::{Entry, NO_FILES, pack};
use super::staging::{build_tree, remove};
use super::swap::{Pair, exists, mount_within, swap_all, unused_name};
use quorum_core::views::FILES_BYTES_MAX;
use quorum_host::pinned::{Pinned, split};
use quorum_net::files::{self, read, with_suffix};
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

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
pub(super) enum Step {
    Nothing,
    /// Replace them with the cluster's files.
    Restore,
    /// The files have changed both locally and in the cluster. Restore the cluster's files, and set
    /// the local files aside.
    RestoreKeepingLocal,
}

/// Chooses the step from the `local` files, this node's `baseline` and the files `stored` in the
/// cluster.
pub(super) fn choose_step(local: &[u8], baseline: Option<&[u8]>, stored: &[u8]) -> Step {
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
        let path: PathBuf = Path::new(name).components().collect();
        // Removing the old tree would empty a file system that is mounted in it.
        if !keeps_old && let Some(mount) = mount_within(&path).map_err(|why| why.to_string())? {
            let mount = mount.display();
            return Err(format!(
                "cannot replace {name}, because {mount} is a mount point; follow other paths"
            ));
        }
        let failed = |why| format!("{name}: {why}");
        let (parent, last_name) = split(&path).map_err(failed)?;
        let parent = Pinned::create_directory(parent).map_err(failed)?;
        let root = parent.join(last_name);
        // The old tree gets this name in the exchange, so a crash cannot lose one that is kept.
        let new = if keeps_old {
            unused_name(&root, "before-cluster")
        } else {
            with_suffix(&root, "qctl-new")
        };
        let own = Vec::from_iter(entries.iter().filter(|entry| entry.root == **name));
        let pair = Pair {
            name: path,
            parent,
            root,
            new,
        };
        let built = build_tree(&pair, &own, report);
        pairs.push(pair);
        built.map_err(failed)
    });
    let built = built.and_then(|()| check_wanted());
    if built.is_ok() {
        swap_all(&pairs, !keeps_old)?;
    }
    let mut kept = Vec::new();
    for Pair {
        name, new: spare, ..
    } in &pairs
    {
        if built.is_err() || !keeps_old {
            let _best_effort = remove(spare);
        } else if exists(spare) {
            let spare = name.with_file_name(spare.file_name().unwrap_or_default());
            kept.push(spare.display().to_string());
        }
    }
    built.map(|()| kept)
}
