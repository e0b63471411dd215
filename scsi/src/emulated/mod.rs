//! `emu:FILE`: a logical unit that persists in a file across processes, like a disk that stays
//! powered.
//!
//! ```text
//!   emu:FILE?nexus=NAME[&behaviour=standard|lio|tgt|hostile][&size=64M]
//!
//!   execute:  lock FILE ─► read state ─► run the command ─► write the next state ─► unlock
//! ```
//!
//! Any number of processes, each with its own nexus, share the unit as hosts share a disk. A
//! missing or empty file becomes a new unit, of 64 MiB unless `size` is given (at least 512 bytes,
//! written as `64M`, `64MiB` or `67108864`). `behaviour` and `size` are fixed when the unit is
//! created. Later they may be omitted, but a different value is an error.
//!
//! A nexus belongs to its name rather than to a process, just as the nexus of `/dev/sdX` belongs to
//! the host, so an SPC-2 reservation outlives the process. [`EmulatedDevice::nexus_loss`] and
//! [`EmulatedDevice::power_cycle`] simulate a logout and a power loss.
//!
//! Invariants:
//! * commands are atomic: SIGKILL at any point leaves the state from before or after the command
//!   (see [`store`]). Only the blocks of a WRITE may be torn, as on a real disk;
//! * waiting for the lock counts against the caller's timeout, and if that expires, nothing was
//!   executed;
//! * a file that is not an emulated disk, or is damaged, is refused and never written.

mod device;
mod disk;
mod media;
mod name;
mod store;

pub use device::EmulatedDevice;
pub(crate) use disk::open_disk;
pub use name::{Name, NameError, initiator, nexus_name};
pub use store::StoreError;

use crate::logical_unit::LogicalUnit;
use std::path::PathBuf;
use std::time::Duration;

/// Why an emulated disk could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum EmulatedError {
    /// The name is invalid.
    #[error("{name}: {why}")]
    Name {
        /// The name as given.
        name: String,
        /// What is wrong with the name.
        #[source]
        why: NameError,
    },
    /// The file cannot be used.
    #[error("{}: {why}", file.display())]
    Store {
        /// The file.
        file: PathBuf,
        /// What is wrong with the file.
        #[source]
        why: StoreError,
    },
}

/// Opens the emulated disk with this name, creating it if its file does not exist. Sends no
/// command.
///
/// # Errors
/// [`EmulatedError`].
pub fn open(name: &str, bound: Duration) -> Result<EmulatedDevice, EmulatedError> {
    let parsed = Name::parse(name).map_err(|why| EmulatedError::Name {
        name: name.to_owned(),
        why,
    })?;
    let file = parsed.file.clone();
    EmulatedDevice::open(parsed, bound).map_err(|why| EmulatedError::Store { file, why })
}

/// Returns the full state of the named logical unit, including state that no SCSI command can read.
/// Used in tests and demos.
///
/// # Errors
/// [`EmulatedError`].
pub fn snapshot_unit(name: &str, bound: Duration) -> Result<LogicalUnit, EmulatedError> {
    let mut device = open(name, bound)?;
    device
        .snapshot_unit(bound)
        .map_err(|why| EmulatedError::Store {
            file: device.name().file.clone(),
            why,
        })
}
