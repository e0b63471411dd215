//! Translates the SCSI commands that a log needs into NVMe passthrough commands.
//!
//! | SCSI | NVMe |
//! |---|---|
//! | READ CAPACITY(16) | Identify Namespace |
//! | READ, WRITE | Read, Write; split to fit the controllers |
//! | SYNCHRONIZE CACHE | Flush |
//! | TEST UNIT READY | Read of the first block |
//! | any other | none: ILLEGAL REQUEST |
//!
//! Invariants:
//! * Nothing is sent twice. The kernel neither repeats a passthrough command nor moves it to
//!   another controller, as it does with ordinary I/O.
//! * No command completes while a lost write of this host may still land.
//! * Every write has FUA, because the flush may go through another controller.

use super::namespace::Namespace;
use super::quiesce::wait_after_loss;
use super::topology::PAGE_BYTES;
use super::{CNS_CONTROLLER, CNS_NAMESPACE, Calls, IDENTIFY, Transfer, error_answer};
use crate::device::{Completion, Data, Device, DeviceError, ResetError};
use crate::linux::abi::NvmePassthruCmd;
use crate::linux::errno;
use crate::reservation::{Answer, ResetScope, Unsent};
use crate::wire::capacity::Capacity16;
use crate::wire::cdb::{BlockRange, Cdb, Command};
use crate::wire::nvme::{
    IDENTIFY_LENGTH, IdentifyNamespace, LossTimes, NvmeStatus, block, metadata_bytes,
};
use crate::wire::sense::{Sense, key};
use crate::wire::status::Status;
use bytemuck::Zeroable;
use nix::errno::Errno;
use std::num::NonZero;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

/// One handle for a namespace's blocks. Its calls block.
pub(super) struct Blocks<C> {
    calls: C,
    namespace: Arc<Namespace>,
    format: Option<Format>,
}

/// The properties of a namespace that can hold a log.
#[derive(Clone, Copy)]
struct Format {
    id: u32,
    blocks: u64,
    block_bytes: u32,
    loss: LossTimes,
}

/// Why a command did not succeed.
enum Failure {
    Refused(Status, Option<Sense>),
    Unsent(Unsent),
    /// The command may have been executed.
    Unknown(String),
}

impl From<Unsent> for Failure {
    fn from(why: Unsent) -> Self {
        Self::Unsent(why)
    }
}

impl From<Sense> for Failure {
    fn from(sense: Sense) -> Self {
        Self::Refused(Status::CHECK_CONDITION, Some(sense))
    }
}

impl<C: Calls> Blocks<C> {
    pub(super) fn new(calls: C, namespace: Arc<Namespace>) -> Self {
        Self {
            calls,
            namespace,
            format: None,
        }
    }

    /// Returns the number of bytes transferred.
    fn translate(&mut self, cdb: &Cdb, data: Data<'_>, bound: Duration) -> Result<usize, Failure> {
        let deadline = self.namespace.now().saturating_add(bound);
        self.calls.begin(bound);
        if !self.namespace.user.has_sys_admin {
            return Err(self.unfit("NVMe passthrough needs CAP_SYS_ADMIN; run as root"));
        }
        self.namespace.check_writes()?;
        let command = Command::parse(cdb.as_bytes()).map_err(|error| error.sense())?;
        match (command, data) {
            (Command::ReadCapacity16 { allocation_length }, Data::In(buffer)) => {
                let reply = self.read_capacity()?.emit();
                let room = buffer.len().min(allocation_length as usize);
                let length = room.min(reply.len());
                buffer[..length].copy_from_slice(&reply[..length]);
                Ok(length)
            }
            (Command::Read { range, access }, Data::In(buffer)) if access.protect == 0 => {
                self.read(range, access.fua, buffer).map(|()| buffer.len())
            }
            (Command::Write { range, access }, Data::Out(bytes)) if access.protect == 0 => {
                self.write(range, bytes, deadline).map(|()| bytes.len())
            }
            (Command::SynchronizeCache { .. }, Data::None) => self.flush().map(|()| 0),
            (Command::TestUnitReady, Data::None) => self.test_ready().map(|()| 0),
            _ => Err(Sense::INVALID_OPCODE.into()),
        }
    }

    fn read_capacity(&mut self) -> Result<Capacity16, Failure> {
        self.format = None;
        let format = self.format()?;
        Ok(Capacity16 {
            blocks: format.blocks,
            block_bytes: format.block_bytes,
            physical_block_exponent: 0,
            protection: false,
            thin: false,
            unmapped_reads_zeros: false,
        })
    }

    fn test_ready(&mut self) -> Result<(), Failure> {
        let mut first = vec![0; self.format()?.block_bytes as usize];
        match self.read(BlockRange::new(0, 1), false, &mut first) {
            Err(Failure::Refused(_, Some(sense))) if sense.key == key::MEDIUM_ERROR => Ok(()),
            read => read,
        }
    }

    fn read(&mut self, range: BlockRange, fua: bool, buffer: &mut [u8]) -> Result<(), Failure> {
        let mut memory = Vec::new();
        for (command, piece) in self.split(block::READ, range, fua, buffer.len())? {
            let aligned = page_aligned(&mut memory, piece.len());
            let result = self.calls.io(command, Transfer::In(aligned));
            self.check(result)?;
            buffer[piece].copy_from_slice(aligned);
        }
        Ok(())
    }

    fn write(
        &mut self,
        range: BlockRange,
        bytes: &[u8],
        deadline: Duration,
    ) -> Result<(), Failure> {
        let loss = self.format()?.loss;
        let wait = self.longest_wait(loss)?;
        for (command, piece) in self.split(block::WRITE, range, true, bytes.len())? {
            match self.write_piece(command, &bytes[piece.clone()], wait, deadline) {
                Err(Failure::Unsent(why)) if piece.start > 0 => {
                    return Err(Failure::Unknown(format!("only a part was written: {why}")));
                }
                written => written?,
            }
        }
        Ok(())
    }

    fn write_piece(
        &mut self,
        command: NvmePassthruCmd,
        bytes: &[u8],
        wait: Duration,
        deadline: Duration,
    ) -> Result<(), Failure> {
        let mut memory = Vec::new();
        let aligned = page_aligned(&mut memory, bytes.len());
        aligned.copy_from_slice(bytes);
        let noted = self.namespace.note_write(wait, deadline)?;
        let result = self.calls.io(command, Transfer::Out(aligned));
        let written = self.check(result);
        if let Err(Failure::Unknown(_)) = written {
            drop(noted);
            // Start the wait now, rather than at the next command.
            drop(self.namespace.check_writes());
        } else {
            noted.finish();
        }
        written
    }

    fn flush(&mut self) -> Result<(), Failure> {
        let command = NvmePassthruCmd {
            opcode: block::FLUSH,
            nsid: self.format()?.id,
            ..Zeroable::zeroed()
        };
        let result = self.calls.io(command, Transfer::Out(&[]));
        self.check(result)
    }

    /// Returns the commands for a transfer of `length` bytes, each with its part of the buffer.
    fn split(
        &mut self,
        opcode: u8,
        range: BlockRange,
        fua: bool,
        length: usize,
    ) -> Result<Vec<(NvmePassthruCmd, Range<usize>)>, Failure> {
        let format = self.format()?;
        // The kernel does not check that a passthrough command's blocks fit into its buffer.
        let limits = self.namespace.topology.limits();
        if limits.block_bytes != Some(format.block_bytes) {
            let name = self.namespace.name();
            return Err(Unsent::NoPath(format!("{name} was removed or reformatted")).into());
        }
        let blocks = u64::from(range.blocks());
        if blocks * u64::from(format.block_bytes) != length as u64 {
            return Err(Sense::INVALID_FIELD_IN_CDB.into());
        }
        let end = range.lba().checked_add(blocks);
        if end.is_none_or(|end| end > format.blocks) {
            return Err(Sense::LBA_OUT_OF_RANGE.into());
        }
        let block_bytes = format.block_bytes as usize;
        let step = (limits.transfer_bytes / block_bytes).max(1) * block_bytes;
        let piece = |start: usize| {
            let piece = start..length.min(start + step);
            let count = u16::try_from(piece.len() / block_bytes).ok();
            let count = count.and_then(NonZero::new).expect("1 to 1024 blocks");
            let lba = range.lba() + (start / block_bytes) as u64;
            let [cdw10, cdw11, cdw12] = block::dwords(lba, count, fua);
            let command = NvmePassthruCmd {
                opcode,
                nsid: format.id,
                cdw10,
                cdw11,
                cdw12,
                ..Zeroable::zeroed()
            };
            (command, piece)
        };
        Ok((0..length).step_by(step).map(piece).collect())
    }

    /// Identifies the namespace if necessary, and refuses one that cannot hold a log.
    fn format(&mut self) -> Result<Format, Failure> {
        if let Some(format) = self.format {
            return Ok(format);
        }
        let id = self.calls.namespace_id();
        let id = id.map_err(|_| self.namespace.no_controller())?;
        let loss = LossTimes::parse(&self.identify(CNS_CONTROLLER, 0)?);
        let data = self.identify(CNS_NAMESPACE, id)?;
        let parsed = IdentifyNamespace::parse(&data)
            .map_err(|error| Unsent::NoPath(format!("{}: {error}", self.namespace.name())))?;
        if metadata_bytes(&data) != 0 {
            return Err(self.unfit("its blocks have metadata; use a namespace formatted without"));
        }
        if self.namespace.topology.is_zoned() {
            return Err(self.unfit("it is zoned; use a conventional namespace"));
        }
        // No record survives a reboot, so an arbiter assumes that a write was lost just before it.
        let left = self.longest_wait(loss)?.checked_sub(self.namespace.now());
        if let Some(left) = left.filter(|_| self.namespace.user.arbitrates) {
            return Err(Failure::Unsent(Unsent::NoPath(format!(
                "a write from before this host's boot may still reach {}; try again in {} s",
                self.namespace.name(),
                left.as_secs() + 1
            ))));
        }
        Ok(*self.format.insert(Format {
            id,
            blocks: parsed.blocks,
            block_bytes: parsed.block_bytes,
            loss,
        }))
    }

    /// Returns the wait after a lost write, whichever of the present controllers takes it.
    fn longest_wait(&self, loss: LossTimes) -> Result<Duration, Failure> {
        let controllers = self.namespace.topology.controllers();
        // A disconnected controller would fail a write with the same status as a lost one.
        let usable = controllers.iter().find(|one| one.is_usable);
        let usable = usable.ok_or_else(|| self.namespace.no_controller())?;
        controllers.iter().try_fold(Duration::ZERO, |longest, one| {
            let name = &one.name;
            if one.host_id != usable.host_id {
                return Err(self.unfit(&format!(
                    "the controllers {} and {name} have different host IDs, so they do not share \
                     a registration; connect both with the same --hostid",
                    usable.name
                )));
            }
            let wait = wait_after_loss(one.link, loss).ok_or_else(|| {
                self.unfit(&format!(
                    "the controller {name} reports no keep-alive timeout, so a lost write could \
                     land at any time; use a newer kernel, and connect with --keep-alive-tmo=5"
                ))
            })?;
            Ok(longest.max(wait))
        })
    }

    fn identify(&mut self, cns: u32, nsid: u32) -> Result<Vec<u8>, Failure> {
        let command = NvmePassthruCmd {
            opcode: IDENTIFY,
            nsid,
            cdw10: cns,
            ..Zeroable::zeroed()
        };
        let mut data = vec![0; IDENTIFY_LENGTH];
        let result = self.calls.admin(command, Transfer::In(&mut data));
        self.check(result).map(|()| data)
    }

    fn check(&self, result: Result<i32, Errno>) -> Result<(), Failure> {
        if result == Ok(0) {
            return Ok(());
        }
        let name = self.namespace.name();
        let status = result.map_err(|error| {
            if let Answer::NotSent(why) = error_answer(error, &name) {
                return Failure::Unsent(why);
            }
            Failure::Unknown(format!("{name}: {}", errno::describe(error)))
        })?;
        let status = NvmeStatus(u16::try_from(status).unwrap_or(u16::MAX));
        Err(match status.scsi_failure() {
            Some((status, sense)) => Failure::Refused(status, sense),
            None => Failure::Unknown(format!("{name}: {status}")),
        })
    }

    fn unfit(&self, why: &str) -> Failure {
        let name = self.namespace.name();
        Unsent::NotPermitted(format!("{name} cannot hold a log: {why}")).into()
    }
}

/// Returns a buffer in `memory` that begins at a page boundary. The kernel accepts blocks that
/// straddle pages, but its loop target then transfers the wrong bytes and reports success.
fn page_aligned(memory: &mut Vec<u8>, length: usize) -> &mut [u8] {
    *memory = vec![0; length + PAGE_BYTES];
    let start = memory.as_ptr().addr().wrapping_neg() % PAGE_BYTES;
    &mut memory[start..start + length]
}

impl<C: Calls> Device for Blocks<C> {
    fn execute(
        &mut self,
        cdb: &Cdb,
        data: Data<'_>,
        bound: Duration,
    ) -> Result<Completion, DeviceError> {
        let (status, sense, transferred) = match self.translate(cdb, data, bound) {
            Ok(transferred) => (Status::GOOD, None, transferred),
            Err(Failure::Refused(status, sense)) => (status, sense, 0),
            Err(Failure::Unsent(why)) => return Err(DeviceError::NotSent(why)),
            Err(Failure::Unknown(why)) => return Err(DeviceError::Transport(why)),
        };
        Ok(Completion {
            status,
            sense,
            transferred,
        })
    }

    fn reset(&mut self, _: ResetScope, _: bool, _: Duration) -> Result<(), ResetError> {
        Err(ResetError::Unsupported)
    }
}
