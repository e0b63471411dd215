//! The configuration of a logical unit.

use super::behaviour::Behaviour;

/// A unit's configuration, fixed at creation.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Config {
    /// The implementation to emulate.
    pub behaviour: Behaviour,
    /// The seed for the random faults of the `hostile` behaviour. The same seed and commands
    /// produce the same faults.
    pub seed: u64,
    /// Number of logical blocks; at least one.
    pub blocks: u64,
    /// Number of target ports, which are numbered from 1.
    pub target_ports: u16,
    /// PRODUCT SERIAL NUMBER (VPD 80h), at most 36 ASCII characters. The WWN is derived from it.
    pub serial: String,
}

/// The logical block size. Fixed, because every initiator and file system supports this size.
pub const BLOCK_BYTES: u32 = 512;

/// Maximum length of a serial number, as in LIO.
pub const SERIAL_MAX: usize = 36;

/// Maximum number of blocks per READ or WRITE (4 MiB), as reported in VPD B0h. Limits the memory
/// that one command can allocate.
pub const TRANSFER_BLOCKS_MAX: u32 = 8192;

/// Maximum number of blocks for COMPARE AND WRITE, as on most arrays.
pub const COMPARE_BLOCKS_MAX: u8 = 1;

impl Default for Config {
    /// Returns a standard-conforming 64 MiB unit with one target port.
    fn default() -> Self {
        Self {
            behaviour: Behaviour::Standard,
            seed: 0,
            blocks: 64 * 1024 * 1024 / u64::from(BLOCK_BYTES),
            target_ports: 1,
            serial: "EMU00000001".to_owned(),
        }
    }
}

impl Config {
    /// Returns the locally assigned NAA identifier (VPD 83h; SPC-4 7.8.6.6.3). It consists of 3h
    /// followed by 60 bits of a hash of the serial number.
    #[must_use]
    pub fn naa(&self) -> u64 {
        let hash = crate::hash::fnv1a64(self.serial.as_bytes());
        3 << 60 | hash >> 4
    }
}
