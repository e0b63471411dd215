//! Clusters with one lasting fault of a standby or of the disk, whose owner then dies.
//!
//! Properties:
//! * A cluster that is still healthy when the fault should have been reported takes over. The
//!   exceptions are [`UNSEEN`] faults.
//! * A cluster whose standby returns with a fault takes over at the first moment that it is healthy.
//! * A cluster without a fault has no condition, although single stand-ins are late.
//! * A fault of a standby stops no group.

use super::checkers::Checkers;
use super::disk_commands::nexus;
use super::host::Host;
use super::initial_log::{GROUPS, node_name};
use super::rehearsals::Rehearsals;
use super::sets::disk_place;
use super::transitions::NodeRole;
use super::write_faults::{Affected, WriteFault};
use super::{Report, World};
use quorum_core::arbitration::Mode;
use quorum_core::arbitration::rehearsal::CHANGE_INTERVAL;
use quorum_core::conditions::Probe;
use quorum_core::disks::unproven_members;
use quorum_core::placement::Votes;
use quorum_core::times::{ClusterTimes, Profile};
use quorum_core::views::DiskSet;
use quorum_disk_sim::clock::Clock;
use quorum_disk_sim::phases::run_recovery_phase;
use quorum_disk_sim::rng::Rng;
use quorum_disk_sim::san::{Breakage, SanFault, Symptom};
use std::time::Duration;

/// The count of the runs that end with one of the named exceptions.
pub const EXCUSED_TAKEOVERS: &str = "excused: healthy, but no takeover";

/// How long a fault may stay unreported, unless it concerns only reservation changes.
const REPORT_TIME: Duration = Duration::from_mins(1);
/// The span of a fault, which outlasts every run.
const FOR_GOOD: Duration = Duration::from_hours(1);
/// Interval between two turns of the probes.
const TURN: Duration = Duration::from_millis(500);
/// Timeout for a start or a takeover, in leases.
const TAKEOVER_LEASES: u32 = 25;
/// How many per thousand of the faults are [`UNSEEN`].
const UNSEEN_PER_MILLE: u64 = 45;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Fault {
    None,
    SlowChanges,
    RefusedChanges,
    ReadOnlyDisk,
    PausedDisk,
    DeadFabric,
    LargeWritesLost,
    LargeReadsLost,
    WritesLost,
    TransfersRefused,
    ReadOnlyMapping,
    SharedNexus,
    AnotherDisk,
    DeadPath,
    NoPath,
    OwnChangesRefused,
    OwnWritesRefused,
}

const SEEN: [(Fault, &str); 15] = [
    (Fault::None, "no fault"),
    (Fault::SlowChanges, "disk: slow changes"),
    (Fault::RefusedChanges, "disk: refuses changes"),
    (Fault::ReadOnlyDisk, "disk: read-only"),
    (Fault::PausedDisk, "disk: paused"),
    (Fault::DeadFabric, "disk: one fabric is dead"),
    (Fault::LargeWritesLost, "standby: large writes are lost"),
    (Fault::LargeReadsLost, "standby: large reads are lost"),
    (Fault::WritesLost, "standby: all writes are lost"),
    (Fault::TransfersRefused, "standby: transfers are refused"),
    (Fault::ReadOnlyMapping, "standby: read-only"),
    (Fault::SharedNexus, "standby: shared nexus"),
    (Fault::AnotherDisk, "standby: another disk"),
    (Fault::DeadPath, "standby: one path is dead"),
    (Fault::NoPath, "standby: all paths are dead"),
];

/// The faults that only a registration or a stored write of the standby would show.
const UNSEEN: [(Fault, &str); 2] = [
    (
        Fault::OwnChangesRefused,
        "standby: only its changes are refused",
    ),
    (
        Fault::OwnWritesRefused,
        "standby: only its writes are refused, unannounced",
    ),
];

/// Simulates the cluster generated from `seed`. Unless it `rehearses`, its members only open the
/// disk.
#[must_use]
pub fn run_with_standby_fault(seed: u64, rehearses: bool) -> Report {
    let mut rng = Rng(seed);
    let mut world = start_cluster(&mut rng);
    let mut probes = Rehearsals::default();
    probes.is_disabled = !rehearses;
    if let Err(violation) = play(&mut world, &mut probes, &mut rng) {
        world.checkers.record_violation(world.now, violation);
    }
    Report::from_world(world)
}

/// Simulates a cluster whose standby gets a fault while it is off. Unless the verdict
/// `awaits_proof`, a member without a finding counts as sound.
#[must_use]
pub fn run_with_returning_standby(seed: u64, awaits_proof: bool) -> Report {
    let mut rng = Rng(seed);
    let mut world = start_cluster(&mut rng);
    if let Err(violation) = play_return(&mut world, &mut rng, awaits_proof) {
        world.checkers.record_violation(world.now, violation);
    }
    Report::from_world(world)
}

fn play_return(world: &mut World, rng: &mut Rng, awaits_proof: bool) -> Result<(), String> {
    let (probes, timeout) = (
        &mut Rehearsals::default(),
        world.times.lease * TAKEOVER_LEASES,
    );
    let is_ready = |world: &World| world.owner().filter(|_| Checkers::is_healthy(world));
    let owner = run_recovery_phase(world, timeout, TURN, is_ready);
    let owner = owner.ok_or("the cluster does not start")?;
    let standby = if owner == 1 { 2 } else { 1 };
    probes.poll(world);
    world.kill(standby);
    world.run(TURN + rng.up_to(timeout));
    probes.poll(world);

    let faults = SEEN.iter().filter(|(_, name)| !name.starts_with("disk"));
    let (fault, name) = rng.pick(&Vec::from_iter(faults.copied()));
    fault.begin(world, probes, rng, (owner, standby));
    world.start_again(standby);
    let (end, mut has_condition) = (world.now + REPORT_TIME, false);
    loop {
        world.run(rng.up_to(TURN));
        let is_proven = |(number, host): (&u8, &Host)| {
            let now = world.local_time(*number);
            host.node.as_ref().is_some_and(|node| {
                let has_all = node.node_facts(now).nodes.values().all(|one| one.member);
                has_all && (!awaits_proof || unproven_members(node, now).is_empty())
            })
        };
        let is_sound = !has_condition && is_ready(world) == Some(owner);
        if is_sound && world.hosts.iter().any(is_proven) {
            break;
        }
        if world.now >= end || world.is_broken() {
            world.count("never healthy");
            let violation = "a cluster without a fault is not healthy".to_owned();
            return (fault != Fault::None).then_some(()).ok_or(violation);
        }
        has_condition = probes.poll(world);
    }
    world.kill(owner);
    let has_taken_over = |world: &World| world.owner().filter(|_| all_groups_run(world));
    run_recovery_phase(world, timeout, TURN, has_taken_over)
        .ok_or_else(|| format!("a healthy cluster does not take over ({name})"))?;
    world.count("healthy, and takes over");
    Ok(())
}

fn start_cluster(rng: &mut Rng) -> World {
    let profile = rng.pick(&[Profile::Default, Profile::Default, Profile::Classic]);
    let (times, nodes) = (
        ClusterTimes::of(profile, Mode::Persistent),
        rng.pick(&[2, 2, 3]),
    );
    let clocks = vec![Clock::default(); usize::from(nodes)];
    let mut world = World::new(Mode::Persistent, times, &clocks, nodes, &GROUPS, rng.draw());
    world.timeline = Some(Vec::new());
    world.san.paths = rng.pick(&[1, 2]);
    (world.san.is_faulty, world.san.is_map) = (true, world.san.paths > 1);
    (1..=nodes).for_each(|number| world.start_again(number));
    world.run(times.lease * 4);
    if rng.chance(200) {
        let request = world.disk_set_request(&["x", "y", "z"], &[]);
        world.request_change(1, request);
        world.run(times.lease * 4);
    }
    world
}

fn play(world: &mut World, probes: &mut Rehearsals, rng: &mut Rng) -> Result<(), String> {
    let timeout = world.times.lease * TAKEOVER_LEASES;
    let is_ready = |world: &World| world.owner().filter(|_| Checkers::is_healthy(world));
    let owner = run_recovery_phase(world, timeout, TURN, is_ready);
    let owner = owner.ok_or("the cluster does not start")?;
    // The fault begins at any point between two rehearsals.
    probes.poll(world);
    world.run(rng.up_to(REPORT_TIME / 2));

    let is_unseen = rng.chance(UNSEEN_PER_MILLE);
    let (fault, name) = rng.pick(if is_unseen { &UNSEEN[..] } else { &SEEN[..] });
    let standby = if owner == 1 { 2 } else { 1 };
    world.count(name);
    world.trace(standby, || name.to_owned());
    fault.begin(world, probes, rng, (owner, standby));

    let end = world.now + fault.report_time();
    let mut has_condition = false;
    while world.now < end && !world.is_broken() && is_forecast_good(world, owner) {
        has_condition = probes.poll(world);
        if has_condition && fault == Fault::None {
            return Err("a cluster without a fault has a condition".to_owned());
        }
        world.run(TURN);
    }
    if name.starts_with("standby") && !all_groups_run(world) {
        return Err(format!("a group has stopped ({name})"));
    }
    if !is_forecast_good(world, owner) {
        world.count("the forecast says that a failover would fail");
        return Ok(());
    }

    world.kill(owner);
    let has_taken_over = |world: &World| world.owner().filter(|_| all_groups_run(world));
    match run_recovery_phase(world, timeout, TURN, has_taken_over) {
        Some(_) if has_condition => world.count("degraded, and takes over"),
        Some(_) => world.count("healthy, and takes over"),
        None if has_condition => world.count("degraded, and does not take over"),
        None if is_unseen => world.count(EXCUSED_TAKEOVERS),
        None => return Err(format!("a healthy cluster does not take over ({name})")),
    }
    Ok(())
}

fn all_groups_run(world: &World) -> bool {
    let runs = |group: &&str| world.hosts.values().any(|host| host.monitors.runs(group));
    GROUPS.iter().all(runs)
}

/// Returns whether `owner` is still the owner, and any node expects a failover if it dies.
fn is_forecast_good(world: &World, owner: u8) -> bool {
    let expects_failover = |(number, host): (&u8, &Host)| {
        host.node.as_ref().is_some_and(|node| {
            let first = || DiskSet::of(vec![disk_place(&world.disks[0].wwid)]);
            let mut votes = Votes::new(node.views().cluster.disks.clone().unwrap_or_else(first));
            node.node_facts(world.local_time(*number))
                .record_members(&mut votes);
            votes.quorum_loss_without(&node_name(owner)).is_none()
        })
    };
    world.hosts[&owner].standing == NodeRole::Owner && world.hosts.iter().any(expects_failover)
}

impl Fault {
    fn report_time(self) -> Duration {
        if self == Self::SlowChanges {
            CHANGE_INTERVAL + REPORT_TIME
        } else if self == Self::RefusedChanges {
            // A refusal is no measurement, so the last one expires.
            CHANGE_INTERVAL * 2 + Probe::QuorumDisk.limit() + TURN * 4
        } else {
            REPORT_TIME
        }
    }

    fn begin(
        self,
        world: &mut World,
        probes: &mut Rehearsals,
        rng: &mut Rng,
        (owner, standby): (u8, u8),
    ) {
        use {Affected as A, Breakage as B, Symptom as S};
        let breakage = rng.pick(&[B::Down, B::Silent, B::Stuck, B::Transition]);
        let symptom = rng.pick(&[S::Hang, S::Busy, S::NotReady, S::Aborted]);
        let bound = world.times.arbitration.command_bound;
        let (latency, span) = (bound / 4 + rng.up_to(bound * 2), FOR_GOOD);
        let in_san = |world: &mut World, fault| {
            for disk in world.voting_disks() {
                world.inject_san_fault(fault, standby, disk);
            }
        };
        let spoil = |world: &mut World, host, affects, stalls| {
            world.write_faults.push(WriteFault {
                host,
                disk: None,
                affects,
                stalls,
            });
        };
        match self {
            Self::None => {}
            Self::SlowChanges => in_san(world, SanFault::SlowChanges { latency, span }),
            Self::RefusedChanges => world.san.refused_changes = world.host_numbers(),
            Self::PausedDisk => in_san(world, SanFault::Pause(symptom, span)),
            Self::DeadFabric => in_san(world, SanFault::Fabric(0, breakage, span)),
            Self::DeadPath => in_san(world, SanFault::Path(0, breakage, span)),
            Self::NoPath => in_san(world, SanFault::Cut(breakage, span)),
            Self::LargeWritesLost => spoil(world, standby, A::LargeWrites, true),
            Self::LargeReadsLost => spoil(world, standby, A::LargeReads, false),
            Self::WritesLost => spoil(world, standby, A::Writes, true),
            Self::TransfersRefused => spoil(world, standby, A::Transfers, false),
            Self::OwnWritesRefused => spoil(world, standby, A::Writes, false),
            Self::OwnChangesRefused => world.san.refused_changes = vec![standby],
            Self::AnotherDisk => world.san.misnamed = Some(standby),
            Self::ReadOnlyMapping | Self::ReadOnlyDisk => {
                probes.write_protected = world.host_numbers();
                probes
                    .write_protected
                    .retain(|host| *host == standby || self == Self::ReadOnlyDisk);
                for host in &probes.write_protected {
                    spoil(world, *host, A::Writes, false);
                }
            }
            Self::SharedNexus => {
                let links = 0..world.san.paths;
                world.san.aliases = links
                    .map(|link| (nexus(standby, link), nexus(owner, link)))
                    .collect();
            }
        }
    }
}
