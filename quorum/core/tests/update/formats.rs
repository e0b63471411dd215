//! Small golden images of every stored or transmitted format, which this and all later versions
//! must decode.
//!
//! Never regenerate an image. When a format changes, add a new one.

use quorum_core::change::Change;
use quorum_core::data_disks::{Disk, HeldDisk, Holdings, NodeId, Reach, Source, Traits, Update};
use quorum_core::database::{Database, Effect, Transaction, TransactionPayload, Value};
use quorum_core::ids::{Epoch, NodeNumber, Position};
use quorum_core::node::Message;
use quorum_core::placement::Facts;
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
        Effect::Set("groups/web/node".parse().expect("a key"), "b".into()),
        Effect::Set("nodes/b/number".parse().expect("a key"), 2.into()),
        Effect::Set("nodes/b/paused".parse().expect("a key"), true.into()),
    ];
    let begins = TransactionPayload::Epoch { mark: 77, effects };
    let refusal = quorum_core::database::Refusal::new(105, "there is no such group").into_plain();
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
    let mut replica = DatabaseReplica::new(Database::new());
    for record in records() {
        replica.follow(record).expect("it is the next one");
    }
    replica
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
        let message = Message::Replication(ReplicationMessage::Snapshot(Snapshot {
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

/// Builds a record in which every field is set, from the requests of a node.
fn make_data_disk_record() -> Vec<u8> {
    let set = |key: &str, value: Value| Effect::Set(key.parse().expect("a key"), value);
    let mut database = Database::new().with(&[
        set("cluster/level", 6.into()),
        set("nodes/b/number", 2.into()),
        set("nodes/b/fingerprint", "key-of-b".into()),
        set("groups/db/node", "b".into()),
        set("groups/db/assigned", "3.7".into()),
    ]);
    let assignment = "3.7".parse().expect("a position");
    let node = NodeId::of(database.views().nodes.get("b").expect("the node"));
    let hold = Update::Hold {
        group: "db".into(),
        assignment,
        is_legacy: true,
        disks: vec![held_disk()],
    };
    for update in [
        hold,
        Update::Reach(vec!["naa1".into()], node, Reach::Overdue),
    ] {
        let effects =
            Change::from(update.to_verb()).validate(&database, &Facts::default(), assignment);
        database = database.with(&effects.expect("it is valid"));
    }
    let mut record = held_disk()
        .record(database.views())
        .expect("a record")
        .clone();
    record.former.insert("old".into(), assignment);
    minicbor::to_vec(record).expect("it can be encoded")
}

fn held_disk() -> HeldDisk {
    HeldDisk {
        disk: Disk {
            wwid: "naa1".into(),
            name: "/dev/sdb".into(),
            is_in_sysfs: true,
        },
        token: 77,
        traits: None,
        sources: [
            Source::Device("/dev/vg/db".into()),
            Source::Listed("/dev/sdb".into()),
            Source::Guest("vm".into()),
            Source::VolumeGroup("vg".into()),
            Source::Crypt("/dev/sdb".into(), "db".into()),
            Source::Array("/etc/md.conf".into(), "/dev/md0".into()),
            Source::Pool("tank".into()),
        ]
        .into(),
    }
}

#[test]
fn the_first_record_of_a_data_disk_is_found_under_its_key() {
    let views_of = |bytes| {
        let key = "data_disks/naa1-9e90a4e7".parse().expect("a key");
        Database::new()
            .with(&[Effect::Set(key, Value::Bytes(bytes))])
            .views()
            .clone()
    };
    let stored = views_of(read_golden_image("data-disk-1", make_data_disk_record));
    assert!(held_disk().record(&stored).is_some());
    assert_eq!(stored, views_of(make_data_disk_record()));
}

#[test]
fn the_first_traits_of_a_data_disk_are_decoded() {
    let traits = Some(Traits {
        sectors: 8192,
        is_multipath: true,
        partitions: [(2, 4096)].into(),
        file_systems: ["xfs".into()].into(),
        selectors: [(Source::Guest("vm".into()), ["/dev/sdb".into()].into())].into(),
    });
    let held = HeldDisk {
        traits,
        ..held_disk()
    };
    let image = read_golden_image("disk-traits-1", || {
        minicbor::to_vec(&held).expect("it can be encoded")
    });
    assert_eq!(minicbor::decode(&image).ok(), Some(held));
}

#[test]
fn the_first_holdings_of_a_node_are_decoded() {
    let holdings = Holdings {
        group: "db".into(),
        assignment: "3.7".parse().expect("a position"),
        disks: [("naa1".into(), held_disk())].into(),
        taken: ["naa1".into()].into(),
        started: [("disk".into(), held_disk().sources)].into(),
        activated: [Source::Pool("tank".into())].into(),
        ..Holdings::default()
    };
    let image = read_golden_image("holdings-1", || holdings.to_bytes());
    assert_eq!(Holdings::from_bytes(&image), Some(holdings));
}
