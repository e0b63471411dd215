//! Randomised simulations of two to five nodes, with clock drift, lost messages, stalls, restarts
//! with stale replicas, and unresponsive disks.
//!
//! `SEEDS=1000 cargo test --workspace --test machines membership::random` runs more seeds.

use super::world::{Arbiter, RecordKind, World};
use quorum_core::arbitration::Mode;
use quorum_core::membership::{Guard, Guards};
use quorum_core::times::{ClusterTimes, Profile};
use quorum_disk_sim::clock::Clock;
use quorum_disk_sim::rng::Rng;
use std::time::Duration;

/// Maximum clock drift. It far exceeds that of real clocks, so that it is visible at millisecond
/// resolution.
const DRIFT_PPM: u32 = 20_000;

fn pick(rng: &mut Rng, of: &[u8]) -> Option<u8> {
    let index = usize::try_from(rng.below(of.len() as u64)).unwrap_or(0);
    of.get(index).copied()
}

/// Generates a simulated cluster from `seed` and runs it for `span`.
pub(crate) fn run_random_world(seed: u64, guards: Guards, span: Duration) -> World {
    let mut rng = Rng(seed);
    let mut times = ClusterTimes::of(Profile::Default, Mode::Persistent);
    times.arbitration.drift_ppm = DRIFT_PPM;
    let mut world = World::new(times, guards, rng.draw());
    world.has_line = seed.is_multiple_of(2);
    let nodes = 2 + u8::try_from(rng.below(4)).unwrap_or(0);
    let most = i32::try_from(DRIFT_PPM).unwrap_or(0);
    for node in 1..=nodes {
        let rate = [-most, 0, most][usize::try_from(rng.below(3)).unwrap_or(0)];
        let offset = Duration::from_millis(rng.below(1_000_000));
        world.add_founding_node(node, Clock::new(rate, offset));
    }
    for node in 1..=nodes {
        if rng.chance(900) {
            world.start(node, world.log.len());
        }
    }
    world.loss = [0, 10, 100, 300][usize::try_from(rng.below(4)).unwrap_or(0)];
    world.delay =
        Duration::from_millis([1, 5, 50, 900][usize::try_from(rng.below(4)).unwrap_or(0)]);
    while world.now < span && world.violations.is_empty() {
        inject_random_event(&mut rng, &mut world);
        world.run(Duration::from_millis(rng.below(300)));
    }
    world
}

/// Injects one random fault or operation.
fn inject_random_event(rng: &mut Rng, world: &mut World) {
    let all: Vec<u8> = world.hosts.keys().copied().collect();
    let all_nodes = all.clone().into_iter();
    let Some(one) = pick(rng, &all) else { return };
    let other = pick(rng, &all).unwrap_or(one);
    let up = world.hosts[&one].service.is_some();
    let holder = world.disk.holder;
    match rng.below(24) {
        0 if up => {
            world.count("end");
            world.terminate_service(one);
        }
        1 if up => {
            world.count("kill");
            world.kill(one);
        }
        2..=5 if !up => {
            // The replica on disk may be older than the position that the node last reported.
            let copy = world.hosts[&one].applied;
            let behind = usize::try_from(rng.below(3)).unwrap_or(0);
            world.count("restart");
            world.start(one, copy.saturating_sub(behind).max(all.len()));
        }
        6 => {
            world.count("stall");
            let until = world.now + Duration::from_millis(rng.below(4000));
            if let Some(host) = world.hosts.get_mut(&one) {
                host.stalled_until = until;
            }
        }
        7 if one != other => {
            world.count("cut");
            world.cut.insert((one, other));
            if rng.chance(700) {
                world.cut.insert((other, one));
            }
        }
        8 | 9 => world.cut.clear(),
        10 => {
            world.count("disk silent");
            let all = rng.chance(600);
            world.disk.silent = if all {
                all_nodes.collect()
            } else {
                [one].into()
            };
        }
        11..=13 => world.disk.silent.clear(),
        14 => {
            if let Some(holder) = holder.filter(|holder| world.gives_orders(*holder)) {
                world.park(holder);
            }
        }
        15 if matches!(world.hosts[&one].arbiter, Arbiter::Idle)
            && world.hosts[&one].running.is_none() =>
        {
            world.count("leave");
            world.with_membership(one, quorum_core::membership::Membership::leave);
        }
        _ => {
            let Some(owner) = holder.filter(|owner| world.gives_orders(*owner)) else {
                return;
            };
            if rng.chance(400) {
                let _begun = world.begin_write(owner, RecordKind::Data);
            } else if rng.chance(400) {
                let _begun = world.begin_write(owner, RecordKind::Release);
            } else if world.assign(owner, other) {
                world.count("assign");
            }
        }
    }
}

#[test]
fn rights_are_exclusive_in_random_worlds() {
    let mut counts = std::collections::BTreeMap::new();
    for seed in test_support::seeds(0..60) {
        let world = run_random_world(seed, Guards::default(), Duration::from_secs(40));
        if let Some(violation) = world.violations.first() {
            let last = world.timeline.len().saturating_sub(60);
            panic!(
                "seed {seed}: {violation}\n{}",
                world.timeline[last..].join("\n")
            );
        }
        for (what, count) in world.counts {
            *counts.entry(what).or_insert(0) += count;
        }
    }
    for what in [
        "held", "contend", "in line", "withdraw", "start", "silent", "park", "assign",
    ] {
        assert!(
            counts.get(what).is_some_and(|count| *count > 0),
            "{what} never happened: {counts:?}"
        );
    }
}

/// Disabling any of these guards eventually lets two nodes hold the same permission in a randomised
/// simulation. The other guards matter only in rarer conditions, which the test scripts cover.
const DETECTABLE_GUARDS: &[Guard] = &[
    Guard::TimeBeginsAtSending,
    Guard::AgeIsTakenOff,
    Guard::OwnPositionIsApplied,
    Guard::EarlyGrantsAreTime,
    Guard::EarlierGrantsCount,
    Guard::GrantsAreBooked,
    Guard::ClocksDiffer,
];

#[test]
#[ignore = "slow"]
fn random_worlds_detect_disabled_guards() {
    for guard in DETECTABLE_GUARDS {
        let broken = |seed: u64| {
            let world = run_random_world(seed, Guards::all_but(*guard), Duration::from_secs(40));
            !world.violations.is_empty()
        };
        let noticed = (0..60).any(broken);
        assert!(noticed, "no world notices that {} is off", guard.name());
    }
}
