//! Pauses of the disk under `arbitrate --freeze-for`. `SEEDS` sets the number of random worlds.

mod world;

use quorum_core::arbitration::PathId;
use quorum_core::arbitration::internal::{InternalGuard as Guard, InternalGuards as Guards};
use quorum_sim::disk::{Disk, MissingFeatures};
use scsi::logical_unit::Behaviour;
use scsi::reservation::Verb;
use std::ops::Range;
use world::{FREEZE_LIMIT, Link, TIMES, World, ms, nexus};

fn seeds() -> Range<u64> {
    let first = test_support::seed_or(1);
    first..first + std::env::var("SEEDS").map_or(40, |count| count.parse().expect("a number"))
}

/// Returns a world in which node 0 owns the disk, and one or two others wait.
fn random_world(seed: u64, has_plain_node: bool) -> World {
    let behaviour = match seed % 3 {
        0 => Behaviour::Standard,
        1 => Behaviour::Lio,
        _ => Behaviour::Tgt,
    };
    let lacks = MissingFeatures {
        aptpl: seed % 5 < 2,
        ..MissingFeatures::default()
    };
    let paths = 1 + usize::from(seed % 2 == 1);
    let mut world = World::new(
        seed,
        Disk::new(behaviour, seed, lacks),
        paths,
        Guards::ALL_ON,
    );
    world.nodes[2].is_plain = has_plain_node;
    world.start(1);
    if world.rng.chance(500) {
        world.start(2);
    }
    let span = ms(1000 + world.rng.below(2000));
    world.run(span);
    world
}

#[test]
fn one_process_outlasts_pauses_of_any_length() {
    for seed in seeds() {
        let mut world = random_world(seed, false);
        let before = world.running();
        for longest in [1000, 3000, 60_000] {
            let pause = ms(world.rng.below(longest));
            // After a long pause, the owner may be the last to log in again.
            let lag = ms(if pause > ms(2000) {
                world.rng.below(8000)
            } else {
                0
            });
            world.pause(pause);
            world.silence(0, pause + lag);
            world.run(pause + lag + ms(4000));
            assert_eq!(world.running(), before, "seed {seed}, {pause:?} + {lag:?}");
        }
        assert_eq!((before.len(), world.violation), (1, None), "seed {seed}");
    }
}

#[test]
fn no_command_runs_after_another_nodes_term() {
    let mut thaws = 0;
    for seed in seeds() {
        let mut world = random_world(seed, seed % 7 < 3);
        for _ in 0..12 {
            inject_fault(&mut world);
            let span = ms(world.rng.below(2500));
            world.run(span);
        }
        for index in 0..world.nodes.len() {
            world.nodes[index].links.fill(Link::default());
            world.nodes[index].has_stuck_keeper = false;
            world.start(index);
        }
        world.run(ms(20_000));
        assert_eq!(world.violation, None, "seed {seed}");
        assert_eq!(world.running().len(), 1, "seed {seed}");
        thaws += world.thaws;
    }
    assert!(thaws > 0);
}

fn inject_fault(world: &mut World) {
    let any = usize::try_from(world.rng.below(3)).expect("it is small");
    let owner = world.running().first().map(|(index, _)| *index);
    let index = owner.filter(|_| world.rng.chance(600)).unwrap_or(any);
    let node = &mut world.nodes[index];
    let path = u16::from(node.links.len() > 1 && world.rng.chance(500));
    let (link, span) = (
        &mut node.links[usize::from(path)],
        ms(world.rng.below(5000)),
    );
    match world.rng.below(14) {
        0 => link.silent_until = world.now + span,
        1 => link.reply_delay = span / 4,
        2 => node.has_stuck_keeper = true,
        3 => {
            link.holds_changes_until = world.now + span;
            world.flap(index, PathId(path));
        }
        4 => world.disk.lose_power(),
        5 => world.disk.log_in_again(nexus(index, path)),
        6 => world.kill(index),
        7 => world.start(any),
        8 | 9 => world.silence(index, span),
        _ => world.pause(span),
    }
}

#[test]
fn takeover_is_not_deferred_without_a_pause() {
    for seed in seeds() {
        let mut world = random_world(seed, false);
        let mut limit = TIMES.takeover_at_most(2);
        // A hung path costs a few timeouts, but is no pause.
        if world.nodes[0].links.len() > 1 {
            for node in &mut world.nodes {
                node.links[0].silent_until = world.now + FREEZE_LIMIT;
            }
            world.run(ms(3000));
            limit *= 2;
        }
        world.kill(0);
        world.run(limit);
        assert_eq!(world.running().len(), 1, "seed {seed}");
    }
}

#[test]
fn each_guard_is_needed() {
    for &guard in Guard::ALL {
        let holds = match guard {
            Guard::DiskStaysClosed
            | Guard::TransitionIsRepeated
            | Guard::LastRoundIsRepeated
            | Guard::ProtectionReturns
            | Guard::WitnessHasTheKey => continue,
            Guard::KeyCannotReturn => late_join_thaws_nothing,
            Guard::LapsedTermRetakesNothing => open_disk_ends_the_command,
            Guard::SessionHasTheKey => lost_session_on_tgt_ends_the_command,
            Guard::ChallengerDefers => late_owner_keeps_the_disk,
            Guard::ChallengerWatches => short_pause_keeps_the_command,
            Guard::DefersOnce => flapping_disk_allows_a_failover,
        };
        assert!(holds(Guards::ALL_ON), "with {guard:?}");
        assert!(!holds(Guards::all_but(guard)), "without {guard:?}");
    }
}

/// A join and a sweep are delayed beyond the rival's whole term, and then restore the old state.
fn late_join_thaws_nothing(guards: Guards) -> bool {
    let mut world = World::new(1, Disk::standard(), 2, guards);
    world.nodes[0].links[1].holds_changes_until = world.now + ms(5000);
    world.flap(0, PathId(1));
    world.run(ms(600));
    world.nodes[0].links[0].silent_until = world.now + FREEZE_LIMIT;
    world.run(ms(1200));
    world.start(1);
    world.run(ms(500));
    world.silence(0, ms(4000));
    world.run(ms(2000));
    assert!(matches!(world.running()[..], [(1, _)]));
    world.kill(1);
    world.run(ms(6000));
    world.violation.is_none()
}

/// Returns whether `fault`, during a pause, makes a lone node start a new command.
fn restarts_after(mut world: World, fault: fn(&mut Disk)) -> bool {
    let before = world.running();
    world.pause(ms(3000));
    world.run(ms(2000));
    fault(&mut world.disk);
    world.run(ms(6000));
    world.thaws == 0 && world.running().len() == 1 && world.running() != before
}

fn open_disk_ends_the_command(guards: Guards) -> bool {
    restarts_after(World::new(1, Disk::standard(), 1, guards), |disk| {
        let held = disk.state().reservation.expect("the disk is held");
        let (key, kind) = (held.key.expect("by one key"), held.kind);
        drop(disk.perform(nexus(0, 0), &Verb::Release { key, kind }));
    })
}

#[test]
fn power_loss_ends_a_frozen_command_unless_the_disk_has_aptpl() {
    for lacks_aptpl in [true, false] {
        let lacks = MissingFeatures {
            aptpl: lacks_aptpl,
            ..MissingFeatures::default()
        };
        let world = World::new(
            1,
            Disk::new(Behaviour::Standard, 1, lacks),
            1,
            Guards::ALL_ON,
        );
        assert_eq!(restarts_after(world, Disk::lose_power), lacks_aptpl);
    }
}

fn lost_session_on_tgt_ends_the_command(guards: Guards) -> bool {
    let tgt = Disk::new(Behaviour::Tgt, 1, MissingFeatures::default());
    restarts_after(World::new(1, tgt, 1, guards), |disk| {
        disk.log_in_again(nexus(0, 0));
    })
}

/// Returns whether the command survives a pause that begins just after a rival has registered.
fn survives(guards: Guards, offset_ms: u64, pause_ms: u64, lag_ms: u64) -> bool {
    let mut world = World::new(1, Disk::standard(), 1, guards);
    world.run(ms(offset_ms));
    let before = world.running();
    world.start(1);
    world.run(ms(40));
    world.pause(ms(pause_ms));
    world.silence(0, ms(pause_ms + lag_ms));
    world.run(ms(pause_ms + lag_ms + 3000));
    world.running() == before
}

fn late_owner_keeps_the_disk(guards: Guards) -> bool {
    survives(guards, 0, 10_000, 3000)
}

fn short_pause_keeps_the_command(guards: Guards) -> bool {
    (0..10).all(|step| survives(guards, step * 30, 750, 0))
}

fn flapping_disk_allows_a_failover(guards: Guards) -> bool {
    let mut world = World::new(1, Disk::standard(), 1, guards);
    world.start(1);
    world.kill(0);
    for _ in 0..4 {
        world.pause(ms(1000));
        world.run(ms(5000));
    }
    world.running().len() == 1
}
