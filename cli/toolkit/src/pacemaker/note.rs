//! Records the disks on which this node has been unfenced since boot. The node can then detect that
//! it was fenced, even if the disk does not report who owns a registration.

use super::runtime_dir;
use crate::common::Context;
use crate::common::exit::{Exit, Failure};
use crate::disk::session::Session;
use quorum_host::files::publish;
use scsi::hash::fnv1a64;
use scsi::host::files::create_dirs;
use scsi::procedures::own::Attribution;
use scsi::reservation::{Key, PersistentState};
use scsi::session::Reading;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Maximum number of keys that a record remembers.
const SEEN_MAX: usize = 4096;

const FILE_PREFIX: &str = "unfenced-";

/// Timeout for disk commands. watchdog(8) allows a minute for a test.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(10);

/// The exit code that asks watchdog(8) for a reset. watchdog treats this test-specific code as a
/// failure. ECONNRESET would cause a retry instead.
const EXIT_FENCED: Exit = Exit::Lost;

/// A disk, and the key that this node has on it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct UnfenceRecord {
    disk: String,
    wwid: String,
    pub(super) key: Key,
    /// The keys that this node has seen on the disk since it was unfenced.
    seen: BTreeSet<u64>,
}

/// The serialized form of an `UnfenceRecord`.
#[derive(Serialize, Deserialize)]
struct Kept {
    disk: String,
    wwid: String,
    key: u64,
    #[serde(default)]
    seen: BTreeSet<u64>,
}

/// Returns the key registered on `path`, if the disk reports it.
pub(super) fn key_on(reading: &Reading, path: usize) -> Option<Key> {
    let mut entries = reading.entries();
    let mine = entries.find(|(_, own)| *own == Attribution::Path(path));
    mine.map(|(entry, _)| entry.key)
}

impl UnfenceRecord {
    /// Creates a record of this node's key on the session's disk.
    pub(super) fn of(session: &Session, key: Key, state: &PersistentState) -> Self {
        let name = session.name().to_owned();
        Self {
            wwid: session.disk.identity.wwid.clone().unwrap_or(name.clone()),
            disk: name,
            key,
            seen: state
                .registrations
                .iter()
                .map(|entry| entry.key.get())
                .collect(),
        }
    }

    /// Returns whether `key` has been registered, so that its absence means that it was removed.
    pub(super) fn has_seen(&self, key: Key) -> bool {
        self.seen.contains(&key.get())
    }

    /// Adds the registered keys to the stored record.
    pub(super) fn remember(&mut self, state: &PersistentState) {
        let known = self.seen.len();
        let keys = state.registrations.iter().map(|entry| entry.key.get());
        self.seen.extend(keys.take(SEEN_MAX.saturating_sub(known)));
        if self.seen.len() > known {
            // Forgetting a key can only make a later action fail.
            drop(self.write(&runtime_dir()));
        }
    }

    fn path(directory: &Path, wwid: &str) -> PathBuf {
        directory.join(format!(
            "{FILE_PREFIX}{:016x}.json",
            fnv1a64(wwid.as_bytes())
        ))
    }

    /// Stores the record until the next boot.
    pub(super) fn write(&self, directory: &Path) -> Result<(), Failure> {
        let path = Self::path(directory, &self.wwid);
        let kept = Kept {
            disk: self.disk.clone(),
            wwid: self.wwid.clone(),
            key: self.key.get(),
            seen: self.seen.clone(),
        };
        // The watchdog's test may read the record at any time.
        let written =
            create_dirs(directory).and_then(|()| publish(&path, serde_json::to_vec(&kept)?));
        written.map_err(|error| {
            Failure::new(
                Exit::CannotOpen,
                format!("cannot write {}: {error}", path.display()),
                "run the agent as root",
            )
        })
    }

    /// Loads the record for the session's disk.
    pub(super) fn read(directory: &Path, session: &Session) -> Option<Self> {
        let name = session.name().to_owned();
        let wwid = session.disk.identity.wwid.clone().unwrap_or(name);
        Self::load(&Self::path(directory, &wwid))
    }

    fn load(path: &Path) -> Option<Self> {
        let kept: Kept = serde_json::from_slice(&std::fs::read(path).ok()?).ok()?;
        Some(Self {
            disk: kept.disk,
            wwid: kept.wwid,
            key: Key::new(kept.key)?,
            seen: kept.seen,
        })
    }

    /// Returns whether this node has been fenced. The node can still write if any of its paths is
    /// registered, under any key, or if the disk has lost its reservation.
    pub(super) fn is_fenced(&self, session: &Session, reading: &Reading) -> bool {
        let registered = session
            .working_paths()
            .any(|path| key_on(reading, path).is_some());
        reading.state.reservation.is_some() && !registered && !reading.state.has_key(self.key)
    }
}

/// `qctl pacemaker check`, with the arguments that watchdog(8) passes to a test.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
A fenced node loses access to its disks but keeps running. This test makes the
watchdog reset the node, so that it restarts in a clean state:
  ln -s /usr/bin/qctl /etc/watchdog.d/fence_qctl_check

Exits with status 106 if this node is fenced from a disk on which it has been
unfenced since boot, otherwise 0. An unresponsive disk is not proof of fencing.")]
pub(super) struct Args {
    /// test or repair; repair does nothing, so that the node is reset
    #[arg(default_value = "test")]
    what: String,
    /// The exit code of the test, for repair
    code: Option<u8>,
    /// Further arguments from the watchdog
    #[arg(hide = true)]
    more: Vec<String>,
}

impl Args {
    /// Runs the watchdog test.
    pub(super) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        if self.what == "repair" {
            return Ok(self.code.map_or(EXIT_FENCED, Exit::Command));
        }
        let entries = std::fs::read_dir(runtime_dir())
            .into_iter()
            .flatten()
            .flatten();
        let notes =
            entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(FILE_PREFIX));
        for note in notes.filter_map(|entry| UnfenceRecord::load(&entry.path())) {
            let disk = Session::disk_arg(note.disk.clone(), COMMAND_TIMEOUT);
            let Ok(mut session) = Session::open_to_inspect(&disk, context) else {
                continue;
            };
            let Ok(reading) = session.read() else {
                continue;
            };
            if note.is_fenced(&session, &reading) {
                return Err(Failure::new(
                    EXIT_FENCED,
                    format!(
                        "this node is fenced from {} but is still running",
                        note.disk
                    ),
                    "the watchdog will reset this node",
                ));
            }
        }
        Ok(Exit::Done)
    }
}
