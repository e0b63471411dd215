//! Sabotages a healthy cluster in one way per checker, and expects that checker to report a
//! violation.

use super::{Checkers, Excuse, rights, sets, states};
use crate::cluster::World;
use crate::cluster::initial_log::{GROUPS, admission, node_name};
use crate::cluster::plan::{run_until_recovered, survive_machine_loss};
use crate::cluster::step::Step;
use crate::cluster::transitions::NodeRole;
use quorum_core::arbitration::Mode;
use quorum_core::database::{Database, Effect, Key, Transaction, TransactionPayload, Value};
use quorum_core::ids::{NodeNumber, Position};
use quorum_core::node::{Message, Reports};
use quorum_core::resource::Order;
use quorum_core::times::{ClusterTimes, Profile};
use quorum_core::update::DatabaseReplica;
use quorum_disk_sim::clock::Clock;
use quorum_disk_sim::rng::Rng;
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);

/// Creates three stopped nodes, and a fourth machine outside the cluster.
fn stopped_world() -> World {
    let times = ClusterTimes::of(Profile::Default, Mode::Persistent);
    let clocks = [Clock::default(); 4];
    World::new(Mode::Persistent, times, &clocks, 3, &GROUPS, 1)
}

fn start_world(mut world: World) -> World {
    (1..=3).for_each(|number| world.start_again(number));
    assert!(
        run_until_recovered(&mut world),
        "{:?}",
        world.checkers.violations
    );
    world
}

fn healthy_world() -> World {
    start_world(stopped_world())
}

fn with_three_disks() -> World {
    let mut world = healthy_world();
    let request = world.disk_set_request(&["wwid-1", "wwid-2", "wwid-3"], &[]);
    world.request_change(1, request);
    assert!(run_until_recovered(&mut world) && world.voters().len() == 3);
    world
}

fn owner_and_member(world: &World) -> (u8, u8) {
    let owner = world.owner().unwrap();
    (owner, owner % 3 + 1)
}

#[track_caller]
fn assert_reports(world: &World, text: &str) {
    let violations = &world.checkers.violations;
    let first = violations.first();
    assert!(
        first.is_some_and(|one| one.contains(text)),
        "{violations:?}"
    );
}

fn excuse_count(world: &World, excuse: Excuse) -> u64 {
    world.counts.get(excuse.name()).copied().unwrap_or(0)
}

fn key(text: &str) -> Key {
    Key::of(&text.split('/').collect::<Vec<_>>()).unwrap()
}

/// Builds a record that follows `database` but that no owner has written.
fn record_after(database: &Database, effect: Effect) -> Transaction {
    let previous = database.position();
    let place = previous.place + 1;
    Transaction {
        cluster: crate::cluster::initial_log::CLUSTER,
        position: Position { place, ..previous },
        previous,
        at_ms: 0,
        owner: NodeNumber(1),
        who: "test".into(),
        reason: String::new(),
        request: None,
        what: TransactionPayload::Change(vec![effect]),
    }
}

fn set_value(value: i64) -> Effect {
    Effect::Set(key("apps/x"), Value::Number(value))
}

fn with_effect_applied(database: &Database, effect: Effect) -> Database {
    let mut next = database.clone();
    next.follow(&record_after(database, effect)).unwrap();
    next
}

#[test]
fn a_healthy_cluster_needs_no_excuse() {
    let mut world = with_three_disks();
    Checkers::finish(&mut world);
    assert_eq!(world.checkers.violations, [""; 0]);
    assert!(super::excuses().all(|name| !world.counts.contains_key(name)));
}

#[test]
fn a_group_on_two_nodes_is_reported() {
    let mut world = healthy_world();
    let runs = |number: &u8| world.hosts[number].monitors.runs("web");
    let first = (1..=3).find(runs).unwrap();
    let mut units = world.hosts[&first].monitors.active_units().into_iter();
    let (unit, spec) = units.find(|(unit, _)| unit.group == "web").unwrap();
    world.send_monitor_order(first % 3 + 1, Order::Start(unit, Box::new(spec)));
    world.run(SECOND);
    assert_reports(&world, "web runs on");
}

#[test]
fn a_lost_change_is_reported_unless_the_disk_lost_it() {
    for is_lost_by_the_disk in [false, true] {
        let mut world = healthy_world();
        let before = world.truth.database.clone();
        world.request_write(1);
        world.run(SECOND);
        if is_lost_by_the_disk {
            world.truth.roll_back_to(before);
        } else {
            world.truth.database = before;
        }
        let found = super::answers::check_acked_writes_kept(&mut world);
        assert_eq!(found.is_none(), is_lost_by_the_disk, "{found:?}");
        let count = excuse_count(&world, Excuse::LostByTheDisk);
        assert_eq!(count, u64::from(is_lost_by_the_disk));
    }
}

#[test]
fn different_replicas_at_one_position_are_reported() {
    let mut world = stopped_world();
    for number in [1, 2] {
        let copy = with_effect_applied(&world.truth.database, set_value(number.into()));
        world.start(number, DatabaseReplica::new(copy));
    }
    assert_reports(&world, "2 has another copy");
}

#[test]
fn stale_read_is_reported() {
    let mut world = healthy_world();
    world.checkers.everywhere = record_after(&world.truth.database, set_value(1)).position;
    Checkers::check_all_reads(&mut world);
    assert_reports(&world, "answers from");
}

#[test]
fn excessive_event_rate_is_reported() {
    let mut world = healthy_world();
    for _ in 0..100_000 {
        world.schedule(Duration::ZERO, Step::Resume(1));
    }
    world.run(SECOND);
    assert_reports(&world, "does not come to rest");
}

#[test]
fn a_cluster_without_an_owner_is_reported_as_not_healed() {
    let mut world = healthy_world();
    world.silent.extend(1..=3);
    world.run(SECOND * 10);
    Checkers::finish(&mut world);
    assert_reports(&world, "after everything was healed");
}

#[test]
fn a_hosted_cluster_that_does_not_heal_is_reported() {
    let mut world = stopped_world();
    world.create_hosted_disks();
    let mut world = start_world(world);
    for number in 1..=3 {
        let monitors = &mut world.host(number).monitors;
        monitors.broken.insert("web".into(), "sabotage".into());
        let failures: Vec<_> = std::iter::from_fn(|| monitors.fail(0)).collect();
        world.send_monitor_updates(number, failures);
    }
    survive_machine_loss(&mut world, &mut Rng(1));
    assert_reports(&world, "web runs nowhere");
}

#[test]
fn an_early_suspicion_is_reported() {
    let mut world = healthy_world();
    let (owner, member) = owner_and_member(&world);
    Checkers::check_suspicion(&mut world, member, owner);
    assert_reports(&world, "suspects an owner");
}

#[test]
fn contending_during_discovery_is_reported() {
    let mut world = stopped_world();
    world.start_again(1);
    Checkers::check_contender(&mut world, 1);
    assert_reports(&world, "after its start");
}

#[test]
fn new_contender_is_reported_regardless_of_its_replica() {
    let mut world = healthy_world();
    // While one node is off, not every node can acknowledge the fourth machine's membership.
    let (owner, member) = owner_and_member(&world);
    world.kill(member);
    world.request_change(owner, admission(4));
    world.run(SECOND / 10);
    let admitted = Effect::Delete(key(&format!("nodes/{}/admitted", node_name(4))));
    let declaration = record_after(&world.truth.database, admitted.clone());
    world.start(
        4,
        DatabaseReplica::new(with_effect_applied(&world.truth.database, admitted)),
    );
    world.now = world.now + world.times.discovery;
    let found = rights::check_may_contend(&mut world, 4).unwrap();
    assert!(found.contains("not all know it yet"), "{found}");

    world.checkers.history.note_stored(&declaration);
    assert_eq!(rights::check_may_contend(&mut world, 4), None);
    assert_eq!(excuse_count(&world, Excuse::KnownOnOneDisk), 1);
}

#[test]
fn orders_of_a_replaced_machine_are_reported() {
    let mut world = healthy_world();
    let other = Effect::Set(key("nodes/a/fingerprint"), Value::Text("ff".repeat(32)));
    world.truth.database = with_effect_applied(&world.truth.database, other);
    let order = record_after(&world.truth.database, set_value(1));
    Checkers::check_record(&mut world, &order);
    assert_reports(&world, "1 gives orders, and is no node any more");
}

#[test]
fn two_owners_of_a_set_are_reported() {
    let mut world = with_three_disks();
    let (owner, member) = owner_and_member(&world);
    std::mem::swap(world.host(member), with_three_disks().host(owner));
    Checkers::check_node(&mut world, member);
    assert_reports(&world, "both give orders");
}

#[test]
fn record_that_was_never_stored_is_reported_even_after_a_wipe() {
    let mut world = with_three_disks();
    let before = world.truth.database.position();
    world.start(
        4,
        DatabaseReplica::new(with_effect_applied(&world.truth.database, set_value(1))),
    );
    (0..3).for_each(|disk| world.wipe(disk));
    for checked in [before, Position::START] {
        world.host(4).checked = checked;
        let found = sets::check_replica_is_committed(&mut world, 4).unwrap();
        assert!(found.contains("which is not done"), "{found}");
    }
}

#[test]
fn a_record_that_wiped_disks_really_had_is_excused() {
    let mut world = with_three_disks();
    let before = world.truth.database.clone();
    world.request_write(1);
    world.run(SECOND);
    (0..2).for_each(|disk| world.wipe(disk));
    world.host(1).checked = before.position();
    world.truth.database = before;
    assert_eq!(sets::check_replica_is_committed(&mut world, 1), None);
    assert_eq!(excuse_count(&world, Excuse::OnAMajorityBeforeAWipe), 1);
}

#[test]
fn a_disk_that_lags_after_healing_is_reported() {
    let mut world = with_three_disks();
    world.wipe(2);
    Checkers::finish(&mut world);
    assert_reports(&world, "wwid-3 lacks");
}

#[test]
fn a_log_with_two_orders_is_reported() {
    let mut world = healthy_world();
    let records = [1, 2].map(|value| record_after(&world.truth.database, set_value(value)));
    records
        .iter()
        .for_each(|record| world.commit_record(record));
    assert_reports(&world, "the log has two orders");
}

#[test]
fn an_impossible_change_of_role_is_reported() {
    let mut world = healthy_world();
    let (_, member) = owner_and_member(&world);
    world.host(member).standing = NodeRole::Owner;
    world.note_transition(member);
    assert_reports(&world, "cannot go from Owner to Member");
}

#[test]
fn a_wrong_state_of_another_node_is_reported() {
    let times = ClusterTimes::of(Profile::Default, Mode::Persistent);
    let clocks = [Clock::default(); 6];
    let mut world = start_world(World::new(Mode::Persistent, times, &clocks, 3, &GROUPS, 1));
    let (owner, member) = owner_and_member(&world);
    let from = NodeNumber(owner);
    let mut forged = world.hosts[&owner].node.as_ref().unwrap().reports()[&from].clone();
    let had_freezer = forged.has_freezer;
    forged.number += 1;
    world.with_node(member, |node, now| {
        node.message(now, from, Message::Reports(Reports::own(forged.clone())));
    });
    let violation = states::check_converged(&world).unwrap();
    assert!(violation.contains("lacks the state of"), "{violation}");

    // The owner's next state has the forged number, but other content.
    world.with_node(owner, |node, now| node.set_has_freezer(now, !had_freezer));
    Checkers::check_states(&mut world, member, &[owner]);
    assert_reports(&world, "has a wrong state of");
}
