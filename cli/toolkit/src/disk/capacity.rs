//! Uses READ CAPACITY to find the size of a disk that the kernel does not know (`iscsi://`).
//!
//! The disk refuses READ CAPACITY while another nexus holds an SPC-2 reservation. The size then
//! stays unknown, which is not an error.

use scsi::device::attentions::drain_command;
use scsi::device::{Data, Device};
use scsi::session::DiskSession;
use scsi::wire::capacity::{ALLOCATION_LENGTH_16, Capacity10, Capacity16};
use scsi::wire::cdb::Command;
use scsi::wire::status::Status;
use std::time::Duration;

/// Number of attempts. The first may find the disk busy.
const ATTEMPTS: usize = 2;

/// Fills in the disk's size, if it is unknown, from the first path that reports it.
pub(crate) fn fill_in_size(session: &mut DiskSession) {
    let timeout = session.timeout();
    let identity = &mut session.disk.identity;
    if identity.block_count.is_some() {
        return;
    }
    let devices = session.disk.paths.iter_mut();
    let size = devices
        .filter_map(|path| path.device.as_mut())
        .find_map(|device| query_size(device, timeout));
    if let Some((count, bytes)) = size {
        identity.block_count = Some(count);
        identity.block_bytes = Some(bytes);
    }
}

/// Returns the block count and the block size.
fn query_size(device: &mut Box<dyn Device>, timeout: Duration) -> Option<(u64, u32)> {
    let short = read_data(device, Command::ReadCapacity10, Capacity10::LENGTH, timeout)?;
    let short = Capacity10::parse(&short).ok()?;
    if let Some(blocks) = short.blocks {
        return Some((blocks, short.block_bytes));
    }
    let command = Command::ReadCapacity16 {
        allocation_length: ALLOCATION_LENGTH_16,
    };
    let long = read_data(device, command, ALLOCATION_LENGTH_16 as usize, timeout)?;
    let long = Capacity16::parse(&long).ok()?;
    Some((long.blocks, long.block_bytes))
}

fn read_data(
    device: &mut Box<dyn Device>,
    command: Command,
    buffer_len: usize,
    timeout: Duration,
) -> Option<Vec<u8>> {
    let cdb = command.cdb();
    (0..ATTEMPTS).find_map(|_| {
        let mut data = vec![0; buffer_len];
        let done = drain_command(|| device.execute(&cdb, Data::In(&mut data), timeout)).ok()?;
        data.truncate(done.transferred);
        (done.status == Status::GOOD).then_some(data)
    })
}
