//! Migration scenarios with three nodes and a guest: a single fault at every possible moment, and
//! many faults at random.

use super::GROUP;
use crate::cluster::World;
use crate::cluster::checkers::Checkers;
use crate::cluster::initial_log::node_name;
use crate::cluster::plan::{Report, repair_all, run_until_recovered};
use crate::cluster::world::Fault;
use quorum_core::arbitration::Mode;
use quorum_core::change::{NewResource, Setting, Verb};
use quorum_core::level::Level;
use quorum_core::migration::{GUEST, group_of_side, source_side, target_side};
use quorum_core::node::Guards;
use quorum_core::resource::ResourceUpdate;
use quorum_core::times::{ClusterTimes, Profile};
use quorum_disk_sim::clock::Clock;
use quorum_disk_sim::rng::Rng;
use std::sync::OnceLock;
use std::time::Duration;

/// Each entry has the source node, the target node, and whether the group has a second resource.
/// The first node owns the quorum disk.
const MIGRATION_CASES: [(u8, u8, bool); 3] = [(1, 2, false), (2, 1, false), (2, 3, true)];
/// Maximum duration of a fault-free migration.
const MIGRATION_TIME_MAX: Duration = Duration::from_millis(500);
pub(super) const SHORT_OUTAGE: Duration = Duration::from_secs(2);
/// The keepalive of `virsh`, plus the time after which the source restarts libvirt.
pub(super) const LIBVIRT_OUTAGE: Duration = Duration::from_secs(18);

/// The worst acceptable impact of a fault.
#[derive(Clone, Copy)]
enum Impact {
    /// The guest keeps its memory, and pauses for at most this time plus one migration.
    Pause(Duration),
    /// The guest may reboot, and is down for at most one failover.
    Failover,
    /// Like `Failover`, but counted from the repair of the fault.
    Outage,
}

const NO_IMPACT: Impact = Impact::Pause(Duration::ZERO);

const FAULTS: &[(&str, Impact, Fault)] = &[
    ("fault: host dies", Impact::Failover, |world| world.kill(1)),
    ("fault: host dies", Impact::Failover, |world| world.kill(2)),
    ("fault: host dies", Impact::Failover, |world| world.kill(3)),
    ("fault: host reboots", Impact::Outage, |world| {
        reboot(world, 1);
    }),
    ("fault: host reboots", Impact::Outage, |world| {
        reboot(world, 2);
    }),
    ("fault: host reboots", Impact::Outage, |world| {
        reboot(world, 3);
    }),
    ("fault: service restarts", Impact::Outage, |world| {
        restart(world, 1);
    }),
    (
        "fault: service restarts",
        Impact::Pause(SHORT_OUTAGE),
        |world| {
            restart(world, 2);
        },
    ),
    (
        "fault: service restarts",
        Impact::Pause(SHORT_OUTAGE),
        |world| {
            restart(world, 3);
        },
    ),
    ("fault: long stall", Impact::Outage, |world| {
        world.stall(1, world.times.lease * 2);
    }),
    ("fault: long stall", Impact::Outage, |world| {
        world.stall(2, world.times.lease * 2);
    }),
    ("fault: long stall", Impact::Outage, |world| {
        world.stall(3, world.times.lease * 2);
    }),
    ("fault: link cut", Impact::Outage, |world| {
        world.cut_between(1, 2);
    }),
    ("fault: link cut", Impact::Outage, |world| {
        world.cut_between(1, 3);
    }),
    ("fault: link cut", Impact::Outage, |world| {
        world.cut_between(2, 3);
    }),
    ("fault: silent disk", Impact::Outage, |world| {
        world.silent.extend([1, 2, 3]);
    }),
    ("fault: the migration breaks", NO_IMPACT, |world| {
        world.break_migration(false);
    }),
    ("fault: the migration breaks", NO_IMPACT, |world| {
        world.break_migration(true);
    }),
    (
        "fault: libvirt answers late",
        Impact::Pause(SHORT_OUTAGE),
        |world| {
            world.guests.silent_until = world.now + SHORT_OUTAGE;
        },
    ),
    (
        "fault: libvirt does not answer",
        Impact::Pause(LIBVIRT_OUTAGE),
        |world| {
            world.guests.silent_until = world.now + LIBVIRT_OUTAGE;
            world.break_migration(true);
        },
    ),
    ("fault: a worker of the source dies", NO_IMPACT, |world| {
        end_workers(world, source_side);
    }),
    (
        "fault: a worker of the target dies",
        Impact::Failover,
        |world| end_workers(world, target_side),
    ),
    ("fault: QEMU dies", Impact::Failover, |world| {
        end_qemu(world, 1);
    }),
    ("fault: QEMU dies", Impact::Failover, |world| {
        end_qemu(world, 2);
    }),
    ("fault: QEMU dies", Impact::Failover, |world| {
        end_qemu(world, 3);
    }),
    ("fault: the move is called off", NO_IMPACT, |world| {
        let node = world.truth.database.views().groups.get(GROUP);
        let to = node.and_then(|group| group.node()).map(str::to_owned);
        world.move_guest(to);
    }),
    ("fault: the group is restarted", Impact::Failover, |world| {
        world.ask_anywhere(Verb::RestartGroup {
            group: GROUP.into(),
        });
    }),
];

fn reboot(world: &mut World, number: u8) {
    world.kill(number);
    world.start_again(number);
}

fn restart(world: &mut World, number: u8) {
    world.stop_service(number);
    world.start_again(number);
}

pub(super) fn end_workers(world: &mut World, side: fn(&str) -> String) {
    for number in world.host_numbers() {
        for (unit, _) in world.hosts[&number].monitors.active_units() {
            if group_of_side(&unit.group).is_some_and(|group| side(group) == unit.group) {
                world.host(number).monitors.forget(&unit);
                world.send_monitor_updates(
                    number,
                    [ResourceUpdate::Failed(unit, "it has ended".into())],
                );
            }
        }
    }
}

pub(super) fn end_qemu(world: &mut World, number: u8) {
    world.guests.host_state_mut(number).qemu = None;
    world.poll_guest_workers();
}

impl World {
    /// Creates three nodes, with a guest running on node `on`.
    pub(super) fn with_guest(
        on: u8,
        has_other: bool,
        seed: u64,
        guards: Guards,
        traces: bool,
    ) -> Self {
        let times = ClusterTimes::of(Profile::Default, Mode::Persistent);
        // Cover both the oldest and the newest protocol level.
        let level = if seed % 2 == 1 {
            Level::OLDEST
        } else {
            Level::NEWEST
        };
        let log = crate::cluster::initial_log::database(3, &[], level);
        let mut world = Self::with_log(Mode::Persistent, times, &[Clock::default(); 3], log, seed);
        (world.guards, world.guests.enabled) = (guards, true);
        world.timeline = traces.then(Vec::new);
        // The impact of each fault assumes that the first node owns the quorum disk.
        world.start_again(1);
        world.run(Duration::from_millis(300));
        (2..=3).for_each(|number| world.start_again(number));
        world.run(Duration::from_secs(4));
        let resource = |name: &str| NewResource {
            name: name.into(),
            kind: name.into(),
            settings: Vec::new(),
        };
        let other = has_other.then(|| resource("command"));
        world.ask_anywhere(Verb::CreateGroup {
            group: GROUP.into(),
            settings: vec![
                Setting::new("prefer", node_name(on)),
                Setting::new("moves_max", "60"),
            ],
            resources: other.into_iter().chain([resource(GUEST)]).collect(),
        });
        world.run(Duration::from_millis(300));
        world
    }

    pub(in crate::cluster) fn ask_anywhere(&mut self, verb: Verb) -> Option<u64> {
        let on = (1..=3).find(|one| self.hosts[one].is_awake())?;
        self.request_change(on, verb)
    }

    pub(super) fn move_guest(&mut self, to: Option<String>) -> Option<u64> {
        let group = GROUP.into();
        self.ask_anywhere(Verb::MoveGroup { group, to })
    }

    pub(in crate::cluster) fn cut_between(&mut self, one: u8, other: u8) {
        self.network.cut(one, other);
        self.network.cut(other, one);
        self.schedule_link_update(one, other);
    }

    pub(super) fn break_migration(&mut self, leaves_paused: bool) {
        self.guests.leaves_paused = leaves_paused;
        self.guests
            .transfers
            .iter_mut()
            .for_each(|one| one.is_broken = true);
    }

    /// Repairs all faults, and checks that the guest runs on its assigned node with no leftovers
    /// elsewhere.
    pub(in crate::cluster) fn finish_with_guest(&mut self) {
        repair_all(self);
        let unfinished = |world: &Self| {
            let group = world.truth.database.views().groups.get(GROUP)?;
            let runs = world.guests.running().into_iter().map(node_name);
            let sites = world.guests.sites.values();
            let processes = sites.filter(|site| site.qemu.is_some()).count();
            let is_there = runs.eq(group.node().map(str::to_owned)) && processes == 1;
            let migration = &group.migration;
            (!is_there || migration.is_some() || group.target.is_some())
                .then(|| format!("the guest is not at rest after everything was healed: {processes} processes, {migration:?}"))
        };
        for _ in 0..200 {
            if self.is_broken()
                || unfinished(self).is_none()
                    && run_until_recovered(self)
                    && unfinished(self).is_none()
            {
                break;
            }
            self.run(Duration::from_millis(250));
        }
        if let Some(violation) = unfinished(self).filter(|_| !self.is_broken()) {
            self.checkers.record_violation(self.now, violation);
        }
        if !self.is_broken() {
            Checkers::finish(self);
        }
    }
}

/// Returns the number of simulation events in each migration case.
fn event_counts_per_move() -> [u64; MIGRATION_CASES.len()] {
    static EVENT_COUNTS: OnceLock<[u64; MIGRATION_CASES.len()]> = OnceLock::new();
    *EVENT_COUNTS.get_or_init(|| {
        MIGRATION_CASES.map(|(from, to, has_other)| {
            let mut world = World::with_guest(from, has_other, 1, Guards::default(), false);
            let before = world.moment;
            world.move_guest(Some(node_name(to)));
            world.run(MIGRATION_TIME_MAX);
            assert_eq!(
                world.guests.running(),
                [to],
                "without a fault the guest moves"
            );
            world.moment - before
        })
    })
}

/// Returns the number of scenarios with a guest.
#[must_use]
pub fn guest_scenario_count() -> u64 {
    event_counts_per_move().iter().sum::<u64>() * FAULTS.len() as u64
}

/// Runs scenario `number`, which must be below [`guest_scenario_count`].
pub(in crate::cluster) fn run_one_fault_scenario(
    number: u64,
    guards: Guards,
    traces: bool,
) -> Report {
    let count = FAULTS.len() as u64;
    let (name, impact, fault) = FAULTS[usize::try_from(number % count).unwrap_or(0)];
    let (mut moment, mut which) = (number / count, 0);
    while which + 1 < MIGRATION_CASES.len() && moment >= event_counts_per_move()[which] {
        moment -= event_counts_per_move()[which];
        which += 1;
    }
    let (from, to, has_other) = MIGRATION_CASES[which];
    let mut world = World::with_guest(from, has_other, 1, guards, traces);
    assert_eq!(world.owner(), Some(1), "the first node owns the disk");
    world.fault = Some((world.moment + moment + 1, fault));
    world.count(name);
    world.move_guest(Some(node_name(to)));
    let times = world.times;
    let lasts = MIGRATION_TIME_MAX + times.lease * 2;
    world.run(lasts);
    world.finish_with_guest();
    // A failover has three steps: the owner is lost, another node takes the disk, and the last
    // lease expires.
    let failover = times.turn() + times.with_drift_margin(times.lease) + times.stop(true);
    let (boots, most) = match impact {
        Impact::Pause(pause) => (1, pause + MIGRATION_TIME_MAX),
        Impact::Failover => (2, failover),
        Impact::Outage => (2, lasts + failover),
    };
    let (down, booted) = (world.guests.longest_down, world.guests.boots);
    if !world.is_broken() && (down > most || booted > boots) {
        let violation = format!(
            "the guest was away for {down:?} of {most:?}, and booted {booted} of {boots} times"
        );
        world.checkers.record_violation(world.now, violation);
    }
    Report::from_world(world)
}

/// Migrates a guest repeatedly under random faults generated from `seed`.
#[must_use]
pub fn run_with_guests(seed: u64, guards: Guards, traces: bool) -> Report {
    let mut rng = Rng(seed);
    let mut world = World::with_guest(1, seed.is_multiple_of(2), rng.draw(), guards, traces);
    for _ in 0..30 {
        world.move_guest(None);
        for _ in 0..rng.below(3) {
            world.run(Duration::from_millis(rng.below(300)));
            let which = usize::try_from(rng.below(FAULTS.len() as u64)).unwrap_or(0);
            let (name, _, fault) = FAULTS[which];
            world.count(name);
            fault(&mut world);
        }
        world.run(Duration::from_millis(rng.below(5000)));
        if world.is_broken() {
            return Report::from_world(world);
        }
        repair_all(&mut world);
        world.run(Duration::from_millis(rng.below(3000)));
    }
    repair_all(&mut world);
    world.run(LIBVIRT_OUTAGE);
    world.ask_anywhere(Verb::StartGroup {
        group: GROUP.into(),
    });
    world.finish_with_guest();
    Report::from_world(world)
}
