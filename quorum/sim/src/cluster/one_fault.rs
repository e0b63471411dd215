//! Injects every single fault at every moment of a scenario with two nodes and one group.
//!
//! All runs are identical up to their fault: both nodes start, the group starts, an operator moves
//! it, and a client writes. The fault is injected between any two events, such as a message's
//! arrival, a command's effect on the disk, a response or a timer. It is repaired two leases later,
//! and the cluster must then recover within the time limit.
//!
//! The search uses the production state machines, arbitration and log. It tries every timing of the
//! fault, but only one ordering of the other events. The randomized cluster simulations cover other
//! orderings.
//!
//! In the later scenarios, an operator requests three quorum disks or a different single disk, so
//! that faults also hit the disk change.

use super::World;
use super::checkers::Checkers;
use super::plan::{Report, repair_all, run_until_recovered};
use super::world::Fault;
use quorum_core::arbitration::Mode;
use quorum_core::change::Verb;
use quorum_core::database::Value;
use quorum_core::node::Guards;
use quorum_core::times::{ClusterTimes, Profile};
use quorum_core::views::DiskPlace;
use quorum_disk_sim::clock::Clock;
use std::sync::OnceLock;
use std::time::Duration;

/// The faults injected into every scenario.
const FAULTS: &[(&str, Fault)] = &[
    ("fault: host dies", |world| world.kill(1)),
    ("fault: host dies", |world| world.kill(2)),
    ("fault: service ends", |world| world.stop_service(1)),
    ("fault: service ends", |world| world.stop_service(2)),
    ("fault: restart with an older copy", |world| {
        start_from_older_file(world, 1);
    }),
    ("fault: restart with an older copy", |world| {
        start_from_older_file(world, 2);
    }),
    ("fault: short stall", |world| {
        world.stall(1, world.times.lease / 4);
    }),
    ("fault: short stall", |world| {
        world.stall(2, world.times.lease / 4);
    }),
    ("fault: long stall", |world| {
        world.stall(1, world.times.lease * 2);
    }),
    ("fault: long stall", |world| {
        world.stall(2, world.times.lease * 2);
    }),
    ("fault: one way cut", |world| cut_link(world, 1, 2)),
    ("fault: one way cut", |world| cut_link(world, 2, 1)),
    ("fault: link cut", |world| {
        cut_link(world, 1, 2);
        cut_link(world, 2, 1);
    }),
    ("fault: silent disk", |world| world.silent.extend([1])),
    ("fault: silent disk", |world| world.silent.extend([2])),
    ("fault: silent disk", |world| world.silent.extend([1, 2])),
    ("fault: command without an end", |world| {
        world.loses_next_reply = Some(1);
    }),
    ("fault: command without an end", |world| {
        world.loses_next_reply = Some(2);
    }),
    ("fault: reset of the disk", |world| {
        world.disks[0].unit.reset();
    }),
    ("fault: power loss of the disk", |world| {
        world.disks[0].unit.lose_power();
    }),
    ("fault: lost writes", |world| world.lose_last_writes(1)),
    ("fault: memory goes wrong", |world| world.corrupt_memory(1)),
    ("fault: memory goes wrong", |world| world.corrupt_memory(2)),
    ("fault: resource fails", |world| {
        for number in [1, 2] {
            let update = world.host(number).monitors.fail(0);
            world.send_monitor_updates(number, update);
        }
    }),
];

fn start_from_older_file(world: &mut World, number: u8) {
    world.stop_service(number);
    let older = world.hosts[&number].files.front().cloned();
    world.start(number, older.unwrap_or_default());
}

fn cut_link(world: &mut World, from: u8, to: u8) {
    world.network.cut(from, to);
    world.schedule_link_update(from, to);
}

/// Additional faults during a move to another quorum disk.
const DISK_MOVE_FAULTS: &[(&str, Fault)] = &[
    ("fault: the old disk is silent", |world| {
        world.disks[0].silent.extend([1]);
    }),
    ("fault: the old disk is silent", |world| {
        world.disks[0].silent.extend([1, 2]);
    }),
    ("fault: the new disk is silent", |world| {
        make_unresponsive(world, 1, &[1]);
    }),
    ("fault: the new disk is silent", |world| {
        make_unresponsive(world, 1, &[2]);
    }),
    ("fault: the new disk is silent", |world| {
        make_unresponsive(world, 1, &[1, 2]);
    }),
    ("fault: all power is lost", |world| {
        world.kill(1);
        world.kill(2);
    }),
    ("fault: owner dies and another node comes back", |world| {
        let owner = world.owner().unwrap_or(1);
        world.kill(owner);
        start_from_older_file(world, 3 - owner);
    }),
];

/// Additional faults for disk sets.
const DISK_SET_FAULTS: &[(&str, Fault)] = &[
    ("fault: one silent disk", |world| {
        make_unresponsive(world, 0, &[1, 2]);
    }),
    ("fault: one silent disk", |world| {
        make_unresponsive(world, 1, &[1, 2]);
    }),
    ("fault: one silent disk", |world| {
        make_unresponsive(world, 3, &[1, 2]);
    }),
    ("fault: nodes reach different disks", |world| {
        make_unresponsive(world, 1, &[1]);
        make_unresponsive(world, 2, &[2]);
    }),
    ("fault: owner dies with a disk", |world| {
        world.kill(world.owner().unwrap_or(1));
        make_unresponsive(world, 1, &[1, 2]);
    }),
    ("fault: all power is lost", |world| {
        world.kill(1);
        world.kill(2);
    }),
];

fn make_unresponsive(world: &mut World, disk: usize, hosts: &[u8]) {
    if let Some(disk) = world.disks.get_mut(disk) {
        disk.silent.extend(hosts);
    }
}

/// The requests that the cluster receives during a run.
#[derive(Clone, Copy)]
enum Scenario {
    /// An operator moves the group, and a client writes.
    Ordinary,
    /// An operator requests another quorum disk.
    DiskMove,
    /// An operator requests three quorum disks, and then replaces the first.
    WithSets,
}

impl Scenario {
    /// Returns the faults that apply to this scenario.
    fn faults(self) -> impl Iterator<Item = (&'static str, Fault)> {
        let more = match self {
            Self::Ordinary => &[],
            Self::DiskMove => DISK_MOVE_FAULTS,
            Self::WithSets => DISK_SET_FAULTS,
        };
        FAULTS.iter().chain(more).copied()
    }

    /// Returns the number of events in a fault-free run.
    fn event_count(self) -> u64 {
        run_scenario(self, None, Guards::default(), false).moment
    }

    fn run_count(self) -> u64 {
        /// Cached event counts. Until its fault is injected, every run is identical to the
        /// fault-free run.
        static EVENT_COUNTS: [OnceLock<u64>; 3] = [const { OnceLock::new() }; 3];
        let moments = EVENT_COUNTS[self as usize].get_or_init(|| self.event_count());
        moments * self.faults().count() as u64
    }
}

/// Runs a scenario up to the last moment at which its fault can occur.
fn run_scenario(
    scenario: Scenario,
    fault: Option<(u64, Fault)>,
    guards: Guards,
    with_timeline: bool,
) -> World {
    let times = ClusterTimes::of(Profile::Default, Mode::Persistent);
    let clocks = [Clock::default(); 2];
    let mut world = World::new(Mode::Persistent, times, &clocks, 2, &["web"], 1);
    (world.fault, world.guards) = (fault, guards);
    world.timeline = with_timeline.then(Vec::new);
    world.start_again(1);
    world.start_again(2);
    world.run(Duration::from_secs(4));
    let set = Verb::SetConfig {
        entries: vec![("apps/a".into(), Value::Number(1))],
    };
    let first = match scenario {
        Scenario::Ordinary => Verb::MoveGroup {
            group: "web".into(),
            to: None,
        },
        Scenario::DiskMove => Verb::WantDisk {
            disk: DiskPlace::new("wwid-2".into(), "/dev/wwid-2".into(), None),
        },
        Scenario::WithSets => world.disk_set_request(&["wwid-1", "wwid-2", "wwid-3"], &[]),
    };
    let replace = world.disk_set_request(&["wwid-4", "wwid-2", "wwid-3"], &[]);
    let replace = matches!(scenario, Scenario::WithSets).then_some(replace);
    for verb in [first, set].into_iter().chain(replace) {
        let on = [1, 2].into_iter().find(|one| world.hosts[one].is_awake());
        if let Some(on) = on {
            world.request_change(on, verb);
        }
        world.run(Duration::from_millis(1500));
    }
    world
}

/// Returns the number of single-fault runs.
#[must_use]
pub fn single_fault_run_count() -> u64 {
    Scenario::Ordinary.run_count() + disk_set_run_count() + disk_move_run_count()
}

/// Returns the number of runs that use a set of quorum disks. Their run numbers come just before
/// the runs that switch to another disk.
#[must_use]
pub fn disk_set_run_count() -> u64 {
    Scenario::WithSets.run_count()
}

/// Returns the number of runs that move to another quorum disk. They are numbered last.
#[must_use]
pub fn disk_move_run_count() -> u64 {
    Scenario::DiskMove.run_count()
}

/// Performs the run with the given `number`. Runs numbered [`single_fault_run_count`] or higher
/// have a migrating guest. `with_timeline` enables the timeline.
#[must_use]
pub fn one_fault(number: u64, guards: Guards, with_timeline: bool) -> Report {
    if let Some(number) = number.checked_sub(single_fault_run_count()) {
        return super::guests::run_one_fault_scenario(number, guards, with_timeline);
    }
    let ordinary = Scenario::Ordinary.run_count();
    let (scenario, number) = match number.checked_sub(ordinary) {
        None => (Scenario::Ordinary, number),
        Some(rest) if rest < disk_set_run_count() => (Scenario::WithSets, rest),
        Some(rest) => (Scenario::DiskMove, rest - disk_set_run_count()),
    };
    let count = scenario.faults().count() as u64;
    let which = usize::try_from(number % count).unwrap_or(0);
    let (name, fault) = scenario
        .faults()
        .nth(which)
        .expect("it is below their number");
    let moment = number / count + 1;
    let mut world = run_scenario(scenario, Some((moment, fault)), guards, with_timeline);
    world.count(name);
    world.run(world.times.lease * 2);
    repair_all(&mut world);
    run_until_recovered(&mut world);
    if !world.is_broken() {
        Checkers::finish(&mut world);
    }
    Report::from_world(world)
}
