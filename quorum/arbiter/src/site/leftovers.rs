//! Removes the command and the mount that an earlier `qctl arbitrate` has left on this host.
//!
//! The file system is treated as after a loss, because another node may have held the disk since.
//! This happens before this host registers, so a reserved disk refuses whatever is still written.
//!
//! A line that is typed twice is a next start too, so each step needs a lock:
//!
//! | step | lock | what it proves |
//! |---|---|---|
//! | kill the recorded cgroup | that record's | the `qctl` that started the command is gone |
//! | shut down and detach | the mount record's and the nexuses' | the command is gone, and no arbiter is running |
//!
//! The first step cannot have the locks of the nexuses, because the old command holds them.

use super::command_record::CommandRecord;
use super::mount::record::Record;
use super::mount::shut_down_and_detach;
use super::{Site, queueing, read_record};
use crate::arbiter::{LockError, lock_nexuses, now};
use crate::keeper::Family;
use crate::setup::{OPEN_TIMEOUT, within};
use quorum_host::mounts::{Table, open_root, other_namespaces};
use quorum_host::proc::pids;
use scsi::host::lock_file;
use scsi::host::lock_file::Sharing;
use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::time::Duration;

/// How long the old command and its keeper may take to exit.
const EXIT_TIMEOUT: Duration = Duration::from_secs(5);

/// Interval between two checks of whether they have exited.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// What a start has found of other arbitrations for its disk.
#[derive(Default)]
pub struct Leftovers {
    /// One note for each thing that was removed.
    pub removed: Vec<String>,
    /// A process that is still running, and whose mount was therefore left alone.
    pub running: Option<u32>,
}

/// Why an old mount is still there.
pub enum LeftoverError {
    /// A nexus is still locked.
    Lock(LockError),
    /// The kernel has not finished detaching this mount.
    Hangs(String),
    /// The record or the mount cannot be inspected.
    Unknown(io::Error),
}

impl From<io::Error> for LeftoverError {
    fn from(error: io::Error) -> Self {
        Self::Unknown(error)
    }
}

impl Leftovers {
    /// Removes what the records of this site's disk name, unless their processes are running.
    pub fn remove(&mut self, site: &Site) -> Result<(), LeftoverError> {
        for path in CommandRecord::files_of(site) {
            if let Some(file) = lock_file::try_take(&path, Sharing::Exclusive)?
                && read_record(&file).is_none_or(|record| self.end_command(site, &record))
            {
                fs::remove_file(path)?;
            }
        }
        for (path, record) in Record::all_of(site) {
            match lock_file::try_take(&path, Sharing::Exclusive)? {
                Some(file) => self.remove_recorded(site, &path, file)?,
                None => self.running = Some(record.pid),
            }
        }
        Ok(())
    }

    fn remove_recorded(
        &mut self,
        site: &Site,
        path: &Path,
        file: File,
    ) -> Result<(), LeftoverError> {
        // The record may have changed before it was locked.
        let Some(record) = read_record(&file).filter(Record::is_of_this_boot) else {
            return Ok(fs::remove_file(path)?);
        };
        let pid = record.pid;
        if record.is_mounted()? {
            let nexuses = [site.nexuses.as_slice(), &record.nexuses].concat();
            let locks = wait_for(|| lock_nexuses(&site.runtime_dir, &site.wwid, &nexuses))
                .map_err(LeftoverError::Lock)?;
            let what = format!("{} on {}", record.source.display(), record.at.display());
            let (site, path) = (site.clone(), path.to_owned());
            let detach = move || {
                // A thread that hangs keeps the locks.
                let _locks = (file, locks);
                if record.is_mounted()?
                    && let Some(mount) = Table::own()?.at(&record.at)
                {
                    // If the queue stays, the caller reports the timeout.
                    let _best_effort = queueing::disable(&site);
                    // The guards report a file system that outlives its mount.
                    shut_down_and_detach(open_root(mount), &record.at)?;
                    let _the_session_tries_again = queueing::restore(&site);
                }
                fs::remove_file(path)
            };
            within(2 * OPEN_TIMEOUT, detach)
                .ok_or_else(|| LeftoverError::Hangs(what.clone()))??;
            self.removed.push(format!(
                "detached {what}, which process {pid} had left mounted; its unsynced data may be \
                 lost"
            ));
        } else if !is_out_of_reach(&record)? {
            fs::remove_file(path)?;
        }
        Ok(())
    }

    /// Kills the recorded cgroup, and returns whether it is gone.
    fn end_command(&mut self, site: &Site, record: &CommandRecord) -> bool {
        let Some(cgroup) = record.cgroup() else {
            return true;
        };
        let family = Family::new(None, Some(cgroup));
        let was_running = family.kill() > 0;
        let has_ended = wait_for(|| family.destroy().then_some(()).ok_or(())).is_ok();
        if was_running {
            self.removed.push(format!(
                "killed the command that process {} had left running",
                record.pid
            ));
            // Its keeper may still be exiting. The caller reports a lock that stays taken.
            drop(wait_for(|| {
                lock_nexuses(&site.runtime_dir, &site.wwid, &site.nexuses)
            }));
        }
        has_ended
    }
}

/// Returns whether the recorded mount may be below another mount or in another namespace. Its
/// record is then kept for a start that can reach it.
fn is_out_of_reach(record: &Record) -> io::Result<bool> {
    let own = Table::own()?;
    let is_covered = own
        .iter()
        .any(|mount| record.matches(mount) && own.at(&record.at) != Some(mount));
    let others = other_namespaces(&pids()).into_iter().map(Table::of);
    let others = others.collect::<io::Result<Vec<Table>>>()?;
    Ok(is_covered
        || others
            .iter()
            .flat_map(Table::iter)
            .any(|it| record.matches(it)))
}

/// Repeats `attempt` until it succeeds, or until the old command should have exited.
fn wait_for<T, E>(attempt: impl Fn() -> Result<T, E>) -> Result<T, E> {
    let deadline = now() + EXIT_TIMEOUT;
    loop {
        match attempt() {
            Err(_) if now() < deadline => std::thread::sleep(POLL_INTERVAL),
            result => return result,
        }
    }
}
