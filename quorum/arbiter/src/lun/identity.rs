//! Identifies the unit again before a write that follows a silence.
//!
//! LIO reports no unit attention on a LUN that was unmapped and mapped to another unit. If both
//! happen between two commands, only the next round shows it, and a slow profile has seconds
//! between its rounds. SCSI cannot tie a write to a WWID, so a quicker swap stays unnoticed.

use super::failure::{Cause, Failure};
use super::path::LunPath;
use scsi::device::Data;
use scsi::disk::doubt_identity;
use scsi::wire::cdb::Command;
use scsi::wire::vpd::{DEVICE_IDENTIFICATION, DeviceIdentification};
use std::time::Duration;

/// The longest time without a write or a round after which the unit is still trusted. The rounds of
/// the default profile are more frequent, so it needs no query.
pub(super) const SILENCE_MAX: Duration = Duration::from_millis(400);

const PAGE_BYTES: u16 = 1020;

/// Puts the disk's paths in doubt unless `path` reports `wwid`. Doubting them at once would make
/// each path's next command share its timeout with a query, for which a slow disk has no time.
pub(super) fn recognise(path: &LunPath, wwid: &str, timeout: Duration) -> Result<(), Failure> {
    let command = Command::Inquiry {
        vpd: Some(DEVICE_IDENTIFICATION),
        allocation_length: PAGE_BYTES,
    };
    let mut page = vec![0; PAGE_BYTES.into()];
    match path.send(command.name(), &command.cdb(), Data::In(&mut page), timeout) {
        Ok(length) => page.truncate(length),
        Err(failure) if matches!(failure.cause, Cause::InvalidField | Cause::Other) => page.clear(),
        Err(failure) => return Err(failure),
    }
    let found = DeviceIdentification::parse(&page).unwrap_or_default();
    if found.names().iter().all(|name| name != wwid) {
        doubt_identity(wwid);
    }
    Ok(())
}
