//! NVMe reservations, the related Identify fields, and status codes. All fields are little-endian.
//!
//! | file | contents | section of NVMe Base 2.0 |
//! |---|---|---|
//! | `command` | Reservation Acquire, Register, Release, Report | same names |
//! | `block` | Read, Write, Flush | NVM Command Set |
//! | `report` | Reservation Status data, both forms | Reservation Report command |
//! | `identify` | Identify Namespace and Controller | Identify command (also NVM Command Set) |
//! | `status` | status codes and descriptions | Common Completion Queue Entry, Status Field |
//!
//! The invariants of [`super`] apply, and nothing depends on the host's byte order.

#[cfg(feature = "linux")]
pub(crate) mod block;
mod command;
mod identify;
mod report;
mod status;

pub use command::{
    AcquireAction, PowerLossPersistence, RegisterAction, ReleaseAction, ReservationCommand,
};
pub use identify::{IDENTIFY_LENGTH, IdentifyController, IdentifyNamespace};
#[cfg(feature = "linux")]
pub(crate) use identify::{LossTimes, metadata_bytes};
pub use report::{Registrant, ReportForm, ReservationReport};
pub use status::NvmeStatus;

use super::bytes::array;

/// 16 bits, little-endian.
fn le16(bytes: &[u8], at: usize) -> u16 {
    u16::from_le_bytes(array(bytes, at))
}

/// 32 bits, little-endian.
fn le32(bytes: &[u8], at: usize) -> u32 {
    u32::from_le_bytes(array(bytes, at))
}

/// 64 bits, little-endian.
fn le64(bytes: &[u8], at: usize) -> u64 {
    u64::from_le_bytes(array(bytes, at))
}

#[cfg(test)]
mod tests;
