//! Generates a run from a seed: a cluster, a fault phase and a recovery phase.

use super::checkers::{Checkers, Excuse};
use super::initial_log::{GROUPS, add_group_on_quorum_disk, database, node_name};
use super::large::{LARGE_HOSTS_MAX, SMALL_HOSTS_MAX};
use super::operators::RETRY_INTERVAL;
use super::rollback_runs::run_with_rollback;
use super::san_runs::{SanMistake, SanPlan};
use super::transitions::NodeRole;
use super::world::FaultRates;
use super::{World, lost_majority, partitions};
use crate::network::NetworkChances;
use quorum_core::Instant;
use quorum_core::arbitration::Mode;
use quorum_core::change::Verb;
use quorum_core::database::{Database, Value};
use quorum_core::level::Level;
use quorum_core::node::{Guards, Node};
use quorum_core::times::{ClusterTimes, Profile};
use quorum_disk_sim::clock::Clock;
use quorum_disk_sim::phases::{Suffering, run_fault_phase, run_recovery_phase};
use quorum_disk_sim::rng::Rng;
use std::collections::BTreeMap;
use std::time::Duration;

/// Maximum clock drift. It exceeds that of real clocks, so that it is visible at millisecond
/// resolution.
const DRIFT_PPM: u32 = 10_000;
/// One simulation in this many redelivers lease grants at the worst moment.
const REPEATED_GRANT_PERIOD: u64 = 64;
/// One simulation in this many switches to other quorum disks.
const DISK_MOVE_PERIOD: u64 = 8;
/// A simulation uses sets of quorum disks if its seed modulo `DISK_MOVE_PERIOD` equals this value.
const DISK_SET_REMAINDER: u64 = 2;
/// The modulus and remainder of the seeds for which nodes and witnesses host the quorum disks.
const HOSTED_DISK_SEEDS: (u64, u64) = (16, 9);
/// A small cluster on shared disks has a SAN's faults if its seed leaves one of these remainders.
const SAN_SEEDS: (u64, [u64; 3]) = (7, [2, 4, 6]);
/// One simulation in this many stays at the oldest protocol level.
const OLDEST_LEVEL_PERIOD: u64 = 5;
/// One seed in this many also simulates a lasting partition, in a separate cluster. With large
/// clusters, every seed does.
const PARTITION_PERIOD: u64 = 3;
/// One large cluster in this many has nodes that know only the full mesh.
const MIXED_PERIOD: u64 = 3;
/// One large cluster in this many starts with a rack that is marked absent.
const ABSENT_RACK_PERIOD: u64 = 7;
/// Salt that gives cable faults an independent random stream for every seed.
const CABLE_SALT: u64 = 0x6361_626c_6573;
/// Salt that does the same for clones.
const CLONE_SALT: u64 = 0x0063_6c6f_6e65;
/// Length of the fault phase, in leases.
const FAULT_PHASE_LEASES: u32 = 60;
/// Length of the fault phase in a cluster with a SAN's faults, which has further phases, in leases.
const SAN_FAULT_PHASE_LEASES: u32 = 50;
/// Length of the fault phase in a large cluster, in leases.
const LARGE_FAULT_PHASE_LEASES: u32 = 25;

/// The result of one run.
pub struct Report {
    /// The violated invariants.
    pub violations: Vec<String>,
    /// The counts of faults and transitions, by name.
    pub counts: BTreeMap<&'static str, u64>,
    /// The last events, if the timeline was enabled.
    pub timeline: Vec<String>,
    /// Total simulated time.
    pub simulated: Duration,
}

impl Report {
    pub(super) fn from_world(world: World) -> Self {
        Self {
            violations: world.checkers.violations,
            counts: world.counts,
            timeline: world.timeline.unwrap_or_default(),
            simulated: world.now.elapsed_since_zero(),
        }
    }

    /// Adds this report's counts to the report of a later simulation.
    fn merge_into(self, mut next: Self) -> Self {
        for (what, count) in self.counts {
            *next.counts.entry(what).or_default() += count;
        }
        next.simulated += self.simulated;
        next
    }
}

impl Suffering for World {
    fn now(&self) -> Instant {
        self.now
    }

    fn run(&mut self, span: Duration) {
        Self::run(self, span);
    }

    fn is_broken(&self) -> bool {
        Self::is_broken(self)
    }
}

/// Simulates the cluster generated from `seed`. `with_timeline` enables the timeline.
#[must_use]
pub fn run(seed: u64, guards: Guards, with_timeline: bool) -> Report {
    let mut rng = Rng(seed);
    let (world, san) = build_world(seed, &mut rng, None, guards);
    simulate(seed, rng, world, san, with_timeline)
}

/// Like `run`, but the nodes contend although their hosts have old writes.
#[must_use]
pub fn run_ignoring_old_writes(seed: u64) -> Report {
    let mut rng = Rng(seed);
    let (mut world, san) = build_world(seed, &mut rng, None, Guards::default());
    world.san.mistake = Some(SanMistake::IgnoresOldWrites);
    simulate(seed, rng, world, san, false)
}

/// Like `run`, but the disk never loses an acknowledged write.
#[must_use]
pub fn run_on_an_honest_disk(seed: u64, guards: Guards, with_timeline: bool) -> Report {
    let mut rng = Rng(seed);
    let (mut world, san) = build_world(seed, &mut rng, None, guards);
    world.keeps_writes = true;
    simulate(seed, rng, world, san, with_timeline)
}

/// Like `run`, but with `nodes` machines, which also fail by the rack. `nodes` is clamped to the
/// range from 6 to 64.
#[must_use]
pub fn run_large(seed: u64, nodes: u8, guards: Guards, with_timeline: bool) -> Report {
    let mut rng = Rng(seed);
    let nodes = nodes.clamp(SMALL_HOSTS_MAX + 1, LARGE_HOSTS_MAX);
    let (mut world, san) = build_world(seed, &mut rng, Some(nodes), guards);
    world.count("large cluster");
    if seed % MIXED_PERIOD == MIXED_PERIOD - 1 {
        world.count("large cluster: some nodes keep the mesh");
        world.mesh_hosts = (1..=nodes).filter(|_| rng.chance(400)).collect();
        for number in world.mesh_hosts.clone() {
            if world.hosts[&number].node.is_some() {
                world.stop_service(number);
                world.start_again(number);
            }
        }
    }
    simulate(seed, rng, world, san, with_timeline)
}

/// Returns the seeds, starting at `from`, whose clusters have sets of quorum disks.
pub fn seeds_with_sets(from: u64) -> impl Iterator<Item = u64> {
    (from..).filter(|seed| seed % DISK_MOVE_PERIOD == DISK_SET_REMAINDER)
}

/// Returns the seeds, starting at `from`, whose nodes and witnesses host the quorum disks.
pub fn seeds_with_hosted_disks(from: u64) -> impl Iterator<Item = u64> {
    (from..).filter(|seed| uses_hosted_disks(*seed))
}

/// Returns the seeds, starting at `from`, whose clusters have a SAN's faults.
pub fn seeds_with_san(from: u64) -> impl Iterator<Item = u64> {
    (from..).filter(|seed| has_san_faults(*seed))
}

fn has_san_faults(seed: u64) -> bool {
    SAN_SEEDS.1.contains(&(seed % SAN_SEEDS.0)) && !uses_hosted_disks(seed)
}

const fn moves_to_other_disks(seed: u64) -> bool {
    seed % DISK_MOVE_PERIOD == DISK_MOVE_PERIOD - 1
}

const fn uses_hosted_disks(seed: u64) -> bool {
    seed % HOSTED_DISK_SEEDS.0 == HOSTED_DISK_SEEDS.1
}

fn simulate(
    seed: u64,
    mut rng: Rng,
    mut world: World,
    san: Option<SanPlan>,
    with_timeline: bool,
) -> Report {
    // Some worlds inject memory corruption. This fault has its own random stream, so that other
    // worlds are unaffected.
    let mut memory = Rng(!seed);
    let corrupts_memory = memory.chance(250);
    if seed % REPEATED_GRANT_PERIOD == REPEATED_GRANT_PERIOD - 1 {
        world.chances.grant_again = 500;
    }
    // Disk changes also use their own random stream.
    let mut disk_rng = Rng(seed.rotate_left(32));
    world.changes_disks = moves_to_other_disks(seed);
    let has_sets = seed % DISK_MOVE_PERIOD == DISK_SET_REMAINDER;
    if uses_hosted_disks(seed) {
        world.create_hosted_disks();
    }
    // Cable faults also use their own random stream.
    let mut cables = Rng(seed.rotate_left(16) ^ CABLE_SALT);
    let pulls = cables.chance(250);
    let mut clones = Rng(seed ^ CLONE_SALT);
    world.timeline = with_timeline.then(Vec::new);
    let lease = world.times.lease;
    world.run(lease * 2);
    if san.is_some() {
        world.check_groups_survive_san_fault();
    }
    if world.is_large() && seed % ABSENT_RACK_PERIOD == ABSENT_RACK_PERIOD - 1 {
        world.make_rack_absent(&mut rng);
    }
    let pause = u64::try_from(lease.as_millis()).unwrap_or(0) / 8;
    let is_large = world.is_large();
    let leases = if is_large {
        LARGE_FAULT_PHASE_LEASES
    } else if san.is_some() {
        SAN_FAULT_PHASE_LEASES
    } else {
        FAULT_PHASE_LEASES
    };
    let end = world.now + lease * leases;
    run_fault_phase(&mut world, end, |world| {
        if let Some(san) = san {
            world.inject_san_event(san);
            if san.is_alone {
                return world.run(Duration::from_millis(rng.below(pause)));
            }
        }
        if is_large {
            world.inject_large_cluster_event(&mut rng);
        } else {
            world.inject_random_event(&mut rng);
        }
        if corrupts_memory && memory.chance(10) {
            let one = 1 + memory.below(world.hosts.len() as u64);
            world.corrupt_memory(u8::try_from(one).unwrap_or(1));
        }
        if uses_hosted_disks(seed) {
            world.vary_witnesses(&mut disk_rng);
            world.inject_disk_set_event(&mut disk_rng);
            if clones.chance(20) {
                world.boot_clone(&mut clones);
            }
        } else if has_sets {
            world.inject_disk_set_event(&mut disk_rng);
        } else if world.changes_disks {
            world.inject_disk_change(&mut disk_rng);
        }
        if pulls && cables.chance(10) {
            let one = 1 + cables.below(world.hosts.len() as u64);
            world.toggle_cables(u8::try_from(one).unwrap_or(1));
        }
        world.run(Duration::from_millis(rng.below(pause)));
    });
    if let Some(san) = san {
        world.end_san_faults(san);
    }
    heal_and_check(&mut world);
    if is_large && !world.is_broken() {
        world.check_peer_views();
    }
    if uses_hosted_disks(seed) && !world.is_broken() {
        // In half of the simulations with hosted disks, the surviving node reads the logs over a
        // slow link.
        if seed / HOSTED_DISK_SEEDS.0 % 2 == 1 {
            world.read_delay = world.times.arbitration.challenge_wait * 2;
        }
        survive_machine_loss(&mut world, &mut disk_rng);
        world.read_delay = Duration::ZERO;
    }
    if (has_sets || uses_hosted_disks(seed)) && !world.is_broken() {
        lost_majority::simulate(&mut world, &mut disk_rng);
    }
    let nodes = u8::try_from(world.hosts.len()).ok().filter(|_| is_large);
    let mut report = Report::from_world(world);
    if report.violations.is_empty() && (has_sets || uses_hosted_disks(seed)) && !is_large {
        report = report.merge_into(run_with_rollback(seed, !has_sets));
    }
    if report.violations.is_empty() && (is_large || seed.is_multiple_of(PARTITION_PERIOD)) {
        return report.merge_into(partitions::simulate(
            seed,
            nodes,
            Level::NEWEST,
            with_timeline,
        ));
    }
    report
}

pub(super) fn pick<T: Copy>(rng: &mut Rng, of: &[T]) -> T {
    of[usize::try_from(rng.below(of.len() as u64)).unwrap_or(0)]
}

fn build_world(
    seed: u64,
    rng: &mut Rng,
    hosts: Option<u8>,
    guards: Guards,
) -> (World, Option<SanPlan>) {
    let level = if seed % OLDEST_LEVEL_PERIOD == OLDEST_LEVEL_PERIOD - 1 {
        Level::OLDEST
    } else {
        Level::NEWEST
    };
    if hosts.is_some() || !has_san_faults(seed) {
        let log = |nodes| database(nodes, &GROUPS, level);
        return (build_world_of(rng, hosts, guards, log), None);
    }
    // A group on the quorum disk would prevent a change of disks.
    let keeps_disk = !moves_to_other_disks(seed) && seed % DISK_MOVE_PERIOD != DISK_SET_REMAINDER;
    let mut world = draw_world(rng, None, guards, |nodes| {
        let (others, on_disk) = GROUPS.split_at(GROUPS.len() - usize::from(keeps_disk));
        let mut log = database(nodes, others, level);
        for group in on_disk {
            add_group_on_quorum_disk(&mut log, group);
        }
        log
    });
    let san = world.add_faulty_san(seed, keeps_disk);
    start_nodes(&mut world);
    (world, Some(san))
}

/// Builds a random world. `initial_log` returns the database for a given number of nodes.
pub(super) fn build_world_of(
    rng: &mut Rng,
    hosts: Option<u8>,
    guards: Guards,
    initial_log: impl FnOnce(u8) -> Database,
) -> World {
    let mut world = draw_world(rng, hosts, guards, initial_log);
    start_nodes(&mut world);
    world
}

fn start_nodes(world: &mut World) {
    for number in world.host_numbers() {
        if world.is_cluster_node(number) {
            world.start_again(number);
        }
    }
}

/// Like `build_world_of`, but starts no node.
fn draw_world(
    rng: &mut Rng,
    hosts: Option<u8>,
    guards: Guards,
    initial_log: impl FnOnce(u8) -> Database,
) -> World {
    let profile = pick(
        rng,
        &[
            Profile::Default,
            Profile::Default,
            Profile::Fast,
            Profile::Classic,
        ],
    );
    let mut times = ClusterTimes::of(profile, Mode::Persistent);
    times.arbitration.drift_ppm = DRIFT_PPM;
    let most = i32::try_from(DRIFT_PPM).unwrap_or(0);
    let hosts = hosts.map_or_else(|| 2 + rng.below(4), u64::from);
    let clocks: Vec<Clock> = (0..hosts)
        .map(|_| {
            let rate = pick(rng, &[-most, 0, most]);
            Clock::new(rate, Duration::from_millis(rng.below(1_000_000)))
        })
        .collect();
    // Some machines are invited later.
    let joiners = rng.below(hosts.min(SMALL_HOSTS_MAX.into()) - 1);
    let nodes = u8::try_from(hosts - joiners).unwrap_or(2);
    let log = initial_log(nodes);
    let mut world = World::with_log(Mode::Persistent, times, &clocks, log, rng.draw());
    world.guards = guards;
    world.network.delay.1 = times.network_delay * pick(rng, &[1, 1, 10]);
    world.network.chances = NetworkChances {
        loss: pick(rng, &[0, 10, 100]),
        late: pick(rng, &[0, 5]),
        double: pick(rng, &[0, 10]),
    };
    world.chances = FaultRates {
        reply_lost: pick(rng, &[0, 2]),
        late_timers: pick(rng, &[0, 200]),
        grant_again: 0,
    };
    world
}

/// Ends all faults. It is a violation if the cluster does not recover.
pub(super) fn heal_and_check(world: &mut World) {
    heal(world);
    if !world.is_broken() {
        Checkers::finish(world);
    }
}

/// Checks that a cluster on hosted disks recovers, survives the loss of a machine, and recovers
/// again when the machine returns.
pub(super) fn survive_machine_loss(world: &mut World, rng: &mut Rng) {
    let all = world.host_numbers();
    clear_failure_records(world, &all);
    world.run(world.times.lease);
    heal_and_check(world);
    if !world.is_broken() {
        lose_a_machine(world, rng);
    }
    if !world.is_broken() {
        heal_and_check(world);
    }
}

/// Repairs all faults, and performs any recovery steps that need an operator.
pub(super) fn heal(world: &mut World) {
    let all: Vec<u8> = world.hosts.keys().copied().collect();
    repair_all(world);
    if run_until_recovered(world) {
        return;
    }
    clear_failure_records(world, &all);
    if run_until_recovered(world) {
        return;
    }
    // A node that has left rejoins only when its service restarts. A retry of an old request may
    // make it leave again.
    for _ in 0..8 {
        for number in &all {
            let is_out = matches!(
                world.hosts[number].standing,
                NodeRole::Down | NodeRole::Seeking
            );
            let has_left = world.checkers.history.was_asked_to_leave(*number)
                && world.hosts[number].node.as_ref().is_none_or(Node::has_left);
            if is_out && has_left && world.is_cluster_node(*number) {
                world.excuse(Excuse::RestartAfterLeaving);
                world.stop_service(*number);
                world.join(*number);
            }
        }
        clear_failure_records(world, &all);
        if run_until_recovered(world) {
            return;
        }
    }
}

/// Permanently removes one machine from a healthy cluster on hosted disks. In a two-machine
/// cluster, pauses the machine before removing it.
fn lose_a_machine(world: &mut World, rng: &mut Rng) {
    let all = world.host_numbers();
    let takes_part = |number: &u8| {
        matches!(
            world.hosts[number].standing,
            NodeRole::Member | NodeRole::Owner
        )
    };
    let nodes = all
        .into_iter()
        .filter(|number| world.is_cluster_node(*number))
        .filter(takes_part);
    let nodes: Vec<u8> = nodes.collect();
    let witnesses = world.hosted.iter().flat_map(|hosted| &hosted.witnesses);
    let machines: Vec<u8> = nodes.iter().chain(witnesses).copied().collect();
    if nodes.len() < 2 {
        return world.excuse(Excuse::SingleNode);
    }
    let lost = pick(rng, &machines);
    if machines.len() == 2 {
        let node = node_name(lost);
        world.request_change(lost, Verb::PauseNode { node, keep: false });
        world.run(world.times.lease);
        if !run_until_recovered(world) {
            return Checkers::finish(world);
        }
    }
    let (Some(disk), Some(left)) = (
        world.disk_of(lost),
        nodes.iter().find(|node| **node != lost),
    ) else {
        return;
    };
    world.inject_fault("fault: a machine is lost for good", |world| {
        world.switch_off(lost, disk);
    });
    world.request_write(*left);
    let (bound, step) = (recovery_timeout(&world.times, true), world.times.lease / 4);
    let is_answered = |world: &World| world.operators.open.is_empty().then_some(());
    if run_recovery_phase(world, bound, step, is_answered).is_none() && !world.is_broken() {
        let text = format!("the machines {machines:?} take no change without {lost}");
        world.checkers.record_violation(world.now, text);
    }
}

/// Repairs all faults of the hosts, the network and the disks.
pub(super) fn repair_all(world: &mut World) {
    let all: Vec<u8> = world.hosts.keys().copied().collect();
    world.network.heal();
    world.plug_all_in();
    world.schedule_all_link_updates();
    world.end_disk_outages();
    world.chances = FaultRates::default();
    world.network.delay.1 = world.times.network_delay;
    for number in &all {
        world.end_hang(*number);
        let host = world.host(*number);
        if host.stalled_until.take().is_some() {
            host.stalled_until = Some(Instant::ZERO);
            world.resume(*number);
        }
        if world.hosts[number].has_had_replica()
            || world.is_cluster_node(*number)
            || world.needs_disk_of(*number)
        {
            world.join(*number);
        }
    }
}

/// Runs the world, and returns whether the cluster recovers within the timeout.
pub(super) fn run_until_recovered(world: &mut World) -> bool {
    let (bound, step) = (
        recovery_timeout(&world.times, world.changes_disks) + world.san_recovery_margin(),
        world.times.lease / 4,
    );
    let is_well = |world: &World| Checkers::is_healthy(world).then_some(());
    run_recovery_phase(world, bound, step, is_well).is_some()
}

/// Returns the time allowed for recovery after the last fault. It covers a cold start, two
/// takeovers, the expiry of a lost owner's leases, and one retry of a request sent to an evicted
/// node.
pub(super) fn recovery_timeout(times: &ClusterTimes, changes_disks: bool) -> Duration {
    let turns = times.turn() * 2 + times.with_drift_margin(times.lease) * 2;
    // During a change of quorum disk, a node may have to take the old and the new disk in turn.
    let turns = turns * if changes_disks { 2 } else { 1 };
    times.cold_start + times.discovery + turns + RETRY_INTERVAL
}

/// Clears the records of lost and leaving nodes and of failed groups.
pub(super) fn clear_failure_records(world: &mut World, all: &[u8]) {
    let on = all.iter().copied();
    let Some(on) = on
        .filter(|number| world.hosts[number].is_awake())
        .find(|number| world.is_cluster_node(*number))
    else {
        return;
    };
    for number in all {
        let node = node_name(*number);
        let given = world.truth.database.get(&format!("nodes/{node}/number"));
        if given.is_some_and(|given| *given != Value::Number((*number).into())) {
            // The node was admitted under another host's number, but simulated hosts cannot change
            // their number.
            world.request_change(on, Verb::EvictNode { node, yes: true });
            continue;
        }
        let resume = Verb::ResumeNode {
            node: node.clone(),
            failback: false,
        };
        world.request_change(on, resume);
        world.request_change(on, Verb::ClearNode { node });
    }
    for group in GROUPS {
        let group = group.into();
        world.request_change(on, Verb::StartGroup { group });
    }
}
