//! Identifiers shared by all parts of a cluster.
//!
//! | type | source | comparison |
//! |---|---|---|
//! | [`NodeNumber`] | the operator, or the database at admission | equality, and turn order |
//! | [`ClusterId`] | 128 random bits, at the cluster's creation | before anything else |
//! | [`ClusterTag`] | a checksum of the cluster's name and times | in every key on the disk |
//! | [`Incarnation`] | 64 random bits, when a node's service starts | equality |
//! | [`Position`] | the owner, as it appends | by epoch, then by index |
//! | [`DiskSince`] | the change that names the quorum disk | the later change wins |
//! | [`RequestId`] | the requester | equality |
//! | [`Mode`] | the operator, or the disk's capabilities | one of two values |

pub use quorum_protocol::ids::{ClusterTag, Mode, NodeNumber};

use minicbor::{Decode, Encode};
use std::fmt;
use std::str::FromStr;

/// Identifies a cluster independently of its name: 128 random bits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
#[cbor(transparent)]
pub struct ClusterId(#[cbor(with = "minicbor::bytes")] pub [u8; 16]);

/// Formats the id as 32 hexadecimal digits.
impl fmt::Display for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", u128::from_be_bytes(self.0))
    }
}

impl fmt::Debug for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl FromStr for ClusterId {
    type Err = ParseIdError;

    fn from_str(text: &str) -> Result<Self, ParseIdError> {
        let digits = text.len() == 32 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
        let bits = u128::from_str_radix(text, 16).ok().filter(|_| digits);
        bits.map(|bits| Self(bits.to_be_bytes()))
            .ok_or(ParseIdError)
    }
}

/// An error from parsing a cluster id, position or request id.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("invalid id")]
pub struct ParseIdError;

/// An incarnation of a node's service: a random number chosen at each start. A lease granted to an
/// earlier incarnation is invalid, because the current incarnation's replica may be older.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Encode, Decode)]
#[cbor(transparent)]
pub struct Incarnation(#[n(0)] pub u64);

/// A number that increases with each period of ownership. It counts the owners that have led the
/// cluster. The log has separate epochs, which count how often the log was claimed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default, Encode, Decode)]
#[cbor(transparent)]
pub struct Epoch(#[n(0)] pub u64);

impl Epoch {
    /// Returns the next epoch.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0 + 1)
    }

    /// Returns the predecessor of the epoch that a log claim may start. `claim` is the claim's
    /// number, and any sixteen consecutive claims get distinct epochs. This matters because the
    /// disk may have lost its latest epochs while a node still has them. If a number were reused,
    /// that node would confuse the old epoch with the new one.
    pub(crate) const fn predecessor_for_claim(self, claim: u64) -> Self {
        Self(self.0 + claim.wrapping_sub(self.0 + 1) % 16)
    }

    /// Returns whether the log claim with this number may have started this epoch.
    pub(crate) const fn belongs_to_claim(self, claim: u64) -> bool {
        self.0 % 16 == claim % 16
    }
}

impl fmt::Display for Epoch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

/// A transaction's position in the total order. The index alone is ambiguous: if a record survives
/// in no log, the next epoch reuses its index.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Encode, Decode)]
pub struct Position {
    /// The epoch in which the transaction was written.
    #[n(0)]
    pub epoch: Epoch,
    /// The transaction's log index, counted from 1 across all epochs.
    #[n(1)]
    pub place: u64,
}

impl Position {
    /// An upper bound on epochs and indexes. No cluster ever reaches it, so increments need no
    /// overflow check.
    pub(crate) const HIGHEST: u64 = 1 << 62;

    /// The position before the first transaction.
    pub const START: Self = Self {
        epoch: Epoch(0),
        place: 0,
    };

    /// Returns the position that follows this one in its epoch.
    #[must_use]
    pub const fn next(self) -> Self {
        let place = self.place + 1;
        Self { place, ..self }
    }
}

/// Identifies the change that selected a database's quorum disk. If two disks both have an owner,
/// the disk that was selected later wins, regardless of the owners' epochs.
///
/// A recovery may start from an old replica with a low epoch. It therefore outranks any disk change
/// that is missing from that replica.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default, Encode, Decode)]
pub struct DiskSince {
    /// When an operator last started a new log, in milliseconds since 1970.
    #[n(0)]
    pub recovered_ms: u64,
    /// The position of the change; [`Position::START`] for the disk of the cluster's creation.
    #[n(1)]
    pub position: Position,
}

/// Formats the position as users type it: `EPOCH.INDEX`.
impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.epoch, self.place)
    }
}

impl fmt::Debug for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl FromStr for Position {
    type Err = ParseIdError;

    fn from_str(text: &str) -> Result<Self, ParseIdError> {
        let (epoch, place) = text.split_once('.').ok_or(ParseIdError)?;
        let number = |digits: &str| {
            let plain = digits.bytes().all(|byte| byte.is_ascii_digit());
            digits
                .parse::<u64>()
                .ok()
                .filter(|_| plain)
                .ok_or(ParseIdError)
        };
        Ok(Self {
            epoch: Epoch(number(epoch)?),
            place: number(place)?,
        })
    }
}

/// Identifies a request across retries: the sender's position at the first attempt, and 128 random
/// bits. The position determines whether the reply may have been evicted since.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
pub struct RequestId {
    /// The sender's position at the first attempt.
    #[n(0)]
    pub known: Position,
    /// Random bits.
    #[cbor(n(1), with = "minicbor::bytes")]
    pub random: [u8; 16],
}

/// Formats the id as clients pass it when retrying: the position, a hyphen and 32 hexadecimal
/// digits.
impl fmt::Display for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.known, ClusterId(self.random))
    }
}

impl fmt::Debug for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl FromStr for RequestId {
    type Err = ParseIdError;

    fn from_str(text: &str) -> Result<Self, ParseIdError> {
        let (known, random) = text.split_once('-').ok_or(ParseIdError)?;
        Ok(Self {
            known: known.parse()?,
            random: random.parse::<ClusterId>()?.0,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::{ClusterId, Epoch, Position, RequestId};

    #[test]
    fn ids_round_trip_through_text() {
        let known = Position {
            epoch: Epoch(7),
            place: 1_234,
        };
        assert_eq!(known.to_string(), "7.1234");
        assert_eq!("7.1234".parse(), Ok(known));
        let request = RequestId {
            known,
            random: [0xab; 16],
        };
        assert_eq!(request.to_string().parse(), Ok(request));
        for wrong in [
            "",
            "7",
            "7.",
            ".1",
            "7.+1",
            "-7.1",
            "7.1.2",
            "99999999999999999999.1",
        ] {
            assert!(wrong.parse::<Position>().is_err(), "{wrong}");
        }
        assert!("+".repeat(32).parse::<ClusterId>().is_err());
    }

    #[test]
    fn positions_are_ordered_by_epoch_first() {
        let at = |epoch, place| Position {
            epoch: Epoch(epoch),
            place,
        };
        assert!(at(1, 9) < at(2, 5));
        assert!(at(2, 5) < at(2, 6));
        assert!(Position::START < at(1, 1));
    }
}
