//! Recognises an election's log, and creates one on a blank disk.
//!
//! Only the holder of the disk creates the log, so nodes cannot race. It writes only zeros before
//! the superblock, so an interrupted attempt leaves the disk blank.

use super::{Error, ErrorKind};
use crate::arbiter::Ownership;
use crate::block::content::{self, WINDOW_BYTES};
use crate::log::{self, ExpectedCluster, LogError};
use crate::lun::Lun;
use qlog::{Cluster, Epoch, Format, OpenError, Storage};
use quorum_protocol::arbitration::Mode;
use quorum_protocol::times::describe_label;
use std::io;

/// The default size of a new log.
pub(super) const LOG_BYTES: u64 = 32 << 20;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Contents {
    Blank,
    /// The expected log, with its last epoch.
    OwnLog(Epoch),
}

/// Reads the disk, and refuses anything but zeros and the expected log.
pub(super) fn inspect(
    lun: &Lun,
    expected: ExpectedCluster<'_>,
    log_bytes: u64,
) -> Result<Contents, Error> {
    let reader = lun.reader();
    if let Some(epoch) = last_epoch(&reader, expected)? {
        return Ok(Contents::OwnLog(epoch));
    }
    format_for(&reader, log_bytes)?;
    let Some(what) = find_data(&reader, log_bytes).map_err(Error::unavailable)? else {
        return Ok(Contents::Blank);
    };
    // Another node may have created the log meanwhile.
    if let Some(epoch) = last_epoch(&reader, expected)? {
        return Ok(Contents::OwnLog(epoch));
    }
    Err(occupied_by(what))
}

pub(super) fn create(
    lun: &Lun,
    ownership: &Ownership,
    label: Cluster,
    log_bytes: u64,
) -> Result<(), Error> {
    let format = format_for(&lun.reader(), log_bytes)?;
    let part = lun.part(0..format.region_bytes);
    let storage = part
        .map_err(Error::unavailable)?
        .owned_by(ownership.clone());
    log::create(&storage, format, label).map_err(Error::unavailable)
}

fn last_epoch(disk: &impl Storage, expected: ExpectedCluster<'_>) -> Result<Option<Epoch>, Error> {
    match qlog::peek(disk) {
        Ok(root) => check_label(&root.cluster, expected).map(|()| Some(root.epoch)),
        Err(OpenError::NotALog) => Ok(None),
        Err(error) => Err(Error::from_read(error)),
    }
}

pub(super) fn check_label(found: &Cluster, expected: ExpectedCluster<'_>) -> Result<(), Error> {
    if found.name != expected.name {
        return Err(occupied_by(&format!("a log named {:?}", found.name)));
    }
    match (expected.check(found), expected.times) {
        (Err(LogError::OtherTimes), Some(own)) => Err(Error::other_times(format!(
            "the log has {}, but this node has {}",
            describe_label(&found.times, Mode::Persistent),
            describe_label(&own.to_bytes(), Mode::Persistent)
        ))),
        (checked, _) => checked.map_err(Error::from_log),
    }
}

fn occupied_by(what: &str) -> Error {
    Error::new(ErrorKind::InUse, format!("the disk contains {what}"))
        .advise("check the names of the disk and the election, or use a blank disk")
}

fn format_for(disk: &impl Storage, log_bytes: u64) -> Result<Format, Error> {
    Format::for_region(disk.region_bytes().min(log_bytes), disk.block_bytes())
        .map_err(|error| Error::new(ErrorKind::Unsupported, error).advise("use a larger disk"))
}

/// Describes any data in the range of a new log, or at the end of the disk.
fn find_data(disk: &impl Storage, log_bytes: u64) -> io::Result<Option<&'static str>> {
    let size = disk.region_bytes();
    let window = WINDOW_BYTES.next_multiple_of(disk.block_bytes() as usize);
    let window = usize::try_from(size).map_or(window, |size| size.min(window));
    let (zeros, mut bytes) = (vec![0; window], vec![0; window]);
    for offset in (0..size.min(log_bytes)).step_by(window).chain([size]) {
        disk.read_at(offset.min(size - window as u64), &mut bytes)?;
        if bytes != zeros {
            let known = content::recognise(&bytes).first().copied();
            return Ok(known.filter(|_| offset == 0).or(Some("data")));
        }
    }
    Ok(None)
}
