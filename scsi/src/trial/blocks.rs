//! Reads and writes blocks over the nexus under test.

use super::block_device;
use super::io_outcome::IoOutcome;
use crate::device::{Completion, Data};
use crate::procedures::busy;
use crate::procedures::transient::Transient;
use crate::session::{DiskSession, PathAttention};
use crate::wire::cdb::{Access, BlockRange, Command};
use crate::wire::status::Status;
use std::ops::Range;

/// Maximum size of one read, small enough for every adapter.
const TRANSFER_BYTES_MAX: usize = 64 * 1024;

/// Reads any number of blocks through the first path.
pub fn read_range(
    session: &mut DiskSession,
    range: Range<u64>,
    attentions: &mut Vec<PathAttention>,
) -> Result<Vec<u8>, IoOutcome> {
    let at_once = u64::try_from(TRANSFER_BYTES_MAX / block_bytes(session)?).unwrap_or(1);
    let mut bytes = Vec::new();
    let mut lba = range.start;
    while lba < range.end {
        let blocks = u32::try_from((range.end - lba).min(at_once)).unwrap_or(1);
        bytes.append(&mut read(session, 0, lba, blocks, attentions)?);
        lba += u64::from(blocks);
    }
    Ok(bytes)
}

/// Reads whole blocks.
pub(super) fn read(
    session: &mut DiskSession,
    path: usize,
    lba: u64,
    blocks: u32,
    attentions: &mut Vec<PathAttention>,
) -> Result<Vec<u8>, IoOutcome> {
    let _only_drains = session.drain_attentions(path, attentions);
    let block_bytes = block_bytes(session)?;
    let wanted = usize::try_from(blocks)
        .ok()
        .and_then(|blocks| blocks.checked_mul(block_bytes))
        .filter(|bytes| *bytes <= TRANSFER_BYTES_MAX)
        .ok_or_else(|| {
            IoOutcome::Failed("the read exceeds the maximum transfer size".to_owned())
        })?;
    if let Some(node) = fallback_block_device(session, path) {
        let timeout = session.timeout();
        return block_device::read(&node, offset(lba, block_bytes), wanted, timeout);
    }
    let mut buffer = vec![0; wanted];
    let command = Command::Read {
        range: BlockRange::new(lba, blocks),
        access: Access::default(),
    };
    let outcome = execute(session, path, &command, Data::In(&mut buffer), wanted);
    match outcome {
        IoOutcome::Done => Ok(buffer),
        IoOutcome::Refused | IoOutcome::Failed(_) => Err(outcome),
    }
}

/// Writes whole blocks. They may be in the disk's cache until [`flush`].
pub(super) fn write(
    session: &mut DiskSession,
    path: usize,
    lba: u64,
    bytes: &[u8],
    attentions: &mut Vec<PathAttention>,
) -> IoOutcome {
    let _only_drains = session.drain_attentions(path, attentions);
    let block_bytes = match block_bytes(session) {
        Ok(block_bytes) => block_bytes,
        Err(outcome) => return outcome,
    };
    if let Some(node) = fallback_block_device(session, path) {
        let timeout = session.timeout();
        return block_device::write(&node, offset(lba, block_bytes), bytes, timeout);
    }
    let Ok(blocks) = u32::try_from(bytes.len() / block_bytes) else {
        return IoOutcome::Failed("the write exceeds the maximum transfer size".to_owned());
    };
    let range = BlockRange::new(lba, blocks);
    let access = Access::default();
    let command = Command::Write { range, access };
    execute(session, path, &command, Data::Out(bytes), bytes.len())
}

/// Flushes the disk's write cache.
pub(super) fn flush(session: &mut DiskSession, path: usize) -> IoOutcome {
    if fallback_block_device(session, path).is_some() {
        // The kernel already flushed after the write.
        return IoOutcome::Done;
    }
    // Flush the whole disk, as the log does, because some targets reject a partial range.
    let command = Command::SynchronizeCache {
        range: BlockRange::new(0, 0),
        immediate: false,
    };
    execute(session, path, &command, Data::None, 0)
}

/// Returns the block device to use if the path does not support SCSI passthrough.
fn fallback_block_device(session: &DiskSession, path: usize) -> Option<String> {
    (!session.speaks_scsi()).then(|| session.disk.paths[path].name.clone())
}

fn offset(lba: u64, block_bytes: usize) -> u64 {
    // Never saturates: the block exists on the disk, and no disk has 2^64 bytes.
    lba.saturating_mul(u64::try_from(block_bytes).unwrap_or(u64::MAX))
}

/// Returns the size of a block.
pub fn block_bytes(session: &DiskSession) -> Result<usize, IoOutcome> {
    let reported = session.disk.identity.block_bytes;
    reported
        .and_then(|bytes| usize::try_from(bytes).ok())
        .filter(|bytes| *bytes > 0 && *bytes <= TRANSFER_BYTES_MAX)
        .ok_or_else(|| IoOutcome::Failed("the block size is unknown".to_owned()))
}

fn execute(
    session: &mut DiskSession,
    path: usize,
    command: &Command,
    mut data: Data<'_>,
    wanted: usize,
) -> IoOutcome {
    let timeout = session.timeout();
    let Some(device) = &mut session.disk.paths[path].device else {
        return IoOutcome::Failed("this transport does not support block I/O".to_owned());
    };
    let is_read = matches!(data, Data::In(_));
    let send = |left| device.execute(&command.cdb(), data.reborrow(), left);
    let was_busy = |result: &Result<Completion, _>| {
        (result.as_ref()).is_ok_and(|done| Transient::of_completion(done, is_read).is_some())
    };
    match busy::repeat(timeout, send, was_busy, || true) {
        Ok(done) if done.status == Status::RESERVATION_CONFLICT => IoOutcome::Refused,
        Ok(done) if done.status == Status::GOOD && done.transferred == wanted => IoOutcome::Done,
        Ok(done) => {
            let sense = done
                .sense
                .map_or_else(String::new, |sense| format!(", {sense}"));
            IoOutcome::Failed(format!(
                "{} returned {}{sense}, {} of {wanted} bytes",
                command.name(),
                done.status,
                done.transferred
            ))
        }
        Err(error) => IoOutcome::Failed(error.to_string()),
    }
}
