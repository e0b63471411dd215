//! Random runs in which groups with data disks stop and move often, and hosts lose their paths.

use super::{Mistake, RESOURCE};
use crate::cluster::initial_log::{GROUPS, apply_verb, database, node_name};
use crate::cluster::plan::{heal_and_check, pick};
use crate::cluster::random_runs::play;
use crate::cluster::{Report, World};
use quorum_core::change::{NewResource, Setting, Verb};
use quorum_core::database::Database;
use quorum_core::level::Level;
use quorum_core::node::Node;
use quorum_disk_sim::rng::Rng;
use std::time::Duration;

/// Simulates the cluster generated from `seed`, with a data disk for each group.
#[must_use]
pub fn run_with_data_disks(seed: u64, mistake: Option<Mistake>) -> Report {
    run(seed, mistake, false)
}

/// Like [`run_with_data_disks`], but the steps of starts and stops are slow, fail or hang.
#[must_use]
pub fn run_with_faulty_steps(seed: u64, mistake: Option<Mistake>) -> Report {
    run(seed, mistake, true)
}

fn run(seed: u64, mistake: Option<Mistake>, has_faulty_steps: bool) -> Report {
    let log = |nodes| initial_log(nodes, has_faulty_steps);
    play(Rng(seed), log, |world, rng| {
        world.data_disks.mistake = mistake;
        world.enable_order_steps();
        world.order_steps.are_faulty = has_faulty_steps;
        world.order_steps.confuses_attempts = mistake == Some(Mistake::ConfusesAttempts);
        // A quorum disk that loses acknowledged entries also loses holders.
        world.keeps_writes = true;
        world.poll_data_disks();
        let lease = world.times.lease;
        world.run(lease * 3);
        world.inject_for(lease * 30, |world| {
            inject_data_disk_event(world, rng);
            world.run(pick(
                rng,
                &[Duration::ZERO, lease / 20, lease / 7, lease / 2],
            ));
        });
        repair_data_disks(world);
        if !world.is_broken() {
            heal_and_check(world);
        }
        if !world.is_broken() {
            check_disks_become_free(world);
        }
    })
}

pub(in crate::cluster) fn inject_data_disk_event(world: &mut World, rng: &mut Rng) {
    let hosts = world.host_numbers();
    let (host, group) = (pick(rng, &hosts), pick(rng, &GROUPS).to_owned());
    match rng.below(16) {
        0 | 1 => drop(world.request_change(host, Verb::StopGroup { group })),
        2..=4 => drop(world.request_change(host, Verb::StartGroup { group })),
        5 | 6 => drop(world.data_disks.cut.insert((host, group))),
        7 => world.data_disks.cut.retain(|(on, _)| *on != host),
        _ => world.inject_random_event(rng),
    }
}

pub(in crate::cluster) fn repair_data_disks(world: &mut World) {
    world.data_disks.cut.clear();
    world.order_steps.are_faulty = false;
}

fn initial_log(nodes: u8, has_short_timeouts: bool) -> Database {
    let mut log = database(nodes, &GROUPS, Level::NEWEST);
    add_data_disks(&mut log, has_short_timeouts);
    log
}

pub(in crate::cluster) fn add_data_disks(log: &mut Database, has_short_timeouts: bool) {
    for group in GROUPS.map(str::to_owned) {
        let mut resource = NewResource {
            name: RESOURCE.into(),
            kind: quorum_core::kinds::FILESYSTEM.name.into(),
            settings: vec![Setting::new("disk", format!("/dev/{group}"))],
        };
        if has_short_timeouts {
            resource.settings.push(Setting::new("start_s", "3"));
        }
        apply_verb(log, Verb::AddResource { group, resource });
    }
}

/// Stops all groups. Only a machine that has left the cluster needs the operator's word.
fn check_disks_become_free(world: &mut World) {
    let Some(owner) = world.owner() else { return };
    let mut remaining = world.host_numbers();
    confirm_removed_hosts_off(world, owner, &mut remaining);
    for group in GROUPS.map(str::to_owned) {
        world.request_change(owner, Verb::StopGroup { group });
    }
    for _ in 0..30 {
        world.run(world.times.lease);
        if world.data_disks.reservations.is_empty() {
            return world.count("all data disks free");
        }
        // An eviction ends only when the node's last lease has expired.
        confirm_removed_hosts_off(world, owner, &mut remaining);
        // A node that left before it could report its teardown does so when it returns.
        for host in world.host_numbers() {
            let has_left = world.hosts[&host].node.as_ref().is_none_or(Node::has_left);
            if has_left && world.is_cluster_node(host) {
                world.stop_service(host);
                world.join(host);
            }
        }
    }
    let left = &world.data_disks.reservations;
    let violation = format!("the disks of stopped groups stay reserved: {left:?}");
    world.checkers.record_violation(world.now, violation);
}

/// Switches off those of `hosts` that are no longer nodes, tells the owner, and drops them.
fn confirm_removed_hosts_off(world: &mut World, owner: u8, hosts: &mut Vec<u8>) {
    let removed = Vec::from_iter(hosts.extract_if(.., |host| !world.is_cluster_node(*host)));
    for host in removed {
        world.kill(host);
        for group in GROUPS.map(str::to_owned) {
            let (node, yes) = (node_name(host), true);
            world.request_change(owner, Verb::ReleaseGroup { group, node, yes });
        }
    }
}
