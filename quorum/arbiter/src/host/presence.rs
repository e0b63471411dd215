//! Presence files. Each running `qctl arbitrate` and each election keeps one in its lock directory,
//! with its disk, its state and the waiting nodes.
//!
//! Invariant: the writer keeps its file locked, so an unlocked file was left by a killed process.

use crate::hand_over::{RequestWatch, Successor, take_request};
use crate::rehearsal::Takeover;
use quorum_host::pinned::split;
use scsi::host::files::{Readers, create_for};
use scsi::host::lock_file::has_writers;
use serde::{Deserialize, Serialize};
use std::fs::{File, TryLockError};
use std::io::{self, Read, Write};
use std::net::Shutdown;
use std::os::unix::fs::{FileExt, PermissionsExt};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// How long a node counts as waiting for the disk after it last challenged the owner, unless it
/// announces its withdrawal.
pub const CHALLENGER_EXPIRY: Duration = Duration::from_secs(60);

/// Maximum size of a valid presence file.
const FILE_BYTES_MAX: u64 = 64 * 1024;

/// Maximum number of attempts to read a presence file, which may briefly be half written.
const ATTEMPTS: u32 = 5;

/// The pause between two attempts to read a file.
const RETRY_DELAY: Duration = Duration::from_millis(5);

/// The kind of program that keeps a presence file. Their files have different names, because
/// version 0.1.5 of `qctl disk hand-over` signals the process that it finds.
#[derive(Clone, Copy, Debug)]
pub enum Program {
    /// `qctl arbitrate`.
    Arbitrate,
    /// A user's program, which may take part in several elections.
    Election,
}

impl Program {
    const fn file_prefix(self) -> &'static str {
        match self {
            Self::Arbitrate => "arbitrating-",
            Self::Election => "electing-",
        }
    }

    fn new_file_name(self) -> String {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        let stem = format!("{}{}", self.file_prefix(), std::process::id());
        match self {
            Self::Arbitrate => format!("{stem}.json"),
            Self::Election => format!("{stem}-{}.json", NEXT.fetch_add(1, Ordering::Relaxed)),
        }
    }
}

/// The contents of a presence file.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Presence {
    /// The ID of the arbitrating process.
    pub pid: i32,
    /// The disk, as it was named to the process.
    pub disk: String,
    /// The disk's world-wide name.
    pub wwid: String,
    /// `pr` or `scsi2`.
    pub mode: String,
    /// The cluster's name.
    pub cluster: String,
    /// This node's number.
    pub node: u8,
    /// `contending`, `held`, `owner`, `frozen` or `over`.
    pub state: String,
    /// When the process entered its current state, in RFC 3339 format, or empty.
    pub since: String,
    /// The key that holds the disk.
    pub key: Option<String>,
    /// The other nodes that have recently challenged for the disk.
    pub waiting: Vec<u8>,
    /// Whether the process hands the disk over on SIGUSR2, and then contends again.
    #[serde(default)]
    pub contends_again: bool,
    /// Whether the process has `--freeze-for`, but could not resume after a pause of the disk.
    #[serde(default)]
    pub is_freezing_off: bool,
    /// Whether the process obeys a [request](crate::hand_over) to hand the disk over.
    #[serde(default)]
    pub takes_requests: bool,
    /// The last verdict on this node's takeover. Read it through [`Self::standby`].
    #[serde(default)]
    pub takeover: Takeover,
}

impl Presence {
    /// Returns whether the process could take over, if it waits for the disk.
    pub fn standby(&self) -> Option<&Takeover> {
        (self.state == "contending").then_some(&self.takeover)
    }

    /// Returns whether the process holds the disk. If so, the disk refuses all other nodes.
    pub fn holds_disk(&self) -> bool {
        matches!(self.state.as_str(), "held" | "owner")
    }
}

/// This process's presence file, removed on drop.
pub struct PresenceFile {
    path: PathBuf,
    /// A byte asks the thread for a refresh.
    bell: UnixStream,
}

impl PresenceFile {
    /// Creates the presence file. `presence` supplies the contents for each refresh, and
    /// `hand_over` receives an operator's request to end the term. Returns `None` on failure,
    /// because arbitration must continue without the file.
    pub fn create(
        dir: &Path,
        program: Program,
        presence: impl Fn() -> Presence + Send + 'static,
        hand_over: impl Fn(Successor) + Send + 'static,
    ) -> Option<Self> {
        let path = dir.join(program.new_file_name());
        let file = create_locked(&path).ok()?;
        let (bell, mut rung) = UnixStream::pair().ok()?;
        bell.set_nonblocking(true).ok()?;
        let dir = dir.to_owned();
        crate::process::threads::spawn("presence", move || {
            let (watch, mut owner) = (RequestWatch::start(&dir), None);
            loop {
                if watch.wait_or_readable(&rung) {
                    if matches!(rung.read(&mut [0; 256]), Ok(0)) {
                        return;
                    }
                    let shown = presence();
                    // Ignore errors: the next refresh rewrites the file.
                    drop(write(&file, &shown));
                    owner = Some(shown).filter(|shown| shown.state == "owner");
                }
                if let Some(successor) = owner.as_ref().and_then(|it| take_request(&dir, it)) {
                    hand_over(successor);
                }
            }
        })
        .ok()?;
        Some(Self { path, bell })
    }

    /// Asks the background thread to rewrite the presence file.
    pub fn refresh(&self) {
        // If a refresh is already queued, it covers this one too.
        let _waits = (&self.bell).write(&[0]);
    }
}

impl Drop for PresenceFile {
    fn drop(&mut self) {
        drop(std::fs::remove_file(&self.path));
        // Closing is not enough, because a forked child may have a copy.
        drop(self.bell.shutdown(Shutdown::Both));
    }
}

/// Creates a file that everyone may read, and locks it before anyone else can open it.
#[expect(clippy::disallowed_methods, reason = "the new file stays locked")]
fn create_locked(path: &Path) -> io::Result<File> {
    let draft = path.with_file_name(format!(".{}", split(path)?.1.display()));
    let _left_by_a_crash = std::fs::remove_file(&draft);
    let file = create_for(Readers::Owner, &draft)?;
    file.try_lock()?;
    file.set_permissions(PermissionsExt::from_mode(quorum_host::files::DEFAULT_MODE))?;
    // A process in another container can have the same ID.
    if File::open(path).is_ok_and(|other| is_kept(&other)) {
        std::fs::remove_file(&draft)?;
        return Err(io::ErrorKind::AlreadyExists.into());
    }
    std::fs::rename(&draft, path).map(|()| file)
}

/// Returns whether the file's writer lives. Any reader can lock a file that was left behind, so a
/// process that could signal the writer also asks the kernel whether there is one.
fn is_kept(file: &File) -> bool {
    matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock))
        && has_writers(file).unwrap_or(true)
}

fn write(file: &File, presence: &Presence) -> io::Result<()> {
    let presence = Presence {
        pid: std::process::id().cast_signed(),
        takes_requests: true,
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

/// Returns the running arbitrations of one kind on this host, sorted by disk.
pub fn list(dir: &Path, program: Program) -> Vec<Presence> {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    let prefix = program.file_prefix();
    let notes = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(prefix));
    let mut all: Vec<Presence> = notes.filter_map(|entry| read(&entry.path())).collect();
    all.sort_by(|one, other| (&one.disk, one.pid).cmp(&(&other.disk, other.pid)));
    all
}

fn read(path: &Path) -> Option<Presence> {
    for _ in 0..ATTEMPTS {
        let file = File::open(path).ok()?;
        if !is_kept(&file) {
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
    use test_support::Scratch;

    #[test]
    fn presence_is_listed_only_while_its_file_is_locked() {
        let dir = Scratch::dir();
        let left_over = dir.join("arbitrating-1.json");
        std::fs::write(
            &left_over,
            serde_json::to_vec(&Presence::default()).unwrap(),
        )
        .unwrap();
        let reader = File::open(&left_over).unwrap();
        reader.lock().unwrap();
        let note = PresenceFile::create(&dir, Program::Arbitrate, Presence::default, drop).unwrap();
        note.refresh();
        let found = (0..1000).find_map(|_| {
            std::thread::sleep(Duration::from_millis(2));
            Some(list(&dir, Program::Arbitrate))
                .filter(|all| all.first().is_some_and(|one| one.pid != 0))
        });
        let pids: Vec<i32> = found.unwrap().iter().map(|note| note.pid).collect();
        assert_eq!(pids, [std::process::id().cast_signed()]);
        drop(note);
        assert_eq!(list(&dir, Program::Arbitrate), []);
    }

    #[test]
    fn an_owner_notices_a_request_without_a_refresh_and_its_thread_ends_with_the_file() {
        let dir = Scratch::dir();
        let owner = || Presence {
            state: "owner".to_owned(),
            ..Presence::default()
        };
        let (send, successors) = std::sync::mpsc::channel();
        let hand_over = move |successor| send.send(successor).unwrap();
        let file = PresenceFile::create(&dir, Program::Arbitrate, owner, hand_over).unwrap();
        file.refresh();
        test_support::wait_until("the owner to be listed", || {
            list(&dir, Program::Arbitrate).len() == 1
        });
        let _request = crate::hand_over::RequestFile::create(&dir, &owner(), Some(2)).unwrap();
        let next = || successors.recv_timeout(Duration::from_mins(1));
        assert_eq!(next(), Ok(Some(2)));
        drop(file);
        assert_eq!(next(), Err(std::sync::mpsc::RecvTimeoutError::Disconnected));
    }
}
