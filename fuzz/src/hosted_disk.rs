//! The harness for the protocol between a node and the host of a quorum disk.

use qlog::Recovered;
use qlog::storage::MemoryStorage;
use quorum_core::database::Database;
use quorum_net::hosted::DiskName;
use quorum_net::hosted::fuzzing::{open_summary, reencode_reply, reencode_request};

/// The most data that a reply may expand to: the largest frame.
const DATA_BYTES_MAX: usize = 258 << 10;

/// Fuzzes the parsers for a request, a reply, a log's summary and a disk's name. The input is tried
/// as a whole frame, and as the content of one.
pub fn hosted_disk(data: &[u8]) -> bool {
    let length = u32::try_from(data.len()).unwrap_or(u32::MAX);
    let framed = [&length.to_be_bytes()[..], data].concat();
    let mut accepted = false;
    for frame in [data, &framed] {
        if let Some(request) = reencode_request(frame) {
            assert_eq!(reencode_request(&request), Some(request));
            accepted = true;
        }
        if let Some((data, reply)) = reencode_reply(frame) {
            assert!(data.len() <= DATA_BYTES_MAX);
            assert_eq!(reencode_reply(&reply), Some((data, reply)));
            accepted = true;
        }
    }
    let region = || MemoryStorage::new(88 << 10, 256);
    if let Some(outline) = open_summary(&framed, region(), &Database::new()) {
        let log = Recovered::from_outline(region(), &outline);
        assert_eq!(log.map(|log| log.outline()), Some(outline));
        accepted = true;
    }
    if let Some(name) = str::from_utf8(data).ok().and_then(DiskName::parse) {
        assert_eq!(DiskName::parse(&name.to_string()), Some(name));
        accepted = true;
    }
    accepted
}
