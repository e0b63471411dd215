//! Tests of the database replica on a node's disk.

use super::Recorder;
use quorum_core::database::{Database, Effect, Transaction, TransactionPayload, Value};
use quorum_core::ids::{ClusterId, Epoch, NodeNumber, Position};
use quorum_core::update::Record;
use quorum_service::base::store::{Store, StoreNotice, StoreWriter};
use test_support::Scratch;

const CLUSTER: ClusterId = ClusterId([7; 16]);

/// Returns the database's next transaction, which sets one key.
fn next_record(database: &Database, cluster: ClusterId, text: &str) -> Record {
    let previous = database.position();
    let effects = vec![Effect::Set(
        "apps/text".parse().unwrap(),
        Value::Text(text.to_owned()),
    )];
    let begins = previous == Position::START;
    let transaction = Transaction {
        cluster,
        position: Position {
            epoch: Epoch(1),
            place: previous.place + 1,
        },
        previous,
        at_ms: 0,
        owner: NodeNumber(1),
        who: "test".into(),
        reason: String::new(),
        request: None,
        what: if begins {
            TransactionPayload::Epoch { mark: 1, effects }
        } else {
            TransactionPayload::Change(effects)
        },
    };
    Record::of(transaction).unwrap()
}

/// Applies some transactions to a database and stores them.
fn apply_and_store(store: &mut Store, database: &mut Database, cluster: ClusterId, texts: &[&str]) {
    for text in texts {
        let record = next_record(database, cluster, text);
        database.follow(record.transaction()).unwrap();
        store.store_records(&[record], database).unwrap();
    }
}

fn open(dir: &Scratch) -> (Store, Database, Vec<StoreNotice>) {
    let (store, replica, notices) = Store::open(dir, Some(CLUSTER)).unwrap();
    (store, replica.database().clone(), notices)
}

#[test]
fn replica_survives_repeated_restarts() {
    let dir = Scratch::dir();
    for _ in 0..3 {
        let (mut store, mut database, notices) = open(&dir);
        assert_eq!(notices, []);
        apply_and_store(&mut store, &mut database, CLUSTER, &["one", "two", "three"]);
        let (_, read, _) = open(&dir);
        assert_eq!(read, database);
    }
    assert_eq!(open(&dir).1.position().place, 9);
}

#[test]
fn file_stays_bounded_over_many_transactions() {
    let dir = Scratch::dir();
    let (mut store, mut database, _) = open(&dir);
    let long = "x".repeat(60_000);
    for _ in 0..100 {
        apply_and_store(&mut store, &mut database, CLUSTER, &[&long]);
    }
    let file = std::fs::metadata(dir.join("database")).unwrap();
    assert!(file.len() < 5 * 1024 * 1024, "{}", file.len());
    assert_eq!(open(&dir).1, database);
}

#[test]
fn torn_last_record_is_ignored() {
    let dir = Scratch::dir();
    let (mut store, mut database, _) = open(&dir);
    apply_and_store(&mut store, &mut database, CLUSTER, &["one", "two"]);
    let path = dir.join("database");
    let whole = std::fs::read(&path).unwrap();
    apply_and_store(&mut store, &mut database, CLUSTER, &["three"]);
    let longer = std::fs::read(&path).unwrap();
    for end in whole.len()..longer.len() {
        std::fs::write(&path, &longer[..end]).unwrap();
        let (_, read, notices) = open(&dir);
        assert_eq!((read.position().place, notices), (2, vec![]));
    }
}

#[test]
fn damaged_replica_is_set_aside_and_the_previous_one_is_used() {
    let dir = Scratch::dir();
    let (mut store, mut database, _) = open(&dir);
    apply_and_store(&mut store, &mut database, CLUSTER, &["one"]);
    store.replace(&database).unwrap();
    apply_and_store(&mut store, &mut database, CLUSTER, &["two"]);
    let path = dir.join("database");
    let mut bytes = std::fs::read(&path).unwrap();
    bytes[30] ^= 1;
    std::fs::write(&path, &bytes).unwrap();
    let (_, read, notices) = open(&dir);
    assert_eq!(read.position().place, 1);
    let [
        StoreNotice::SetAside { path: aside, .. },
        StoreNotice::OlderReplica,
    ] = &notices[..]
    else {
        panic!("{notices:?}");
    };
    assert_eq!(std::fs::read(aside).unwrap(), bytes);
}

#[test]
fn replica_of_another_cluster_or_a_later_version_is_set_aside() {
    let dir = Scratch::dir();
    let (mut store, replica, _) = Store::open(&dir, None).unwrap();
    let mut database = replica.database().clone();
    apply_and_store(&mut store, &mut database, ClusterId([8; 16]), &["foreign"]);
    let path = dir.join("database");
    for (bytes, word) in [
        (std::fs::read(&path).unwrap(), "belongs to cluster 0808"),
        (b"qctldb 2\nwhatever".to_vec(), "newer version"),
        (b"hello".to_vec(), "not a copy"),
        (Vec::new(), "not a copy"),
    ] {
        std::fs::write(&path, &bytes).unwrap();
        let (_, read, notices) = open(&dir);
        assert_eq!(read, Database::new());
        let [StoreNotice::SetAside { path: aside, why }] = &notices[..] else {
            panic!("{notices:?}");
        };
        assert!(why.contains(word), "{why}");
        assert_eq!(std::fs::read(aside).unwrap(), bytes);
    }
}

#[test]
fn full_file_system_is_reported_and_loses_nothing() {
    let dir = Scratch::dir();
    let (mut store, mut database, _) = open(&dir);
    apply_and_store(&mut store, &mut database, CLUSTER, &["one"]);
    drop(store);
    // Every write to this path fails with "no space left on device".
    let new = dir.join("database.new");
    std::os::unix::fs::symlink("/dev/full", &new).unwrap();
    let (store, same, _) = open(&dir);
    assert_eq!(same, database);
    let seen = Recorder::new();
    let notices = seen.clone();
    let on_notice = move |notice| notices.push(notice);
    let mut writer = StoreWriter::start(store, same, on_notice).unwrap();
    let record = next_record(&database, CLUSTER, "two");
    database.follow(record.transaction()).unwrap();
    writer.follow(&record, &database);
    seen.wait_for(
        "the full disk",
        |notice| matches!(notice, StoreNotice::NotKept { why, .. } if why.contains("space")),
    );
    assert_eq!(open(&dir).1.position().place, 1, "what was there is there");
    seen.wait_for("room again", |notice| *notice == StoreNotice::KeptAgain);
    assert_eq!(open(&dir).1, database);
}

#[test]
fn writer_has_stored_everything_when_it_finishes() {
    let dir = Scratch::dir();
    let (store, mut database, _) = open(&dir);
    let mut writer =
        StoreWriter::start(store, database.clone(), |notice| panic!("{notice:?}")).unwrap();
    for number in 0..5000 {
        let record = next_record(&database, CLUSTER, &number.to_string());
        database.follow(record.transaction()).unwrap();
        writer.follow(&record, &database);
    }
    writer.finish(&database);
    assert_eq!(open(&dir).1, database);
}

#[test]
fn writer_takes_a_snapshot_in_the_middle_of_a_batch() {
    let dir = Scratch::dir();
    let (store, mut database, _) = open(&dir);
    let mut writer =
        StoreWriter::start(store, database.clone(), |notice| panic!("{notice:?}")).unwrap();
    writer.replace(&database);
    // The 42nd record exceeds 4 MiB, when the database already includes the 50th.
    for _ in 0..6 {
        let mut batch = Vec::new();
        for digit in 0..10 {
            let record = next_record(&database, CLUSTER, &digit.to_string().repeat(100_000));
            database.follow(record.transaction()).unwrap();
            batch.push(record);
        }
        for record in &batch {
            writer.follow(record, &database);
        }
    }
    writer.finish(&database);
    assert_eq!(open(&dir).1, database);
    let file = std::fs::metadata(dir.join("database")).unwrap();
    assert_eq!(file.len() / 100_000, 11, "a snapshot and the last batch");
}

#[test]
fn diverged_replica_is_set_aside() {
    let dir = Scratch::dir();
    let (mut store, mut database, _) = open(&dir);
    apply_and_store(&mut store, &mut database, CLUSTER, &["apart"]);
    let notice = store.set_aside("the cluster does not know 1.1").unwrap();
    assert!(matches!(notice, Some(StoreNotice::SetAside { .. })));
    assert_eq!(store.set_aside("again").unwrap(), None);
    assert_eq!(open(&dir).1, Database::new());
}

#[test]
fn diverged_replica_is_set_aside_although_the_queue_is_full() {
    let dir = Scratch::dir();
    let (mut store, mut database, _) = open(&dir);
    let record = next_record(&database, CLUSTER, "apart");
    apply_and_store(&mut store, &mut database, CLUSTER, &["apart"]);
    // The writer's thread hangs in its first notice until `resume` is dropped.
    let (noticed, notices) = std::sync::mpsc::channel();
    let (resume, resumed) = std::sync::mpsc::channel::<()>();
    let on_notice = move |notice| {
        noticed.send(notice).unwrap();
        resumed.recv().unwrap_err();
    };
    let mut writer = StoreWriter::start(store, database.clone(), on_notice).unwrap();
    writer.set_aside("first");
    notices.recv().unwrap();
    writer.replace(&database);
    (0..10_000).for_each(|_| writer.follow(&record, &database));
    writer.set_aside("second");
    drop(resume);
    writer.finish(&Database::new());
    assert!(dir.join("database.apart-2").exists());
}
