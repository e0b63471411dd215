//! Ensures that this host has no pending writes when it starts to contend for the disk.
//!
//! A node that lost the disk may still have dirty pages from when it was the owner. The disk
//! rejects those writes while the node is not registered. Once the node registers to contend again,
//! the pages could overwrite another owner's data. This module therefore syncs every block device
//! node of the disk first. Each page then either reaches the disk, or the disk rejects it and the
//! kernel drops it.
//!
//! Writes after the sync are not a concern, because an earlier check has verified that nothing uses
//! the disk.

use super::{DeviceStack, OPEN_TIMEOUT, SetupError, within};
use crate::host::now;
use scsi::disk::Disk;
use scsi::linux::{Roots, block_nodes};
use std::fs::OpenOptions;
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::time::Duration;

/// Interval between two looks at the writes in flight.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Synchronises the disk's block device nodes. Returns notes for the user.
///
/// # Errors
/// Fails if a sync does not return in time, which means that writes are still in flight.
pub(super) fn sync_block_devices(disk: &Disk) -> Result<Vec<String>, SetupError> {
    let mut nodes = Vec::new();
    for path in &disk.paths {
        nodes.extend(block_nodes(&path.name, &Roots::default()));
    }
    nodes.sort();
    nodes.dedup();
    let mut remarks = Vec::new();
    for node in nodes {
        let name = node.clone();
        match within(OPEN_TIMEOUT, move || sync_device_node(&name)) {
            Some(synced) => remarks.extend(describe_sync(&node, synced)),
            None => return Err(SetupError::FlushHangs(node)),
        }
    }
    Ok(remarks)
}

/// Returns a note if a sync has failed, unless by a reservation conflict. A sync ends with a flush
/// of the disk's cache, which a reserved disk refuses to every standby, with or without writes.
fn describe_sync(node: &str, synced: io::Result<()>) -> Option<String> {
    let error = synced.err()?;
    (error.raw_os_error() != Some(libc::EBADE))
        .then(|| format!("failed to flush pending writes to {node}: {error}"))
}

/// Waits for the writes that are in no page cache, which a sync does not cover.
///
/// # Errors
/// Fails if they do not complete in time.
pub(super) fn await_direct_writes(stack: &DeviceStack) -> Result<(), SetupError> {
    let deadline = now() + OPEN_TIMEOUT;
    while let Some(node) = stack.with_writes_in_flight() {
        if now() >= deadline {
            return Err(SetupError::FlushHangs(node.display().to_string()));
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}

fn sync_device_node(node: &str) -> io::Result<()> {
    let mut options = OpenOptions::new();
    options.read(true).custom_flags(libc::O_NONBLOCK);
    options.open(node)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::{describe_sync, io};

    #[test]
    fn a_reservation_conflict_is_expected_but_a_lost_page_is_reported() {
        let note = |errno| describe_sync("/dev/sdb", Err(io::Error::from_raw_os_error(errno)));
        assert_eq!(note(libc::EBADE), None);
        assert!(note(libc::EIO).is_some_and(|text| text.contains("/dev/sdb")));
    }
}
