//! Starts an arbiter on all paths of a disk.

use super::lost_write_file::LostWriteFile;
use super::path_watcher::PathWatcher;
use super::{Arbiter, ContendOptions, HostFacts, QuorumLog, Settings, StartError};
use crate::arbiter::NexusLocks;
use crate::lun::{Lun, LunPaths};
use quorum_protocol::arbitration::{Mode, PathTraits};
use scsi::disk::{Disk, NewPaths};
use scsi::procedures::fence::is_lio;
use scsi::procedures::harmless::is_direct;
use scsi::reservation::Key;
use std::io;
use std::sync::Arc;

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
    mut disk: Disk,
    lun: Option<&Lun>,
    log: Option<Box<dyn QuorumLog>>,
    mut settings: Settings,
    contend: ContendOptions,
    preparation: Preparation,
) -> Result<Arbiter, StartError> {
    let config = &mut settings.config;
    config.paths = u16::try_from(disk.paths.len()).map_err(io::Error::other)?;
    let (interval, command_bound) = (config.times.defend_interval, config.times.command_bound);
    let new_paths = NewPaths::watch(&disk).filter(|_| config.mode == Mode::Persistent);
    let traits = PathTraits {
        may_grow: new_paths.is_some(),
        confuses_sessions: is_lio(&disk.identity),
        may_hide_paths: (disk.paths.iter()).any(|path| !is_direct(path.way, &disk.identity)),
    };
    let path_count = config.paths;
    let is_watched = new_paths.is_some() || path_count > 1;
    let paths = match lun {
        Some(lun) => Some(Arc::clone(lun.paths())),
        // The paths are probed without a log too, because multipath soon sends a file system's
        // writes down one that has returned, and those fail until it is registered.
        None if is_watched => LunPaths::take_from(&mut disk, command_bound).map(Arc::new),
        None => None,
    };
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
    let host = HostFacts {
        traits,
        has_old_writes: preparation.has_old_writes,
        former_keys: preparation.former_keys,
        rehearses_changes: preparation.rehearses_changes,
        locks: preparation.locks,
    };
    let file = LostWriteFile::of(&settings);
    let check = || lun.map_or(Ok(()), |lun| file.check_drained(lun));
    let arbiter = Arbiter::launch(handles, log, settings, contend, host, check)?;
    if let Some(paths) = &paths {
        paths.attach_companion(&arbiter.companion());
        paths.connect(Arc::clone(&arbiter.log_paths));
    }
    if is_watched {
        arbiter.log_paths.remember_lost_writes_in(file);
        let watcher = PathWatcher {
            log_paths: Arc::clone(&arbiter.log_paths),
            paths,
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
