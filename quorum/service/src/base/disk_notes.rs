//! What this machine has found out about quorum disks, and must still know after a restart.
//!
//! Each kind of note has a file in the state directory, with one line for each disk.

use quorum_arbiter::process::threads;
use quorum_arbiter::process::threads::lock;
use quorum_host::files::ignore_missing;
use quorum_net::files;
use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

/// The file of the names that lead to a copy of a quorum disk without a WWID.
pub(crate) const COPIES: &str = "disk-copies";

/// The file of the disks that this node has taken from another without a barrier.
pub(crate) const WITHOUT_BARRIER: &str = "disks-without-barrier";

/// The file of the disks that a recovery has left, and whose logs are not retired yet.
pub(crate) const FORMER: &str = "former-disks";

const FILE_BYTES_MAX: u64 = 1 << 16;

/// The lines of one file. Clones share them.
#[derive(Clone, Debug)]
pub(crate) struct DiskNotes {
    lines: Arc<Mutex<BTreeSet<String>>>,
    /// Locked during a write, so that older lines never replace newer ones.
    file: Arc<Mutex<PathBuf>>,
}

impl DiskNotes {
    /// Reads the file `name`. One that cannot be read counts as empty.
    pub(crate) fn read(state_dir: &Path, name: &str) -> Self {
        let file = state_dir.join(name);
        let bytes = files::read(&file, FILE_BYTES_MAX);
        let bytes = bytes.ok().flatten().unwrap_or_default();
        let text = String::from_utf8_lossy(&bytes);
        Self {
            lines: Arc::new(Mutex::new(text.lines().map(str::to_owned).collect())),
            file: Arc::new(Mutex::new(file)),
        }
    }

    pub(crate) fn has(&self, line: &str) -> bool {
        lock(&self.lines).contains(line)
    }

    pub(crate) fn lines(&self) -> BTreeSet<String> {
        lock(&self.lines).clone()
    }

    /// Adds or removes a line, and writes the file in the background.
    pub(crate) fn set(&self, line: &str, is_present: bool) {
        let has_changed = if is_present {
            lock(&self.lines).insert(line.to_owned())
        } else {
            lock(&self.lines).remove(line)
        };
        if has_changed {
            let notes = self.clone();
            // The probe of the state directory reports why a write fails.
            let _detached = threads::spawn("disk-notes", move || notes.write());
        }
    }

    /// Replaces all lines, and waits until they are durable.
    pub(crate) fn replace(&self, lines: BTreeSet<String>) -> io::Result<()> {
        *lock(&self.lines) = lines;
        self.write()
    }

    fn write(&self) -> io::Result<()> {
        let file = lock(&self.file);
        let lines = Vec::from_iter(self.lines());
        if !lines.is_empty() {
            return files::replace(&file, 0o644, lines.join("\n").as_bytes());
        }
        ignore_missing(std::fs::remove_file(&*file))
    }
}
