//! Forecasts are true: each is compared with what happens when its failure is played.

use super::World;
use super::first::{GROUPS, node_name};
use super::sets::place;
use crate::clock::Clock;
use crate::rng::Rng;
use quorum_core::arbitration::Mode;
use quorum_core::placement::{Votes, WhatIf};
use quorum_core::times::{ClusterTimes, Profile};
use quorum_core::views::DiskSet;
use std::collections::BTreeMap;
use std::time::Duration;

/// Long enough for a failover, and for a change of the set of disks after it.
const SETTLE: Duration = Duration::from_secs(15);

/// The number of the witness's disk.
const WITNESS: u8 = 6;

/// Each running group, with its node.
type Places = BTreeMap<String, String>;

fn cluster(seed: u64, nodes: u8, is_hosted: bool, has_witness: bool) -> World {
    let times = ClusterTimes::of(Profile::Default, Mode::Persistent);
    let clocks = vec![Clock::new(0, Duration::ZERO); usize::from(nodes)];
    let mut world = World::new(Mode::Persistent, times, &clocks, nodes, &GROUPS, seed);
    if is_hosted {
        world.host_disks();
    }
    if let Some(hosted) = world.hosted.as_mut().filter(|_| has_witness) {
        hosted.witnesses.insert(WITNESS);
    }
    (1..=nodes).for_each(|node| world.start_again(node));
    world.run(SETTLE * 2);
    world
}

/// What the monitors really run.
fn places(world: &World) -> Places {
    let hosts = world.hosts.iter();
    let running = hosts.flat_map(|(number, host)| {
        let groups = host.monitors.running();
        groups.map(|group| (group.to_owned(), node_name(*number)))
    });
    running.collect()
}

/// Where the owner expects the groups to run after this node has failed.
fn forecast(world: &World, owner: u8, failing: u8) -> Places {
    let node = world.hosts[&owner].node.as_ref().expect("the owner runs");
    let first = || DiskSet::of(vec![place("wwid-1")]);
    let mut votes = Votes::new(node.views().cluster.disks.clone().unwrap_or_else(first));
    for machine in world.all().into_iter().chain([WITNESS]) {
        if let Some(disk) = world.disk_of(machine) {
            let (wwid, responds) = (format!("wwid-{machine}"), !world.is_silent(disk, owner));
            votes.host(&wwid, &node_name(machine), Vec::new(), responds);
        }
    }
    let (seen, what) = (
        node.seen(world.shows(owner)),
        WhatIf::NodeFails(node_name(failing)),
    );
    let forecast = votes.forecast(node.copy().database(), &seen, world.wall(), &what);
    let mut expected = places(world);
    for fate in forecast.fates {
        match fate.to {
            Some(to) => expected.insert(fate.group, to),
            None => expected.remove(&fate.group),
        };
    }
    expected
}

#[test]
fn every_forecast_of_a_node_failure_comes_true() {
    let (mut failovers, mut lost_quorums) = (0, 0);
    for seed in 0..36 {
        let mut rng = Rng(seed);
        let nodes = 2 + u8::try_from(seed % 3).expect("it is small");
        let (is_hosted, has_witness) = (seed / 3 % 3 > 0, seed / 3 % 3 > 1);
        let mut world = cluster(seed, nodes, is_hosted, has_witness);
        assert_eq!(places(&world).len(), GROUPS.len(), "seed {seed}");
        let mut machines = world.all();
        machines.extend(has_witness.then_some(WITNESS));
        while let Some(owner) = world.owner().filter(|_| !places(&world).is_empty()) {
            let failing = machines.swap_remove(super::sets::index(&mut rng, machines.len()));
            let expected = (failing != WITNESS).then(|| forecast(&world, owner, failing));
            match world.disk_of(failing) {
                Some(disk) => world.switch_off(failing, disk),
                None => world.kill(failing),
            }
            world.run(SETTLE);
            assert!(!world.is_broken(), "seed {seed}");
            let Some(expected) = expected else { continue };
            assert_eq!(places(&world), expected, "seed {seed}, node {failing}");
            let has_nodes = machines.iter().any(|machine| *machine != WITNESS);
            failovers += usize::from(!expected.is_empty());
            lost_quorums += usize::from(expected.is_empty() && has_nodes);
        }
    }
    assert!(
        failovers >= 20 && lost_quorums >= 10,
        "{failovers}, {lost_quorums}"
    );
}
