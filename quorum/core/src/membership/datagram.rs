//! The messages that nodes exchange many times a second, and their encoding.
//!
//! Each message is self-contained, and may be lost, delayed or duplicated. None is longer than
//! [`Datagram::BYTES_MAX`].

use crate::ids::{ClusterId, DiskSince, Epoch, Incarnation, NodeNumber, Position};
use crate::level::Level;
use crate::wire;
use minicbor::{Decode, Encode};
use std::time::Duration;

/// A membership message.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub struct Datagram {
    /// The sender's cluster.
    #[n(0)]
    pub cluster: ClusterId,
    /// The sender.
    #[n(1)]
    pub from: NodeNumber,
    /// The sender's incarnation.
    #[n(2)]
    pub incarnation: Incarnation,
    /// The highest epoch that the sender has seen.
    #[n(3)]
    pub epoch: Epoch,
    /// The payload.
    #[n(4)]
    pub body: Body,
    /// The change that set the sender's quorum disk. `None` from an owner that has not read the log
    /// yet, and from older versions.
    #[n(5)]
    pub disk_since: Option<DiskSince>,
}

/// The payload of a message.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub enum Body {
    /// A liveness signal. An owner's heartbeat also requests a `Promise` in reply.
    #[n(0)]
    Heartbeat(#[n(0)] Heartbeat),
    /// An owner's reply to a heartbeat.
    #[n(1)]
    Grant(#[n(0)] Grant),
    /// Another node's reply to an owner's heartbeat.
    #[n(2)]
    Promise(#[n(0)] Promise),
}

/// A liveness signal.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub struct Heartbeat {
    /// The sequence number, starting at 1 in each incarnation.
    #[n(0)]
    pub number: u64,
    /// The last heartbeat that the sender got from the recipient.
    #[n(1)]
    pub heard: Option<HeartbeatId>,
    /// The sender's state.
    #[n(2)]
    pub says: AnnouncedState,
    /// The position of the sender's replica.
    #[n(3)]
    pub applied: Position,
    /// Whether the sender requests a [`Promise`].
    #[n(4)]
    pub asks: bool,
}

/// Identifies a heartbeat by its sender's incarnation and its number.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub struct HeartbeatId {
    /// The sender's incarnation.
    #[n(0)]
    pub incarnation: Incarnation,
    /// The heartbeat's number.
    #[n(1)]
    pub number: u64,
}

/// The state that a node announces in its heartbeats.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub enum AnnouncedState {
    /// The node is searching for its cluster.
    #[n(0)]
    Seeks,
    /// The node has a lease from this owner.
    #[n(1)]
    Follows(#[n(0)] NodeNumber),
    /// The node's owner is unreachable.
    #[n(2)]
    Waits,
    /// The node owns the quorum disk, and its last proof of ownership has this age.
    #[n(3)]
    Owns(#[n(0)] Age),
    /// The node has offered the quorum disk for hand-over. Any node may take it.
    #[n(4)]
    Parked,
    /// The node has stopped all its groups, and accepts no more lease grants until its service
    /// restarts.
    #[n(5)]
    Leaves,
    /// The node recognises this owner but has missed the owner's last lease grant. The first
    /// challenger thereby already knows how many nodes have lost contact with the owner.
    #[n(6)]
    Overdue(#[n(0)] NodeNumber),
    /// The node is handing the quorum disk to the other side of a partition. Members on its own
    /// side must not take the disk.
    #[n(7)]
    GaveWay,
    /// The node has stopped defending the quorum disk, because it cannot write the log.
    #[n(8)]
    CannotWrite,
}

/// An owner's reply to a heartbeat, which grants a lease.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub struct Grant {
    /// The heartbeat that this grant replies to.
    #[n(0)]
    pub answers: HeartbeatId,
    /// Running groups may continue for the lease duration minus this age.
    #[n(1)]
    pub runs: Age,
    /// The age of the owner's last proof of disk ownership. A former owner sends `None`, because it
    /// relies only on `Promise` replies from all nodes.
    #[n(2)]
    pub proof: Option<Age>,
    /// The last transaction that the owner has started to write, or `None` before its epoch is
    /// durable. A former owner sends it only to allow a thaw.
    #[n(3)]
    pub position: Option<Position>,
}

/// A promise that the sender makes to an owner. If the sender later takes the quorum disk, it will
/// assume that previous owners granted leases as late as this reply.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub struct Promise {
    /// The heartbeat that requested the promise.
    #[n(0)]
    pub answers: HeartbeatId,
}

/// An elapsed time in nanoseconds.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Encode, Decode)]
#[cbor(transparent)]
pub struct Age(#[n(0)] u64);

impl Age {
    /// Converts the age to a `Duration`.
    #[must_use]
    pub const fn span(self) -> Duration {
        Duration::from_nanos(self.0)
    }
}

impl From<Duration> for Age {
    fn from(span: Duration) -> Self {
        Self(u64::try_from(span.as_nanos()).unwrap_or(u64::MAX))
    }
}

/// An error from decoding a datagram.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum DatagramError {
    /// The input exceeds the maximum message size.
    #[error("the message is too long")]
    TooLong,
    /// Another version of the protocol.
    #[error("unsupported version {0}, expected {VERSION}")]
    Version(u8),
    /// The message is malformed.
    #[error("cannot parse the data: {0}")]
    Form(String),
    /// The epoch is implausibly high.
    #[error("the epoch is out of range")]
    Epoch,
}

/// The version of the encoding.
const VERSION: u8 = 1;
/// The highest plausible epoch. Reaching it would take millennia at one new owner per millisecond.
const EPOCH_MAX: Epoch = Epoch(1 << 48);

impl Datagram {
    /// Maximum encoded size of a message in bytes.
    pub const BYTES_MAX: usize = 256;

    /// Returns the heartbeat number of this message or, for a reply, of the heartbeat it answers.
    /// The number is used to alternate between networks. Returns `None` for a one-off announcement,
    /// which should be sent on every network.
    #[must_use]
    pub const fn heartbeat_number(&self) -> Option<u64> {
        match &self.body {
            Body::Heartbeat(heartbeat) => match heartbeat.says {
                AnnouncedState::Leaves
                | AnnouncedState::Parked
                | AnnouncedState::GaveWay
                | AnnouncedState::CannotWrite => None,
                AnnouncedState::Seeks
                | AnnouncedState::Follows(_)
                | AnnouncedState::Overdue(_)
                | AnnouncedState::Waits
                | AnnouncedState::Owns(_) => Some(heartbeat.number),
            },
            Body::Grant(Grant { answers, .. }) | Body::Promise(Promise { answers }) => {
                Some(answers.number)
            }
        }
    }

    /// Encodes the message, prefixed with the version.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(Self::BYTES_MAX);
        bytes.push(VERSION);
        wire::append(&mut bytes, self);
        bytes
    }

    /// Encodes the message and appends the sender's level.
    #[must_use]
    pub fn to_bytes_with_level(&self, level: Level) -> Vec<u8> {
        let mut bytes = self.to_bytes();
        wire::append(&mut bytes, &level);
        bytes
    }

    /// Decodes a message.
    ///
    /// # Errors
    /// If the input is too long or malformed, or has another version or an implausible epoch.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, DatagramError> {
        Self::from_bytes_with_level(bytes).map(|(datagram, _)| datagram)
    }

    /// Decodes a message and its sender's level. The level defaults to 1 if the suffix is missing
    /// or unreadable.
    ///
    /// # Errors
    /// If the input is too long or malformed, or has another version or an implausible epoch.
    pub(crate) fn from_bytes_with_level(bytes: &[u8]) -> Result<(Self, Level), DatagramError> {
        Self::decode_prefix(bytes, Self::BYTES_MAX).map(|(datagram, level, _)| (datagram, level))
    }

    /// Decodes a message and its sender's level, and returns a decoder for the remaining bytes.
    pub(super) fn decode_prefix(
        bytes: &[u8],
        bytes_max: usize,
    ) -> Result<(Self, Level, minicbor::Decoder<'_>), DatagramError> {
        if bytes.len() > bytes_max {
            return Err(DatagramError::TooLong);
        }
        let (version, rest) = bytes
            .split_first()
            .ok_or_else(|| DatagramError::Form("the message is empty".into()))?;
        if *version != VERSION {
            return Err(DatagramError::Version(*version));
        }
        let mut decoder = minicbor::Decoder::new(rest);
        let datagram: Self =
            (decoder.decode()).map_err(|why| DatagramError::Form(why.to_string()))?;
        datagram.check_epochs()?;
        let level = decoder.u32().map_or(Level::default(), Level::new);
        Ok((datagram, level, decoder))
    }

    pub(super) fn check_epochs(&self) -> Result<(), DatagramError> {
        if self.highest_epoch() > EPOCH_MAX {
            return Err(DatagramError::Epoch);
        }
        Ok(())
    }

    /// Returns the highest epoch in any field of the message.
    fn highest_epoch(&self) -> Epoch {
        let position = match &self.body {
            Body::Heartbeat(heartbeat) => Some(heartbeat.applied),
            Body::Grant(grant) => grant.position,
            Body::Promise(_) => None,
        };
        position.map_or(self.epoch, |position| position.epoch.max(self.epoch))
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub(in crate::membership) fn longest_datagram() -> Datagram {
        let most = Position {
            epoch: EPOCH_MAX,
            place: u64::MAX,
        };
        let heard = HeartbeatId {
            incarnation: Incarnation(u64::MAX),
            number: u64::MAX,
        };
        Datagram {
            cluster: ClusterId([0xff; 16]),
            from: NodeNumber(255),
            incarnation: Incarnation(u64::MAX),
            epoch: EPOCH_MAX,
            body: Body::Heartbeat(Heartbeat {
                number: u64::MAX,
                heard: Some(heard),
                says: AnnouncedState::Owns(Age::from(Duration::MAX)),
                applied: most,
                asks: true,
            }),
            disk_since: Some(DiskSince {
                position: most,
                recovered_ms: u64::MAX,
            }),
        }
    }

    #[test]
    fn longest_message_fits_the_limit_and_round_trips() {
        let bytes = longest_datagram().to_bytes();
        assert!(
            bytes.len() <= Datagram::BYTES_MAX * 3 / 4,
            "{}",
            bytes.len()
        );
        assert_eq!(Datagram::from_bytes(&bytes), Ok(longest_datagram()));
    }

    #[test]
    fn the_level_is_a_suffix_that_defaults_to_one() {
        let (plain, seven) = (longest_datagram().to_bytes(), Level::new(7));
        let with_level = longest_datagram().to_bytes_with_level(seven);
        assert!(with_level.starts_with(&plain));
        let read = Datagram::from_bytes_with_level;
        assert_eq!(read(&with_level), Ok((longest_datagram(), seven)));
        assert_eq!(read(&plain), Ok((longest_datagram(), Level::default())));
    }

    #[test]
    fn invalid_messages_are_rejected() {
        let bytes = longest_datagram().to_bytes();
        for length in 0..bytes.len() {
            assert!(Datagram::from_bytes(&bytes[..length]).is_err(), "{length}");
        }
        let other = [&[VERSION + 1], &bytes[1..]].concat();
        assert_eq!(
            Datagram::from_bytes(&other),
            Err(DatagramError::Version(VERSION + 1))
        );
        assert_eq!(
            Datagram::from_bytes(&[VERSION; 300]),
            Err(DatagramError::TooLong)
        );
        let absurd = Datagram {
            epoch: Epoch(u64::MAX),
            ..longest_datagram()
        };
        assert_eq!(
            Datagram::from_bytes(&absurd.to_bytes()),
            Err(DatagramError::Epoch)
        );
    }
}
