//! Timed changes in random worlds, and what a text script cannot arrange.

use super::super::World;
use crate::arbitration::disk::{Disk, MissingFeatures};
use crate::arbitration::node::{Belief, TimedChanges};
use crate::arbitration::plan::{FixedParameters, Plan};
use crate::arbitration::run::{build_world, play};
use crate::clock::Clock;
use quorum_protocol::arbitration::rehearsal::CHANGE_INTERVAL;
use quorum_protocol::arbitration::{Config, Message, Mode, NodeNumber, PathId, PathReport};
use quorum_protocol::times::Profile;
use scsi::logical_unit::Behaviour;
use scsi::reservation::{RegisterOptions, Verb};
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);

/// Returns a world whose only node owns the disk.
fn owned_world(paths: u16, has_old_writes: bool) -> World {
    owned_world_on(Disk::standard(), paths, has_old_writes, false)
}

fn owned_world_on(disk: Disk, paths: u16, has_old_writes: bool, may_hide_paths: bool) -> World {
    let mut world = World::new(1, disk);
    let times = Profile::Default.times(Mode::Persistent);
    let mut config = Config::new(Mode::Persistent, "rehearsals", NodeNumber(1), times);
    config.paths = paths;
    config.policy.accept_no_aptpl = true;
    world.add(config, Clock::default());
    world.nodes[0].program.timed_changes = TimedChanges::WhenIdle;
    world.nodes[0].program.path_traits.may_hide_paths = may_hide_paths;
    world.start(1);
    world.run(SECOND * 2);
    if has_old_writes {
        world.nodes[0].program.timed_changes = TimedChanges::Often;
        world.start_arbiter(0, true);
        world.run(SECOND * 2);
    }
    assert_eq!(world.nodes[0].belief, Belief::Owner);
    world
}

/// Each owner times a change every second.
#[test]
fn timed_changes_are_harmless_in_random_worlds() {
    let seeds = test_support::seeds(1..25);
    let count = seeds.end - seeds.start;
    let fixed = FixedParameters {
        mode: Some(Mode::Persistent),
        ..FixedParameters::default()
    };
    let (mut changes, mut sans, mut violations) = (0, 0, Vec::new());
    for seed in seeds {
        let plan = Plan::of(seed, &fixed);
        let mut world = build_world(&plan);
        for node in &mut world.nodes {
            node.program.timed_changes = TimedChanges::Often;
        }
        play(&mut world, &plan);
        violations.extend(
            world
                .checkers
                .violations
                .first()
                .map(|it| format!("seed {seed}: {it}")),
        );
        changes += (world.nodes.iter().map(|it| it.timed_changes.len())).sum::<usize>();
        sans += u64::from(world.is_san);
    }
    assert!(violations.is_empty(), "{violations:#?}");
    assert!(changes > 0 && 0 < sans && sans < count, "{changes}, {sans}");
}

#[test]
fn idle_owner_makes_one_change_per_interval() {
    let mut world = owned_world(1, false);
    world.run(CHANGE_INTERVAL * 2 + SECOND * 10);
    assert_eq!(world.nodes[0].timed_changes.len(), 2);
    assert_eq!(world.checkers.violations, []);
}

#[test]
fn host_with_old_writes_times_no_change() {
    let mut world = owned_world(1, true);
    world.run(SECOND * 5);
    assert_eq!(world.nodes[0].timed_changes, []);
}

fn times_changes(world: &mut World) -> bool {
    let before = world.nodes[0].timed_changes.len();
    world.nodes[0].program.timed_changes = TimedChanges::Often;
    world.run(SECOND * 3);
    assert_eq!(world.nodes[0].belief, Belief::Owner);
    world.nodes[0].timed_changes.len() > before
}

/// Like `qemu-pr-helper` over multipath, tgt rejects READ FULL STATUS.
#[test]
fn guest_times_changes_only_if_the_disk_reports_its_nexus() {
    for (behaviour, may_hide_paths, expected) in [
        (Behaviour::Tgt, false, true),
        (Behaviour::Tgt, true, false),
        (Behaviour::Standard, true, true),
    ] {
        let disk = Disk::new(behaviour, 1, MissingFeatures::default());
        let mut world = owned_world_on(disk, 1, false, may_hide_paths);
        assert_eq!(times_changes(&mut world), expected, "{behaviour:?}");
    }
}

#[test]
fn owner_with_more_registrations_than_paths_times_no_change() {
    let mut world = owned_world(2, false);
    assert!(times_changes(&mut world));
    world.move_to_new_nexuses(1);
    world.deliver(0, Message::Path(PathId(0), PathReport::Conflict));
    world.run(SECOND * 2);
    assert!(!times_changes(&mut world));
}

#[test]
fn refused_write_on_a_new_nexus_ends_the_term_unless_the_path_can_join() {
    for (paths, belief) in [(1, Belief::Nothing), (2, Belief::Owner)] {
        let mut world = owned_world(paths, false);
        world.move_to_new_nexuses(1);
        world.deliver(0, Message::Path(PathId(0), PathReport::Conflict));
        world.run(SECOND / 2);
        assert_eq!(world.nodes[0].belief, belief);
        assert!(!world.disk.is_open());
        assert!(world.disk.key_of(world.nodes[0].nexuses[0]).is_some());
    }
}

#[test]
fn checker_notices_a_change_that_switches_aptpl_off() {
    let mut world = owned_world(1, false);
    let key = world.nodes[0].key;
    let careless = Verb::Register {
        existing: key,
        new: key,
        options: RegisterOptions::default(),
    };
    let _done = world.perform_watched(world.nodes[0].nexuses[0], &careless);
    assert_eq!(world.checkers.violations.len(), 1);
}
