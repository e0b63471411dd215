//! Tests of complete nodes on a virtual clock, with a reliable disk and network: normal operation
//! and node loss.

mod backlog;
mod levels;
mod reads;
mod world;

use quorum_core::change::{NewResource, Setting, Verb};
use quorum_core::ids::{Mode, NodeNumber};
use quorum_core::times::{ClusterTimes, Profile};
use std::time::Duration;
use world::World;

const A: NodeNumber = NodeNumber(1);
const B: NodeNumber = NodeNumber(2);
const C: NodeNumber = NodeNumber(3);

fn web() -> Verb {
    Verb::CreateGroup {
        group: "web".into(),
        settings: Vec::new(),
        resources: vec![NewResource {
            name: "web".into(),
            kind: "command".into(),
            settings: vec![Setting::new("command", "/usr/local/bin/web")],
        }],
    }
}

#[test]
fn a_group_is_created_moved_and_stopped() {
    let mut world = World::of_three();
    world.done(A, web());
    world.until("web runs", |world| world.runs("web").is_some());
    let first = world.runs("web");
    let target = if first == Some(A) { B } else { A };
    let to = world.name(target);
    world.done(
        C,
        Verb::MoveGroup {
            group: "web".into(),
            to: Some(to),
        },
    );
    world.until("web has moved", |world| world.runs("web") == Some(target));
    let stop = Verb::StopGroup {
        group: "web".into(),
    };
    world.done(B, stop.clone());
    world.until("web has stopped", |world| world.runs("web").is_none());
    assert!(!world.done(A, stop), "the same change again is unchanged");
}

#[test]
fn a_lost_member_s_group_starts_elsewhere_when_its_lease_is_over() {
    let mut world = World::of_three();
    world.done(A, web());
    world.until("web runs", |world| world.runs("web").is_some());
    let owner = world.owner().expect("an owner");
    let member = if owner == B { C } else { B };
    let to = world.name(member);
    world.done(
        A,
        Verb::MoveGroup {
            group: "web".into(),
            to: Some(to),
        },
    );
    world.until("web runs there", |world| world.runs("web") == Some(member));
    let took = world.measure("web runs elsewhere", |world| {
        world.kill(member);
    });
    // The lease, the monitors' freeze time, and a margin for the log and the other nodes.
    assert!(took <= Duration::from_millis(2700), "{took:?}");
}

#[test]
fn a_lost_owner_s_group_starts_elsewhere() {
    let mut world = World::of_three();
    world.done(A, web());
    world.until("web runs", |world| world.runs("web").is_some());
    let owner = world.owner().expect("an owner");
    let to = world.name(owner);
    world.done(
        A,
        Verb::MoveGroup {
            group: "web".into(),
            to: Some(to),
        },
    );
    world.until("web runs there", |world| world.runs("web") == Some(owner));
    let took = world.measure("web runs elsewhere", |world| {
        world.kill(owner);
    });
    // The other nodes must first detect the loss, and count the old owner's leases from their
    // challenge.
    assert!(took <= Duration::from_millis(3000), "{took:?}");
}

#[test]
fn a_node_without_a_freezer_is_waited_for_longer() {
    let mut world = World::of_three_without_freezer_on(&[B, C]);
    assert_eq!(world.owner(), Some(A), "the owner has a freezer");
    world.done(A, web());
    world.until("web runs", |world| world.runs("web").is_some());
    world.done(
        A,
        Verb::MoveGroup {
            group: "web".into(),
            to: Some("b".into()),
        },
    );
    world.until("web runs there", |world| world.runs("web") == Some(B));
    // The world asserts that nothing starts before B's groups are certainly frozen.
    world.measure("web runs elsewhere", |world| world.kill(B));
    assert_ne!(world.runs("web"), Some(B));
}

#[test]
fn a_log_that_ends_is_claimed_again_with_the_next_proof() {
    let mut world = World::of_three();
    let owner = world.owner().expect("an owner");
    let claims = world.claims;
    world.end_log(owner);
    assert_eq!(world.claims, claims, "the disk may be another's by now");
    assert!(world.done(A, web()), "orders are given again");
    assert_eq!(world.claims, claims + 1);
}

/// When one of the last two nodes dies, the survivor reaches no peer, but must not wait as it would
/// after a cold start.
#[test]
fn the_last_node_takes_over_at_once() {
    let mut world = World::of_three();
    world.done(A, web());
    world.until("web runs", |world| world.runs("web").is_some());
    for _ in 0..2 {
        let there = world.runs("web").expect("it runs");
        let owner = world.owner().expect("an owner");
        let next = if there == owner { owner } else { there };
        let took = world.measure("web runs elsewhere", |world| {
            world.kill(next);
            world.kill(owner);
        });
        assert!(took <= Duration::from_secs(4), "{took:?}");
        if world.owner().is_none() {
            return;
        }
    }
}

#[test]
fn an_owner_that_no_network_leads_to_gives_way_to_a_node_that_one_does() {
    let mut world = World::of_three();
    world.plug(&[]);
    world.wait(Duration::from_secs(10));
    let owner = world.owner().expect("an owner");
    world.plug(&[owner]);
    world.until("another node owns the disk", |world| {
        world.owner().is_some_and(|now| now != owner)
    });
    // The disk stays with the new owner, even when the first one returns.
    let second = world.owner();
    world.wait(Duration::from_secs(40));
    assert_eq!(world.owner(), second);
    world.plug(&[]);
    world.wait(Duration::from_secs(10));
    assert_eq!(world.owner(), second);
}

#[test]
fn an_owner_gives_way_to_nobody_who_is_no_better_off() {
    let mut world = World::of_three();
    let owner = world.owner().expect("an owner");
    world.plug(&[A, B, C]);
    world.wait(Duration::from_secs(60));
    assert_eq!(world.owner(), Some(owner));
}

#[test]
fn a_node_that_leaves_gives_its_groups_away_and_takes_no_part() {
    let mut world = World::of_three();
    world.done(A, web());
    world.until("web runs", |world| world.runs("web").is_some());
    let owner = world.owner().expect("an owner");
    let leaver = if owner == B { C } else { B };
    let (name, to) = (world.name(leaver), world.name(leaver));
    let group = || String::from("web");
    world.done(
        A,
        Verb::MoveGroup {
            group: group(),
            to: Some(to),
        },
    );
    world.until("web runs there", |world| world.runs("web") == Some(leaver));
    world.done(A, Verb::LeaveNode { node: name });
    world.until("web runs elsewhere", |world| {
        world.runs("web").is_some_and(|there| there != leaver)
    });
    world.until("it has left", |world| world.has_left(leaver));
}

#[test]
fn a_lone_node_that_has_lost_its_copy_gets_it_back_from_the_disk() {
    let mut world = World::of_three();
    world.done(A, web());
    for node in [A, B, C] {
        world.kill(node);
    }
    world.boot_without_copy(B);
    world.until("web runs again", |world| world.runs("web") == Some(B));
}

#[test]
fn the_first_group_of_a_new_cluster_waits_for_nobody() {
    let mut world = World::of_one();
    let lease = ClusterTimes::of(Profile::Default, Mode::Persistent).lease;
    let took = world.measure("web runs", |world| {
        world.done(A, web());
        world.until("web runs", |world| world.runs("web").is_some());
    });
    assert!(took < lease / 2, "{took:?}: nobody had a lease before");
    let took = world.measure("everybody knows b", |world| {
        let b = Verb::AdmitNode {
            node: "b".into(),
            fingerprint: "02".repeat(32),
            addresses: vec!["10.0.0.2:3343".into()],
            replaces: false,
        };
        world.done(A, b);
    });
    assert!(took < lease / 2, "{took:?}: b has never had a lease");
    // The disk cannot rule out that an earlier incarnation of this node admitted another node.
    world.kill(A);
    world.boot_without_copy(A);
    let took = world.measure("web runs again", |world| {
        world.until("web runs", |world| world.runs("web").is_some());
    });
    assert!(took > lease, "{took:?}: a lease of before may run");
}

#[test]
fn a_request_without_an_owner_waits_for_one() {
    let mut world = World::of_three();
    world.done(A, web());
    world.until("web runs", |world| world.runs("web").is_some());
    let owner = world.owner().expect("an owner");
    let member = if owner == B { C } else { B };
    world.kill(owner);
    // The world asserts that no node sets a deadline in the past.
    let stop = Verb::StopGroup {
        group: "web".into(),
    };
    assert!(world.done(member, stop));
}
