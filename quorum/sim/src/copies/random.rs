//! Seeded random simulations that inject faults between any two steps. After the faults are
//! repaired, all copies must become current.
//!
//! The faults are power losses, cut links between copies, unreachable nodes, expired leases,
//! restarts of services and resources, failed or replaced disks, and owners that die before their
//! log entries are durable. Requests and replies may be late, lost, repeated or abandoned.
//! Operators move, stop and start the group, accept data loss, and roll the log back. Only a world
//! in which they have done the last two, or which loses disks, may need a refill.

use super::owner::GROUP;
use super::world::{Shape, World};
use quorum_core::change::Verb;
use quorum_core::copies::{Data, Link, Role};
use quorum_disk_sim::rng::Rng;

/// Number of events in a world's fault phase.
const FAULT_PHASE_EVENTS: u32 = 1500;

/// The statistics of one world.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Tally {
    /// Number of acknowledged writes that survived.
    pub writes: usize,
    /// Number of promotions.
    pub promotions: u64,
    /// Number of injected faults.
    pub faults: u64,
}

/// Runs the world generated from `seed`.
///
/// # Errors
/// Returns the violated property.
pub fn run(seed: u64, shape: Shape) -> Result<Tally, String> {
    run_in(World::new(shape), seed, shape)
}

/// Like [`run`], but every stale copy follows the primary without any proof, to show that the
/// checks detect an overwritten write.
///
/// # Errors
/// Returns the violated property.
pub fn run_without_proof(seed: u64, shape: Shape) -> Result<Tally, String> {
    let mut world = World::new(shape);
    world.requires_proof = false;
    run_in(world, seed, shape)
}

fn run_in(mut world: World, seed: u64, shape: Shape) -> Result<Tally, String> {
    let mut rng = Rng(seed);
    let (fault_per_mille, mut faults) = (5 + rng.below(60), 0);
    // Most simulations lose no disks, so that they never need an operator.
    let loses_disks = rng.chance(300);
    let rolls_back = rng.chance(300);
    for event in 0..FAULT_PHASE_EVENTS {
        let names = world.names();
        let name = &names[pick(&mut rng, names.len())];
        let index = pick(&mut rng, shape.resources);
        if rng.chance(fault_per_mille) {
            faults += 1;
            inject_fault(&mut world, &mut rng, name, index, loses_disks);
        } else if rolls_back && rng.chance(8) {
            match world.saved_log {
                Some(_) => world.roll_back_log(),
                None => world.save_log(),
            }
        } else {
            run_random_step(&mut world, &mut rng, name, index);
        }
        world.owner.clock.wall_ms += 60_000;
        world.check();
        if let Some(broken) = world.violations.first() {
            return Err(format!("seed {seed}, event {event}: {broken}"));
        }
    }
    heal(&mut world, loses_disks || rolls_back)
        .map_err(|why| format!("seed {seed}, after healing: {why}"))?;
    Ok(Tally {
        writes: world
            .resources
            .iter()
            .map(|one| one.acknowledged.len())
            .sum(),
        promotions: world.promotions,
        faults,
    })
}

fn pick(rng: &mut Rng, count: usize) -> usize {
    usize::try_from(rng.below(count as u64)).unwrap_or_default()
}

fn run_random_step(world: &mut World, rng: &mut Rng, name: &str, index: usize) {
    match rng.below(40) {
        0..8 => drop(world.step(name)),
        8..14 => drop(world.write(name, index)),
        14..20 => drop(world.catch_up(name, index)),
        20..25 => world.read_database(name),
        25..28 if !world.questions.is_empty() => {
            let any = pick(rng, world.questions.len());
            world.deliver_request(any);
        }
        28..31 => world.flush(),
        31..34 if !world.answers.is_empty() => {
            let any = pick(rng, world.answers.len());
            world.deliver_reply(any);
            if rng.chance(800) {
                world.answers.remove(any);
            }
        }
        34..36 => drop(world.plan()),
        36 => world.expire_lease(name),
        37 => world.join(name),
        38 => world.node(name).is_cut = false,
        39 if rng.chance(300) => world.give_up(name),
        _ => {}
    }
}

fn inject_fault(world: &mut World, rng: &mut Rng, name: &str, index: usize, loses_disks: bool) {
    let (group, node) = (GROUP.to_owned(), name.to_owned());
    match rng.below(22) {
        0..4 => world.power_off(name),
        4..7 => world.cut(name),
        7..9 => world.isolate(name),
        9 => world.resources[index].disconnect(name),
        10 => world.restart_service(name),
        11 => world.restart_resource(name, index),
        12 => world.owner.fail_over(),
        13 => world.questions.clear(),
        14 => world.answers.clear(),
        15 => world.names().iter().for_each(|one| world.power_off(one)),
        16 => {
            let to = Some(node);
            drop(world.run_operator_command(Verb::MoveGroup { group, to }));
        }
        17 if rng.chance(300) => drop(world.run_operator_command(Verb::StopGroup { group })),
        17 | 18 => drop(world.run_operator_command(Verb::StartGroup { group })),
        19 if loses_disks => world.fail_disk(name, index),
        20 if loses_disks => world.replace_disks(name),
        21 if loses_disks => drop(world.run_operator_command(start_from_request(node))),
        _ => {}
    }
}

fn start_from_request(node: String) -> Verb {
    Verb::StartGroupFrom {
        group: GROUP.into(),
        node,
        yes: true,
        at_ms: 0,
    }
}

/// Restarts a primary if its disk has failed and no other copy is connected to it. A mirror's
/// health check would do the same.
fn restart_failed_primaries(world: &mut World) {
    for name in world.names() {
        for index in 0..world.resources.len() {
            let state = world.resources[index].inspect(&name);
            let is_alone = state.links.values().all(|link| *link != Link::Current);
            if state.role == Role::Primary && state.data == Data::Failed && is_alone {
                world.restart_resource(&name, index);
            }
        }
    }
}

fn heal(world: &mut World, may_refill: bool) -> Result<(), String> {
    let group = || GROUP.to_owned();
    for name in world.names() {
        world.node(&name).is_cut = false;
        world.join(&name);
    }
    // Advance the clock, because the planner holds a failure against a node for an hour.
    for _ in 0..3 {
        world.owner.clock.wall_ms += 7 * 3_600_000;
        if world.group().is_some_and(|one| !one.wanted) {
            world.run_operator_command(Verb::StartGroup { group: group() })?;
        }
        world.settle();
        restart_failed_primaries(world);
    }
    let is_whole = |name: &String| {
        let mut resources = world.resources.iter();
        resources.all(|one| one.copies[name].data == Data::Whole)
    };
    let record = world.group().and_then(|one| one.copies.as_ref());
    if record.is_none() && world.promotions == 0 && world.summary().contains("I/O error") {
        // The disks have failed before the group had any data.
        return Ok(());
    }
    if record.is_some_and(|record| !record.current.iter().any(is_whole)) {
        // No current copy is left, so an operator has to choose a stale copy.
        let Some(whole) = world.names().into_iter().find(is_whole) else {
            return world.violations.pop().map_or(Ok(()), Err);
        };
        world.run_operator_command(Verb::StopGroup { group: group() })?;
        world.settle();
        world.run_operator_command(start_from_request(whole))?;
        world.settle();
    }
    for node in world.names() {
        if may_refill && world.needs_refill(&node) {
            let (group, yes, at_ms) = (group(), true, world.owner.clock.wall_ms);
            // The copy may have been made the primary meanwhile.
            let _is_checked_below = world.run_operator_command(Verb::RefillCopy {
                group,
                node,
                yes,
                at_ms,
            });
            world.settle();
        }
    }
    match world.violations.pop() {
        Some(broken) => Err(broken),
        None if world.is_healthy() => Ok(()),
        None => Err(world.summary()),
    }
}
