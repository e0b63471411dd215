//! A healthy cluster loses a majority of its disks, and an operator recovers it as
//! `qctl cluster recover` does.
//!
//! ```text
//!   the disks stop responding, and a node may be off
//!     ├─ all running nodes agree: the newest replica starts a new log ─┬─► faults ─► repair
//!     └─ one node still knows an owner: the recovery is abandoned ─────┘
//! ```
//!
//! Hosted disks may also be lost with their machines. The new log is then on the recovering node's
//! own disk.
//!
//! The lost disks may return at any moment, and join the new set with their old logs. Two cases are
//! not simulated. In the first, a node that was off sees those disks before the operator empties
//! the node. In the second, the replica used for recovery is lost before it reaches the new log.
//! The command would then fail, and the operator would repeat it.

use super::World;
use super::checkers::{Checkers, Excuse};
use super::host::QuorumDiskRecord;
use super::initial_log::node_name;
use super::plan::{heal, recovery_timeout};
use super::sets::draw_index;
use quorum_core::database::Database;
use quorum_core::disks::manager::AGREEMENT_MAX;
use quorum_core::ids::{NodeNumber, Position};
use quorum_core::membership::Role;
use quorum_core::node::Node;
use quorum_core::update::DatabaseReplica;
use quorum_disk_sim::phases::{run_fault_phase, run_recovery_phase};
use quorum_disk_sim::rng::Rng;
use std::time::Duration;

/// Length of the fault phase after the recovery, in lease periods.
const FAULT_PHASE_LEASES: u32 = 15;

/// The shared disk onto which the cluster is recovered.
const RECOVERY_DISK: &str = "wwid-new";

impl World {
    /// Returns whether the host's membership record (its seat) already names the new disk, but that
    /// disk's log is still empty.
    pub(super) fn awaits_the_recovered_log(&self, number: u8) -> bool {
        let disk = self.hosts[&number].seat.disk;
        let has_begun = |log: Database| log.position() > Position::START;
        self.recovered_on == Some(disk) && !self.disks[disk].log.read().is_some_and(has_begun)
    }
}

pub(super) fn simulate(world: &mut World, rng: &mut Rng) {
    // Recovery of a single shared disk does not query the nodes.
    let fewest = if world.hosted.is_some() { 1 } else { 3 };
    if !world.uses_disk_set() || world.voters().len() < fewest {
        return;
    }
    let nodes = lose_majority(world, rng);
    if ask_to_give_up_disks(world, rng, &nodes) {
        recover(world, rng, &nodes);
    } else if rng.chance(500) {
        nodes.iter().for_each(|node| world.start_from_disk(*node));
    }
    let lease = world.times.lease;
    let end = world.now + lease * FAULT_PHASE_LEASES;
    run_fault_phase(world, end, |world| {
        world.inject_random_event(rng);
        world.vary_witnesses(rng);
        world.inject_disk_set_event(rng);
        world.run(draw_duration(rng, lease / 8));
    });
    heal(world);
    let stranded = nodes_unaware_of_recovery(world);
    if !stranded.is_empty() {
        for number in stranded {
            world.excuse(Excuse::EmptiedAfterRecovery);
            world.kill(number);
            reset_node(world, number);
        }
        heal(world);
    }
    if !world.is_broken() {
        Checkers::finish(world);
    }
}

/// Returns whether a host is a node that has not been evicted. Recovery does not query evicted
/// nodes, and does not run on them.
fn is_node(world: &World, number: u8) -> bool {
    let nodes = &world.truth.database.views().nodes;
    nodes
        .get(&node_name(number))
        .is_some_and(|node| !node.evicted)
}

/// Returns the stranded nodes. A node is stranded if its replica predates the recovery and it knows
/// of no peer with a newer replica. This happens if the current owner was admitted later, or if all
/// nodes are in this state.
fn nodes_unaware_of_recovery(world: &World) -> Vec<u8> {
    if world.recovered_on.is_none() {
        return Vec::new();
    }
    let nodes = world
        .host_numbers()
        .into_iter()
        .filter(|one| is_node(world, *one));
    let (mut waiting, others): (Vec<u8>, Vec<u8>) =
        nodes.partition(|number| world.hosts[number].custody.has_given_up_disks());
    let lacks_the_owner = |number: &u8| {
        let both = world.hosts[number].node.as_ref().zip(world.owner());
        both.is_some_and(|(node, owner)| node.name_of(NodeNumber(owner)).is_none())
    };
    waiting.retain(|number| others.is_empty() || lacks_the_owner(number));
    waiting
}

/// Empties a node's state directory and gives it the current disk, as an operator would with a new
/// invitation.
fn reset_node(world: &mut World, number: u8) {
    let disk = world.quorum_disk();
    let wwid = Some(world.disks[disk].wwid.clone());
    let host = world.host(number);
    (host.files, host.set) = ([DatabaseReplica::default()].into(), None);
    host.seat = QuorumDiskRecord { disk, wwid };
    host.given_up = None;
}

fn draw_duration(rng: &mut Rng, most: Duration) -> Duration {
    Duration::from_micros(rng.below(u64::try_from(most.as_micros()).unwrap_or(1)))
}

/// Makes a majority of the disks unresponsive during a change, and may kill nodes too. Returns the
/// running nodes once no owner is left.
fn lose_majority(world: &mut World, rng: &mut Rng) -> Vec<u8> {
    let is_on = |number: &u8| is_node(world, *number) && world.hosts[number].is_awake();
    let mut nodes: Vec<u8> = world.host_numbers().into_iter().filter(is_on).collect();
    world.request_write(nodes[draw_index(rng, nodes.len())]);
    world.run(draw_duration(rng, Duration::from_millis(30)));
    let mut disks = world.voters();
    for _ in 0..rng.below(disks.len() as u64 / 2 + 1) {
        disks.swap_remove(draw_index(rng, disks.len()));
    }
    world.inject_fault("fault: lost majority", |world| {
        for disk in &disks {
            world.disks[*disk].silent = world.host_numbers().into_iter().collect();
        }
    });
    for number in nodes.clone() {
        let has_lost_disk = world
            .disk_of(number)
            .is_some_and(|own| disks.contains(&own));
        if has_lost_disk && nodes.len() > 1 && rng.chance(700) {
            world.kill(number);
            nodes.retain(|other| *other != number);
        }
    }
    if nodes.len() > 1 && rng.chance(300) {
        world.kill(nodes.swap_remove(draw_index(rng, nodes.len())));
    }
    let knows_an_owner = |world: &World, number: u8| {
        let node = world.hosts[&number].node.as_ref();
        let role = node.map(|node| node.role(world.local_time(number)));
        matches!(role, Some(Role::Owner { .. } | Role::Member { .. }))
    };
    let (bound, step) = (recovery_timeout(&world.times, true), world.times.lease / 4);
    let has_none =
        |world: &World| (!nodes.iter().any(|one| knows_an_owner(world, *one))).then_some(());
    if run_recovery_phase(world, bound, step, has_none).is_none() && !world.is_broken() {
        let text = "a minority of the disks has an owner".to_owned();
        world.checkers.record_violation(world.now, text);
    }
    nodes
}

/// Asks the nodes one at a time to give up their disks. Returns whether all agree.
fn ask_to_give_up_disks(world: &mut World, rng: &mut Rng, nodes: &[u8]) -> bool {
    let mut unasked = nodes.to_vec();
    let is_slow = rng.chance(500);
    let pause = if is_slow {
        AGREEMENT_MAX
    } else {
        Duration::from_millis(20)
    };
    let pause = pause / u32::try_from(nodes.len()).unwrap_or(1);
    let mut all_agree = true;
    let asker = newest_replica(world, nodes).map_or(nodes[0], |(_, number)| number);
    while !unasked.is_empty() && !world.is_broken() {
        if rng.chance(200) {
            world.end_disk_outages();
        }
        world.run(draw_duration(rng, pause));
        let next = unasked.swap_remove(draw_index(rng, unasked.len()));
        all_agree &= world.give_up_disks(next, asker);
    }
    all_agree && !world.is_broken()
}

/// Returns the position and node of the newest replica among `nodes`.
fn newest_replica(world: &World, nodes: &[u8]) -> Option<(Position, u8)> {
    let copy = |number: &u8| Some(world.hosts[number].node.as_ref()?.replica().position());
    let copies = nodes.iter().filter_map(|one| Some((copy(one)?, *one)));
    copies.max()
}

/// Recovers the cluster from the newest replica, and erases the state of the nodes that are off.
fn recover(world: &mut World, rng: &mut Rng, nodes: &[u8]) {
    let Some((position, newest)) = newest_replica(world, nodes) else {
        return;
    };
    world.count("operator: recover");
    world.trace(newest, || format!("recovers from {position}"));
    world.host(newest).save();
    world.stop_service(newest);
    let own = world.disk_of(newest);
    let wwid = own
        .map_or(RECOVERY_DISK, |disk| &world.disks[disk].wwid)
        .to_owned();
    if let Err(why) = world.recover(newest, &wwid) {
        return world.checkers.record_violation(world.now, why);
    }
    let is_off = |number: &u8| is_node(world, *number) && !nodes.contains(number);
    let off: Vec<u8> = world.host_numbers().into_iter().filter(is_off).collect();
    Checkers::note_recovery(world, position, off.is_empty());
    for number in off {
        reset_node(world, number);
        if let Some(disk) = world.disk_of(number) {
            world.wipe(disk);
        }
    }
    world.run(draw_duration(rng, world.times.lease));
    world.start_again(newest);
    world.with_node(newest, Node::start_alone);
}
