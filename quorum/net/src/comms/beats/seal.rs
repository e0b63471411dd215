//! Datagrams that bypass QUIC. They are sealed (encrypted and authenticated) with keys that both
//! ends export from the QUIC handshake.
//!
//! QUIC acknowledges each datagram within 25 ms, in a packet that wakes both nodes again. That is
//! useless here, because a datagram is never retransmitted. A working connection's datagrams
//! therefore travel in packets that get no separate acknowledgement:
//!
//! ```text
//!   mark: 1 | session: 8 | number: 8 | sealed: ack: 8, ( length: 2 | datagram ) ... | tag: 16
//! ```
//!
//! `ack` is the highest packet number received from the peer. It lets both ends detect a network
//! that works in only one direction.
//!
//! Invariants:
//! * only the two ends of the mutually authenticated handshake have the keys;
//! * each direction has its own key, and no packet number is used twice under one key;
//! * a packet is accepted at most once.

use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// The first byte of a sealed packet. Every QUIC packet has one of the two highest bits set (RFC
/// 9443).
const SEALED_PACKET_TAG: u8 = 0x2f;

/// Size of the header, which is authenticated but not encrypted.
const HEAD_BYTES: usize = 17;

/// Room for a heartbeat with a grant.
const USUAL_PACKET_BYTES: usize = 512;

const KEY_BYTES: usize = 32;

/// Size of the exported keying material: the session ID and a key for each direction.
const SECRET_BYTES: usize = 8 + 2 * KEY_BYTES;

/// The exporter label (RFC 5705).
const EXPORTER_LABEL: &[u8] = b"EXPORTER-qctl-beats";

/// One end of a session.
#[derive(Debug)]
pub struct Seal {
    /// The session ID, which is the same at both ends.
    pub(super) session: u64,
    /// The sending key. It needs no rotation, because we never reach this cipher's packet limit.
    ours: LessSafeKey,
    theirs: LessSafeKey,
    last: AtomicU64,
    replay_window: Mutex<ReplayWindow>,
}

impl Seal {
    /// Derives the local end of a connection's session. Returns `None` during the handshake.
    pub(super) fn of(connection: &quinn::Connection) -> Option<Self> {
        let mut secrets = [0; SECRET_BYTES];
        let exported = connection.export_keying_material(&mut secrets, EXPORTER_LABEL, &[]);
        exported.ok()?;
        Self::new(&secrets, connection.side().is_client())
    }

    /// Derives one end of a session from the exported keying material.
    pub fn new(secrets: &[u8; SECRET_BYTES], is_client: bool) -> Option<Self> {
        let (session, keys) = secrets.split_first_chunk()?;
        let (client, server) = keys.split_at(KEY_BYTES);
        let (ours, theirs) = if is_client {
            (client, server)
        } else {
            (server, client)
        };
        let key = |bytes| UnboundKey::new(&CHACHA20_POLY1305, bytes).map(LessSafeKey::new);
        Some(Self {
            session: u64::from_be_bytes(*session),
            ours: key(ours).ok()?,
            theirs: key(theirs).ok()?,
            last: AtomicU64::new(0),
            replay_window: Mutex::default(),
        })
    }

    fn replay_window(&self) -> MutexGuard<'_, ReplayWindow> {
        self.replay_window
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Seals the datagrams into one packet, and returns its number and bytes. Returns `None` if a
    /// datagram is too long.
    pub fn seal<'a>(&self, datagrams: impl Iterator<Item = &'a [u8]>) -> Option<(u64, Vec<u8>)> {
        let number = self.last.fetch_add(1, Ordering::Relaxed) + 1;
        let ack = self.replay_window().highest;
        let mut packet = Vec::with_capacity(USUAL_PACKET_BYTES);
        packet.push(SEALED_PACKET_TAG);
        packet.extend(self.session.to_be_bytes());
        packet.extend(number.to_be_bytes());
        packet.extend(ack.to_be_bytes());
        for datagram in datagrams {
            packet.extend(u16::try_from(datagram.len()).ok()?.to_be_bytes());
            packet.extend(datagram);
        }
        let (head, text) = packet.split_at_mut(HEAD_BYTES);
        let (nonce, head) = (nonce(number), Aad::from(&*head));
        let tag = self.ours.seal_in_place_separate_tag(nonce, head, text);
        packet.extend(tag.ok()?.as_ref());
        Some((number, packet))
    }

    /// Decrypts a packet. Returns `None` if the packet fails authentication or is a replay.
    pub fn open<'a>(&self, packet: &'a mut [u8]) -> Option<Plaintext<'a>> {
        let (head, sealed) = packet.split_at_mut_checked(HEAD_BYTES)?;
        let number = u64::from_be_bytes(*head.last_chunk()?);
        let (nonce, head) = (nonce(number), Aad::from(&*head));
        let text = self.theirs.open_in_place(nonce, head, sealed).ok()?;
        let (ack, datagrams) = text.split_first_chunk()?;
        self.replay_window()
            .record_if_new(number)
            .then_some(Plaintext {
                ack: u64::from_be_bytes(*ack),
                datagrams: Datagrams(datagrams),
            })
    }
}

/// Returns whether this is a sealed packet rather than a QUIC packet.
pub fn is_sealed(packet: &[u8]) -> bool {
    packet.first() == Some(&SEALED_PACKET_TAG)
}

/// Returns the unverified session ID from a sealed packet's header.
pub fn session_of(packet: &[u8]) -> Option<u64> {
    let session = packet.get(1..)?.first_chunk()?;
    Some(u64::from_be_bytes(*session))
}

fn nonce(number: u64) -> Nonce {
    let mut nonce = [0; NONCE_LEN];
    if let Some(end) = nonce.last_chunk_mut() {
        *end = number.to_be_bytes();
    }
    Nonce::assume_unique_for_key(nonce)
}

/// The contents of a decrypted packet.
#[derive(Debug)]
pub struct Plaintext<'a> {
    /// The highest packet number that the peer has accepted, or 0 if none.
    pub ack: u64,
    /// The datagrams, up to the first one that is cut short.
    pub datagrams: Datagrams<'a>,
}

/// An iterator over a packet's datagrams.
#[derive(Debug)]
pub struct Datagrams<'a>(&'a [u8]);

impl Datagrams<'_> {
    pub(super) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl<'a> Iterator for Datagrams<'a> {
    type Item = &'a [u8];

    fn next(&mut self) -> Option<&'a [u8]> {
        let (length, rest) = self.0.split_first_chunk()?;
        let (datagram, rest) = rest.split_at_checked(u16::from_be_bytes(*length).into())?;
        self.0 = rest;
        Some(datagram)
    }
}

/// The anti-replay window: the highest accepted packet number and a bitmap of recent ones.
#[derive(Debug, Default)]
struct ReplayWindow {
    highest: u64,
    /// The bitmap, in which the lowest bit stands for `highest`.
    seen: u64,
}

impl ReplayWindow {
    /// Records a packet number. Returns `false` if it was seen before, or is older than the window.
    fn record_if_new(&mut self, number: u64) -> bool {
        self.seen = shift_left(self.seen, number.saturating_sub(self.highest));
        self.highest = self.highest.max(number);
        let bit = shift_left(1, self.highest - number);
        let is_first = bit != 0 && self.seen & bit == 0;
        self.seen |= bit;
        is_first
    }
}

/// Shifts left, discarding the bits that overflow.
fn shift_left(bits: u64, places: u64) -> u64 {
    let places = u32::try_from(places).ok();
    places
        .and_then(|places| bits.checked_shl(places))
        .unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::{ReplayWindow, SECRET_BYTES, Seal, is_sealed, session_of};

    fn seal_pair(secret: u8) -> (Seal, Seal) {
        let mut secrets = [secret; SECRET_BYTES];
        secrets[SECRET_BYTES - 1] = !secret;
        let end = |is_client| Seal::new(&secrets, is_client).unwrap();
        (end(true), end(false))
    }

    fn open(seal: &Seal, packet: &[u8]) -> Option<Vec<Vec<u8>>> {
        let mut packet = packet.to_vec();
        let contents = seal.open(&mut packet)?;
        Some(contents.datagrams.map(<[u8]>::to_vec).collect())
    }

    #[test]
    fn only_the_peer_opens_a_packet_and_only_once() {
        let (client, server) = seal_pair(1);
        let contents: [&[u8]; 3] = [b"promise", b"", b"heartbeat"];
        let (_, packet) = client.seal(contents.into_iter()).unwrap();
        assert!(is_sealed(&packet));
        assert_eq!(session_of(&packet), Some(server.session));
        assert_eq!(open(&client, &packet), None, "its own sender");
        assert_eq!(open(&seal_pair(2).1, &packet), None, "another session");
        assert_eq!(
            open(&server, &packet),
            Some(contents.map(<[u8]>::to_vec).into())
        );
        assert_eq!(open(&server, &packet), None, "a second time");
    }

    #[test]
    fn corrupt_or_truncated_packet_is_rejected() {
        let (client, server) = seal_pair(1);
        let (_, packet) = server.seal([&b"grant"[..]].into_iter()).unwrap();
        for place in 0..packet.len() {
            let mut changed = packet.clone();
            changed[place] ^= 1;
            assert_eq!(open(&client, &changed), None, "{place}");
            assert_eq!(open(&client, &packet[..place]), None, "{place}");
        }
        assert!(open(&client, &packet).is_some());
    }

    #[test]
    fn each_end_acknowledges_its_highest_received_packet() {
        let (client, server) = seal_pair(1);
        let seal = |end: &Seal| end.seal(std::iter::empty()).unwrap();
        let ack = |end: &Seal, mut packet: Vec<u8>| end.open(&mut packet).unwrap().ack;
        let (lost, _) = seal(&client);
        assert_eq!(ack(&client, seal(&server).1), 0, "{lost} never came");
        let (number, packet) = seal(&client);
        assert_eq!(ack(&server, packet), 1);
        assert_eq!(ack(&client, seal(&server).1), number);
    }

    #[test]
    fn window_accepts_reordering_and_rejects_replays() {
        let mut window = ReplayWindow::default();
        let mut is_first = |number| window.record_if_new(number);
        assert!(is_first(1) && is_first(3) && is_first(2));
        assert!(!is_first(1) && !is_first(2) && !is_first(3));
        assert!(is_first(66) && !is_first(3));
        assert!(!is_first(2), "nobody knows");
        assert!(is_first(4) && !is_first(4));
        assert!(is_first(u64::MAX) && !is_first(66) && !is_first(u64::MAX));
    }
}
