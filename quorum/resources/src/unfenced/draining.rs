//! Gets rid of the cached writes of a group that has ended, and then removes its gate.
//!
//! While the gate is open, the group cannot be running elsewhere, so its writes are flushed. Once
//! the gate has closed they are discarded. `umount2(MNT_FORCE)` fails all pending requests of an
//! NFS mount and drops their pages, even if the mount is busy and therefore stays in place.

use super::POLL_INTERVAL;
use super::flush::Flush;
use super::gate::Gate;
use super::mounts::Volume;
use super::record::Record;
use super::sockets::{Connection, sending_to};
use crate::monitor::outside;
use nix::mount::{MntFlags, umount2};
use quorum_arbiter::host::now;
use quorum_arbiter::process::threads;
use quorum_core::ids::Position;
use quorum_host::mounts::Table;
use rustix::fs::{Mode, OFlags, open};
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};
use std::thread::{self, sleep};
use std::time::Duration;
use std::{fs, io};

/// How long the first flush behind a closed gate may take before its requests are cancelled.
const FIRST_FLUSH_TIMEOUT: Duration = Duration::from_millis(250);

/// What a drain needs to know from its caller. Both questions are repeated until the reply is yes.
pub trait DrainControl {
    /// Returns whether nothing is left of the group's resources.
    fn has_exited(&self) -> bool;
    /// Returns whether every other group that uses the mounts of `record` has been stopped.
    fn may_discard(&self, record: &Record) -> bool;
}

/// Returns whether no write of this assignment is left on the host.
#[must_use]
pub fn is_drained(run_dir: &Path, group: &str, assignment: Position) -> bool {
    let record = Record::read(run_dir, group);
    record.is_ok_and(|record| record.is_none_or(|one| one.assignment() != assignment))
}

/// Drains the storage of a group whose code will not run again. Blocks for as long as that takes.
///
/// # Errors
/// Fails if the kernel refuses a step. The gate then stays, and the call can be repeated.
pub fn drain_storage(run_dir: &Path, group: &str, control: &impl DrainControl) -> io::Result<()> {
    let Some(mut record) = Record::read(run_dir, group)? else {
        return Ok(());
    };
    record.find_volumes()?;
    let gate = Gate::find(run_dir, group)?;
    if !flush_while_open(&record, gate.as_ref(), control)? {
        while !control.may_discard(&record) {
            sleep(POLL_INTERVAL);
        }
        discard_pages(&record, control)?;
        discard_send_queues(&record)?;
    }
    record.remove(run_dir)
}

/// Returns `true` once all writes have been delivered, or `false` if the gate closes first.
fn flush_while_open(
    record: &Record,
    gate: Option<&Gate>,
    control: &impl DrainControl,
) -> io::Result<bool> {
    let wait_until = |is_done: &dyn Fn() -> io::Result<bool>| -> io::Result<bool> {
        while !gate.map_or(Ok(false), Gate::is_closed)? {
            if is_done()? {
                return Ok(true);
            }
            sleep(POLL_INTERVAL);
        }
        Ok(false)
    };
    if !wait_until(&|| Ok(control.has_exited()))? {
        return Ok(false);
    }
    let flush = Flush::of_volumes(record.volumes.clone())?;
    let is_sent = || {
        Ok(!sending_to(record, |_| true)?
            .iter()
            .any(Connection::is_orphan))
    };
    Ok(wait_until(&|| flush.ends_within(POLL_INTERVAL))? && wait_until(&is_sent)?)
}

fn discard_pages(record: &Record, control: &impl DrainControl) -> io::Result<()> {
    // A killed process waits for the server when it closes its files.
    loop {
        let has_exited = control.has_exited();
        if cancel_requests(record)? && has_exited {
            break;
        }
        sleep(POLL_INTERVAL);
    }
    // Only a flush that ends without a cancellation shows that no dirty page is left.
    let mut timeout = FIRST_FLUSH_TIMEOUT;
    loop {
        let flush = Flush::behind_gate(record)?;
        if flush.ends_within(timeout)? {
            // The flush has skipped any mount that was detached meanwhile.
            let detached = || io::Error::other("a detached mount is still in use");
            return cancel_requests(record)?.then_some(()).ok_or_else(detached);
        }
        while !flush.ends_within(POLL_INTERVAL)? {
            cancel_requests(record)?;
        }
        timeout = timeout.saturating_mul(2);
    }
}

/// Fails the pending requests of the gated mounts. Returns `false` if one is out of reach, because
/// it has been unmounted but still exists in the kernel.
fn cancel_requests(record: &Record) -> io::Result<bool> {
    let table = Table::own()?;
    let mut has_reached_all = true;
    for volume in record.gated_volumes() {
        let Some(mount) = volume.visible_mount(&table) else {
            has_reached_all &= !exists_in_kernel(volume);
            continue;
        };
        // This descriptor keeps the mount busy. Opening it sends no request to the server.
        let root = open(&mount.at, OFlags::PATH | OFlags::CLOEXEC, Mode::empty())?;
        let path = format!("/proc/self/fd/{}", root.as_raw_fd());
        has_reached_all &= umount2(path.as_str(), MntFlags::MNT_FORCE) == Err(nix::Error::EBUSY);
    }
    Ok(has_reached_all)
}

fn exists_in_kernel(volume: &Volume) -> bool {
    let number = format!(
        "{}:{}",
        libc::major(volume.number),
        libc::minor(volume.number)
    );
    match fs::read_to_string("/proc/fs/nfsfs/volumes") {
        Ok(volumes) => volumes.split_whitespace().any(|word| word == number),
        // The file is missing if the NFS client is not loaded.
        Err(error) => error.kind() != io::ErrorKind::NotFound,
    }
}

/// Destroys the connections of the NFS client, which then reconnects, and those of dead processes.
fn discard_send_queues(record: &Record) -> io::Result<()> {
    loop {
        let mut stale = sending_to(record, |_| true)?;
        stale.retain(|connection| {
            let mut servers = record.gated_volumes().filter_map(Volume::server);
            connection.is_orphan() || servers.any(|server| connection.leads_to(server))
        });
        if stale.is_empty() {
            return Ok(());
        }
        stale.iter().try_for_each(Connection::destroy)?;
        sleep(POLL_INTERVAL);
    }
}

/// Controls the drains of a node on which every group is ending. Contains the monitor's socket.
struct WholeNode(PathBuf);

impl DrainControl for WholeNode {
    fn has_exited(&self) -> bool {
        outside::is_node_empty(&self.0)
    }

    fn may_discard(&self, _: &Record) -> bool {
        true
    }
}

/// Drains the storage of all groups while they are ending, because no service will do so later.
/// `socket` is the monitor's. Returns whether that succeeded within `timeout`.
#[must_use]
pub fn drain_all(socket: &Path, timeout: Duration) -> bool {
    let run_dir = socket.parent().unwrap_or(socket);
    let records = Record::list(run_dir).unwrap_or_default().into_iter();
    let drains = records.filter_map(|record| {
        let (run_dir, control) = (run_dir.to_owned(), WholeNode(socket.to_owned()));
        threads::spawn("drain", move || {
            drain_storage(&run_dir, &record.group, &control)
        })
        .ok()
    });
    let (drains, until): (Vec<_>, _) = (drains.collect(), now() + timeout);
    while now() < until && !drains.iter().all(thread::JoinHandle::is_finished) {
        sleep(POLL_INTERVAL);
    }
    Record::list(run_dir).is_ok_and(|left| left.is_empty())
}
