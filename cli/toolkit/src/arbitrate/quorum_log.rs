//! Manages the quorum log of an arbitration (`--log`). Locates the log, claims it for writing once
//! this node holds the disk (`Held`), and writes the hand-over marker.
//!
//! Log I/O can block, so it runs on separate threads that report to the session.

use super::log_verifier::{Finding, LogVerifier};
use super::other_times::Contender;
use super::standby_thread::StandbyThread;
use crate::common::exit::{Exit, Failure};
use crate::common::words::quoted;
use qlog::maintenance::{End, MarkWatch};
use qlog::storage::FileStorage;
use qlog::{ClaimError, Entry, Log, Lsn, OpenError, Replay, Root, Storage};
use quorum_arbiter::arbiter::{Ownership, QuorumLog};
use quorum_arbiter::disk::cache_flush::DiskCache;
use quorum_arbiter::hand_over::Successor;
use quorum_arbiter::host::epoch_file::EpochFile;
use quorum_arbiter::log::{Claimed, ExpectedCluster, LogError, claim_on_host, write_mark};
use quorum_arbiter::lun::Lun;
use quorum_arbiter::site::block_devices;
use quorum_protocol::arbitration::{NodeNumber, is_mark_for};
use quorum_protocol::tenancy::Input;
use quorum_protocol::times::Times;
use scsi::disk::Disk;
use std::io;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::sync::Arc;

/// Where the log is.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum LogLocation {
    /// On the arbitrated disk, starting at its first block.
    Disk,
    /// In this file or on this block device.
    Path(PathBuf),
}

impl LogLocation {
    /// Fails if the file or block device does not exist.
    pub(super) fn ensure_exists(&self, cluster: &str) -> Result<(), Failure> {
        match self {
            Self::Path(path) if !path.exists() => Err(missing_log_error(path, cluster)),
            Self::Path(_) | Self::Disk => Ok(()),
        }
    }
}

impl FromStr for LogLocation {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "" => Err("expected `disk`, a file or a block device".to_owned()),
            "disk" => Ok(Self::Disk),
            path => Ok(Self::Path(PathBuf::from(path))),
        }
    }
}

/// Access to the quorum log, both before and after this node claims it for writing.
#[derive(Clone)]
pub(super) struct LogAccess {
    backing: Backing,
    cluster: String,
    times: Times,
    node: u8,
    thread: StandbyThread,
    pub(super) verifier: LogVerifier,
}

#[derive(Clone)]
enum Backing {
    Lun(Lun),
    /// A file or a block device, and the arbitrated disk's cache if the kernel never flushes it.
    Path(PathBuf, Option<DiskCache>),
}

/// A claimed log on any kind of storage.
pub(super) type OwnedLog = Log<Arc<dyn Storage>>;

/// A log that this node has claimed for writing, with the details to report about it.
pub(super) struct Claim {
    pub(super) log: Arc<OwnedLog>,
    pub(super) checkpoint: Lsn,
    pub(super) records: u64,
    pub(super) next: Lsn,
    pub(super) notes: Vec<String>,
    pub(super) warning: Option<String>,
}

impl LogAccess {
    /// Prepares access to the log. May take the devices of the disk's paths for block I/O.
    pub(super) fn new(
        location: &LogLocation,
        disk: &mut Disk,
        cluster: &str,
        node: u8,
        times: Times,
    ) -> Result<Self, Failure> {
        let backing = match location {
            LogLocation::Path(path) => Backing::Path(path.clone(), unflushed_cache(disk)),
            LogLocation::Disk => {
                let lun = Lun::on_disk(disk, times.command_bound).map_err(|error| {
                    let message = format!("--log disk: {error}");
                    if error.kind() == io::ErrorKind::Unsupported {
                        let next =
                            "specify a file or a block device: --log /dev/disk/by-id/...-part1";
                        return Failure::new(Exit::Unsupported, message, next);
                    }
                    let next = format!("qctl disk show {}", quoted(&disk.name));
                    Failure::new(Exit::Transport, message, next)
                })?;
                Backing::Lun(lun)
            }
        };
        Ok(Self {
            backing,
            cluster: cluster.to_owned(),
            times,
            node,
            thread: StandbyThread::start(),
            verifier: LogVerifier::default(),
        })
    }

    /// Rejects storage that holds no log, or the log of another cluster. Runs before this node
    /// sends any command that other nodes would notice. If another node's reservation prevents the
    /// read, the check is deferred until this node holds the disk.
    pub(super) fn validate(&self, contender: &Contender<'_>) -> Result<(), Failure> {
        let (location, disk) = (contender.log, contender.disk);
        let root = match &self.backing {
            Backing::Lun(lun) => qlog::peek(&lun.reader()),
            Backing::Path(path, _) => match FileStorage::open(path) {
                Ok(storage) => qlog::peek(&storage),
                Err(error) => {
                    return Err(unusable_log_error(
                        location,
                        disk,
                        &self.cluster,
                        &error.into(),
                    ));
                }
            },
        };
        let wanted = ExpectedCluster {
            name: &self.cluster,
            times: Some(&self.times),
        };
        let checked = match root {
            Ok(root) => match contender.refusal(&root.cluster) {
                Some(refusal) => return Err(refusal),
                None => wanted.check(&root.cluster),
            },
            Err(
                error @ (OpenError::NotALog
                | OpenError::NewerFormat { .. }
                | OpenError::Inactive(_)),
            ) => Err(error.into()),
            Err(_) => Ok(()),
        };
        checked.map_err(|error| unusable_log_error(location, disk, &self.cluster, &error))
    }

    /// Returns the log's unit, if the log is on the arbitrated disk itself.
    pub(super) const fn lun(&self) -> Option<&Lun> {
        match &self.backing {
            Backing::Lun(lun) => Some(lun),
            Backing::Path(..) => None,
        }
    }

    /// Returns the storage through which the owner of the disk writes the log.
    pub(super) fn storage_for_owner(&self, ownership: &Ownership) -> io::Result<Arc<dyn Storage>> {
        Ok(match &self.backing {
            Backing::Lun(lun) => Arc::new(lun.owned_by(ownership.clone())),
            Backing::Path(path, None) => Arc::new(FileStorage::open_for_writing(path)?),
            Backing::Path(path, Some(cache)) => {
                Arc::new(cache.below(FileStorage::open_for_writing(path)?))
            }
        })
    }

    /// Returns a reader with which the arbiter polls for the hand-over mark.
    pub(super) fn reader(&self) -> Box<dyn QuorumLog> {
        match &self.backing {
            Backing::Lun(lun) => Box::new(lun.reader()),
            Backing::Path(path, _) => Box::new(PathReader(path.clone(), NodeNumber(self.node))),
        }
    }

    /// Claims the log on a separate thread and passes the result to `on_done`. From then on,
    /// `on_finding` receives what reading the log back has found.
    pub(super) fn claim(
        &self,
        ownership: Ownership,
        epochs: EpochFile,
        on_finding: impl Fn(Finding) + Send + 'static,
        on_done: impl FnOnce(Result<Claim, LogError>) + Send + 'static,
    ) {
        let this = self.clone();
        self.thread.run(move || {
            let storage = || this.storage_for_owner(&ownership);
            let wanted = ExpectedCluster {
                name: &this.cluster,
                times: Some(&this.times),
            };
            let claimed = claim_on_host(
                storage,
                &ownership,
                wanted,
                u32::from(this.node),
                &[],
                &epochs,
                ReplayCounter::default,
            );
            on_done(claimed.map(|(Claimed { log, replay, notes }, warning)| {
                let mut claim = Claim {
                    next: log.position().next,
                    log: Arc::new(log),
                    checkpoint: replay.checkpoint.as_ref().map_or(Lsn(0), |(upto, _)| *upto),
                    records: replay.records,
                    notes: notes.iter().map(ToString::to_string).collect(),
                    warning,
                };
                let (verifier, lun) = (&this.verifier, this.lun().cloned());
                let started =
                    verifier.start(&claim.log, replay.checkpoint, ownership, lun, on_finding);
                if let Err(why) = started {
                    claim.notes.push(format!("the log is not read back: {why}"));
                }
                claim
            }));
        });
    }

    /// Writes the hand-over mark on a separate thread and passes the result to `on_done`.
    pub(super) fn write_hand_over_mark(
        &self,
        log: Arc<OwnedLog>,
        ownership: Ownership,
        end: End,
        successor: Successor,
        on_done: impl FnOnce(Input) + Send + 'static,
    ) {
        let lun = self.lun().cloned();
        let write = move || on_done(write_mark(&log, &ownership, lun.as_ref(), end, successor));
        self.thread.run(write);
    }
}

/// Returns the disk's cache, if the disk has told the kernel that it has none.
fn unflushed_cache(disk: &mut Disk) -> Option<DiskCache> {
    let names = disk.paths.iter().map(|path| &path.name).chain([&disk.name]);
    let mut blocks = block_devices(names).into_iter();
    let is_unflushed = blocks.any(|block| block.read("queue/write_cache") == "write through");
    is_unflushed.then(|| DiskCache::of(disk))?
}

/// A reader that opens the file for each read, so the file need not exist in advance. It
/// leaves out a mark that is meant for another node than the given one.
struct PathReader(PathBuf, NodeNumber);

impl QuorumLog for PathReader {
    fn root(&mut self) -> Result<Root, String> {
        let storage = FileStorage::open(&self.0).map_err(|error| error.to_string())?;
        let mut root = qlog::peek(&storage).map_err(|error| error.to_string())?;
        root.parked = root.parked.and_then(|_| {
            let mut watch = MarkWatch::default();
            let parked = watch.read(&storage);
            parked.filter(|_| is_mark_for(self.1, watch.successor().map(NodeNumber)))
        });
        Ok(root)
    }
}

/// A log's checkpoint, which is kept for repairs, and its record count.
#[derive(Default)]
struct ReplayCounter {
    checkpoint: Option<(Lsn, Vec<u8>)>,
    records: u64,
}

impl Replay for ReplayCounter {
    fn checkpoint(&mut self, upto: Lsn, state: &[u8]) {
        self.checkpoint = Some((upto, state.to_vec()));
    }

    fn record(&mut self, _entry: Entry<'_>) {
        self.records += 1;
    }
}

fn missing_log_error(path: &Path, cluster: &str) -> Failure {
    Failure::new(
        Exit::NoSuch,
        format!("--log: {} does not exist", path.display()),
        format!(
            "--log disk, for a log on the disk itself; or, in a place that all hosts share: qctl log \
             create {} --size 64MiB --cluster {}",
            quoted(path.display()),
            quoted(cluster)
        ),
    )
}

/// Builds the error for an unusable log that prevented this node from taking the disk, or made it
/// release the disk.
pub(super) fn unusable_log_error(
    location: &LogLocation,
    disk: &str,
    cluster: &str,
    error: &LogError,
) -> Failure {
    if let (LogLocation::Path(path), LogError::Storage(why)) = (location, error)
        && why.kind() == io::ErrorKind::NotFound
    {
        let missing = missing_log_error(path, cluster);
        return Failure::new(Exit::CannotOpen, missing.message, missing.next);
    }
    let location = match location {
        LogLocation::Disk => disk.to_owned(),
        LogLocation::Path(path) => path.display().to_string(),
    };
    let (exit, hint) = match error {
        LogError::Fenced(_) => (
            Exit::Lost,
            "qctl disk show   (shows who holds the disk)".to_owned(),
        ),
        LogError::Claim(ClaimError::Lost { .. }) => (
            Exit::Foreign,
            format!(
                "the disk has let two nodes hold it, as gateways with separate reservations do; \
                 stop the other nodes, and test it between two hosts: qctl disk check {} --with HOST",
                quoted(disk)
            ),
        ),
        LogError::Storage(_) | LogError::Claim(_) => (
            Exit::CannotOpen,
            format!(
                "qctl log show {}   (shows the readable parts)",
                quoted(&location)
            ),
        ),
        LogError::Foreign { found, .. } => (
            Exit::Foreign,
            format!("pass --cluster {} if you meant that cluster", quoted(found)),
        ),
        LogError::OtherTimes => (
            Exit::Foreign,
            format!(
                "use the --mode and the --profile or --takeover that `qctl log show {}` prints, or \
                 stop all contenders and change them with `qctl log retime`",
                quoted(&location)
            ),
        ),
        LogError::Open(error) if error.is_inconclusive() => {
            (Exit::Unknown, crate::log::READ_AGAIN_HINT.to_owned())
        }
        LogError::Open(error) => match error {
            OpenError::NotALog => (
                Exit::NoSuch,
                format!(
                    "qctl log create {} --cluster {}",
                    quoted(&location),
                    quoted(cluster)
                ),
            ),
            OpenError::NewerFormat { .. } => (Exit::Unsupported, "use a newer qctl".to_owned()),
            OpenError::Inactive(why) => (
                Exit::Foreign,
                crate::log::failure::inactive_hint(&location, *why),
            ),
            OpenError::Read { .. }
            | OpenError::NoSuperblock { .. }
            | OpenError::TwoOwners { .. }
            | OpenError::Region(_)
            | OpenError::Corrupt(_) => (
                Exit::Medium,
                format!("qctl log verify {}", quoted(&location)),
            ),
        },
    };
    Failure::new(exit, format!("the quorum log on {location}: {error}"), hint)
}
