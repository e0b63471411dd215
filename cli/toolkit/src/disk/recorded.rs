//! Reads a disk's owner and timings from the superblocks of a raw quorum log.
//!
//! This module reads a few blocks over the same transport as the other disk queries, and writes
//! nothing. It does not detect a log in a partition or a file system. To inspect one, pass its
//! location to `qctl log show`.

use super::session::Session;
use super::superblock::{Number, Owner, cluster_suffix, describe_owner};
use super::times;
use crate::common::output::DETAIL_STYLE;
use qlog::storage::FileStorage;
use qlog::{Aligned, OpenError, Root, Storage};
use quorum_arbiter::lun::Lun;
use schemars::JsonSchema;
use serde::Serialize;
use std::io::{self, Write};
use std::path::Path;

/// A log's identity, owner and timings.
#[derive(Serialize, JsonSchema)]
pub(super) struct LogSummary<'a> {
    id: String,
    cluster: &'a str,
    /// The current epoch, or 0 if the log has never been claimed.
    epoch: Number,
    owner: Option<Owner>,
    /// Whether the owner has marked the disk for a hand-over. If so, the next node takes the disk
    /// without waiting.
    parked: bool,
    /// The timings in force; null if the log records none.
    times: Option<times::Timings>,
}

/// The result of probing for a log on the raw disk.
#[derive(Debug)]
pub(super) enum LogProbe {
    /// The disk has no log.
    NoLog,
    /// The disk has a log with this root.
    Log(Box<Root>),
    /// The probe failed or the log could not be opened, for the given reason.
    Unknown(String),
}

impl LogProbe {
    /// Looks for a quorum log through any path. The session cannot read blocks afterwards.
    pub(super) fn read(session: &mut Session) -> Self {
        let timeout = session.timeout();
        let found = if session.speaks_scsi() {
            Lun::on_disk(&mut session.disk, timeout).map(|lun| Self::of(&lun.reader()))
        } else {
            // The kernel reads even those disks on which no owner could write a log safely.
            FileStorage::open(Path::new(&session.disk.name)).map(|storage| Self::of(&storage))
        };
        found.unwrap_or_else(|error| Self::Unknown(error.to_string()))
    }

    fn of(storage: &impl Storage) -> Self {
        // Try a read first, because on an unreadable disk `peek` would report every superblock as
        // damaged.
        let mut first = Aligned::zeroed(storage.block_bytes() as usize);
        if let Err(error) = storage.read_at(0, &mut first) {
            return Self::Unknown(error.to_string());
        }
        match qlog::peek(storage) {
            Ok(root) => Self::Log(Box::new(root)),
            Err(OpenError::NotALog) => Self::NoLog,
            Err(error) => Self::Unknown(error.to_string()),
        }
    }

    /// Returns the log's details, if a log was found.
    pub(super) fn summary(&self) -> Option<LogSummary<'_>> {
        let Self::Log(root) = self else {
            return None;
        };
        Some(LogSummary {
            id: root.id.to_string(),
            cluster: &root.cluster.name,
            epoch: root.epoch.into(),
            owner: (root.epoch.0 != 0).then(|| root.owner.into()),
            parked: root.parked.is_some(),
            times: times::Timings::of(&root.cluster),
        })
    }

    /// Returns why the probe failed, if it did.
    pub(super) fn failure_reason(&self) -> Option<&str> {
        match self {
            Self::Unknown(why) => Some(why),
            Self::NoLog | Self::Log(_) => None,
        }
    }

    /// Writes the log's details as text, or nothing if there is no log.
    pub(super) fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        let root = match self {
            Self::NoLog => return Ok(()),
            Self::Unknown(why) => {
                return writeln!(
                    page,
                    "{DETAIL_STYLE}log         unknown: {why}{DETAIL_STYLE:#}"
                );
            }
            Self::Log(root) => root,
        };
        let cluster = cluster_suffix(&root.cluster.name);
        let owner = if root.epoch.0 == 0 {
            "not yet claimed".to_owned()
        } else {
            format!("epoch {} of {}", root.epoch, describe_owner(root.owner))
        };
        let parked = root.parked.map_or("", |_| "; parked");
        writeln!(page, "log         {}{cluster}; {owner}{parked}", root.id)?;
        match times::describe(&root.cluster) {
            Some(words) => writeln!(page, "times       {words}"),
            None => Ok(()),
        }
    }
}
