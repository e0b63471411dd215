//! Harnesses for the data that cluster nodes store and replicate: [`quorum_core::update`].

use quorum_core::database::{Damaged, Database};
use quorum_core::update::{DatabaseReplica, Record, ReplicationMessage};

/// Fuzzes the replica file parser, appending a valid checksum so that the input gets past the
/// checksum test. An accepted replica must round-trip and stay within the maximum file size.
pub fn update_copy(data: &[u8]) -> bool {
    assert!(
        DatabaseReplica::from_bytes(data).is_err(),
        "bytes without a checksum"
    );
    let replica = DatabaseReplica::from_bytes(&with_checksum(data));
    let database = Database::from_bytes(&with_checksum(data));
    if let Ok(database) = &database {
        assert!(database.is_sound());
        assert_eq!(
            Database::from_bytes(&database.to_bytes()).as_ref(),
            Ok(database)
        );
    }
    let Ok(replica) = replica else {
        return database.is_ok();
    };
    let bytes = replica.to_bytes();
    assert!(bytes.len() <= DatabaseReplica::FILE_BYTES_MAX);
    assert_eq!(DatabaseReplica::from_bytes(&bytes).as_ref(), Ok(&replica));
    true
}

fn with_checksum(data: &[u8]) -> Vec<u8> {
    let mut bytes = data.to_vec();
    bytes.extend(crc32fast::hash(data).to_be_bytes());
    bytes
}

/// Fuzzes the log record parser. An accepted record must keep its bytes, and an empty replica must
/// apply it or return an error.
pub fn update_record(data: &[u8]) -> bool {
    let record = match Record::from_bytes(data) {
        Ok(record) => record,
        Err(Damaged::TooLong) => unreachable!("no input is that long"),
        Err(_) => return false,
    };
    assert_eq!(record.bytes(), data);
    let mut replica = DatabaseReplica::new(Database::new());
    if replica.follow(record.clone()).is_ok() {
        assert_eq!(replica.position(), record.position());
        assert!(replica.database().is_sound());
    }
    true
}

/// Fuzzes the replication message parser. An accepted message must round-trip, and a replica must
/// be able to handle it.
pub fn update_parcel(data: &[u8]) -> bool {
    let Ok(message) = ReplicationMessage::from_bytes(data) else {
        return false;
    };
    assert_eq!(
        ReplicationMessage::from_bytes(&message.to_bytes()).as_ref(),
        Ok(&message)
    );
    let mut replica = DatabaseReplica::new(Database::new());
    let received = replica.receive(message);
    assert!(replica.database().is_sound());
    assert!(received.is_err() || replica.check().is_none());
    true
}
