//! Sends SCSI commands and SG_SCSI_RESET through the kernel.
//!
//! Prefers the generic node `/dev/sgN` to the block node `/dev/sdX`. A thread blocked on the
//! generic node can be killed. On the block node, it may wait forever and keep its process from
//! exiting. The generic node is used through its queue ([`super::sg_queue`] explains why). The
//! block node is used through SG_IO. The kernel never restarts that ioctl on a block node.
//!
//! Invariants:
//! * Nodes are opened non-blocking, and block nodes read-only, so opening and closing change
//!   nothing and trigger no udev event.
//! * The SAM status comes from `status`, not from the shifted `masked_status`.
//! * The reported length never exceeds the buffer, regardless of `resid`.
//! * A command succeeds only if the device, the host adapter and its driver all report no error.
//! * A command that changes nothing has at least the device's own kernel timeout, whose expiry can
//!   end in a reset of the whole adapter. A write or a change of the reservation is aborted soon
//!   after its caller's timeout, because it must not outlive its process for long.
//!
//! The calls in this module block. To enforce a timeout, wrap the device with
//! [`crate::device::bounded`].

#![expect(unsafe_code, reason = "ioctl SG_IO and SG_SCSI_RESET")]

use super::abi::{
    SG_DXFER_FROM_DEV, SG_DXFER_NONE, SG_DXFER_TO_DEV, SG_INTERFACE_ID, SG_IO, SG_SCSI_RESET,
    SG_SCSI_RESET_NO_ESCALATE, SgIoHdr,
};
use super::errno;
use super::sg_queue::{self, Queue};
use super::sysfs::{self, Roots};
use crate::device::{Completion, Data, Device, DeviceError, ResetError};
use crate::procedures::harmless::{changes_no_block, keeps_registration};
use crate::reservation::{ResetScope, Unsent};
use crate::wire::cdb::{Cdb, opcode};
use crate::wire::sense::{Sense, key};
use crate::wire::status::Status;
use nix::errno::Errno;
use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::sys::stat::{SFlag, fstat, major, minor};
use std::fs::File;
use std::os::fd::AsRawFd;
use std::time::Duration;

mod call {
    use super::{SG_IO, SG_SCSI_RESET, SgIoHdr};

    nix::ioctl_readwrite_bad!(sg_io, SG_IO, SgIoHdr);
    nix::ioctl_readwrite_bad!(sg_scsi_reset, SG_SCSI_RESET, i32);
}

/// The longest sense data of SPC-4 (4.5: 252 bytes).
const SENSE_MAX: usize = 252;

/// Amount by which the kernel's timeout exceeds the caller's.
const KERNEL_TIMEOUT_MARGIN: Duration = Duration::from_millis(500);

/// Minimum timeout to pass to the kernel. The kernel aborts a command that times out, and each
/// abort stalls the whole host adapter. The minimum keeps a caller's short timeout from causing a
/// storm of aborts.
const KERNEL_TIMEOUT_MIN: Duration = Duration::from_secs(2);

/// The disk driver's default timeout, for a device whose own is unknown.
const DEVICE_TIMEOUT: Duration = Duration::from_secs(30);

/// The major number of generic nodes (`SCSI_GENERIC_MAJOR`).
const GENERIC_MAJOR: u64 = 21;

/// A SCSI disk accessed through its SCSI generic device or its block device.
#[derive(Debug)]
pub struct SgIo {
    node: Node,
    name: String,
    /// The timeout that the kernel applies to ordinary I/O on this device.
    device_timeout: Duration,
}

/// The node through which commands are sent.
#[derive(Debug)]
enum Node {
    /// A generic node, used through its queue.
    Generic(Queue),
    /// A node used through SG_IO.
    Block(File),
}

impl SgIo {
    /// Wraps an open device node. `name` is used in messages. A SCSI generic device should be open
    /// read-write. Otherwise commands go through the SG_IO ioctl, which may send a command twice.
    #[must_use]
    pub fn new(file: File, name: String) -> Self {
        let device_timeout = device_timeout(&file).unwrap_or(DEVICE_TIMEOUT);
        let node = if is_writable_generic_node(&file) {
            Node::Generic(Queue::new(file))
        } else {
            Node::Block(file)
        };
        Self {
            node,
            name,
            device_timeout,
        }
    }

    /// Sends the command in `header`, and stores the result there.
    fn exchange(&mut self, header: &mut SgIoHdr) -> Result<(), DeviceError> {
        match &mut self.node {
            Node::Generic(queue) => queue.exchange(header).map_err(|failure| match failure {
                sg_queue::Failure::Unsent(error) => not_sent_error(error, &self.name),
                sg_queue::Failure::Lost(error) => DeviceError::Transport(format!(
                    "{}: the response was lost: {}",
                    self.name,
                    errno::describe(error)
                )),
            }),
            Node::Block(file) => {
                // SAFETY: `header` is the version 3 header that SG_IO expects. Its three pointers
                // refer to buffers of the stated lengths, which outlive the call. The kernel writes
                // only to the sense buffer and to a data-in buffer, which is mutably borrowed.
                let called = unsafe { call::sg_io(file.as_raw_fd(), header) };
                called
                    .map(drop)
                    .map_err(|error| not_sent_error(error, &self.name))
            }
        }
    }
}

/// Returns whether `file` is a generic node opened read-write.
fn is_writable_generic_node(file: &File) -> bool {
    let is_generic = fstat(file).is_ok_and(|node| {
        SFlag::from_bits_truncate(node.st_mode) & SFlag::S_IFMT == SFlag::S_IFCHR
            && major(node.st_rdev) == GENERIC_MAJOR
    });
    let is_writable = fcntl(file, FcntlArg::F_GETFL)
        .is_ok_and(|flags| OFlag::from_bits_truncate(flags) & OFlag::O_ACCMODE == OFlag::O_RDWR);
    is_generic && is_writable
}

fn device_timeout(file: &File) -> Option<Duration> {
    let node = fstat(file).ok()?;
    let is_block = SFlag::from_bits_truncate(node.st_mode) & SFlag::S_IFMT == SFlag::S_IFBLK;
    let kind = if is_block { "block" } else { "char" };
    let (major, minor) = (major(node.st_rdev), minor(node.st_rdev));
    let attribute = format!("dev/{kind}/{major}:{minor}/device/timeout");
    sysfs::read_number(&Roots::default().sys.join(attribute)).map(Duration::from_secs)
}

/// Returns the kernel timeout of a command whose caller waits for `bound`.
fn kernel_timeout_ms(cdb: &Cdb, data: &Data<'_>, bound: Duration, of_device: Duration) -> u32 {
    let is_harmless = |bytes| changes_no_block(cdb, bytes) || keeps_registration(cdb, bytes);
    let is_change = matches!(data, Data::Out(bytes) if !is_harmless(bytes))
        || matches!(
            cdb.as_bytes()[0],
            opcode::RESERVE_6 | opcode::RESERVE_10 | opcode::RELEASE_6 | opcode::RELEASE_10
        );
    let timeout = bound
        .saturating_add(KERNEL_TIMEOUT_MARGIN)
        .max(KERNEL_TIMEOUT_MIN)
        .max(if is_change { Duration::ZERO } else { of_device });
    u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX)
}

impl Device for SgIo {
    fn execute(
        &mut self,
        cdb: &Cdb,
        data: Data<'_>,
        bound: Duration,
    ) -> Result<Completion, DeviceError> {
        let timeout = kernel_timeout_ms(cdb, &data, bound, self.device_timeout);
        let (direction, address, length) = match data {
            Data::None => (SG_DXFER_NONE, 0, 0),
            Data::In(buffer) => (
                SG_DXFER_FROM_DEV,
                buffer.as_mut_ptr().expose_provenance(),
                buffer.len(),
            ),
            Data::Out(bytes) => (
                SG_DXFER_TO_DEV,
                bytes.as_ptr().expose_provenance(),
                bytes.len(),
            ),
        };
        let too_long = |what: &str| {
            DeviceError::NotSent(Unsent::NoPath(format!(
                "{}: {what} is too long for SG_IO",
                self.name
            )))
        };
        let mut sense = [0_u8; SENSE_MAX];
        let cdb_bytes = cdb.as_bytes();
        let mut header = SgIoHdr {
            interface_id: SG_INTERFACE_ID,
            dxfer_direction: if length == 0 {
                SG_DXFER_NONE
            } else {
                direction
            },
            cmd_len: u8::try_from(cdb_bytes.len()).map_err(|_| too_long("the CDB"))?,
            mx_sb_len: u8::try_from(SENSE_MAX).unwrap_or(u8::MAX),
            dxfer_len: u32::try_from(length).map_err(|_| too_long("the data"))?,
            dxferp: address as u64,
            cmdp: cdb_bytes.as_ptr().expose_provenance() as u64,
            sbp: sense.as_mut_ptr().expose_provenance() as u64,
            timeout,
            ..bytemuck::Zeroable::zeroed()
        };
        self.exchange(&mut header)?;
        decode(&header, &sense, &self.name)
    }

    fn reset(
        &mut self,
        scope: ResetScope,
        escalate: bool,
        _bound: Duration,
    ) -> Result<(), ResetError> {
        let file = match &self.node {
            Node::Block(file) => file,
            Node::Generic(queue) => queue
                .file()
                .ok_or_else(|| reset_error(Errno::ENODEV, scope, &self.name))?,
        };
        let mut argument = reset_argument(scope, escalate);
        // SAFETY: SG_SCSI_RESET takes a pointer to an int, which outlives the call.
        let called = unsafe { call::sg_scsi_reset(file.as_raw_fd(), &raw mut argument) };
        match called {
            Ok(_) => Ok(()),
            Err(error) => Err(reset_error(error, scope, &self.name)),
        }
    }
}

/// Maps a failure of the ioctl itself. Every error except EINTR means that the command did not
/// reach the device.
#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "errno values are open-ended"
)]
fn not_sent_error(error: Errno, name: &str) -> DeviceError {
    DeviceError::NotSent(match error {
        // Without CAP_SYS_RAWIO, the kernel's `scsi_cmd_allowed` permits only a few commands.
        Errno::EPERM | Errno::EACCES => Unsent::NotPermitted(format!(
            "{name}: CAP_SYS_RAWIO (the kernel lets only root send this SCSI command)"
        )),
        // The wait was interrupted, so the command may be in flight.
        Errno::EINTR => {
            return DeviceError::Transport(format!("{name}: interrupted by a signal"));
        }
        other => Unsent::NoPath(format!("{name}: SG_IO: {}", errno::describe(other))),
    })
}

/// `SG_SCSI_RESET`'s numbers: 1 device, 2 bus, 3 host, 4 target.
fn reset_argument(scope: ResetScope, escalate: bool) -> i32 {
    let number = match scope {
        ResetScope::Lun => 1,
        ResetScope::Bus => 2,
        ResetScope::Host => 3,
        ResetScope::Target => 4,
    };
    if escalate {
        number
    } else {
        number | SG_SCSI_RESET_NO_ESCALATE
    }
}

#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "errno values are open-ended"
)]
fn reset_error(error: Errno, scope: ResetScope, name: &str) -> ResetError {
    match error {
        Errno::EPERM | Errno::EACCES => DeviceError::NotSent(Unsent::NotPermitted(format!(
            "{name}: CAP_SYS_ADMIN and CAP_SYS_RAWIO (a reset requires both)"
        )))
        .into(),
        Errno::EINVAL | Errno::ENOTTY | Errno::EOPNOTSUPP => ResetError::Unsupported,
        Errno::EBUSY | Errno::EAGAIN => ResetError::Failed(format!(
            "{name}: the host adapter is in error recovery; try again when recovery has finished"
        )),
        // EIO means that the driver's handler for this scope is missing or has failed.
        Errno::EIO => ResetError::Failed(format!(
            "{name}: the driver's {scope:?} reset is unsupported or failed, and escalation was not allowed"
        )),
        Errno::ENODEV | Errno::ENXIO => DeviceError::NotSent(Unsent::NoPath(format!(
            "{name}: {}",
            errno::describe(error)
        )))
        .into(),
        other => ResetError::Failed(format!("{name}: {}", errno::describe(other))),
    }
}

/// Host status codes of the SCSI middle layer (`DID_*`).
mod host {
    pub(super) const OK: u16 = 0x00;
    pub(super) const NO_CONNECT: u16 = 0x01;
    pub(super) const BUS_BUSY: u16 = 0x02;
    pub(super) const TIME_OUT: u16 = 0x03;
    pub(super) const BAD_TARGET: u16 = 0x04;
    pub(super) const ABORT: u16 = 0x05;
    pub(super) const ERROR: u16 = 0x07;
    pub(super) const RESET: u16 = 0x08;
    pub(super) const TRANSPORT_DISRUPTED: u16 = 0x0e;
    pub(super) const TRANSPORT_FAILFAST: u16 = 0x0f;
    pub(super) const TARGET_FAILURE: u16 = 0x10;
    pub(super) const NEXUS_FAILURE: u16 = 0x11;
}

/// Driver status: sense data is present. Older kernels set it along with CHECK CONDITION.
const DRIVER_SENSE: u16 = 0x08;
/// Driver status: the kernel's timeout ran out.
const DRIVER_TIMEOUT: u16 = 0x06;

/// Decodes the result in a completed header, without I/O.
fn decode(
    header: &SgIoHdr,
    sense: &[u8; SENSE_MAX],
    name: &str,
) -> Result<Completion, DeviceError> {
    let asked = usize::try_from(header.dxfer_len).unwrap_or(0);
    let left = usize::try_from(header.resid).unwrap_or(0);
    let completion = |status, sense| Completion {
        status,
        sense,
        transferred: asked.saturating_sub(left),
    };
    let status = Status(header.status);
    // Kernels before 6.1 report a reservation conflict in the host status. Some of those kernels
    // report the conflict only there.
    if status == Status::RESERVATION_CONFLICT || header.host_status == host::NEXUS_FAILURE {
        return Ok(completion(Status::RESERVATION_CONFLICT, None));
    }
    if header.driver_status & 0x0f == DRIVER_TIMEOUT {
        return Err(DeviceError::TimedOut);
    }
    let written = usize::from(header.sb_len_wr).min(SENSE_MAX);
    let sense = Sense::parse(&sense[..written]);
    let is_refusal = sense.is_some_and(|sense| sense.key > key::RECOVERED_ERROR);
    match header.host_status {
        host::OK if matches!(header.driver_status & 0x0f, 0 | DRIVER_SENSE) => {
            Ok(completion(status, sense))
        }
        // A refusal by the device takes precedence over the host status.
        _ if status == Status::CHECK_CONDITION && is_refusal => Ok(completion(status, sense)),
        host::TIME_OUT => Err(DeviceError::TimedOut),
        host::BAD_TARGET => Err(DeviceError::NotSent(Unsent::NoPath(format!(
            "{name}: no device responds at this address"
        )))),
        other => Err(DeviceError::Transport(format!(
            "{name}: {} (host status {other:#04x}, driver status {:#04x})",
            describe_host_status(other),
            header.driver_status & !DRIVER_SENSE
        ))),
    }
}

fn describe_host_status(status: u16) -> &'static str {
    match status {
        // The command may have been sent, because in-flight commands also get this status when a
        // port disappears.
        host::NO_CONNECT => "the connection was lost",
        host::BUS_BUSY => "the bus stayed busy",
        host::ABORT => "the command was aborted",
        host::ERROR => "the host adapter reports an error",
        host::RESET => "the command was lost to a reset",
        host::TRANSPORT_DISRUPTED => "the transport was disrupted",
        host::TRANSPORT_FAILFAST => "the path is down",
        host::TARGET_FAILURE => "the target failed the command",
        _ => "the host adapter failed the command",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decode_with(change: impl FnOnce(&mut SgIoHdr)) -> Result<Completion, DeviceError> {
        let mut header = SgIoHdr {
            dxfer_len: 8,
            ..bytemuck::Zeroable::zeroed()
        };
        change(&mut header);
        let mut sense = [0; SENSE_MAX];
        sense[0] = 0x70;
        sense[2] = 0x06;
        sense[7] = 10;
        sense[12] = 0x29;
        decode(&header, &sense, "/dev/sg1")
    }

    #[test]
    fn residual_reduces_the_transferred_length() {
        assert_eq!(
            decode_with(|header| header.resid = 3).unwrap().transferred,
            5
        );
    }

    #[test]
    fn a_residue_out_of_range_never_grows_or_underflows_the_data() {
        assert_eq!(
            decode_with(|header| header.resid = -5).unwrap().transferred,
            8
        );
        assert_eq!(
            decode_with(|header| header.resid = 99).unwrap().transferred,
            0
        );
    }

    #[test]
    fn conflict_is_detected_in_status_or_host_status() {
        for change in [
            |header: &mut SgIoHdr| header.status = 0x18,
            |header: &mut SgIoHdr| header.host_status = 0x11,
        ] {
            let done = decode_with(change).unwrap();
            assert_eq!(done.status, Status::RESERVATION_CONFLICT);
            assert_eq!(done.sense, None);
        }
    }

    #[test]
    fn masked_status_is_ignored() {
        let done = decode_with(|header| header.masked_status = 0x0c).unwrap();
        assert_eq!(done.status, Status::GOOD);
    }

    #[test]
    fn only_written_sense_bytes_are_parsed() {
        let check = |written| {
            decode_with(|header| {
                header.status = 2;
                header.driver_status = 8;
                header.sb_len_wr = written;
            })
            .unwrap()
            .sense
        };
        let sense = check(18).unwrap();
        assert_eq!((sense.key, sense.asc, sense.ascq), (6, 0x29, 0));
        assert_eq!(check(0), None);
    }

    #[test]
    fn the_kernels_timeouts_leave_the_outcome_unknown() {
        assert_eq!(
            decode_with(|header| header.host_status = 3),
            Err(DeviceError::TimedOut)
        );
        assert_eq!(
            decode_with(|header| header.driver_status = 6),
            Err(DeviceError::TimedOut)
        );
    }

    #[test]
    fn a_lost_connection_leaves_the_outcome_unknown_and_a_bad_address_does_not() {
        assert!(matches!(
            decode_with(|header| header.host_status = 4),
            Err(DeviceError::NotSent(Unsent::NoPath(_)))
        ));
        for status in [1, 2, 5, 7, 8, 0x0e, 0x0f, 0x10, 0x42] {
            assert!(
                matches!(
                    decode_with(|header| header.host_status = status),
                    Err(DeviceError::Transport(_))
                ),
                "{status:#x}"
            );
        }
    }

    #[test]
    fn a_missing_privilege_is_named() {
        let DeviceError::NotSent(unsent) = not_sent_error(Errno::EPERM, "/dev/sdb") else {
            panic!("it was not sent");
        };
        assert!(unsent.to_string().contains("CAP_SYS_RAWIO"), "{unsent}");
        let error = reset_error(Errno::EACCES, ResetScope::Lun, "/dev/sdb").to_string();
        assert!(error.contains("CAP_SYS_ADMIN and CAP_SYS_RAWIO"), "{error}");
    }

    #[test]
    fn a_reset_does_not_escalate_unless_asked() {
        assert_eq!(reset_argument(ResetScope::Lun, false), 0x101);
        assert_eq!(reset_argument(ResetScope::Target, false), 0x104);
        assert_eq!(reset_argument(ResetScope::Bus, true), 2);
        assert_eq!(reset_argument(ResetScope::Host, false), 0x103);
    }

    #[test]
    fn no_host_or_driver_error_is_a_success_or_worth_a_retry() {
        let of_host = (1..=0xff).map(|host| (host, 0));
        for (host, driver) in of_host.chain((1..DRIVER_SENSE).map(|driver| (0, driver))) {
            for status in [Status::GOOD, Status::BUSY] {
                let outcome = decode_with(|header| {
                    (header.host_status, header.driver_status) = (host, driver);
                    header.status = status.0;
                });
                assert_ne!(
                    outcome.map(|done| done.status),
                    Ok(status),
                    "{host} {driver}"
                );
            }
        }
    }

    #[test]
    fn only_changes_have_a_shorter_kernel_timeout_than_the_device() {
        for (code, data, bound_ms, expected) in [
            (
                opcode::PERSISTENT_RESERVE_IN,
                Data::In(&mut [0]),
                100,
                240_000,
            ),
            (opcode::SYNCHRONIZE_CACHE_10, Data::None, 100, 240_000),
            (opcode::READ_10, Data::In(&mut [0]), u64::MAX, u32::MAX),
            (opcode::WRITE_10, Data::Out(&[0]), 30_000, 30_500),
            (opcode::RESERVE_10, Data::None, 100, 2_000),
            // VERIFY (10).
            (0x2f, Data::Out(&[0]), 100, 240_000),
            (opcode::COMPARE_AND_WRITE, Data::Out(&[1, 1]), 100, 240_000),
            (opcode::COMPARE_AND_WRITE, Data::Out(&[1, 2]), 100, 2_000),
        ] {
            let cdb = Cdb::new(&[code, 0, 0, 0, 0, 0, 0, 0, 0, 0]).unwrap();
            let (bound, of_device) = (Duration::from_millis(bound_ms), Duration::from_secs(240));
            assert_eq!(kernel_timeout_ms(&cdb, &data, bound, of_device), expected);
        }
    }

    #[test]
    fn only_a_key_that_replaces_itself_has_the_timeout_of_the_device() {
        // The service actions 0, 4 and 6 are REGISTER, PREEMPT and REGISTER AND IGNORE EXISTING KEY.
        for (action, old, new, expected) in [
            (0, 7, 7, 240_000),
            (0, 0, 7, 2_000),
            (0, 7, 0, 2_000),
            (0, 0, 0, 2_000),
            (4, 7, 7, 2_000),
            (6, 7, 7, 2_000),
        ] {
            let code = opcode::PERSISTENT_RESERVE_OUT;
            let cdb = Cdb::new(&[code, action, 0, 0, 0, 0, 0, 0, 24, 0]).unwrap();
            let mut list = [0; 24];
            (list[7], list[15]) = (old, new);
            let (bound, of_device) = (Duration::from_millis(100), Duration::from_secs(240));
            let timeout = kernel_timeout_ms(&cdb, &Data::Out(&list), bound, of_device);
            assert_eq!(timeout, expected, "{action} {old} {new}");
        }
    }

    #[test]
    fn non_scsi_node_rejects_commands_and_resets() {
        let file = File::open("/dev/null").unwrap();
        let mut device = SgIo::new(file, "/dev/null".to_owned());
        let tur = Cdb::new(&[0; 6]).unwrap();
        let answer = device.execute(&tur, Data::None, Duration::from_secs(1));
        assert!(
            matches!(answer, Err(DeviceError::NotSent(Unsent::NoPath(_)))),
            "{answer:?}"
        );
        assert_eq!(
            device.reset(ResetScope::Lun, false, Duration::from_secs(1)),
            Err(ResetError::Unsupported)
        );
    }
}
