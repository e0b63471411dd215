//! Tests each forecast by simulating the failure that it describes and comparing the outcomes.
//! Each check panics if they differ.

use super::World;
use super::initial_log::{GROUPS, node_name};
use super::plan::pick;
use super::sets::disk_place;
use quorum_core::arbitration::Mode;
use quorum_core::change::{Change, Verb};
use quorum_core::placement::{State, Votes, WhatIf};
use quorum_core::times::{ClusterTimes, Profile};
use quorum_core::views::DiskSet;
use quorum_disk_sim::clock::Clock;
use quorum_disk_sim::rng::Rng;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::ops::Range;
use std::time::Duration;

/// Enough time for a failover followed by a change of the set of quorum disks.
const SETTLE_TIME: Duration = Duration::from_secs(15);

/// The number of the witness's disk.
const WITNESS: u8 = 6;

/// The networks, identified by the third byte of their addresses.
const LAN: u8 = 0;
const HEARTBEAT_NETWORK: u8 = 1;

/// Each running group, with its node.
type GroupPlacement = BTreeMap<String, String>;

fn address(network: u8, machine: u8) -> IpAddr {
    IpAddr::from([10, 0, network, machine])
}

fn cluster(seed: u64, nodes: u8, is_hosted: bool, has_witness: bool) -> World {
    let times = ClusterTimes::of(Profile::Default, Mode::Persistent);
    let clocks = vec![Clock::new(0, Duration::ZERO); usize::from(nodes)];
    let mut world = World::new(Mode::Persistent, times, &clocks, nodes, &GROUPS, seed);
    if is_hosted {
        world.create_hosted_disks();
    }
    if let Some(hosted) = world.hosted.as_mut().filter(|_| has_witness) {
        hosted.witnesses.insert(WITNESS);
    }
    (1..=nodes).for_each(|node| world.start_again(node));
    world.run(SETTLE_TIME * 2);
    world
}

/// Returns where the groups actually run, according to the monitors.
fn actual_placement(world: &World) -> GroupPlacement {
    let hosts = world.hosts.iter();
    let running = hosts.flat_map(|(number, host)| {
        let groups = host.monitors.running();
        groups.map(|group| (group.to_owned(), node_name(*number)))
    });
    running.collect()
}

/// Returns where the owner expects the groups to run after `what`. Every member must agree.
fn forecast(world: &World, owner: u8, what: &WhatIf) -> GroupPlacement {
    let expected = forecast_on(world, owner, what);
    for (number, _) in world.hosts.iter().filter(|(_, host)| host.node.is_some()) {
        let found = forecast_on(world, *number, what);
        assert_eq!(
            found, expected,
            "{number} and the owner {owner} on {what:?}"
        );
    }
    expected
}

fn forecast_on(world: &World, asked: u8, what: &WhatIf) -> GroupPlacement {
    let node = world.hosts[&asked].node.as_ref().expect("the node runs");
    let first = || DiskSet::of(vec![disk_place("wwid-1")]);
    let mut votes = Votes::new(node.views().cluster.disks.clone().unwrap_or_else(first));
    for machine in world.host_numbers().into_iter().chain([WITNESS]) {
        if let Some(disk) = world.disk_of(machine) {
            let (wwid, responds) = (
                format!("wwid-{machine}"),
                !world.is_unresponsive(disk, asked),
            );
            let addresses = [LAN, HEARTBEAT_NETWORK].map(|network| address(network, machine));
            votes.record_host(&wwid, &node_name(machine), addresses.into(), responds);
        }
    }
    let seen = node.facts(world.local_time(asked));
    let forecast = seen.forecast(&votes, node.replica().database(), world.wall_clock(), what);
    let mut expected = actual_placement(world);
    for fate in forecast.fates {
        match fate.to {
            Some(to) => expected.insert(fate.group, to),
            None => expected.remove(&fate.group),
        };
    }
    expected
}

/// Fails the machines of each cluster in turn. Returns the numbers of failovers and lost quorums.
pub fn check_node_forecasts(seeds: Range<u64>) -> (usize, usize) {
    let (mut failovers, mut lost_quorums) = (0, 0);
    for seed in seeds {
        let mut rng = Rng(seed);
        let nodes = 2 + u8::try_from(seed % 3).expect("it is small");
        let (is_hosted, has_witness) = (seed / 3 % 3 > 0, seed / 3 % 3 > 1);
        let mut world = cluster(seed, nodes, is_hosted, has_witness);
        assert_eq!(actual_placement(&world).len(), GROUPS.len(), "seed {seed}");
        let mut machines = world.host_numbers();
        machines.extend(has_witness.then_some(WITNESS));
        while let Some(owner) = world
            .owner()
            .filter(|_| !actual_placement(&world).is_empty())
        {
            let failing = machines.swap_remove(super::sets::draw_index(&mut rng, machines.len()));
            let what = WhatIf::NodeFails(node_name(failing));
            let expected = (failing != WITNESS).then(|| forecast(&world, owner, &what));
            match world.disk_of(failing) {
                Some(disk) => world.switch_off(failing, disk),
                None => world.kill(failing),
            }
            world.run(SETTLE_TIME);
            assert!(!world.is_broken(), "seed {seed}");
            let Some(expected) = expected else { continue };
            assert_eq!(
                actual_placement(&world),
                expected,
                "seed {seed}, node {failing}"
            );
            let has_nodes = machines.iter().any(|machine| *machine != WITNESS);
            failovers += usize::from(!expected.is_empty());
            lost_quorums += usize::from(expected.is_empty() && has_nodes);
        }
    }
    (failovers, lost_quorums)
}

/// Configures two networks: `lan` with all nodes, and `heart` with those in `in_heart`.
fn add_networks(world: &mut World, in_heart: &BTreeSet<u8>) {
    for (name, network) in [("lan", LAN), ("heart", HEARTBEAT_NETWORK)] {
        let (network, prefix) = (name.to_owned(), format!("{}/24", address(network, 0)));
        world.request_change(1, Verb::AddNetwork { network, prefix });
    }
    for node in in_heart {
        let [lan, heart] = [LAN, HEARTBEAT_NETWORK].map(|network| address(network, *node));
        let key = format!("nodes/{}/addresses", node_name(*node));
        let entries = vec![(key, format!("{lan}:3343,{heart}:3343").into())];
        world.request_change(1, Verb::SetConfig { entries });
    }
    world.run(SETTLE_TIME);
}

/// Disconnects one node, or all nodes, from `lan`.
fn fail_lan(world: &mut World, in_heart: &BTreeSet<u8>, only: Option<u8>) {
    let all = world.host_numbers();
    for node in only.map_or_else(|| all.clone(), |only| vec![only]) {
        if in_heart.contains(&node) {
            let others = all.iter().copied().filter(|one| !in_heart.contains(one));
            let others: Vec<u8> = others.collect();
            world.network.cut_between(&[node], &others);
        } else {
            world.unplug(node);
        }
    }
    world.schedule_all_link_updates();
}

/// Compares a forecast with the actual outcome. If groups leave several nodes at once, does not
/// check which surviving node gets which group. That depends on the order in which the leases
/// expire.
fn assert_matches_forecast(
    before: &GroupPlacement,
    expected: &GroupPlacement,
    found: &GroupPlacement,
    case: &str,
) {
    let leaving = before
        .iter()
        .filter(|(group, node)| expected.get(*group) != Some(node));
    let sources: BTreeSet<&String> = leaving.map(|(_, node)| node).collect();
    assert!(found.keys().eq(expected.keys()), "{case}: {found:?}");
    for (group, node) in found {
        if sources.len() > 1 && sources.contains(&before[group]) {
            assert!(!sources.contains(node), "{case}: {found:?}");
        } else {
            assert_eq!(*node, expected[group], "{case}: {found:?}");
        }
    }
}

/// Pauses a node, and compares the outcome with the forecast.
fn check_pause_forecast(world: &mut World, number: u8, seed: u64) {
    let owner = world.owner().expect("a healthy cluster has an owner");
    let verb = Verb::PauseNode {
        node: node_name(number),
        keep: false,
    };
    let node = world.hosts[&owner].node.as_ref().expect("the owner runs");
    let (database, seen) = (
        node.replica().database(),
        node.facts(world.local_time(owner)),
    );
    let next = database.position().next();
    let effects = Change::from(verb.clone()).validate(database, &seen, next);
    let what = WhatIf::Change(effects.expect("another node can take its groups"));
    let expected = forecast(world, owner, &what);
    world.request_change(owner, verb);
    world.run(SETTLE_TIME);
    assert_eq!(
        actual_placement(world),
        expected,
        "seed {seed}, {number} is paused"
    );
}

/// Fails a network of each cluster, sometimes after pausing a node. Returns the numbers of outvoted
/// owners and lost quorums.
pub fn check_network_forecasts(seeds: Range<u64>) -> (usize, usize) {
    let (mut outvoted, mut lost_quorums) = (0, 0);
    for seed in seeds {
        let mut rng = Rng(seed);
        let nodes = 2 + u8::try_from(seed % 4).expect("it is small");
        let (is_hosted, has_witness) = (seed / 4 % 3 > 0, seed / 4 % 3 > 1);
        let mut world = cluster(seed, nodes, is_hosted, has_witness);
        let all = world.host_numbers();
        // Bias towards the rare case of an owner that keeps a link but loses its peers.
        let is_in = |node: &u8| {
            rng.chance(if world.owner() == Some(*node) {
                750
            } else {
                350
            })
        };
        let in_heart: BTreeSet<u8> = all.iter().copied().filter(is_in).collect();
        add_networks(&mut world, &in_heart);
        if rng.chance(300) {
            check_pause_forecast(&mut world, pick(&mut rng, &all), seed);
        }
        let owner = world.owner().expect("a healthy cluster has an owner");
        let any = pick(&mut rng, &all);
        let only = pick(&mut rng, &[None, Some(owner), Some(owner), Some(any)]);
        let what = WhatIf::NetworkFails {
            network: "lan".into(),
            node: only.map(node_name),
        };
        let expected = forecast(&world, owner, &what);
        let before = actual_placement(&world);
        fail_lan(&mut world, &in_heart, only);
        world.run(SETTLE_TIME);
        let case = format!("seed {seed}: owner {owner}, heart {in_heart:?}, {what:?}");
        assert!(!world.is_broken(), "{case}");
        assert_matches_forecast(&before, &expected, &actual_placement(&world), &case);
        let has_changed = world.owner().is_some_and(|now| now != owner);
        outvoted += usize::from(has_changed && in_heart.contains(&owner));
        lost_quorums += usize::from(expected.is_empty());
    }
    (outvoted, lost_quorums)
}

/// Fails the quorum disk, with all nodes running and with one off.
pub fn check_disk_forecasts() {
    for (seed, is_one_off) in [(0, false), (1, true)] {
        let mut world = cluster(seed, 3, false, false);
        if is_one_off {
            world.kill(3);
            world.run(SETTLE_TIME);
        }
        let owner = world.owner().expect("the cluster has an owner");
        let expected = forecast(&world, owner, &WhatIf::DiskFails);
        let all = world.host_numbers();
        world.silent.extend(all);
        world.run(SETTLE_TIME);
        assert_eq!(actual_placement(&world), expected, "seed {seed}");
        assert_eq!(expected.is_empty(), is_one_off);
    }
}

/// Interrupts the nodes' paths to the disk at random. While all nodes reach each other, none may
/// report a running group as being on an unreachable node.
pub fn check_states_while_the_disk_falters(seeds: Range<u64>) {
    const STEP: Duration = Duration::from_millis(50);
    for seed in seeds {
        let (mut rng, mut world) = (Rng(seed), cluster(seed, 3, false, false));
        let all = world.host_numbers();
        for _ in 0..20 {
            world.silent.clear();
            world
                .silent
                .extend(all.iter().copied().filter(|_| rng.chance(500)));
            if let Some(owner) = world.owner().filter(|_| rng.chance(200)) {
                let node = node_name(owner);
                world.request_change(owner, Verb::PauseNode { node, keep: true });
            }
            for _ in 0..rng.below(50) {
                world.run(STEP);
                for group in actual_placement(&world).keys() {
                    for (number, host) in &world.hosts {
                        let node = host.node.as_ref().expect("all nodes run");
                        let state = node.state_of(world.time(*number), group);
                        assert!(
                            !matches!(state, Some(State::LeaseRuns(_))),
                            "seed {seed}: {number} sees {state:?} as {:?}, with {:?}",
                            node.role(world.local_time(*number)),
                            Vec::from_iter(node.others())
                        );
                    }
                }
            }
        }
    }
}
