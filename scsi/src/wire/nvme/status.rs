//! Status codes (NVMe Base 2.0, Status Field).

use crate::wire::sense::{Sense, key};
use crate::wire::status::Status;
use std::fmt;

/// A command's status: the code in bits 7 to 0, and the code type in bits 10 to 8. Linux returns
/// the same bits, plus More in bit 13 and Do Not Retry in bit 14.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NvmeStatus(pub u16);

impl NvmeStatus {
    /// Successful Completion.
    pub const SUCCESS: Self = Self(0x000);
    /// Invalid Command Opcode.
    pub const INVALID_OPCODE: Self = Self(0x001);
    /// Invalid Field in Command.
    pub const INVALID_FIELD: Self = Self(0x002);
    /// Invalid Namespace or Format.
    pub const INVALID_NAMESPACE: Self = Self(0x00b);
    /// Command Abort Requested. Also the status of a preempted host's commands.
    pub const ABORT_REQUESTED: Self = Self(0x007);
    /// Host Identifier Inconsistent Format. Retry the Reservation Report with the other size of
    /// host identifier.
    pub const HOST_ID_INCONSISTENT: Self = Self(0x018);
    /// Reservation Conflict.
    pub const RESERVATION_CONFLICT: Self = Self(0x083);
    /// Compare Failure.
    pub const COMPARE_FAILURE: Self = Self(0x285);

    /// The Do Not Retry bit, as Linux returns it.
    const DO_NOT_RETRY: u16 = 0x4000;

    /// Returns only the type and code bits, for comparison.
    #[must_use]
    pub const fn code(self) -> Self {
        Self(self.0 & 0x07ff)
    }

    /// Returns whether the controller expects a retry to fail too.
    #[must_use]
    pub const fn do_not_retry(self) -> bool {
        self.0 & Self::DO_NOT_RETRY != 0
    }

    /// Returns the SCSI equivalent of a failure, or `None` if the status does not prove that the
    /// controller has finished with the command.
    pub(crate) fn scsi_failure(self) -> Option<(Status, Option<Sense>)> {
        let sense = match self.code().0 {
            0x083 => return Some((Status::RESERVATION_CONFLICT, None)),
            // Command Interrupted, Transient Transport Error.
            0x021 | 0x022 if !self.do_not_retry() => return Some((Status::BUSY, None)),
            0x001 => Sense::INVALID_OPCODE,
            0x002 => Sense::INVALID_FIELD_IN_CDB,
            0x00b => Sense::LOGICAL_UNIT_NOT_SUPPORTED,
            0x080 => Sense::LBA_OUT_OF_RANGE,
            // Aborted on request, or by Preempt and Abort.
            0x007 | 0x01b => Sense::new(key::ABORTED_COMMAND, 0x00, 0x00),
            // The namespace or the range is read-only.
            0x020 | 0x182 => Sense::WRITE_PROTECTED,
            // Capacity Exceeded: a thin pool is full.
            0x081 => Sense::new(key::DATA_PROTECT, 0x27, 0x07),
            // Sanitizing, not ready, or formatting.
            0x01d | 0x082 | 0x084 => Sense::new(key::NOT_READY, 0x04, 0x00),
            0x280 => Sense::WRITE_ERROR,
            0x281 => Sense::UNRECOVERED_READ_ERROR,
            // The ANA states, as their counterparts in ALUA: unavailable, and transitioning.
            0x301 | 0x302 => Sense::new(key::NOT_READY, 0x04, 0x0c),
            0x303 => Sense::new(key::NOT_READY, 0x04, 0x0a),
            // The queue or the path is gone, or the type of the status is unknown.
            0x005 | 0x008 | 0x019 | 0x300.. => return None,
            _ => Sense::INTERNAL_TARGET_FAILURE,
        };
        Some((Status::CHECK_CONDITION, Some(sense)))
    }

    /// Returns whether a reservation command with this status may have taken effect. Apart from
    /// aborts and errors of a path, SPDK's target returns Internal Error if it cannot store a change
    /// that it has made, and Command Interrupted after a preemption.
    pub(crate) const fn may_follow_a_change(self) -> bool {
        matches!(self.code().0, 0x005..=0x008 | 0x019 | 0x01b | 0x021 | 0x022 | 0x300..)
    }

    /// Returns the standard's description of the status. Covers only the codes that shared
    /// namespaces are known to return, and returns `None` for other codes.
    #[must_use]
    pub const fn describe(self) -> Option<&'static str> {
        Some(match self.code().0 {
            // Generic command status.
            0x000 => "successful completion",
            0x001 => "invalid command opcode: not supported",
            0x002 => "invalid field in command",
            0x003 => "command ID conflict",
            0x004 => "data transfer error",
            0x005 => "aborted: power loss notification",
            0x006 => "internal error",
            0x007 => "command abort requested",
            0x008 => "aborted: submission queue deleted",
            0x009 => "aborted: failed fused command",
            0x00a => "aborted: missing fused command",
            0x00b => "invalid namespace or format",
            0x00c => "command sequence error",
            0x015 => "operation denied",
            0x018 => "host identifier inconsistent format",
            0x019 => "keep alive timer expired",
            0x01c => "sanitize failed",
            0x01d => "sanitize in progress",
            0x020 => "namespace is write protected",
            0x021 => "command interrupted",
            0x022 => "transient transport error",
            // Generic status codes of the NVM command set.
            0x080 => "LBA out of range",
            0x081 => "capacity exceeded",
            0x082 => "namespace not ready",
            0x083 => "reservation conflict",
            0x084 => "format in progress",
            // Command specific.
            0x10d => "feature identifier not saveable",
            0x10e => "feature not changeable",
            0x10f => "feature not namespace specific",
            // Media and data integrity.
            0x280 => "write fault",
            0x281 => "unrecovered read error",
            0x285 => "compare failure",
            0x286 => "access denied",
            // Path related.
            0x300 => "internal path error",
            0x301 => "asymmetric access persistent loss",
            0x302 => "asymmetric access inaccessible",
            0x303 => "asymmetric access transition",
            0x360 => "controller pathing error",
            0x370 => "host pathing error",
            0x371 => "command aborted by host",
            _ => return None,
        })
    }
}

/// Formats the status as, for example, `reservation conflict (083h)`.
impl fmt::Display for NvmeStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let words = self.describe().unwrap_or("NVMe status");
        write!(f, "{words} ({:03x}h)", self.code().0)?;
        if self.do_not_retry() {
            f.write_str(", do not retry")?;
        }
        Ok(())
    }
}

impl fmt::Debug for NvmeStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
