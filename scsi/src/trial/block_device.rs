//! Block I/O through the kernel's block device, for transports without SCSI passthrough (NVMe,
//! `IOC_PR_*`).
//!
//! On transports without SCSI passthrough, the kernel's I/O uses the same nexus as the reservation
//! commands. On NVMe, that nexus is the host.
//!
//! Invariants:
//! * Reads and writes bypass the page cache, so they always reach the disk.
//! * The caller's timeout is honoured: a separate thread waits for the kernel, and may be
//!   abandoned.

use super::io_outcome::IoOutcome;
use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::sync::mpsc;
use std::time::Duration;

/// A buffer alignment that satisfies direct I/O on every disk.
const ALIGNMENT: usize = 4096;

/// Reads `count` bytes at `offset`.
pub(super) fn read(
    node: &str,
    offset: u64,
    count: usize,
    timeout: Duration,
) -> Result<Vec<u8>, IoOutcome> {
    with_timeout(node, timeout, move |node| {
        let file = File::options()
            .read(true)
            .custom_flags(libc::O_DIRECT)
            .open(node)?;
        let (mut buffer, start) = alloc_aligned_buffer(count);
        let bytes = &mut buffer[start..start + count];
        file.read_exact_at(bytes, offset)?;
        Ok(bytes.to_vec())
    })
}

/// Writes `bytes` at `offset` and flushes them to the medium.
pub(super) fn write(node: &str, offset: u64, bytes: &[u8], timeout: Duration) -> IoOutcome {
    let bytes = bytes.to_vec();
    let written = with_timeout(node, timeout, move |node| {
        let file = File::options()
            .write(true)
            .custom_flags(libc::O_DIRECT)
            .open(node)?;
        let (mut buffer, start) = alloc_aligned_buffer(bytes.len());
        let buffer = &mut buffer[start..start + bytes.len()];
        buffer.copy_from_slice(&bytes);
        file.write_all_at(buffer, offset)?;
        file.sync_data()
    });
    written.err().unwrap_or(IoOutcome::Done)
}

/// Allocates a buffer for `count` aligned bytes, and returns it with the aligned start offset.
fn alloc_aligned_buffer(count: usize) -> (Vec<u8>, usize) {
    let buffer = vec![0; count + ALIGNMENT];
    let start = buffer.as_ptr().align_offset(ALIGNMENT);
    (buffer, start)
}

fn with_timeout<T: Send + 'static>(
    node: &str,
    timeout: Duration,
    act: impl FnOnce(&str) -> io::Result<T> + Send + 'static,
) -> Result<T, IoOutcome> {
    let (result_tx, result_rx) = mpsc::sync_channel(1);
    let path = node.to_owned();
    let started = std::thread::Builder::new()
        .name("blocks".to_owned())
        // After a timeout, the receiver is gone.
        .spawn(move || drop(result_tx.send(act(&path))));
    started.map_err(|error| IoOutcome::Failed(error.to_string()))?;
    match result_rx.recv_timeout(timeout) {
        Ok(Ok(done)) => Ok(done),
        // The kernel reports a reservation conflict as EBADE.
        Ok(Err(error)) if error.raw_os_error() == Some(libc::EBADE) => Err(IoOutcome::Refused),
        Ok(Err(error)) => Err(IoOutcome::Failed(format!("{node}: {error}"))),
        Err(_) => Err(IoOutcome::Failed(format!("{node}: timed out"))),
    }
}
