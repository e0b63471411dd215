//! Small golden images of every stored or transmitted format, which this and all later versions
//! must decode.
//!
//! Never regenerate an image. When a format changes, add a new one.

use quorum_core::database::{Database, Transaction, TransactionPayload};
use quorum_core::ids::{Epoch, NodeNumber, Position};
use quorum_core::node::Message;
use quorum_core::update::{Bytes, DatabaseReplica, Record, ReplicationMessage, Snapshot};
use std::path::Path;
use std::sync::Arc;

/// Reads a golden image. With `UPDATE_GOLDENFILES`, a missing image is first created by `make`.
fn read_golden_image(name: &str, make: impl FnOnce() -> Vec<u8>) -> Vec<u8> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests/update/images")
        .join(name);
    if std::env::var_os("UPDATE_GOLDENFILES").is_some() && !path.exists() {
        std::fs::write(&path, make()).expect("the folder of the images is there");
    }
    std::fs::read(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

fn records() -> Vec<Record> {
    let at = |epoch, place| Position {
        epoch: Epoch(epoch),
        place,
    };
    let effects = vec![
        quorum_core::database::Effect::Set("groups/web/node".parse().expect("a key"), "b".into()),
        quorum_core::database::Effect::Set("nodes/b/number".parse().expect("a key"), 2.into()),
        quorum_core::database::Effect::Set("nodes/b/paused".parse().expect("a key"), true.into()),
    ];
    let begins = TransactionPayload::Epoch { mark: 77, effects };
    let refusal = quorum_core::database::Refusal {
        code: 105,
        text: "there is no such group".into(),
    };
    let id = quorum_core::ids::RequestId {
        known: at(3, 1),
        random: [9; 16],
    };
    let asked = quorum_core::database::RequestIdentity { id, content: 5 };
    let all = [
        (at(3, 1), Position::START, None, begins),
        (
            at(3, 2),
            at(3, 1),
            Some(asked),
            TransactionPayload::Refusal(refusal),
        ),
    ];
    let record = |(position, previous, request, what)| {
        Record::of(Transaction {
            cluster: super::world::CLUSTER,
            position,
            previous,
            at_ms: 1_766_000_000_000,
            owner: NodeNumber(1),
            who: "anna@b".into(),
            reason: "the first node".into(),
            request,
            what,
        })
    };
    all.into_iter()
        .map(|one| record(one).expect("it is short"))
        .collect()
}

fn sample_replica() -> DatabaseReplica {
    let mut copy = DatabaseReplica::new(Database::new());
    for record in records() {
        copy.follow(record).expect("it is the next one");
    }
    copy
}

#[test]
fn version_1_replica_file_decodes() {
    let bytes = read_golden_image("copy-1", || sample_replica().to_bytes());
    assert_eq!(DatabaseReplica::from_bytes(&bytes), Ok(sample_replica()));
}

#[test]
fn a_checkpoint_of_the_first_version_opens() {
    let bytes = read_golden_image("checkpoint-1", || sample_replica().database().to_bytes());
    assert_eq!(
        Database::from_bytes(&bytes).as_ref(),
        Ok(sample_replica().database())
    );
}

#[test]
fn records_of_the_first_version_open() {
    for (at, record) in records().into_iter().enumerate() {
        let bytes = read_golden_image(&format!("record-1-{at}"), || record.bytes().to_vec());
        assert_eq!(Record::from_bytes(&bytes), Ok(record));
    }
}

#[test]
fn version_1_replication_messages_decode() {
    let report = sample_replica().report();
    let bytes = read_golden_image("report-1", || report.to_bytes());
    assert_eq!(ReplicationMessage::from_bytes(&bytes), Ok(report));
    let wanted = ReplicationMessage::Want(quorum_core::database::Standing::default());
    let records = DatabaseReplica::clone(&sample_replica())
        .receive(wanted)
        .expect("it answers")
        .reply;
    let bytes = read_golden_image("records-1", || {
        records.as_ref().expect("an answer").to_bytes()
    });
    assert_eq!(ReplicationMessage::from_bytes(&bytes).ok(), records);
}

#[test]
fn a_snapshot_in_parts_has_the_same_encoding_and_shares_its_database() {
    for length in [0, 23, 24, 255, 256, 65_535, 65_536] {
        let database = Arc::new(vec![7; length]);
        let message = Message::Parcel(ReplicationMessage::Snapshot(Snapshot {
            number: length as u64,
            database: Bytes(Arc::clone(&database)),
        }));
        let (head, rest) = message.to_parts();
        assert!(Arc::ptr_eq(&rest.unwrap(), &database));
        assert_eq!([&head[..], &database[..]].concat(), message.to_bytes());
    }
}

#[test]
fn a_damaged_file_is_refused() {
    let bytes = sample_replica().to_bytes();
    for at in 0..bytes.len() {
        let mut damaged = bytes.clone();
        damaged[at] ^= 4;
        assert!(DatabaseReplica::from_bytes(&damaged).is_err(), "byte {at}");
        assert!(
            DatabaseReplica::from_bytes(&bytes[..at]).is_err(),
            "cut at {at}"
        );
    }
}
