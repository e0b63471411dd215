//! The stand-ins for the log's reads and writes.
//!
//! Each begins with a short transfer, and grows only while the next one should take less than half
//! of a command's timeout. A log adapts in the same way, and a slow link stays free for the owner.
//!
//! | path | stand-in for a write |
//! |---|---|
//! | iSCSI or Fibre Channel | VERIFY of the blocks just read, because arrays may log a miscompare |
//! | `iscsi://`, if VERIFY is not executed | a ping with as much data as one PDU may have |
//! | a hosted or emulated disk | VERIFY, whose data is part of the request |
//! | any other | none: QEMU treats a VERIFY that fails as a failed write, and may pause its guest |

use super::stand_ins::PathPass;
use crate::disk::block_commands::{BlockCommands, Geometry};
use quorum_protocol::arbitration::rehearsal::{Cause, Outcome, Reason, TRANSFER_BYTES_MIN};
use scsi::device::attentions::drain_command;
use scsi::device::{Completion, Data, DeviceError};
use scsi::disk::AccessMethod;
use scsi::procedures::fence::is_lio;
use scsi::procedures::transient::Transient;
use scsi::procedures::{busy, harmless};
use scsi::reservation::Unsent;
use scsi::wire::cdb::{Access, BlockRange, Cdb, Command, ModePages};
use scsi::wire::sense::key;
use scsi::wire::status::Status;
use std::time::{Duration, Instant};

/// The factor between the lengths of two consecutive transfers.
const GROWTH: u32 = 4;

/// The length of the header of MODE SENSE (6), in bytes.
const MODE_HEADER_BYTES: u8 = 4;
/// The page code that selects all mode pages.
const ALL_PAGES: u8 = 0x3f;
/// WP, in the header's third byte (SBC-3 6.4.1).
const WRITE_PROTECTED: u8 = 0x80;

const NO_DEVICE: &str = "this path carries no block commands";

/// The time of a command, or the outcome that ends its step.
type Timed = Result<Duration, Outcome>;

impl PathPass<'_> {
    pub(super) fn read_blocks(&mut self) -> Outcome {
        self.grow(|pass, blocks, buffer| {
            let (range, access) = (BlockRange::new(0, blocks), Access::default());
            let cdb = Command::Read { range, access }.cdb();
            let bytes = buffer.len();
            let (done, took) = pass.transfer(&cdb, Data::In(buffer))?;
            let sense = done.sense.map(|sense| sense.key);
            if done.status == Status::GOOD && done.transferred == bytes
                || sense == Some(key::RECOVERED_ERROR)
            {
                pass.blocks = buffer.to_vec();
                return Ok(took);
            }
            let why = describe("READ", &done);
            Err(match sense {
                Some(key::NOT_READY) => Outcome::Failed(Cause::NotReady(why)),
                // A log copes with a damaged block, and with a low limit for the length.
                Some(key::MEDIUM_ERROR | key::ILLEGAL_REQUEST) => inconclusive(why),
                Some(_) | None => Outcome::Failed(Cause::Refused(why)),
            })
        })
    }

    pub(super) fn send_blocks(&mut self) -> Outcome {
        let way = self.path.way;
        let verified = match way {
            AccessMethod::IocPr | AccessMethod::Nvme => {
                return inconclusive("this path has no command that sends data without storing it");
            }
            AccessMethod::SgIo if !harmless::is_direct(way, self.identity) => {
                inconclusive("the adapter may be a hypervisor's, which VERIFY could pause")
            }
            AccessMethod::SgIo | AccessMethod::Iscsi if is_lio(self.identity) => {
                inconclusive("Linux's target does not accept the data of VERIFY")
            }
            AccessMethod::SgIo | AccessMethod::Iscsi | AccessMethod::Emulated => {
                self.grow(Self::verify)
            }
        };
        if way != AccessMethod::Iscsi || !matches!(verified, Outcome::Unproven(_)) {
            return verified;
        }
        self.grow(|pass, _, buffer| {
            let (done, took) = pass.transfer(&harmless::echo_cdb(), Data::Out(buffer))?;
            let is_echoed = done.status == Status::GOOD;
            is_echoed.then_some(took).ok_or_else(|| verified.clone())
        })
    }

    fn verify(&mut self, blocks: u32, buffer: &mut [u8]) -> Timed {
        let Some(read) = self.blocks.get(..buffer.len()) else {
            return Err(inconclusive("the blocks to compare were not read"));
        };
        buffer.copy_from_slice(read);
        let cdb = harmless::verify_cdb(u16::try_from(blocks).unwrap_or(u16::MAX));
        let (done, took) = self.transfer(&cdb, Data::Out(buffer))?;
        let has_arrived = self.path.way == AccessMethod::Emulated
            || done.status == Status::GOOD && done.transferred == buffer.len()
            || done.sense.is_some_and(|sense| sense.key == key::MISCOMPARE);
        let refusal = || inconclusive(describe("VERIFY", &done));
        has_arrived.then_some(took).ok_or_else(refusal)
    }

    /// Many disks refuse MODE SENSE to a nexus that may not write.
    pub(super) fn test_writable(&mut self) -> Outcome {
        let command = Command::ModeSense6 {
            pages: ModePages {
                page: ALL_PAGES,
                ..ModePages::default()
            },
            allocation_length: MODE_HEADER_BYTES,
        };
        let mut header = [0; MODE_HEADER_BYTES as usize];
        match self.execute(&command.cdb(), Data::In(&mut header)) {
            Ok((done, _)) if done.status != Status::GOOD || done.transferred < header.len() => {
                inconclusive(describe("MODE SENSE", &done))
            }
            Ok(_) if header[2] & WRITE_PROTECTED != 0 => Outcome::Failed(Cause::WriteProtected),
            Ok((_, took)) => Outcome::Proven { took },
            Err(error) => inconclusive(error.to_string()),
        }
    }

    /// Calls `send` with ever more blocks and a buffer for them.
    fn grow(&mut self, send: impl Fn(&mut Self, u32, &mut [u8]) -> Timed) -> Outcome {
        let (Geometry { bytes, block_bytes }, latency) = match self.query_size() {
            Ok(size) => size,
            Err(outcome) => return outcome,
        };
        let blocks_of = |bytes: u64| u32::try_from(bytes / u64::from(block_bytes)).unwrap_or(0);
        let most = blocks_of(bytes.min(self.plan.bytes_max as u64)).max(1);
        let least = blocks_of(TRANSFER_BYTES_MIN as u64).clamp(1, most);
        let send = |pass: &mut Self, blocks: u32| {
            send(
                pass,
                blocks,
                &mut vec![0; blocks as usize * block_bytes as usize],
            )
        };
        let (bound, mut blocks) = (self.plan.transfer_bound, least);
        loop {
            let took = match send(self, blocks) {
                Ok(took) if took <= bound => took,
                Ok(took) if blocks == least => return Outcome::Failed(Cause::Slow { took, bound }),
                Err(outcome) if blocks == least || self.is_wedged => return outcome,
                Ok(_) | Err(_) => break,
            };
            if blocks == most {
                return Outcome::Proven { took };
            }
            if took.saturating_sub(latency) * GROWTH > self.plan.times.command_bound / 2 {
                break;
            }
            blocks = (blocks * GROWTH).min(most);
        }
        // A log would continue with short transfers. The first one says little about those, because
        // a rate limit lets a burst pass.
        match send(self, least) {
            Ok(took) if took <= bound => Outcome::Proven { took },
            Ok(took) => Outcome::Failed(Cause::Slow { took, bound }),
            Err(outcome) => outcome,
        }
    }

    fn query_size(&mut self) -> Result<(Geometry, Duration), Outcome> {
        if let Some(size) = self.size {
            return Ok(size);
        }
        if self.path.device.is_none() {
            return Err(inconclusive(NO_DEVICE));
        }
        let (began, patience) = (Instant::now(), self.patience());
        let geometry = BlockCommands::new(std::slice::from_mut(self.path), patience).geometry();
        // A standby port refuses this query.
        let geometry = geometry.map_err(|why| Outcome::Failed(Cause::NotReady(why.to_string())))?;
        Ok(*self.size.insert((geometry, began.elapsed())))
    }

    /// Sends a transfer. One without a status ends the step.
    fn transfer(&mut self, cdb: &Cdb, data: Data<'_>) -> Result<(Completion, Duration), Outcome> {
        let (bytes, is_read) = match &data {
            Data::None => (0, true),
            Data::In(buffer) => (buffer.len(), true),
            Data::Out(bytes) => (bytes.len(), false),
        };
        self.execute(cdb, data).map_err(|error| match error {
            DeviceError::TimedOut => {
                self.is_wedged = true;
                Outcome::Failed(Cause::LargeTransfers { bytes })
            }
            DeviceError::Transport(why) if is_read => Outcome::Failed(Cause::Unreachable(why)),
            // The target may dislike the stand-in, or the host adapter its length.
            DeviceError::Transport(_) | DeviceError::NotSent(_) => inconclusive(error.to_string()),
        })
    }

    /// Sends a command until it meets neither BUSY nor a unit attention, and times the last try.
    fn execute(
        &mut self,
        cdb: &Cdb,
        mut data: Data<'_>,
    ) -> Result<(Completion, Duration), DeviceError> {
        let patience = self.patience();
        let Some(device) = &mut self.path.device else {
            return Err(DeviceError::NotSent(Unsent::NoPath(NO_DEVICE.to_owned())));
        };
        let mut took = Duration::ZERO;
        let mut send = |left| {
            let began = Instant::now();
            let sent = device.execute(cdb, data.reborrow(), left);
            took = began.elapsed();
            sent
        };
        let is_busy = |sent: &Result<Completion, DeviceError>| {
            let why = sent
                .as_ref()
                .map(|done| Transient::of_completion(done, true));
            matches!(why, Ok(Some(Transient::Busy)))
        };
        let done = drain_command(|| busy::repeat(patience, &mut send, is_busy, || true))?;
        Ok((done, took))
    }
}

fn inconclusive(why: impl Into<String>) -> Outcome {
    Outcome::Unproven(Reason::Inconclusive(why.into()))
}

fn describe(command: &str, done: &Completion) -> String {
    match &done.sense {
        Some(sense) => format!("{command} returns {sense}"),
        None if done.status == Status::GOOD => format!("{command} transfers too few bytes"),
        None => format!("{command} returns {}", done.status),
    }
}
