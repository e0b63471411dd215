//! Keeps the records of a machine's earlier cluster from influencing its next one.
//!
//! Most files in the state directory name their cluster, and are ignored by any other. The rest are
//! deleted when the machine enters another cluster than the one that the file `cluster-id` names.
//! The notes in `joined` and `guest-images` stay, because they describe data that outlives a
//! cluster, and only ever protect it.

use quorum_net::files;
use scsi::host::files::create_dirs;
use std::path::{Path, PathBuf};
use std::{fs, io};

const ID_FILE: &str = "cluster-id";

/// The directory with the baselines of followed files.
pub(crate) const BASELINES_DIR: &str = "followed";

/// The files in `copies/GROUP/RESOURCE` that refer to entries of a cluster's log.
const COPY_FILES: [&str; 2] = ["history", "refilled"];

/// Deletes the records of any cluster other than the one with this id.
pub(crate) fn clear(state: &Path, cluster: &str) -> io::Result<()> {
    let id_file = state.join(ID_FILE);
    if files::read(&id_file, 256).ok().flatten().as_deref() == Some(cluster.as_bytes()) {
        return Ok(());
    }
    let copies = entries(&state.join("copies")).flat_map(|group| entries(&group));
    let of_copies = copies.flat_map(|copy| COPY_FILES.map(|name| copy.join(name)));
    for path in entries(&state.join(BASELINES_DIR)).chain(of_copies) {
        if path.is_file() {
            fs::remove_file(&path)?;
            files::sync_parent_dir(&path)?;
        }
    }
    create_dirs(state)?;
    files::replace(&id_file, 0o644, cluster.as_bytes())
}

/// Attributes the records of a node that an earlier version has set up to its present cluster.
pub(crate) fn claim(state: &Path, cluster: &str) {
    let id_file = state.join(ID_FILE);
    if !id_file.exists() {
        // A full disk must not prevent a start. Without the file, a later join deletes the records.
        let _best_effort = files::replace(&id_file, 0o644, cluster.as_bytes());
    }
}

fn entries(dir: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let entries = fs::read_dir(dir).into_iter().flatten();
    entries.flatten().map(|entry| entry.path())
}
