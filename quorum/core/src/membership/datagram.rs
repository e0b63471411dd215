//! What the nodes tell each other many times a second, as values and as bytes.
//!
//! Each message stands alone, may be lost, and may come late or twice. None is longer than [`Datagram::BYTES_MAX`].

use crate::ids::{ClusterId, DiskSince, Epoch, Life, NodeNumber, Position};
use crate::level::Level;
use crate::wire;
use minicbor::{Decode, Encode};
use std::time::Duration;

/// One message.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub struct Datagram {
    /// Which cluster's.
    #[n(0)]
    pub cluster: ClusterId,
    /// The sender.
    #[n(1)]
    pub from: NodeNumber,
    /// The start of its service.
    #[n(2)]
    pub life: Life,
    /// The highest epoch that it has seen.
    #[n(3)]
    pub epoch: Epoch,
    /// What it says.
    #[n(4)]
    pub body: Body,
    /// Since when its quorum disk is that. None of an owner that has not read the log yet, and of released programs.
    #[n(5)]
    pub disk_since: Option<DiskSince>,
}

/// What a message says.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Encode, Decode)]
#[non_exhaustive]
pub enum Body {
    /// I live. An owner's is a question, too.
    #[n(0)]
    Heartbeat(#[n(0)] Heartbeat),
    /// An owner's answer to a heartbeat.
    #[n(1)]
    Grant(#[n(0)] Grant),
    /// Everybody else's answer to an owner's heartbeat.
    #[n(2)]
    Promise(#[n(0)] Promise),
}

/// I live.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub struct Heartbeat {
    /// Counted from 1 in each life.
    #[n(0)]
    pub number: u64,
    /// The last one that came from the receiver.
    #[n(1)]
    pub heard: Option<Heard>,
    /// What the sender is.
    #[n(2)]
    pub says: Says,
    /// How far its copy of the database is.
    #[n(3)]
    pub applied: Position,
    /// It asks for a [`Promise`].
    #[n(4)]
    pub asks: bool,
}

/// One heartbeat, by its sender's life and its number.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub struct Heard {
    /// The sender's life.
    #[n(0)]
    pub life: Life,
    /// The heartbeat's number.
    #[n(1)]
    pub number: u64,
}

/// What a node says that it is.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Encode, Decode)]
#[non_exhaustive]
pub enum Says {
    /// It looks for a cluster.
    #[n(0)]
    Seeks,
    /// It has a lease of this owner.
    #[n(1)]
    Follows(#[n(0)] NodeNumber),
    /// Its owner is silent.
    #[n(2)]
    Waits,
    /// It owns the quorum disk; its last proof of that has this age.
    #[n(3)]
    Owns(#[n(0)] Age),
    /// It has given the quorum disk away, to whoever takes it.
    #[n(4)]
    Parked,
    /// It has stopped everything that it ran, and takes no grant in this life.
    #[n(5)]
    Leaves,
    /// It follows this owner, but has missed its last grant. Sent from protocol level 2 on, so that
    /// the first challenger already knows how many nodes have lost the owner.
    #[n(6)]
    Overdue(#[n(0)] NodeNumber),
    /// It has parked the quorum disk for another side of a partition, so its members must not take
    /// it. Sent from protocol level 2 on.
    #[n(7)]
    GaveWay,
}

/// An owner's answer to a heartbeat.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub struct Grant {
    /// The heartbeat that it answers.
    #[n(0)]
    pub answers: Heard,
    /// What runs may go on for a lease less this age.
    #[n(1)]
    pub runs: Age,
    /// The age of the owner's last proof; none of a former owner, which has only what all have promised.
    #[n(2)]
    pub proof: Option<Age>,
    /// The last transaction that the owner has begun to write; none before its epoch is durable.
    #[n(3)]
    pub position: Option<Position>,
}

/// If I ever take the quorum disk, I count the leases under earlier owners from this answer on.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub struct Promise {
    /// The heartbeat that asked.
    #[n(0)]
    pub answers: Heard,
}

/// How long ago something was, in nanoseconds.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Encode, Decode)]
#[cbor(transparent)]
pub struct Age(#[n(0)] u64);

impl Age {
    /// As a span.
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

/// Why bytes are no message.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Misread {
    /// No message is so long.
    #[error("it is longer than any message")]
    TooLong,
    /// Another version of the protocol.
    #[error("it has version {0}; this program knows {VERSION}")]
    Version(u8),
    /// It says nothing that this program understands.
    #[error("it cannot be read: {0}")]
    Form(String),
    /// No cluster lives to see this epoch.
    #[error("its epoch is beyond all reason")]
    Epoch,
}

/// The version of a message's bytes.
const VERSION: u8 = 1;
/// An owner a millisecond would need longer than there have been people to get there.
const EPOCH_MAX: Epoch = Epoch(1 << 48);

impl Datagram {
    /// The longest message, as bytes.
    pub const BYTES_MAX: usize = 256;

    /// The heartbeat that it is, or answers: of two networks each carries every second one. Without a number it is worth every
    /// network, since it is said once.
    #[must_use]
    pub const fn turn(&self) -> Option<u64> {
        match &self.body {
            Body::Heartbeat(heartbeat) => match heartbeat.says {
                Says::Leaves | Says::Parked | Says::GaveWay => None,
                Says::Seeks | Says::Follows(_) | Says::Overdue(_) | Says::Waits | Says::Owns(_) => {
                    Some(heartbeat.number)
                }
            },
            Body::Grant(Grant { answers, .. }) | Body::Promise(Promise { answers }) => {
                Some(answers.number)
            }
        }
    }

    /// As bytes: the version, then the message.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(Self::BYTES_MAX);
        bytes.push(VERSION);
        wire::append(&mut bytes, self);
        bytes
    }

    /// The same bytes, followed by the sender's level. Programs of level 1 ignore that suffix.
    #[must_use]
    pub fn to_bytes_with_level(&self, level: Level) -> Vec<u8> {
        let mut bytes = self.to_bytes();
        wire::append(&mut bytes, &level);
        bytes
    }

    /// The message in these bytes.
    ///
    /// # Errors
    /// What is wrong with them.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, Misread> {
        Self::from_bytes_with_level(bytes).map(|(datagram, _)| datagram)
    }

    /// The message in these bytes and its sender's level, which is 1 without a readable suffix.
    ///
    /// # Errors
    /// What is wrong with them.
    pub fn from_bytes_with_level(bytes: &[u8]) -> Result<(Self, Level), Misread> {
        if bytes.len() > Self::BYTES_MAX {
            return Err(Misread::TooLong);
        }
        let (version, rest) = bytes
            .split_first()
            .ok_or_else(|| Misread::Form("it is empty".into()))?;
        if *version != VERSION {
            return Err(Misread::Version(*version));
        }
        let mut decoder = minicbor::Decoder::new(rest);
        let datagram: Self = (decoder.decode()).map_err(|why| Misread::Form(why.to_string()))?;
        if datagram.highest_epoch() > EPOCH_MAX {
            return Err(Misread::Epoch);
        }
        Ok((datagram, decoder.u32().map_or(Level::ONE, Level::new)))
    }

    /// The highest epoch anywhere in it.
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
mod tests {
    use super::*;

    fn longest() -> Datagram {
        let most = Position {
            epoch: EPOCH_MAX,
            place: u64::MAX,
        };
        let heard = Heard {
            life: Life(u64::MAX),
            number: u64::MAX,
        };
        Datagram {
            cluster: ClusterId([0xff; 16]),
            from: NodeNumber(255),
            life: Life(u64::MAX),
            epoch: EPOCH_MAX,
            body: Body::Heartbeat(Heartbeat {
                number: u64::MAX,
                heard: Some(heard),
                says: Says::Owns(Age::from(Duration::MAX)),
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
    fn the_longest_message_is_within_the_bound_and_comes_back() {
        let bytes = longest().to_bytes();
        assert!(
            bytes.len() <= Datagram::BYTES_MAX * 3 / 4,
            "{}",
            bytes.len()
        );
        assert_eq!(Datagram::from_bytes(&bytes), Ok(longest()));
    }

    #[test]
    fn the_level_is_a_suffix_that_defaults_to_one() {
        let (plain, seven) = (longest().to_bytes(), Level::new(7));
        let with_level = longest().to_bytes_with_level(seven);
        assert!(with_level.starts_with(&plain));
        let read = Datagram::from_bytes_with_level;
        assert_eq!(read(&with_level), Ok((longest(), seven)));
        assert_eq!(read(&plain), Ok((longest(), Level::ONE)));
    }

    #[test]
    fn what_is_no_message_is_refused() {
        let bytes = longest().to_bytes();
        for length in 0..bytes.len() {
            assert!(Datagram::from_bytes(&bytes[..length]).is_err(), "{length}");
        }
        let other = [&[VERSION + 1], &bytes[1..]].concat();
        assert_eq!(
            Datagram::from_bytes(&other),
            Err(Misread::Version(VERSION + 1))
        );
        assert_eq!(Datagram::from_bytes(&[VERSION; 300]), Err(Misread::TooLong));
        let absurd = Datagram {
            epoch: Epoch(u64::MAX),
            ..longest()
        };
        assert_eq!(
            Datagram::from_bytes(&absurd.to_bytes()),
            Err(Misread::Epoch)
        );
    }
}
