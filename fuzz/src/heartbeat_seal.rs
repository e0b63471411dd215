//! The harness for the sealed packets that carry heartbeats.
//!
//! ```text
//! input:  packet, packet, …
//! packet: number (8) │ count (1) │ count bytes of plaintext
//! ```
//!
//! The harness has the sender's key, because the receiver would otherwise reject every input.

use quorum_net::comms::fuzzing::{Seal, is_sealed, session_of};
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey};
use std::collections::BTreeSet;

const SESSION: [u8; 8] = [1; 8];
const CLIENT_KEY: [u8; 32] = [2; 32];
const SERVER_KEY: [u8; 32] = [3; 32];

/// The number of recent packet numbers that a receiver remembers.
const WINDOW: u64 = 64;

/// Fuzzes the receiver. It must accept exactly the new packets in its window, and the datagrams in
/// them must survive the way back.
pub fn heartbeat_seal(data: &[u8]) -> bool {
    let secrets = [&SESSION[..], &CLIENT_KEY, &SERVER_KEY].concat();
    let secrets: [u8; 72] = secrets.try_into().expect("a session and two keys");
    let end = |is_client| Seal::new(&secrets, is_client).expect("valid keys");
    let (client, server) = (end(true), end(false));
    assert_eq!(session_of(data).is_some(), data.len() > SESSION.len());
    assert!(server.open(&mut data.to_vec()).is_none(), "a forgery");

    let (mut rest, mut accepted) = (data, BTreeSet::new());
    while let Some((number, [count, more @ ..])) = rest.split_first_chunk() {
        let number = u64::from_be_bytes(*number);
        let (plaintext, after) = more.split_at(more.len().min(usize::from(*count)));
        rest = after;
        let highest = accepted.last().map_or(number, |last| number.max(*last));
        let is_new = highest - number < WINDOW && !accepted.contains(&number);
        let mut packet = seal_as_client(number, plaintext);
        let opened = server.open(&mut packet);
        assert_eq!(opened.is_some(), is_new && plaintext.len() >= 8);
        let Some(opened) = opened else { continue };
        accepted.insert(number);
        assert!(plaintext.starts_with(&opened.ack.to_be_bytes()));
        let datagrams = Vec::from_iter(opened.datagrams);
        let bytes: usize = datagrams.iter().map(|one| 2 + one.len()).sum();
        assert!(8 + bytes <= plaintext.len());

        let (_, mut answer) = server.seal(datagrams.iter().copied()).expect("they fit");
        assert!(is_sealed(&answer));
        let answer = client.open(&mut answer).expect("a genuine packet");
        assert_eq!(answer.ack, highest);
        assert!(answer.datagrams.eq(datagrams));
    }
    !accepted.is_empty()
}

/// Seals any plaintext under any number, which the shipped sender cannot do.
fn seal_as_client(number: u64, plaintext: &[u8]) -> Vec<u8> {
    let head = [&[0x2f][..], &SESSION, &number.to_be_bytes()].concat();
    let mut nonce = [0; 12];
    nonce[4..].copy_from_slice(&number.to_be_bytes());
    let nonce = Nonce::assume_unique_for_key(nonce);
    let key = UnboundKey::new(&CHACHA20_POLY1305, &CLIENT_KEY).expect("a valid key");
    let mut sealed = plaintext.to_vec();
    LessSafeKey::new(key)
        .seal_in_place_append_tag(nonce, Aad::from(&head), &mut sealed)
        .expect("a short text");
    [head, sealed].concat()
}
