//! Reads and writes one block through an unregistered nexus, or through the nexus of a node whose
//! process has exited.
//!
//! This module never uses the nexus of a running contender. Logging in with that contender's
//! identifier would terminate its iSCSI session (RFC 7143 6.3.5).

use qlog::Root;
use quorum_arbiter::lun::Lun;
use scsi::device::attentions::drain_command;
use scsi::device::{Completion, Data, Device, DeviceError};
use scsi::disk::{Options, Purpose};
use scsi::reservation::{Answer, PersistentState, Reply, Verb};
use scsi::reservations::Reservations;
use scsi::wire::cdb::{Access, BlockRange, Cdb, Command};
use scsi::wire::status::Status;
use std::io;
use std::time::Duration;

/// Timeout for one command.
const TIMEOUT: Duration = Duration::from_secs(5);

/// A block in the area that a quorum log leaves free (qlog/FORMAT.md, "scratch").
const SCRATCH_LBA: u64 = 64;

/// The emulated target's block size.
const BLOCK_BYTES: usize = 512;

/// One initiator port's connection to the disk.
pub(crate) struct Nexus {
    device: Box<dyn Device>,
    verbs: Box<dyn Reservations>,
}

impl Nexus {
    /// Opens the nexus that an arbiter used under the name `initiator`. That arbiter must have
    /// exited.
    pub(crate) fn of_exited_arbiter(disk: &str, initiator: &str) -> io::Result<Self> {
        Self::open(disk, initiator, Purpose::Arbitrate)
    }

    /// Opens a new, unregistered nexus.
    pub(crate) fn open_unregistered(disk: &str, initiator: &str) -> io::Result<Self> {
        Self::open(disk, initiator, Purpose::Verb)
    }

    fn open(disk: &str, initiator: &str, purpose: Purpose) -> io::Result<Self> {
        let options = Options {
            bound: TIMEOUT,
            purpose,
            initiator: Some(initiator),
            ..Options::default()
        };
        let disk = scsi::disk::open(disk, &options).map_err(io::Error::other)?;
        let path = disk.paths.into_iter().next();
        let (device, verbs) = path
            .and_then(|path| Some((path.device?, path.reservations)))
            .ok_or_else(|| io::Error::other("this transport cannot send raw commands"))?;
        Ok(Self { device, verbs })
    }

    /// Writes `text` to the scratch block and returns the disk's status.
    pub(crate) fn write(&mut self, text: &str) -> io::Result<Status> {
        let mut block = [0; BLOCK_BYTES];
        let length = text.len().min(block.len());
        block[..length].copy_from_slice(&text.as_bytes()[..length]);
        let command = Command::Write {
            range: BlockRange::new(SCRATCH_LBA, 1),
            access: Access::FUA,
        };
        self.execute(command, |device, cdb| {
            device.execute(cdb, Data::Out(&block), TIMEOUT)
        })
    }

    /// Reads the text in the block.
    pub(crate) fn read(&mut self) -> io::Result<String> {
        let mut block = [0; BLOCK_BYTES];
        let command = Command::Read {
            range: BlockRange::new(SCRATCH_LBA, 1),
            access: Access::FUA,
        };
        let status = self.execute(command, |device, cdb| {
            device.execute(cdb, Data::In(&mut block), TIMEOUT)
        })?;
        if status != Status::GOOD {
            return Err(io::Error::other(format!("READ failed with {status}")));
        }
        let text = block.split(|byte| *byte == 0).next().unwrap_or_default();
        Ok(String::from_utf8_lossy(text).into_owned())
    }

    /// Reads the disk's registrations and reservation.
    pub(crate) fn state(&mut self) -> io::Result<PersistentState> {
        let answer = self.verbs.perform(&Verb::ReadState, TIMEOUT).answer;
        if let Answer::Done(Reply::State(state)) = answer {
            return Ok(state);
        }
        Err(io::Error::other(format!(
            "cannot read the reservations ({answer})"
        )))
    }

    /// Reads the newest superblock of the log on the disk. Consumes the nexus, which cannot send
    /// raw SCSI commands afterwards.
    pub(crate) fn read_log_root(self) -> io::Result<Root> {
        let lun = Lun::open(self.device, TIMEOUT)?;
        qlog::peek(&lun.reader()).map_err(io::Error::other)
    }

    fn execute(
        &mut self,
        command: Command,
        mut send: impl FnMut(&mut dyn Device, &Cdb) -> Result<Completion, DeviceError>,
    ) -> io::Result<Status> {
        let cdb = command.cdb();
        let done = drain_command(|| send(&mut *self.device, &cdb)).map_err(io::Error::other)?;
        if done.attention().is_some() {
            return Err(io::Error::other("the disk keeps reporting unit attentions"));
        }
        Ok(done.status)
    }
}
