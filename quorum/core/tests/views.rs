//! Views that are derived from earlier ones must equal views that are read anew.

use qlog::{Lsn, Replay};
use quorum_core::database::{Database, Effect, Value};
use quorum_core::disks::manager::Replayed;

fn set(group: &str, field: &str, value: impl Into<Value>) -> Effect {
    Effect::Set(
        format!("groups/{group}/{field}").parse().expect("a key"),
        value.into(),
    )
}

#[test]
fn a_replayed_log_reads_only_the_groups_that_differ_from_the_replica() {
    let replica =
        Database::new().with(&["same", "gone", "web"].map(|name| set(name, "wanted", true)));
    let stored = Database::new()
        .with(&["same", "new", "web"].map(|name| set(name, "wanted", name != "web")));
    let known = &replica.views().groups;
    let mut replayed = Replayed::default();
    replayed.checkpoint(Lsn(1), &stored.to_bytes());
    replayed.reuse_views_of(&replica);
    let log = replayed.into_database().expect("the checkpoint is valid");
    assert_eq!(log.views(), stored.views());
    assert_eq!(
        log.views().groups.changed_since(known),
        ["gone", "new", "web"]
    );
}

#[test]
fn inherited_priorities_follow_each_change() {
    let mut database =
        Database::new().with(&["app", "db", "nfs"].map(|name| set(name, "memory", 1024_i64)));
    for change in [
        set("app", "priority", 5_i64),
        set("db", "needs", vec!["nfs".to_owned()]),
        set("app", "needs", vec!["db".to_owned()]),
        set("app", "priority", 7_i64),
        set("db", "needs", Vec::<String>::new()),
    ] {
        database = database.with(&[change]);
        assert_eq!(database.views().groups.len(), 3);
        assert_eq!(database.views(), database.clone().without_views().views());
    }
}

#[test]
fn a_hold_of_the_cluster_reads_no_group_again() {
    let mut database = Database::new().with(&[
        set("plain", "memory", 1024_i64),
        set("held", "hold", true),
        set("leaving", "node", "a"),
        set("leaving", "assigned", "1.1"),
        set("leaving", "released", true),
        set("web", "instances", "1"),
        set("web@1", "wanted", true),
    ]);
    let key = || "cluster/held_until_ms".parse().expect("a key");
    for (change, expected) in [
        (
            Effect::Set(key(), 1.into()),
            &["held", "plain", "web@1"][..],
        ),
        (Effect::Delete(key()), &["held"]),
    ] {
        assert_eq!(database.views().groups.len(), 4);
        database = database.with(&[change]);
        let before = quorum_core::views::objects_read();
        let held = database.views().groups.values().filter(|one| one.held);
        assert_eq!(Vec::from_iter(held.map(|one| &one.name)), expected);
        assert!(quorum_core::views::objects_read() - before < 4);
        assert_eq!(database.views(), database.clone().without_views().views());
    }
}
