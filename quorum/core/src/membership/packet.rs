//! The trailer that follows a heartbeat in a [star](super::star), and its encoding.
//!
//! ```text
//!   version | datagram | sender's level | trailer
//! ```
//!
//! A program that knows no trailers ignores those bytes and sees an ordinary heartbeat.

use super::datagram::{Body, Datagram, DatagramError, Grant, Promise};
use super::roster::Roster;
use crate::level::Level;
use crate::wire;
use minicbor::{Decode, Encode};

/// A datagram together with its optional trailer.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Packet {
    /// The part that every version understands.
    pub datagram: Datagram,
    pub(super) trailer: Option<Trailer>,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default, Encode, Decode)]
pub(super) struct Trailer {
    #[n(0)]
    pub(super) purpose: Purpose,
    /// The number of turns that the sender has had since it last had an owner.
    #[n(1)]
    pub(super) tries: u32,
    /// Whether the sender is a [caller](super::calls).
    #[n(2)]
    pub(super) is_calling: bool,
    #[n(3)]
    pub(super) promise: Option<Promise>,
    /// The grant for the recipient's last heartbeat.
    #[n(4)]
    pub(super) grant: Option<Grant>,
    #[n(5)]
    pub(super) roster: Option<Roster>,
}

/// Why a heartbeat was sent.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default, Encode, Decode)]
#[cbor(index_only)]
pub(super) enum Purpose {
    /// The sender expects a heartbeat in reply.
    #[default]
    #[n(0)]
    Request,
    /// A request that tests a link, and is therefore sent on every network.
    #[n(1)]
    Probe,
    /// A reply. If the recipient is the owner, it grants a lease at once.
    #[n(2)]
    Reply,
    /// A reply to a beat that contained a grant. The next grant can wait for the next beat.
    #[n(3)]
    Renewal,
}

impl From<Datagram> for Packet {
    fn from(datagram: Datagram) -> Self {
        let trailer = None;
        Self { datagram, trailer }
    }
}

impl Packet {
    /// Maximum encoded size in bytes.
    pub const BYTES_MAX: usize = 512;

    /// Returns the number that selects the network, or `None` to send on every network.
    #[must_use]
    pub fn turn(&self) -> Option<u64> {
        let is_probe = self.purpose() == Some(Purpose::Probe);
        self.datagram.heartbeat_number().filter(|_| !is_probe)
    }

    pub(super) fn purpose(&self) -> Option<Purpose> {
        self.trailer.as_ref().map(|trailer| trailer.purpose)
    }

    /// Removes the grant, the roster and the call of a sender whose quorum disk is superseded.
    pub(super) fn for_outdated_disk(mut self) -> Self {
        if let Some(trailer) = &mut self.trailer {
            (trailer.grant, trailer.roster, trailer.is_calling) = (None, None, false);
        }
        self
    }

    /// Returns the grant in the trailer as a datagram of its own.
    #[must_use]
    pub fn enclosed_grant(&self) -> Option<Datagram> {
        Some(Datagram {
            body: Body::Grant(self.trailer.as_ref()?.grant?),
            ..self.datagram
        })
    }

    /// Returns the promise in the trailer as a datagram of its own.
    #[must_use]
    pub fn enclosed_promise(&self) -> Option<Datagram> {
        Some(Datagram {
            body: Body::Promise(self.trailer.as_ref()?.promise?),
            ..self.datagram
        })
    }

    /// Encodes the packet with the sender's level.
    #[must_use]
    pub fn to_bytes(&self, level: Level) -> Vec<u8> {
        let mut bytes = self.datagram.to_bytes_with_level(level);
        if let Some(trailer) = &self.trailer {
            wire::append(&mut bytes, trailer);
        }
        bytes
    }

    /// Decodes a packet and its sender's level. An unreadable trailer is ignored.
    ///
    /// # Errors
    /// If the input is too long or malformed, or has another version or an implausible epoch.
    pub fn from_bytes(bytes: &[u8]) -> Result<(Self, Level), DatagramError> {
        let (datagram, level, mut rest) = Datagram::decode_prefix(bytes, Self::BYTES_MAX)?;
        let trailer = rest.decode().ok();
        let packet = Self { datagram, trailer };
        if let Some(grant) = packet.enclosed_grant() {
            grant.check_epochs()?;
        }
        Ok((packet, level))
    }
}

#[cfg(test)]
mod tests {
    use super::super::datagram::tests::longest_datagram;
    use super::*;
    use crate::ids::{Epoch, Incarnation, NodeNumber, Position};
    use crate::membership::HeartbeatId;
    use std::time::Duration;

    fn longest_packet(epoch: Epoch) -> Packet {
        let answers = HeartbeatId {
            incarnation: Incarnation(u64::MAX),
            number: u64::MAX,
        };
        let (all, place) = ((0..=u8::MAX).map(NodeNumber).collect(), u64::MAX);
        let trailer = Trailer {
            tries: u32::MAX,
            promise: Some(Promise { answers }),
            grant: Some(Grant {
                answers,
                runs: Duration::MAX.into(),
                proof: Some(Duration::MAX.into()),
                position: Some(Position { epoch, place }),
            }),
            roster: Some(Roster {
                reachable: all,
                members: all,
                waiting: all,
                left: all,
                lagging: all,
            }),
            ..Trailer::default()
        };
        Packet {
            datagram: longest_datagram(),
            trailer: Some(trailer),
        }
    }

    #[test]
    fn the_longest_packet_round_trips_and_a_truncated_trailer_is_ignored() {
        let packet = longest_packet(Epoch(1 << 48));
        let bytes = packet.to_bytes(Level::NEWEST);
        assert_eq!(Packet::from_bytes(&bytes), Ok((packet, Level::NEWEST)));
        let plain = Packet::from(packet.datagram);
        for length in plain.to_bytes(Level::NEWEST).len()..bytes.len() {
            let decoded = Packet::from_bytes(&bytes[..length]);
            assert_eq!(decoded, Ok((plain, Level::NEWEST)));
        }
    }

    #[test]
    fn an_implausible_epoch_in_the_trailer_is_rejected() {
        let bytes = longest_packet(Epoch(u64::MAX)).to_bytes(Level::NEWEST);
        assert_eq!(Packet::from_bytes(&bytes), Err(DatagramError::Epoch));
    }

    #[test]
    fn a_decoder_without_trailers_reads_the_heartbeat() {
        let (datagram, trailer) = (longest_datagram(), Some(Trailer::default()));
        let bytes = Packet { datagram, trailer }.to_bytes(Level::NEWEST);
        assert_eq!(Datagram::from_bytes(&bytes), Ok(datagram));
    }
}
