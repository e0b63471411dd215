//! Random runs whose seed draws both the features and the faults.
//!
//! Each feature brings its settings, its events and its repair from the runs that test it alone.
//! Every checker of safety applies throughout, and all groups must run again in the end.

use super::absence_runs::require_watchdogs;
use super::checkers::ordering::Starts;
use super::data_disks::{add_data_disks, inject_data_disk_event, repair_data_disks};
use super::databases::add_database;
use super::guests::add_guest;
use super::initial_log::node_name;
use super::lasting_faults::LastingFault;
use super::plan::{build_world_of, clear_failure_records, heal_and_check, pick, recovery_timeout};
use super::power::require_power_off;
use super::roll::random_roll;
use super::topology::add_topology;
use super::{Report, World, instance_runs, ordered_runs, recovery_runs};
use quorum_core::change::Verb;
use quorum_core::database::Database;
use quorum_core::node::Guards;
use quorum_disk_sim::phases::run_recovery_phase;
use quorum_disk_sim::rng::Rng;
use std::time::Duration;

const FAULT_PHASE: Duration = Duration::from_secs(90);
/// A roll is refused until all groups have been online for some seconds.
const ROLL_READY_AFTER: Duration = Duration::from_secs(6);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Feature {
    /// Health checks, retries and tolerance.
    Checks,
    /// Scaling and updates. The instances themselves are in every run.
    Updates,
    /// Order, priorities and too little memory.
    Priorities,
    Power,
    Watchdogs,
    DataDisks,
    Roll,
    /// Lasting faults of the quorum disk's writes.
    WriteFaults,
    Cables,
    DiskSet,
    HostedDisks,
    /// Racks, `spread`, and a gateway.
    Topology,
    /// A guest that migrates.
    Guest,
    /// A replicated database.
    Database,
    /// A partial fault that lasts for the whole fault phase.
    LastingFault,
    /// A quorum disk that is slow, even during the recovery.
    SlowDisk,
}

/// A run has at most one feature of each row.
const CHOICES: [&[Feature]; 14] = [
    &[Feature::Checks],
    &[Feature::Updates],
    &[Feature::Priorities],
    &[Feature::Power, Feature::Watchdogs],
    &[Feature::DataDisks],
    &[Feature::Roll],
    &[Feature::WriteFaults],
    &[Feature::Cables],
    &[Feature::DiskSet, Feature::HostedDisks],
    &[Feature::Topology],
    &[Feature::Guest],
    &[Feature::Database],
    &[Feature::LastingFault],
    &[Feature::SlowDisk],
];

impl Feature {
    const fn counter(self) -> &'static str {
        match self {
            Self::Checks => "with health checks",
            Self::Updates => "with updates of instances",
            Self::Priorities => "with priorities",
            Self::Power => "with power devices",
            Self::Watchdogs => "with watchdogs",
            Self::DataDisks => "with data disks",
            Self::Roll => "with a roll",
            Self::WriteFaults => "with failing writes",
            Self::Cables => "with pulled cables",
            Self::DiskSet => "with three quorum disks",
            Self::HostedDisks => "with hosted disks",
            Self::Topology => "with racks and a gateway",
            Self::Guest => "with a guest",
            Self::Database => "with a replicated database",
            Self::LastingFault => "with a lasting fault",
            Self::SlowDisk => "with a slow disk",
        }
    }
}

/// Simulates the cluster generated from `seed`.
#[must_use]
pub fn run_mixed(seed: u64, with_timeline: bool) -> Report {
    let (mut rng, mut settings) = (Rng(seed), Rng(!seed));
    let draw = |row: &&[Feature]| settings.chance(450).then(|| pick(&mut settings, row));
    let features = Vec::from_iter(CHOICES.iter().filter_map(draw));
    let log = |nodes| initial_log(&features, &mut settings, nodes);
    let mut world = build_world_of(&mut rng, None, Guards::default(), log);
    world.timeline = with_timeline.then(Vec::new);
    // A quorum disk that loses entries also loses holders, fencing requests and turns.
    world.keeps_writes = true;
    set_up(&mut world, &mut rng, &features);
    let roll = random_roll(&mut rng);
    if features.contains(&Feature::Roll) && rng.chance(700) {
        world.run(ROLL_READY_AFTER);
        world.keep_rolling(&roll);
    }
    let lasting = features
        .contains(&Feature::LastingFault)
        .then(|| LastingFault::draw(&mut world, &mut rng));
    world.inject_for(FAULT_PHASE, |world| {
        if features.is_empty() {
            world.inject_random_event(&mut rng);
        } else {
            let feature = pick(&mut rng, &features);
            inject_event(world, &mut rng, feature, &roll);
        }
        if let Some(fault) = &lasting {
            fault.apply(world);
        }
        let longest = Duration::from_millis(pick(&mut rng, &[100, 1000, 4000]));
        world.run_below(&mut rng, longest);
    });
    repair(&mut world, &features);
    if !world.is_broken() {
        heal_and_check(&mut world);
    }
    if features.contains(&Feature::Database) {
        world.check_database_recovers();
    }
    if features.contains(&Feature::Guest) && !world.is_broken() {
        world.finish_with_guest();
    }
    if features.contains(&Feature::Topology) {
        world.check_topology();
    }
    let mut report = Report::from_world(world);
    report
        .timeline
        .extend(with_timeline.then(|| format!("features: {features:?}")));
    report
}

fn initial_log(features: &[Feature], rng: &mut Rng, nodes: u8) -> Database {
    let mut log = instance_runs::initial_log(nodes);
    for feature in features {
        match feature {
            Feature::Checks => recovery_runs::add_checks(&mut log, rng, true),
            Feature::Priorities => ordered_runs::add_priorities(&mut log, rng, nodes),
            Feature::Power => require_power_off(&mut log, nodes),
            Feature::Watchdogs => require_watchdogs(&mut log, nodes),
            Feature::DataDisks => add_data_disks(&mut log, rng.chance(500)),
            Feature::Topology => add_topology(&mut log, nodes),
            Feature::Guest => add_guest(&mut log),
            Feature::Database => add_database(&mut log, rng, nodes),
            _ => {}
        }
    }
    log
}

fn set_up(world: &mut World, rng: &mut Rng, features: &[Feature]) {
    for feature in features {
        world.count(feature.counter());
        match feature {
            Feature::Priorities => world.checkers.starts = Some(Starts::default()),
            Feature::DataDisks => {
                world.enable_order_steps();
                world.order_steps.are_faulty = rng.chance(500);
                world.poll_data_disks();
            }
            Feature::HostedDisks => world.create_named_hosted_disks(rng.chance(500)),
            Feature::Topology => world.start_probes(),
            Feature::Guest => world.enable_guest(),
            Feature::Database => world.start_databases(),
            Feature::SlowDisk => world.slow_down_disks(rng),
            _ => {}
        }
    }
    world.run(world.times.lease * 4);
    if features.contains(&Feature::DiskSet) {
        let request = world.disk_set_request(&["x", "y", "z"], &[]);
        world.request_change(1, request);
        world.run(world.times.lease * 4);
    }
}

/// Injects an event of this feature, or one that any cluster can suffer.
fn inject_event(world: &mut World, rng: &mut Rng, feature: Feature, roll: &Verb) {
    let host = pick(rng, &world.host_numbers());
    match (feature, rng.below(8)) {
        (Feature::Checks, _) => recovery_runs::inject_event(world, rng),
        (Feature::Updates, 0..4) => {
            world.request_change(host, instance_runs::random_verb(rng));
        }
        (Feature::Priorities, _) => ordered_runs::inject_event(world, rng),
        (Feature::Power, _) => world.inject_power_event(rng),
        (Feature::Watchdogs, 0) if world.has_watchdog(host) => {
            world.inject_fault("fault: host hangs", |world| world.hang(host));
        }
        (Feature::Watchdogs, 1..4) => world.end_hang(host),
        (Feature::DataDisks, _) => inject_data_disk_event(world, rng),
        (Feature::Roll, _) => {
            world.keep_rolling(roll);
            world.inject_roll_event(rng);
        }
        (Feature::WriteFaults, 0) => world.inject_write_fault(rng),
        (Feature::WriteFaults, 1) => world.write_faults.clear(),
        (Feature::Cables, 0) => world.toggle_cables(host),
        (Feature::Topology, 0..6) => world.inject_gateway_event(rng),
        (Feature::Guest, 0..6) => world.inject_guest_event(rng),
        (Feature::Database, 0..6) => world.inject_database_event(rng),
        _ => world.inject_random_event(rng),
    }
}

/// Ends every fault, and does what only an operator can.
fn repair(world: &mut World, features: &[Feature]) {
    let hosts = world.host_numbers();
    repair_data_disks(world);
    recovery_runs::cure_all(world);
    world.gateway.repair();
    world.repair_libvirt();
    // An open request may still make a node leave.
    world.await_answers();
    // The changes below need an owner, and every node that could be one may be leaving or have left.
    let (bound, step) = (recovery_timeout(&world.times, false), world.times.lease / 4);
    let staying_owner = |world: &World| {
        let owner = world.owner()?;
        let node = world.truth.database.views().nodes.get(&node_name(owner))?;
        (!node.leaving).then_some(owner)
    };
    if run_recovery_phase(world, bound, step, staying_owner).is_none() {
        world.repair_and_rejoin();
    }
    if features.contains(&Feature::Power) {
        world.repair_power();
    }
    // Evictions may have left one node.
    world.repair_instances(1);
    ordered_runs::lift_limits(world);
    clear_failure_records(world, &hosts);
    if features.contains(&Feature::Database) {
        world.repair_database();
    }
    if features.contains(&Feature::Roll) {
        world.complete_roll();
    }
}
