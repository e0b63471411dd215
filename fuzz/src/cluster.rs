//! Harnesses for a cluster node's inputs: datagrams from peers, pasted invitations and local files.
//!
//! The harnesses compute valid checksums, because the parsers would otherwise reject nearly every
//! input.

use data_encoding::BASE64URL_NOPAD;
use quorum_core::database::Database;
use quorum_core::membership::{Datagram, Packet};
use quorum_net::invite::Token;
use quorum_service::base::store;

/// Fuzzes the parser for heartbeats, lease grants and lease promises.
pub fn cluster_datagram(data: &[u8]) -> bool {
    if let Ok((packet, level)) = Packet::from_bytes(data) {
        assert_eq!(
            Packet::from_bytes(&packet.to_bytes(level)),
            Ok((packet, level))
        );
    }
    let Ok(datagram) = Datagram::from_bytes(data) else {
        return false;
    };
    let bytes = datagram.to_bytes();
    assert_eq!(Datagram::from_bytes(&bytes), Ok(datagram));
    true
}

/// Fuzzes the invitation parser, using `data` both as a token's text and as its encoded fields.
pub fn cluster_invitation(data: &[u8]) -> bool {
    let text = str::from_utf8(data).unwrap_or_default();
    let fields = u16::try_from(data.len()).map(|length| {
        let mut bytes = length.to_be_bytes().to_vec();
        bytes.extend(data);
        bytes.extend(crc32fast::hash(&bytes).to_be_bytes());
        format!("qctl1_{}", BASE64URL_NOPAD.encode(&bytes))
    });
    let mut accepted = false;
    for text in [text, fields.as_deref().unwrap_or_default()] {
        if let Ok(token) = text.parse::<Token>() {
            assert_eq!(token.to_string().parse(), Ok(token));
            accepted = true;
        }
    }
    accepted
}

/// Fuzzes the replica file parser. The input is a two-byte snapshot length, the snapshot and a
/// transaction.
pub fn cluster_copy(data: &[u8]) -> bool {
    // First parse the raw input, without fixing its checksums.
    drop(store::read(data, None));
    let Some((length, rest)) = data.split_first_chunk() else {
        return false;
    };
    let Some((snapshot, transaction)) = rest.split_at_checked(u16::from_be_bytes(*length).into())
    else {
        return false;
    };
    let mut sealed = snapshot.to_vec();
    sealed.extend(crc32fast::hash(snapshot).to_be_bytes());
    let mut file = b"qctldb 1\n".to_vec();
    for frame in [sealed.as_slice(), transaction] {
        let Ok(length) = u32::try_from(frame.len()) else {
            return false;
        };
        file.extend(length.to_be_bytes());
        file.extend(crc32fast::hash(frame).to_be_bytes());
        file.extend(frame);
    }
    let Ok(replica) = store::read(&file, None) else {
        return false;
    };
    let database = replica.database();
    assert_eq!(
        Database::from_bytes(&database.to_bytes()).as_ref(),
        Ok(database)
    );
    true
}
