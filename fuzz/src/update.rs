//! Harnesses for the data that cluster nodes store and replicate: [`quorum_core::update`].

use quorum_core::database::{Damaged, Database};
use quorum_core::update::{Copy, Parcel, Record};

/// Fuzzes the replica file parser, appending a valid checksum to reach the code behind it. An
/// accepted replica must round-trip and stay within the maximum file size.
pub fn update_copy(data: &[u8]) -> bool {
    assert!(Copy::from_bytes(data).is_err(), "bytes without a checksum");
    let copy = Copy::from_bytes(&summed(data));
    let database = Database::from_bytes(&summed(data));
    if let Ok(database) = &database {
        assert!(database.is_sound());
        assert_eq!(
            Database::from_bytes(&database.to_bytes()).as_ref(),
            Ok(database)
        );
    }
    let Ok(copy) = copy else {
        return database.is_ok();
    };
    let bytes = copy.to_bytes();
    assert!(bytes.len() <= Copy::FILE_BYTES_MAX);
    assert_eq!(Copy::from_bytes(&bytes).as_ref(), Ok(&copy));
    true
}

fn summed(data: &[u8]) -> Vec<u8> {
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
    let mut copy = Copy::new(Database::new());
    if copy.follow(record.clone()).is_ok() {
        assert_eq!(copy.position(), record.position());
        assert!(copy.database().is_sound());
    }
    true
}

/// Fuzzes the replication message parser. An accepted message must round-trip, and a replica must
/// be able to handle it.
pub fn update_parcel(data: &[u8]) -> bool {
    let Ok(parcel) = Parcel::from_bytes(data) else {
        return false;
    };
    assert_eq!(Parcel::from_bytes(&parcel.to_bytes()).as_ref(), Ok(&parcel));
    let mut copy = Copy::new(Database::new());
    let received = copy.receive(parcel);
    assert!(copy.database().is_sound());
    assert!(received.is_err() || copy.check().is_none());
    true
}
