//! Tests of which quorum disk is authoritative after a cluster recovery.

use quorum_core::database::{Database, Effect, Transaction, Value};
use quorum_core::disks::recovery::history;
use quorum_core::ids::{ClusterId, DiskSince, Epoch, NodeNumber, Position};
use quorum_core::views::{Cluster, DiskPlace};

fn database_at(epoch: u64, since: DiskSince) -> Database {
    let mut database = Database::new();
    let first = Transaction::first(ClusterId([1; 16]), Epoch(epoch), epoch, since.effects());
    database.follow(&first).expect("it is the first one");
    database
}

fn disk_since(database: &Database) -> DiskSince {
    Cluster::of(database).expect("it is sound").disk_since
}

#[test]
fn latest_recovery_wins_despite_an_old_replica_and_a_slow_clock() {
    let moved = DiskSince {
        recovered_ms: 5000,
        position: Position {
            epoch: Epoch(50),
            place: 3,
        },
    };
    // The recovering node has an older replica than the others, and its clock is behind.
    let before = DiskSince {
        position: Position::START,
        ..moved
    };
    let replica = database_at(20, before);
    let values = replica.below("");
    let values = values.map(|(key, value)| Effect::Set(key.clone(), value.clone()));
    let disk = DiskPlace::new("new".into(), "/dev/new".into(), None);
    let begun = history(&replica, values.collect(), NodeNumber(1), &disk, 1000);
    let mut log = Database::new();
    for transaction in &begun {
        log.follow(transaction).expect("each follows the last one");
    }
    assert!(disk_since(&log) > disk_since(&database_at(60, moved)));
    assert_eq!(disk_since(&log).position, begun[0].position);
}

#[test]
fn a_node_that_was_just_admitted_may_own_the_log_that_it_recovers() {
    let set = |key: &str, value| Effect::Set(key.parse().expect("a key"), value);
    let values = vec![
        set("nodes/a/number", Value::Number(1)),
        set("nodes/a/admitted", Value::Text("19.4".into())),
        set("nodes/b/number", Value::Number(2)),
        set("nodes/b/admitted", Value::Text("19.5".into())),
    ];
    let replica = database_at(20, DiskSince::default()).with(&values);
    let disk = DiskPlace::new("new".into(), "/dev/new".into(), None);
    let mut log = Database::new();
    for transaction in &history(&replica, values, NodeNumber(1), &disk, 1000) {
        log.follow(transaction).expect("each follows the last one");
    }
    assert_eq!(log.get("nodes/a/number"), Some(&Value::Number(1)));
    assert_eq!(log.get("nodes/a/admitted"), None);
    assert!(log.get("nodes/b/admitted").is_some());
}
