//! Starts an arbiter on all paths of a disk. This module is not part of the supported API.

pub(crate) use super::change_watch::ChangeWatch;
pub use super::lock::lock_nexuses;
pub(crate) use super::lock::{NexusLocks, has_lock_files};
pub use super::names::file_name as host_file_name;

use super::lost_write_file::LostWriteFile;
use super::path_watcher::PathWatcher;
use super::{Arbiter, ContendOptions, HostFacts, Ownership, QuorumLog, Settings, StartError};
use crate::host::now;
use crate::lun::Lun;
use quorum_protocol::arbitration::Mode;
use quorum_protocol::arbitration::internal::PathTraits;
use quorum_protocol::arbitration::internal::rehearsal::ChangeEvidence;
use quorum_protocol::tenancy::DiskAccessRight;
use scsi::disk::Disk;
use scsi::disk::internal::NewPaths;
use scsi::internal::fence::is_lio;
use scsi::internal::harmless::is_direct;
use scsi::reservation::Key;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// What the steps before an arbiter's start have found out or acquired.
#[derive(Debug)]
pub(crate) struct Preparation {
    /// Whether the host may still have writes from an earlier term.
    pub(crate) has_old_writes: bool,
    /// The keys with other times from which the arbiter may take the disk.
    pub(crate) former_keys: Vec<Key>,
    /// Whether an owner times a reservation change now and then.
    pub(crate) rehearses_changes: bool,
    /// The locks that were taken before the disk was opened.
    pub(crate) locks: Option<NexusLocks>,
}

/// Like [`Arbiter::start_on_disk`]. `log` reads the hand-over marker, which need not be on `lun`.
///
/// # Errors
/// See [`StartError`].
pub(crate) fn start_on_disk(
    disk: Disk,
    lun: Option<&Lun>,
    log: Option<Box<dyn QuorumLog>>,
    mut settings: Settings,
    contend: ContendOptions,
    preparation: Preparation,
) -> Result<Arbiter, StartError> {
    let config = &mut settings.config;
    config.paths = u16::try_from(disk.paths.len()).map_err(io::Error::other)?;
    let interval = config.times.defend_interval;
    let new_paths = NewPaths::watch(&disk).filter(|_| config.mode == Mode::Persistent);
    let traits = PathTraits {
        may_grow: new_paths.is_some(),
        confuses_sessions: is_lio(&disk.identity),
        may_hide_paths: (disk.paths.iter()).any(|path| !is_direct(path.way, &disk.identity)),
    };
    let path_count = config.paths;
    let (mut names, mut handles) = (Vec::new(), Vec::new());
    for path in disk.paths {
        settings.nexuses.extend(path.lock_names);
        names.push(path.name);
        handles.push(path.reservations);
    }
    if lun.is_some_and(|lun| !lun.paths().belong_to(&names)) {
        let why = "the log's unit was not made from this disk by `Lun::on_disk`";
        return Err(io::Error::new(io::ErrorKind::InvalidInput, why).into());
    }
    // Up to version 0.1.4, the service locked a disk without a WWID under its device name.
    let former_locks = NexusLocks::new(&settings.runtime_dir, &disk.name);
    if disk.identity.wwid.is_none() && disk.name != settings.wwid {
        former_locks.take(&settings.nexuses, now())?;
    }
    let host = HostFacts {
        traits,
        has_old_writes: preparation.has_old_writes,
        follows_old_version: former_locks.follow_old_version(),
        former_keys: preparation.former_keys,
        rehearses_changes: preparation.rehearses_changes,
        locks: preparation.locks,
    };
    let file = LostWriteFile::of(&settings);
    let check = || lun.map_or(Ok(()), |lun| file.check_drained(lun));
    let arbiter = Arbiter::launch(handles, log, settings, contend, host, check)?;
    if let Some(lun) = lun {
        lun.attach_companion(arbiter.companion());
        lun.paths().connect(Arc::clone(&arbiter.log_paths));
    }
    if new_paths.is_some() || lun.is_some_and(|lun| lun.paths().count() > 1) {
        arbiter.log_paths.remember_lost_writes_in(file);
        let watcher = PathWatcher {
            log_paths: Arc::clone(&arbiter.log_paths),
            lun: lun.cloned(),
            new_paths,
            waiting: Vec::new(),
            path_count,
            locks: Arc::clone(&arbiter.locks),
            thread_setup: arbiter.companion(),
        };
        watcher.start(interval)?;
    }
    Ok(arbiter)
}

/// Returns what the arbiter's node may currently do with the disk, as `Tenancy` needs it.
#[must_use]
pub fn access_right(arbiter: &Arbiter) -> DiskAccessRight {
    let ownership = arbiter.ownership();
    ownership.map_or(DiskAccessRight::NoTerm, |it| it.access_right())
}

/// Like [`access_right`], for one particular term.
#[must_use]
pub fn access_right_of(ownership: &Ownership) -> DiskAccessRight {
    ownership.access_right()
}

/// Ends a term as a lost one, because its reservation has turned out to exclude nobody.
pub fn forfeit(ownership: &Ownership) {
    ownership.update(|state, _| state.forfeit());
}

/// Stops an arbiter that outlasts pauses, without releasing the disk. Never blocks.
pub fn end_term(arbiter: &Arbiter) {
    arbiter.requests.end_term.store(true, Ordering::Release);
    arbiter.alarm.ring();
}

/// Returns what the arbiter knows about the time of a reservation change.
#[must_use]
pub fn change_evidence(arbiter: &Arbiter) -> ChangeEvidence {
    arbiter.changes.evidence()
}

/// Makes an owner that rehearses changes time one after its next clean round. Never blocks.
pub fn time_change(arbiter: &Arbiter) {
    arbiter.requests.time_change.store(true, Ordering::Release);
}

/// Lets a later [`Arbiter::release`] open the disk despite [`ContendOptions::keeps_disk_closed`].
pub fn allow_opening(arbiter: &Arbiter) {
    arbiter.requests.may_open.store(true, Ordering::Release);
}

/// Makes a later [`Arbiter::release`] or [`Arbiter::park`] keep all nodes but `node` out, until
/// that has taken the disk or has had time to. It has no effect under SCSI-2.
pub fn name_successor(arbiter: &Arbiter, node: u8) {
    arbiter.requests.successor.store(node, Ordering::Release);
}

/// Returns whether the arbiter has stopped with its reservation in place, because of
/// [`ContendOptions::keeps_disk_closed`]. Its last notice is then a release that is not confirmed.
#[must_use]
pub fn has_kept_disk_closed(arbiter: &Arbiter) -> bool {
    arbiter.has_kept_closed.load(Ordering::Acquire)
}

/// Returns whether this term could resume after a pause of the disk that began now. It cannot while
/// a REGISTER that was never answered could make a rival's term invisible.
#[must_use]
pub fn can_outlast_pause(ownership: &Ownership) -> bool {
    ownership.state().can_outlast_pause
}
