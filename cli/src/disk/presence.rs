//! Presence files. Each running `qctl arbitrate` keeps one in its lock directory, with its disk,
//! its state and the waiting nodes.
//!
//! Invariant: the writer keeps its file locked, so an unlocked file was left by a killed process.

use serde::{Deserialize, Serialize};
use std::fs::{File, TryLockError};
use std::io::{self, Read};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::time::Duration;

const FILE_PREFIX: &str = "arbitrating-";

/// Maximum size of a valid presence file.
const FILE_BYTES_MAX: u64 = 64 * 1024;

/// Maximum number of attempts to read or lock a presence file. The file may briefly be half
/// written.
const ATTEMPTS: u32 = 5;

/// The pause between two attempts to read or lock a file.
const RETRY_DELAY: Duration = Duration::from_millis(5);

/// The contents of a presence file.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Presence {
    /// The ID of the arbitrating process.
    pub(crate) pid: i32,
    /// The disk, as named on the command line of the `qctl arbitrate` process.
    pub(crate) disk: String,
    /// The disk's world-wide name.
    pub(crate) wwid: String,
    /// `pr` or `scsi2`.
    pub(crate) mode: String,
    /// The cluster's name.
    pub(crate) cluster: String,
    /// This node's number.
    pub(crate) node: u8,
    /// `contending`, `held`, `owner` or `over`.
    pub(crate) state: String,
    /// When the process entered its current state, in RFC 3339 format.
    pub(crate) since: String,
    /// The key that holds the disk.
    pub(crate) key: Option<String>,
    /// The other nodes that have recently challenged for the disk.
    pub(crate) waiting: Vec<u8>,
}

impl Presence {
    /// Returns whether the process holds the disk. If so, the disk refuses all other nodes.
    pub(crate) fn holds_disk(&self) -> bool {
        matches!(self.state.as_str(), "held" | "owner")
    }
}

/// This process's presence file, removed on drop.
pub(crate) struct PresenceFile {
    path: PathBuf,
    refresh_tx: SyncSender<()>,
}

impl PresenceFile {
    /// Creates the presence file. `presence` supplies the contents for each refresh. Returns `None`
    /// on failure, because arbitration must continue without the file.
    pub(crate) fn create(
        dir: &Path,
        presence: impl Fn() -> Presence + Send + 'static,
    ) -> Option<Self> {
        let path = dir.join(format!("{FILE_PREFIX}{}.json", std::process::id()));
        let file = File::options()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(&path)
            .ok()?;
        // Retry, because a reader holds the lock briefly. Limit the attempts, so that another user
        // cannot block this call.
        (0..ATTEMPTS).find(|_| {
            file.try_lock()
                .inspect_err(|_| std::thread::sleep(RETRY_DELAY))
                .is_ok()
        })?;
        let (refresh_tx, refresh_rx) = sync_channel(1);
        std::thread::spawn(move || {
            while let Ok(()) = refresh_rx.recv() {
                // Ignore errors: the next refresh rewrites the file.
                drop(write(&file, &presence()));
            }
        });
        Some(Self { path, refresh_tx })
    }

    /// Asks the background thread to rewrite the presence file.
    pub(crate) fn refresh(&self) {
        // If a refresh is already queued, it covers this one too.
        let _waits = self.refresh_tx.try_send(());
    }
}

impl Drop for PresenceFile {
    fn drop(&mut self) {
        drop(std::fs::remove_file(&self.path));
    }
}

fn write(file: &File, presence: &Presence) -> io::Result<()> {
    let presence = Presence {
        pid: std::process::id().cast_signed(),
        ..presence.clone()
    };
    let mut text = serde_json::to_vec(&presence)?;
    // Padding keeps the file valid JSON between the write and the truncation.
    let length = text.len();
    let before = usize::try_from(file.metadata()?.len().min(FILE_BYTES_MAX)).unwrap_or(0);
    text.resize(length.max(before), b' ');
    file.write_all_at(&text, 0)?;
    file.set_len(length as u64)
}

/// Returns all running arbitrations on this host, sorted by disk.
pub(crate) fn list_running(dir: &Path) -> Vec<Presence> {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    let notes =
        entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(FILE_PREFIX));
    let mut all: Vec<Presence> = notes.filter_map(|entry| read(&entry.path())).collect();
    all.sort_by(|one, other| (&one.disk, one.pid).cmp(&(&other.disk, other.pid)));
    all
}

fn read(path: &Path) -> Option<Presence> {
    for _ in 0..ATTEMPTS {
        let file = File::open(path).ok()?;
        if !matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock)) {
            return None;
        }
        let mut text = String::new();
        file.take(FILE_BYTES_MAX).read_to_string(&mut text).ok()?;
        if let Ok(presence) = serde_json::from_str(&text) {
            return Some(presence);
        }
        std::thread::sleep(RETRY_DELAY);
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn presence_is_listed_only_while_its_file_is_locked() {
        let dir = std::env::temp_dir().join(format!("qctl-presence-{}", std::process::id()));
        std::fs::create_dir_all(&dir).unwrap();
        let left_over = dir.join(format!("{FILE_PREFIX}1.json"));
        std::fs::write(
            &left_over,
            serde_json::to_vec(&Presence::default()).unwrap(),
        )
        .unwrap();
        let note = PresenceFile::create(&dir, Presence::default).unwrap();
        note.refresh();
        let found = (0..1000).find_map(|_| {
            std::thread::sleep(Duration::from_millis(2));
            Some(list_running(&dir)).filter(|all| !all.is_empty())
        });
        let pids: Vec<i32> = found.unwrap().iter().map(|note| note.pid).collect();
        assert_eq!(pids, [std::process::id().cast_signed()]);
        drop(note);
        assert_eq!(list_running(&dir), []);
        std::fs::remove_dir_all(dir).unwrap();
    }
}
