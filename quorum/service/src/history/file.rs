//! The local file that carries unfinished outages and the worst latencies across a restart.
//!
//! A thread writes it, so that a slow disk delays no lease. A failed write leaves the previous
//! file, which only makes a bound wider.

use minicbor::{Decode, Encode};
use quorum_core::history::{Downtime, LatencyLog, Snapshot, Update};
use quorum_core::wire;
use quorum_host::files::{self, DEFAULT_MODE};
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;

const FILE: &str = "outages";

/// Maximum number of bytes read from the file.
const BYTES_MAX: u64 = 4 << 20;

/// The contents of the file, which follow their CRC-32.
#[derive(Debug, Encode, Decode)]
pub(super) struct Stored {
    #[n(0)]
    cluster: String,
    #[n(1)]
    boot: Option<String>,
    #[n(2)]
    pub(super) snapshot: Snapshot,
    #[n(3)]
    pub(super) queue: Vec<(String, Update)>,
    #[n(4)]
    pub(super) latencies: LatencyLog,
}

pub(super) struct StateFile {
    path: PathBuf,
    cluster: String,
    /// The kernel's identifier of this boot.
    boot: Option<String>,
    /// The contents to write next. Newer contents replace them.
    next: Arc<Mutex<Option<Stored>>>,
    wake: SyncSender<()>,
    writer: JoinHandle<()>,
}

impl StateFile {
    pub(super) fn open(state: &Path, cluster: &str) -> io::Result<Self> {
        let next = Arc::new(Mutex::new(None));
        let (wake, woken) = sync_channel(1);
        let (path, slot) = (state.join(FILE), Arc::clone(&next));
        let write_all = move || {
            for () in woken {
                let stored = slot.lock().unwrap_or_else(PoisonError::into_inner).take();
                let _retried_later = stored.map(|stored| replace(&path, &stored));
            }
        };
        Ok(Self {
            path: state.join(FILE),
            cluster: cluster.to_owned(),
            boot: fs::read_to_string("/proc/sys/kernel/random/boot_id").ok(),
            next,
            wake,
            writer: std::thread::Builder::new()
                .name(FILE.into())
                .spawn(write_all)?,
        })
    }

    /// Returns the contents, unless they are missing, damaged or from another cluster.
    pub(super) fn read(&self) -> Option<(Stored, Downtime)> {
        let mut bytes = Vec::new();
        let mut file = File::open(&self.path).ok()?.take(BYTES_MAX);
        file.read_to_end(&mut bytes).ok()?;
        let (sum, body) = bytes.split_first_chunk()?;
        let body = (crc32fast::hash(body) == u32::from_be_bytes(*sum)).then_some(body)?;
        let stored: Stored = minicbor::decode(body).ok()?;
        let downtime = if self.boot.is_some() && stored.boot == self.boot {
            Downtime::Restart
        } else {
            Downtime::Reboot
        };
        (stored.cluster == self.cluster).then_some((stored, downtime))
    }

    pub(super) fn write(&self, snapshot: Snapshot, queue: &[(String, Update)], log: &LatencyLog) {
        *self.next.lock().unwrap_or_else(PoisonError::into_inner) = Some(Stored {
            cluster: self.cluster.clone(),
            boot: self.boot.clone(),
            snapshot,
            queue: queue.to_vec(),
            latencies: log.clone(),
        });
        let _already_woken = self.wake.try_send(());
    }

    /// Waits for the last write, and then removes the file if asked to.
    pub(super) fn close(self, remove: bool) {
        drop(self.wake);
        let _ended = self.writer.join();
        if remove {
            let _missing = fs::remove_file(self.path);
        }
    }
}

fn replace(path: &Path, stored: &Stored) -> io::Result<()> {
    let body = wire::to_bytes(stored);
    let bytes = [&crc32fast::hash(&body).to_be_bytes(), &body[..]].concat();
    files::replace(path, DEFAULT_MODE, &bytes)
}
