use super::{Inputs, assess, predict_failover};
use crate::status::encoder::StatusEncoder;
use crate::status::{fencing, instances, listing, resources};
use quorum_api::documents::Status;
use quorum_core::Instant;
use quorum_core::arbitration::Mode;
use quorum_core::database::{Database, Effect, Transaction, Value};
use quorum_core::ids::{ClusterId, Epoch, Incarnation, NodeNumber};
use quorum_core::membership::DiskStatusUpdate;
use quorum_core::node::Reports;
use quorum_core::node::{Message, Node, NodeReport, Now, Origin};
use quorum_core::placement::{Clock, Votes, WhatIf};
use quorum_core::resource::{GroupReport, GroupStage, State};
use quorum_core::times::{ClusterTimes, Profile};
use quorum_core::update::DatabaseReplica;
use quorum_core::verdict::Resources;
use quorum_core::views::objects_read;
use quorum_net::seat::Seat;
use std::collections::BTreeMap;

const CLUSTER: ClusterId = ClusterId([5; 16]);
const GROUPS: usize = 1024;

fn now() -> Now {
    Now {
        at: Instant::ZERO,
        clock: Clock::default(),
    }
}

/// Returns a cluster with the maximum number of groups.
fn database() -> Database {
    let mut values: Vec<(String, Value)> = vec![
        ("cluster/name".into(), "alpha".into()),
        ("nodes/a/number".into(), 1.into()),
        ("nodes/b/number".into(), 2.into()),
    ];
    for number in 0..GROUPS {
        let above = format!("groups/g{number}");
        values.extend([
            (format!("{above}/wanted"), true.into()),
            (format!("{above}/node"), "a".into()),
            (format!("{above}/assigned"), "1.1".into()),
            (format!("{above}/resources/main/kind"), "command".into()),
        ]);
    }
    // An earlier version accepted this resource type.
    values.extend([
        ("groups/g0/node".into(), "b".into()),
        (
            "groups/g0/resources/main/kind".into(),
            "ocf:heartbeat:nfsserver".into(),
        ),
    ]);
    let values = values.into_iter();
    let effects = values.map(|(key, value)| Effect::Set(key.parse().unwrap(), value));
    let first = Transaction::first(CLUSTER, Epoch(1), 1, effects.collect());
    let mut database = Database::new();
    database.follow(&first).unwrap();
    database
}

fn node() -> Node {
    let origin = Origin {
        cluster: CLUSTER,
        me: NodeNumber(1),
        fingerprint: String::new(),
        incarnation: Incarnation(1),
        times: times(),
        by_signals: false,
        replica: DatabaseReplica::new(database()),
        known: Vec::new(),
        belongs: true,
    };
    Node::new(origin, now())
}

fn times() -> ClusterTimes {
    ClusterTimes::of(Profile::Default, Mode::Persistent)
}

fn seat() -> Seat {
    let seat = serde_json::json!({
        "cluster": "05".repeat(16), "name": "alpha", "node": 1, "own_name": "a", "disk": "/dev/sdb", "mode": "pr", "profile": "default",
        "listen": [],
    });
    serde_json::from_value(seat).unwrap()
}

/// The service parses each database object once, when it changes. A status of 1024 groups parses
/// none of them again.
fn document(node: &Node) -> Status {
    let mut groups = Vec::new();
    let mut found = assess(node, &seat(), now(), &Inputs::default(), &mut |group| {
        groups.push(group.document);
    });
    found.status.groups = groups;
    found.status.fencing =
        fencing::documents(node, &times(), now(), node.views().groups.values()).collect();
    found.status.conditions = listing::documents(&found.conditions, &found.situation, "/dev/sdb");
    found.status.parents = instances::documents(node, now());
    found.status
}

#[test]
fn groups_that_are_encoded_one_by_one_give_the_same_json() {
    let mut whole = document(&node());
    for count in [GROUPS, 1, 0] {
        whole.groups.truncate(count);
        let (mut rest, mut encoder) = (whole.clone(), StatusEncoder::new());
        rest.groups.drain(..).for_each(|group| encoder.add(&group));
        let fencing = std::mem::take(&mut rest.fencing).into_iter();
        let json: serde_json::Value =
            serde_json::from_slice(&encoder.finish(&rest, fencing).unwrap()).unwrap();
        assert_eq!(json, serde_json::to_value(&whole).unwrap());
    }
}

#[test]
fn status_of_a_large_cluster_parses_no_object_again() {
    let node = node();
    let before = objects_read();
    let snapshot = node.take_snapshot();
    let status = document(&snapshot);
    assert_eq!(status.groups.len(), GROUPS);
    assert_eq!(objects_read(), before);
}

/// A forecast calls the planner repeatedly, and each call parses only the objects that have
/// changed.
#[test]
fn forecast_for_a_large_cluster_parses_only_changed_objects() {
    let snapshot = node().take_snapshot();
    let before = objects_read();
    let what = WhatIf::NodeFails("a".into());
    let plan = predict_failover(
        &snapshot,
        &times(),
        now(),
        &Votes::default(),
        "a fails".into(),
        &what,
    );
    assert!(plan.groups.len() >= GROUPS - 1, "they have nowhere to go");
    assert!(objects_read() - before < 10);
}

#[test]
fn owner_that_has_not_read_its_log_reports_a_stale_replica() {
    let mut node = node();
    let is_behind = |node: &Node| document(node).is_behind();
    assert!(!is_behind(&node), "it reports that nobody owns the disk");
    let held = DiskStatusUpdate::Held {
        earlier_until: Instant::ZERO,
        after_mark: false,
        proof: Instant::ZERO,
    };
    node.on_disk_status(now(), held);
    assert!(is_behind(&node));
}

#[test]
fn running_resource_that_delegates_its_work_gets_a_warning() {
    let report = GroupReport {
        resources: [("main".to_owned(), State::Online)].into(),
        ..GroupReport::new("1.1".parse().unwrap(), GroupStage::Online)
    };
    let state = NodeReport {
        groups: BTreeMap::from([("g0".to_owned(), report)]).into(),
        ..NodeReport::new(Incarnation(2), 1)
    };
    let mut node = node();
    node.message(now(), NodeNumber(2), Message::Reports(Reports::own(state)));
    let server = &resources::documents(Resources::of(&node, &node.views().groups["g0"]))["main"];
    let warning = server.why.as_deref().unwrap_or_default();
    assert_eq!(server.state, "online");
    assert!(
        warning.contains("the kernel runs the workload"),
        "{warning}"
    );
    assert!(warning.contains("--service nfs-ganesha"), "{warning}");
    // The node that sent this report is not a member.
    let status = document(&node);
    assert_eq!(status.groups[0].resources["main"].state, "waiting");
}

#[test]
fn list_of_conditions_does_not_grow_with_the_groups() {
    let listed = document(&node()).conditions;
    let down = Vec::from_iter(listed.iter().filter(|one| one.kind == "group-down"));
    assert_eq!((down.len(), down[49].more), (50, Some(GROUPS as u64 - 50)));
}
