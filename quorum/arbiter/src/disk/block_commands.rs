//! Sends single block commands on borrowed paths, which a log or an arbiter can use afterwards.

use scsi::device::attentions::drain_command;
use scsi::device::{Completion, Data, Device};
use scsi::disk::Path;
use scsi::wire::capacity::{ALLOCATION_LENGTH_16, Capacity10, Capacity16};
use scsi::wire::cdb::{Access, BlockRange, Command};
use scsi::wire::sense::key;
use scsi::wire::status::Status;
use std::time::{Duration, Instant};

/// The additional sense code of every reset, power-on and nexus loss.
const RESET_OCCURRED: u8 = 0x29;
/// Maximum size of one read, and so of a block, in bytes. Every adapter supports it.
pub(crate) const TRANSFER_BYTES_MAX: u32 = 64 << 10;

/// Why a command did not succeed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum CommandError {
    /// RESERVATION CONFLICT.
    #[error("a reservation keeps this host from reading")]
    Conflict,
    /// Any other failure.
    #[error("{0}")]
    Failed(String),
}

/// The size of a disk.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Geometry {
    pub(crate) bytes: u64,
    pub(crate) block_bytes: u32,
}

/// A disk's paths, of which one is used until it fails.
pub(crate) struct BlockCommands<'a> {
    paths: &'a mut [Path],
    current: usize,
    timeout: Duration,
    /// Whether a unit attention has reported a reset.
    pub(crate) saw_reset: bool,
}

impl<'a> BlockCommands<'a> {
    pub(crate) const fn new(paths: &'a mut [Path], timeout: Duration) -> Self {
        Self {
            paths,
            current: 0,
            timeout,
            saw_reset: false,
        }
    }

    /// Queries the disk's size. Old disks lack the long command, and NVMe paths the short one.
    pub(crate) fn geometry(&mut self) -> Result<Geometry, CommandError> {
        let long = Command::ReadCapacity16 {
            allocation_length: ALLOCATION_LENGTH_16,
        };
        let mut reply = [0; ALLOCATION_LENGTH_16 as usize];
        let size = if self.send(&long, Data::In(&mut reply))?.status == Status::GOOD {
            Capacity16::parse(&reply)
                .ok()
                .map(|size| (size.blocks, size.block_bytes))
        } else {
            let reply = &mut reply[..Capacity10::LENGTH];
            self.fill(&Command::ReadCapacity10, reply)?;
            Capacity10::parse(reply)
                .ok()
                .and_then(|size| Some((size.blocks?, size.block_bytes)))
        };
        match size {
            Some((blocks, block_bytes @ 512..=TRANSFER_BYTES_MAX))
                if block_bytes.is_power_of_two() =>
            {
                Ok(Geometry {
                    bytes: blocks.saturating_mul(block_bytes.into()),
                    block_bytes,
                })
            }
            Some(_) | None => Err(CommandError::Failed(
                "the disk reports no usable size".to_owned(),
            )),
        }
    }

    /// Reads whole blocks with one command.
    pub(crate) fn read(
        &mut self,
        geometry: Geometry,
        offset: u64,
        buffer: &mut [u8],
    ) -> Result<(), CommandError> {
        let blocks = u32::try_from(buffer.len()).unwrap_or(0) / geometry.block_bytes;
        let range = BlockRange::new(offset / u64::from(geometry.block_bytes), blocks);
        self.fill(
            &Command::Read {
                range,
                access: Access::default(),
            },
            buffer,
        )
    }

    fn fill(&mut self, command: &Command, buffer: &mut [u8]) -> Result<(), CommandError> {
        let done = self.send(command, Data::In(buffer))?;
        if done.status == Status::GOOD && done.transferred == buffer.len() {
            return Ok(());
        }
        Err(unexpected(command, &done))
    }

    /// Sends a command that changes nothing, so it may be repeated on the next path.
    pub(crate) fn send(
        &mut self,
        command: &Command,
        mut data: Data<'_>,
    ) -> Result<Completion, CommandError> {
        loop {
            match self.send_on_current_path(command, &mut data) {
                Err(CommandError::Failed(_)) if self.current + 1 < self.paths.len() => {
                    self.current += 1;
                }
                result => return result,
            }
        }
    }

    fn send_on_current_path(
        &mut self,
        command: &Command,
        data: &mut Data<'_>,
    ) -> Result<Completion, CommandError> {
        let device = self
            .paths
            .get_mut(self.current)
            .and_then(|path| path.device.as_mut());
        let device =
            device.ok_or_else(|| failed(command, &"the path carries no block commands"))?;
        send_to_device(
            device.as_mut(),
            command,
            data,
            self.timeout,
            &mut self.saw_reset,
        )
    }
}

/// Sends a command again after each unit attention, and sets `saw_reset` if one reports a reset.
pub(crate) fn send_to_device(
    device: &mut dyn Device,
    command: &Command,
    data: &mut Data<'_>,
    timeout: Duration,
    saw_reset: &mut bool,
) -> Result<Completion, CommandError> {
    let began = Instant::now();
    let send = || {
        let left = timeout.saturating_sub(began.elapsed());
        let done = device.execute(&command.cdb(), data.reborrow(), left)?;
        *saw_reset |= done.attention().is_some_and(|it| it.asc == RESET_OCCURRED);
        Ok(done)
    };
    let done = drain_command(send).map_err(|why| failed(command, &why))?;
    match done.sense.map(|sense| sense.key) {
        _ if done.status == Status::RESERVATION_CONFLICT => Err(CommandError::Conflict),
        Some(key::UNIT_ATTENTION) => Err(failed(command, &"too many unit attentions")),
        Some(key::NOT_READY) => Err(unexpected(command, &done)),
        Some(_) | None => Ok(done),
    }
}

fn failed(command: &Command, why: &dyn std::fmt::Display) -> CommandError {
    CommandError::Failed(format!("{}: {why}", command.name()))
}

pub(crate) fn unexpected(command: &Command, done: &Completion) -> CommandError {
    let detail = match &done.sense {
        Some(sense) => sense.to_string(),
        None => format!("{} bytes", done.transferred),
    };
    CommandError::Failed(format!(
        "{} returned {}, {detail}",
        command.name(),
        done.status
    ))
}
