//! This node's secrets on its local disk, one file for each version.
//!
//! A file has a checksum on its first line, followed by the value. The checksum also covers the
//! cluster and the file's name, so a file that was edited, renamed or left by another cluster is
//! never used. Files whose names are not versions belong to the operator and are left alone.

use crate::base::EventSender;
use crate::base::secrets::SecretValue;
use quorum_arbiter::host::node_files::Places;
use quorum_core::secret::{SecretId, VALUE_BYTES_MAX};
use quorum_host::files::ignore_missing;
use quorum_net::files;
use quorum_net::log_keys::LogKeys;
use std::collections::BTreeMap;
use std::fs::{self, DirBuilder};
use std::io::{self};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Sender, channel};
use std::thread::{self, JoinHandle};

/// Maximum size of a file: eight hex digits, a line break and the value.
const FILE_BYTES_MAX: u64 = 9 + VALUE_BYTES_MAX as u64;

/// The result of a file operation.
pub(crate) enum StoreEvent {
    Stored(SecretId, SecretValue),
    Failed(SecretId, String),
}

enum Job {
    Write(SecretValue),
    /// Writes the file again if it is missing or has changed.
    Repair(SecretValue),
    Delete,
}

/// The handle to the thread that writes and deletes the files.
pub(super) struct Store {
    jobs: Sender<(SecretId, Job)>,
    thread: JoinHandle<()>,
}

impl Store {
    pub(super) fn start(
        places: &Places,
        cluster: String,
        inbox: EventSender<StoreEvent>,
    ) -> io::Result<Self> {
        let directory = directory(places);
        let (jobs, queue) = channel::<(SecretId, Job)>();
        let thread = thread::Builder::new()
            .name("secrets".into())
            .spawn(move || {
                for (id, job) in queue {
                    let path = directory.join(id.to_string());
                    let (action, done) = match &job {
                        Job::Write(value) => (
                            "store",
                            write(&directory, &path, &encode(&cluster, &id, value)),
                        ),
                        Job::Repair(value) => (
                            "repair",
                            repair(&directory, &path, &encode(&cluster, &id, value)),
                        ),
                        Job::Delete => ("delete", ignore_missing(fs::remove_file(path))),
                    };
                    let event = match (done, job) {
                        (Ok(()), Job::Repair(_) | Job::Delete) => continue,
                        (Ok(()), Job::Write(value)) => StoreEvent::Stored(id, value),
                        (Err(why), _) => {
                            let (name, place) = (id.name(), directory.display());
                            let why =
                                format!("cannot {action} the secret {name} in {place}: {why}");
                            StoreEvent::Failed(id, why)
                        }
                    };
                    let _ended = inbox.send(event);
                }
            })?;
        Ok(Self { jobs, thread })
    }

    pub(super) fn write(&self, id: SecretId, value: SecretValue) {
        let _ended = self.jobs.send((id, Job::Write(value)));
    }

    pub(super) fn repair(&self, id: SecretId, value: SecretValue) {
        let _ended = self.jobs.send((id, Job::Repair(value)));
    }

    pub(super) fn delete(&self, id: SecretId) {
        let _ended = self.jobs.send((id, Job::Delete));
    }

    /// Waits for the queued operations.
    pub(super) fn close(self) {
        drop(self.jobs);
        let _panicked = self.thread.join();
    }
}

/// Reads the valid files and deletes the invalid ones. An unreadable file counts as missing.
pub(super) fn load(places: &Places, cluster: &str) -> BTreeMap<SecretId, SecretValue> {
    let read = |(id, path): (SecretId, PathBuf)| {
        let bytes = files::read(&path, FILE_BYTES_MAX).ok()??;
        let is_complete = path.ends_with(id.to_string());
        let value = decode(cluster, &id, &bytes).filter(|_| is_complete);
        if value.is_none() {
            let _retried_at_next_start = fs::remove_file(&path);
        }
        Some((id, value?))
    };
    own_files(places).filter_map(read).collect()
}

/// Deletes every secret from a machine that forgets its cluster.
pub(crate) fn erase(places: &Places) -> io::Result<()> {
    own_files(places).try_for_each(|(_, path)| fs::remove_file(path))?;
    LogKeys::erase(&places.state)?;
    ignore_missing(fs::remove_dir_all(places.delivered_secrets()))
}

fn directory(places: &Places) -> PathBuf {
    places.config.join("secrets")
}

/// Lists the stored versions, and the temporary files of interrupted writes.
fn own_files(places: &Places) -> impl Iterator<Item = (SecretId, PathBuf)> {
    let entries = fs::read_dir(directory(places)).into_iter().flatten();
    entries.flatten().filter_map(|entry| {
        let id = SecretId::parse(entry.file_name().to_str()?.trim_end_matches(".new"))?;
        Some((id, entry.path()))
    })
}

fn write(directory: &Path, path: &Path, text: &str) -> io::Result<()> {
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(directory)?;
    files::sync_parent_dir(directory)?;
    files::replace(path, 0o600, text.as_bytes())
}

fn repair(directory: &Path, path: &Path, text: &str) -> io::Result<()> {
    let stored = files::read(path, FILE_BYTES_MAX).ok().flatten();
    // An operator who has removed the whole configuration is wiping the machine.
    let is_wiped = !directory.parent().is_some_and(Path::exists);
    if is_wiped || stored.as_deref() == Some(text.as_bytes()) {
        return Ok(());
    }
    write(directory, path, text)
}

fn encode(cluster: &str, id: &SecretId, value: &SecretValue) -> String {
    let value = value.expose();
    let checksum = crc32fast::hash(format!("{cluster} {id} {value}").as_bytes());
    format!("{checksum:08x}\n{value}")
}

fn decode(cluster: &str, id: &SecretId, bytes: &[u8]) -> Option<SecretValue> {
    let text = str::from_utf8(bytes).ok()?;
    let value = SecretValue::try_from(text.split_once('\n')?.1.to_owned()).ok()?;
    (encode(cluster, id, &value) == text).then_some(value)
}
