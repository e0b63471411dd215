//! What identifies a contender: its number, its cluster and its protocol.

use crate::times::{TagOrigin, Times};
use minicbor::{Decode, Encode};
use std::fmt;

/// A node's number in its cluster: 1 to 255.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct NodeNumber(pub u8);

/// The encoding of a node number in messages and records.
impl<C> Encode<C> for NodeNumber {
    fn encode<W: minicbor::encode::Write>(
        &self,
        e: &mut minicbor::Encoder<W>,
        _context: &mut C,
    ) -> Result<(), minicbor::encode::Error<W::Error>> {
        e.u8(self.0)?.ok()
    }
}

impl<'b, C> Decode<'b, C> for NodeNumber {
    fn decode(
        d: &mut minicbor::Decoder<'b>,
        _context: &mut C,
    ) -> Result<Self, minicbor::decode::Error> {
        match d.u8()? {
            0 => Err(minicbor::decode::Error::message("invalid node number 0")),
            number => Ok(Self(number)),
        }
    }
}

/// A 24-bit checksum of the cluster's name and timing parameters.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClusterTag(u32, TagOrigin);

impl fmt::Debug for ClusterTag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ClusterTag").field(&self.0).finish()
    }
}

/// Mask of the bits that fit into a reservation key.
const TAG_MASK: u32 = 0x00ff_ffff;

impl ClusterTag {
    /// Computes the tag for a cluster name and its timing parameters.
    #[must_use]
    pub fn new(name: &str, times: &Times) -> Self {
        let mut checksum = crc32fast::Hasher::new();
        checksum.update(name.as_bytes());
        checksum.update(&[0]); // Terminates the name, so that the input is unambiguous.
        checksum.update(&times.to_bytes());
        Self(checksum.finalize() & TAG_MASK, TagOrigin::of(times))
    }

    /// Computes the tag of a cluster that has an id. Every cluster run by the cluster service has
    /// one. Barring collisions, the result differs from every tag from [`Self::new`]. The cluster
    /// and a standalone arbiter therefore treat each other as foreign.
    #[must_use]
    pub fn with_id(name: &str, id: u128, times: &Times) -> Self {
        let mut checksum = crc32fast::Hasher::new();
        checksum.update(name.as_bytes());
        checksum.update(&[0]);
        checksum.update(&id.to_be_bytes());
        checksum.update(&times.to_bytes());
        Self(checksum.finalize() & TAG_MASK, TagOrigin::of(times))
    }

    /// Creates a tag from the low 24 bits.
    #[must_use]
    pub const fn from_bits(bits: u32) -> Self {
        Self(bits & TAG_MASK, TagOrigin::UNKNOWN)
    }

    /// Returns whether the tag is known to have been computed from other times than these.
    pub(crate) fn contradicts(self, times: &Times) -> bool {
        self.1.contradicts(times)
    }

    /// Returns the tag's 24 bits.
    #[must_use]
    pub const fn bits(self) -> u32 {
        self.0
    }
}

/// Formats the tag as it appears in a key: six hexadecimal digits.
impl fmt::Display for ClusterTag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:06x}", self.0)
    }
}

/// The arbitration protocol.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Mode {
    /// SCSI-3 persistent reservations (and NVMe reservations).
    Persistent,
    /// SCSI-2 RESERVE and LUN reset.
    Spc2,
}

impl Mode {
    /// All modes.
    pub const ALL: [Self; 2] = [Self::Persistent, Self::Spc2];

    /// Returns the name used in options, JSON documents and the database.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Persistent => "pr",
            Self::Spc2 => "scsi2",
        }
    }

    /// Parses a mode name.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|mode| mode.name() == name)
    }
}
