//! Makes sure that a frozen group's cached writes cannot reach its unfenced storage.

use super::flush::Flush;
use super::mounts::{Medium, Volume};
use super::record::Record;
use super::sockets;
use quorum_arbiter::host::now;
use quorum_core::Instant;
use quorum_core::fencing::FLUSH_TIME;
use quorum_core::ids::Position;
use quorum_host::btrfs;
use quorum_host::mounts::{Table, open_root};
use quorum_host::shutdown::shut_down;
use quorum_host::stack::Block;
use std::io;
use std::path::Path;
use std::time::Duration;

/// Silences the storage of an assignment that is frozen because its lease ended at `lease_end`.
/// Returns whether it is silent. May block, and must be repeated until it returns `true` or the
/// lease is renewed.
#[must_use]
pub fn silence(run_dir: &Path, group: &str, assignment: Position, lease_end: Instant) -> bool {
    match Record::read(run_dir, group) {
        Ok(Some(record)) if record.assignment() == assignment => {
            try_silence(run_dir, record, lease_end).unwrap_or(false)
        }
        Ok(_) => true,
        Err(_) => false,
    }
}

fn try_silence(run_dir: &Path, mut record: Record, lease_end: Instant) -> io::Result<bool> {
    if let Some(mut gate) = record.refresh(run_dir)? {
        gate.ensure_deadline(lease_end)?;
    }
    let table = Table::own()?;
    let is_mounted = |volume: &Volume| table.iter().any(|one| volume.is_mounted_as(one));
    Ok(silence_disks(run_dir, &record, lease_end + FLUSH_TIME)?
        && !record.ungated_remote_volumes().any(is_mounted)
        && sockets::sending_to(&record, |server| !record.is_gated(server))?.is_empty())
}

/// Flushes the group's disks until `deadline`, and shuts down its own file systems after it.
fn silence_disks(run_dir: &Path, record: &Record, deadline: Instant) -> io::Result<bool> {
    let mut disks = record.volumes.clone();
    disks.retain(|one| !one.is_remote());
    if disks.is_empty() {
        return Ok(true);
    }
    if now() < deadline {
        let _in_background = Flush::of_volumes(disks)?;
        std::thread::sleep(deadline.saturating_since(now()));
        // The caller comes back only if the lease has not been renewed meanwhile.
        return Ok(false);
    }
    let (mut still_writable, table) = (Vec::new(), Table::own()?);
    for disk in &disks {
        if disk.medium == Medium::GroupDisk {
            record.mark_writes_lost(run_dir)?;
        }
        if disk.medium != Medium::GroupDisk || !try_shut_down(disk, &table) {
            still_writable.push(disk.clone());
        }
    }
    // Other users keep a disk of the host busy, so only the flush counts there.
    let mut exclusive = disks.iter().filter(|one| one.medium != Medium::HostDisk);
    Ok(
        Flush::of_volumes(still_writable)?.ends_within(Duration::MAX)?
            && !exclusive.any(|one| has_commands_in_flight(one, &table)),
    )
}

/// Returns whether the file system is now shut down.
fn try_shut_down(volume: &Volume, table: &Table) -> bool {
    let Some(mount) = volume.visible_mount(table) else {
        return false;
    };
    match open_root(mount) {
        Ok(root) => shut_down(&root).is_ok(),
        // XFS refuses to open anything after a shutdown.
        Err(why) => why.raw_os_error() == Some(libc::EIO),
    }
}

fn has_commands_in_flight(volume: &Volume, table: &Table) -> bool {
    // The number of a btrfs belongs to no block device.
    let mount = table.iter().find(|one| volume.is_mounted_as(one));
    let members = mount.and_then(|mount| btrfs::mounted_with(&mount.source));
    let devices = members.unwrap_or_else(|| vec![Block::numbered(volume.number)]);
    let is_busy = |counts: String| counts.split_whitespace().any(|count| count != "0");
    devices.iter().any(|one| is_busy(one.read("inflight")))
}
