//! Tests whether the log's block layer can use the disk.

use crate::disk::session::Session;
use qlog::Storage;
use quorum_arbiter::lun::{Lun, READ_BYTES_MAX, TRANSFER_BYTES_MAX};
use scsi::trial::{Answer, Point};
use std::io;

/// Returns a point if the log's block layer cannot use the disk. If `rewritten` names a block, the
/// area around it is written with its own content. The session cannot read blocks afterwards.
pub(super) fn log_point(session: &mut Session, rewritten: Option<u64>) -> Option<Point> {
    let timeout = session.timeout();
    let lun = Lun::on_disk(&mut session.disk, timeout);
    let why = lun
        .and_then(|lun| transfer_like_a_log(&lun, rewritten))
        .err()?;
    let answer = if why.kind() == io::ErrorKind::Unsupported || rewritten.is_some() {
        Answer::Failed
    } else {
        Answer::NotProven
    };
    let claim = "the disk can hold a quorum log";
    Some(Point::new("holds-log", claim, answer).because(why.to_string()))
}

/// Reads as much as a log does at once, and sends its longest write with the flush.
fn transfer_like_a_log(lun: &Lun, rewritten: Option<u64>) -> io::Result<()> {
    let reader = lun.reader();
    let size = reader.region_bytes();
    let read = |offset, most: usize| {
        let mut bytes = vec![0; usize::try_from(size).map_or(most, |size| size.min(most))];
        reader.read_at(offset, &mut bytes).map(|()| bytes)
    };
    match read(0, READ_BYTES_MAX) {
        // Another host's reservation is no fault of the disk.
        Err(why) if why.kind() != io::ErrorKind::PermissionDenied => return Err(why),
        Ok(_) | Err(_) => {}
    }
    let Some(lba) = rewritten else {
        return Ok(());
    };
    let last = size.saturating_sub(TRANSFER_BYTES_MAX as u64);
    let offset = lba.saturating_mul(reader.block_bytes().into()).min(last);
    let original = read(offset, TRANSFER_BYTES_MAX)?;
    lun.unfenced().write_all_durable(&[(offset, &original)])?;
    if read(offset, TRANSFER_BYTES_MAX)? != original {
        return Err(io::Error::other("the data read back does not match"));
    }
    Ok(())
}
