//! `qctl log history`: shows who has owned a log, and in the full program what a cluster changed.

pub(crate) mod report;
mod term;

use super::{failure, location};
use crate::common::Context;
use crate::common::exit::{Exit, Failure};
use crate::common::words::quoted;
use crate::disk::opening;
use qlog::inspect::{Item, dump};
use qlog::maintenance::History;
use qlog::storage::CheckedReads;
use qlog::{Aligned, Lsn, OpenError, Storage};
use quorum_arbiter::lun::Lun;
use report::{Change, Changes, Document};
use scsi::disk::Options;
use std::io;
use std::path::{Path, PathBuf};

/// A record of a cluster's log, in words that contain no secret.
#[derive(Debug)]
pub struct DecodedChange {
    /// The owner's clock, in milliseconds since 1970.
    pub wall_ms: u64,
    /// The user, or the part of the cluster, that made the change.
    pub author: String,
    /// What has changed, unless the record is mere bookkeeping.
    pub text: Option<String>,
}

/// Decodes a record, or returns `None` if it is not one of a cluster.
pub type DecodeChange = fn(&[u8]) -> Option<DecodedChange>;

/// Reads who has owned the log at `path`, without disturbing its owner.
pub fn read_terms(path: &Path, context: &Context) -> Result<History, Failure> {
    let (_, storage) = location::open(path, context)?;
    qlog::maintenance::history(&storage).map_err(|error| failure::from_open(path, &error))
}

/// `qctl log history`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Lists the last 20 terms, with the pauses that each survived, how it ended, and
why it began:
  first       the log was new
  hand-over   another node was asked to stop or to hand over, or resigned
  failover    another node's command had exited, or could not start
  takeover    another node had the log, and did not record a clean stop
  restart     the same node had the previous term, which may also have ended
              with a crash of its command, or in an unknown way
  recovery    the same node had the previous term, and did not record a clean
              stop
  retime      `qctl log retime` had the log
Times are those of each owner's clock, so a gap between two hosts' terms is
only as exact as their clocks. As an owner, version 0.1.5 records only the start
of a term, and earlier versions erase the list. For a cluster's log, the full
program also lists the changes that are still in it, without any secret.

It only reads, and works while another node owns the disk, except under a
SCSI-2 reservation (exit 24).

Examples:
  qctl log history /dev/mapper/quorum
  qctl --json log history /var/lib/quorum.log --changes 1000")]
pub(crate) struct Args {
    /// The disk, file or block device
    #[arg(value_name = "LOG")]
    path: PathBuf,
    /// Show at most this many of a cluster's latest changes
    #[arg(long, value_name = "N", default_value_t = 100)]
    changes: usize,
}

impl Args {
    /// Prints the history.
    pub(crate) fn run(
        self,
        decode: Option<DecodeChange>,
        context: &mut Context,
    ) -> Result<Exit, Failure> {
        let document = self
            .read(decode, context)
            .map_err(|failure| self.exclusive_reservation(context).unwrap_or(failure))?;
        context.output.report(&document)?;
        Ok(Exit::Done)
    }

    fn read(&self, decode: Option<DecodeChange>, context: &Context) -> Result<Document, Failure> {
        let failed = |error| failure::from_open(&self.path, &error);
        let (place, storage) = location::open(&self.path, context)?;
        let read = |decode| {
            let first = self.read_changes(&storage, decode)?;
            if first.damaged_at.is_empty() {
                return Ok(first);
            }
            // A write in progress looks like damage, but not twice in the same place.
            let mut second = self.read_changes(&storage, decode)?;
            second
                .damaged_at
                .retain(|lsn| first.damaged_at.contains(lsn));
            Ok(second)
        };
        let changes = decode.map(read).transpose().map_err(failed)?;
        // The terms are read last, so that they cover all of the changes.
        let history = qlog::maintenance::history(&storage).map_err(failed)?;
        Ok(Document::new(&place, history, changes))
    }

    fn read_changes(
        &self,
        storage: &dyn Storage,
        decode: DecodeChange,
    ) -> Result<Changes, OpenError> {
        let (storage, mut changes) = (CheckedReads::new(storage), Changes::default());
        let items = dump(&storage, Lsn(0)..Lsn(u64::MAX));
        for item in storage.check().and(items)? {
            match item {
                Item::Record {
                    lsn, epoch, bytes, ..
                } => {
                    changes.first_lsn.get_or_insert(lsn.0);
                    match decode(&bytes) {
                        Some(decoded) => changes.latest.extend(Change::new(lsn, epoch, decoded)),
                        None => changes.undecoded += 1,
                    }
                    if changes.latest.len() > self.changes {
                        changes.latest.pop_front();
                        changes.omitted += 1;
                    }
                }
                Item::Damage { lsn, .. } => changes.damaged_at.push(lsn.0),
                Item::EpochStart { .. } | Item::Seal { .. } => {}
            }
        }
        storage.check().map(|()| changes)
    }

    /// Explains a failure if the disk answers a read with a reservation conflict.
    fn exclusive_reservation(&self, context: &Context) -> Option<Failure> {
        let (name, options) = (self.path.to_str()?, Options::default());
        opening::reject_missing_disk(name).ok()?;
        let mut disk = opening::open_without_usages(name, &context.global, &options).ok()?;
        let read = Lun::on_disk(&mut disk, options.bound).and_then(|lun| {
            let reader = lun.reader();
            reader.read_at(0, &mut Aligned::zeroed(reader.block_bytes() as usize))
        });
        (read.err()?.kind() == io::ErrorKind::PermissionDenied).then(|| {
            Failure::new(
                Exit::Conflict,
                format!(
                    "{name}: a SCSI-2 or Exclusive Access reservation refuses all other readers"
                ),
                format!(
                    "qctl disk show {}   (shows the reservation); read the block device on the \
                     owner's host, or wait until the owner has stopped",
                    quoted(name)
                ),
            )
        })
    }
}
