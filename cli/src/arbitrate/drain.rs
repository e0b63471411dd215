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

use crate::common::exit::{Exit, Failure};
use scsi::disk::Disk;
use scsi::linux::{Roots, block_nodes};
use std::fs::OpenOptions;
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::sync::mpsc::channel;
use std::time::Duration;

/// Synchronises the disk's block device nodes, each within `timeout`. Returns notes for the user.
///
/// # Errors
/// Fails if a sync does not return in time, which means that writes are still in flight.
pub(super) fn sync_block_devices(disk: &Disk, timeout: Duration) -> Result<Vec<String>, Failure> {
    let mut nodes = Vec::new();
    for path in &disk.paths {
        nodes.extend(block_nodes(&path.name, &Roots::default()));
    }
    nodes.sort();
    nodes.dedup();
    let mut remarks = Vec::new();
    for node in nodes {
        match sync_with_timeout(&node, timeout)? {
            Ok(()) => {}
            Err(error) => {
                remarks.push(format!("failed to flush pending writes to {node}: {error}"));
            }
        }
    }
    Ok(remarks)
}

/// Syncs the device node `node` on a separate thread. Abandons the thread if it hangs in the
/// kernel.
fn sync_with_timeout(node: &str, timeout: Duration) -> Result<io::Result<()>, Failure> {
    let (done_tx, done) = channel();
    let name = node.to_owned();
    std::thread::spawn(move || {
        let _receiver_gone = done_tx.send(sync_device_node(&name));
    });
    done.recv_timeout(timeout).map_err(|_| {
        Failure::new(
            Exit::TimedOut,
            format!("not started: timed out flushing this host's pending writes to {node}"),
            "check the kernel log; repair or remove the path, then try again",
        )
    })
}

fn sync_device_node(node: &str) -> io::Result<()> {
    let mut options = OpenOptions::new();
    options.read(true).custom_flags(libc::O_NONBLOCK);
    options.open(node)?.sync_all()
}
