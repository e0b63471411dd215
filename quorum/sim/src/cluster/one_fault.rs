//! Injects every single fault at every moment of a scenario with two nodes and one group.
//!
//! All runs are identical up to their fault: both nodes start, the group starts, an operator moves
//! it, and a client writes. The fault is injected between any two events, such as a message's
//! arrival, a command's effect on the disk, a response or a timer. It is repaired two leases later,
//! and the cluster must then recover within the time limit.
//!
//! The search uses the production machines, arbitration and log. It is exhaustive in the timing of
//! the fault, but covers only one schedule of the other events. The random clusters cover other
//! schedules.
//!
//! In the later scenarios, an operator requests three quorum disks or a different single disk, so
//! that faults also hit the disk change.

use super::World;
use super::checkers::Checkers;
use super::plan::{Report, mend, recovers};
use super::world::Fault;
use crate::clock::Clock;
use quorum_core::arbitration::Mode;
use quorum_core::change::Verb;
use quorum_core::database::Value;
use quorum_core::node::Guards;
use quorum_core::times::{ClusterTimes, Profile};
use quorum_core::views::DiskPlace;
use std::sync::OnceLock;
use std::time::Duration;

/// The faults injected into every scenario.
const FAULTS: &[(&str, Fault)] = &[
    ("fault: host dies", |world| world.kill(1)),
    ("fault: host dies", |world| world.kill(2)),
    ("fault: service ends", |world| world.end(1)),
    ("fault: service ends", |world| world.end(2)),
    ("fault: restart with an older copy", |world| {
        start_older(world, 1);
    }),
    ("fault: restart with an older copy", |world| {
        start_older(world, 2);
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
    ("fault: one way cut", |world| cut(world, 1, 2)),
    ("fault: one way cut", |world| cut(world, 2, 1)),
    ("fault: link cut", |world| {
        cut(world, 1, 2);
        cut(world, 2, 1);
    }),
    ("fault: silent disk", |world| world.silent.extend([1])),
    ("fault: silent disk", |world| world.silent.extend([2])),
    ("fault: silent disk", |world| world.silent.extend([1, 2])),
    ("fault: command without an end", |world| {
        world.spoils = Some(1);
    }),
    ("fault: command without an end", |world| {
        world.spoils = Some(2);
    }),
    ("fault: reset of the disk", |world| {
        world.disks[0].unit.reset();
    }),
    ("fault: power loss of the disk", |world| {
        world.disks[0].unit.lose_power();
    }),
    ("fault: lost writes", |world| world.lose_last_writes(1)),
    ("fault: memory goes wrong", |world| world.spoil_memory(1)),
    ("fault: memory goes wrong", |world| world.spoil_memory(2)),
    ("fault: resource fails", |world| {
        for number in [1, 2] {
            let news = world.host(number).monitors.fail(0);
            world.monitors_say(number, news);
        }
    }),
];

fn start_older(world: &mut World, number: u8) {
    world.end(number);
    let older = world.hosts[&number].files.front().cloned();
    world.start(number, older.unwrap_or_default());
}

fn cut(world: &mut World, from: u8, to: u8) {
    world.network.cut(from, to);
    world.relink_soon(from, to);
}

/// Additional faults during a move to another quorum disk.
const ON_THE_WAY: &[(&str, Fault)] = &[
    ("fault: the old disk is silent", |world| {
        world.disks[0].silent.extend([1]);
    }),
    ("fault: the old disk is silent", |world| {
        world.disks[0].silent.extend([1, 2]);
    }),
    ("fault: the new disk is silent", |world| {
        silence(world, 1, &[1]);
    }),
    ("fault: the new disk is silent", |world| {
        silence(world, 1, &[2]);
    }),
    ("fault: the new disk is silent", |world| {
        silence(world, 1, &[1, 2]);
    }),
    ("fault: all power is lost", |world| {
        world.kill(1);
        world.kill(2);
    }),
    ("fault: owner dies and another node comes back", |world| {
        let owner = world.owner().unwrap_or(1);
        world.kill(owner);
        start_older(world, 3 - owner);
    }),
];

/// Additional faults for disk sets.
const WITH_SETS: &[(&str, Fault)] = &[
    ("fault: one silent disk", |world| silence(world, 0, &[1, 2])),
    ("fault: one silent disk", |world| silence(world, 1, &[1, 2])),
    ("fault: one silent disk", |world| silence(world, 3, &[1, 2])),
    ("fault: nodes reach different disks", |world| {
        silence(world, 1, &[1]);
        silence(world, 2, &[2]);
    }),
    ("fault: owner dies with a disk", |world| {
        world.kill(world.owner().unwrap_or(1));
        silence(world, 1, &[1, 2]);
    }),
    ("fault: all power is lost", |world| {
        world.kill(1);
        world.kill(2);
    }),
];

fn silence(world: &mut World, disk: usize, hosts: &[u8]) {
    if let Some(disk) = world.disks.get_mut(disk) {
        disk.silent.extend(hosts);
    }
}

/// The requests that the cluster receives during a run.
#[derive(Clone, Copy)]
enum Life {
    /// An operator moves the group, and a client writes.
    Ordinary,
    /// An operator requests another quorum disk.
    OnTheWay,
    /// An operator requests three quorum disks, and then replaces the first.
    WithSets,
}

impl Life {
    /// Returns the faults that apply to this scenario.
    fn faults(self) -> impl Iterator<Item = (&'static str, Fault)> {
        let more = match self {
            Self::Ordinary => &[],
            Self::OnTheWay => ON_THE_WAY,
            Self::WithSets => WITH_SETS,
        };
        FAULTS.iter().chain(more).copied()
    }

    /// Returns the number of events in a fault-free run.
    fn moments(self) -> u64 {
        live(self, None, Guards::default(), false).moment
    }

    fn lives(self) -> u64 {
        /// Cached event counts. Every run matches the fault-free one up to its fault.
        static MOMENTS: [OnceLock<u64>; 3] = [const { OnceLock::new() }; 3];
        let moments = MOMENTS[self as usize].get_or_init(|| self.moments());
        moments * self.faults().count() as u64
    }
}

/// Runs a scenario up to the last moment at which its fault can occur.
fn live(life: Life, fault: Option<(u64, Fault)>, guards: Guards, tells: bool) -> World {
    let times = ClusterTimes::of(Profile::Default, Mode::Persistent);
    let clocks = [Clock::default(); 2];
    let mut world = World::new(Mode::Persistent, times, &clocks, 2, &["web"], 1);
    (world.fault, world.guards) = (fault, guards);
    world.timeline = tells.then(Vec::new);
    world.start_again(1);
    world.start_again(2);
    world.run(Duration::from_secs(4));
    let set = Verb::SetConfig {
        entries: vec![("apps/a".into(), Value::Number(1))],
    };
    let first = match life {
        Life::Ordinary => Verb::MoveGroup {
            group: "web".into(),
            to: None,
        },
        Life::OnTheWay => Verb::WantDisk {
            disk: DiskPlace::new("wwid-2".into(), "/dev/wwid-2".into(), None),
        },
        Life::WithSets => world.wish(&["wwid-1", "wwid-2", "wwid-3"], &[]),
    };
    let replace = world.wish(&["wwid-4", "wwid-2", "wwid-3"], &[]);
    let replace = matches!(life, Life::WithSets).then_some(replace);
    for verb in [first, set].into_iter().chain(replace) {
        let on = [1, 2].into_iter().find(|one| world.hosts[one].is_awake());
        if let Some(on) = on {
            world.ask_for(on, verb);
        }
        world.run(Duration::from_millis(1500));
    }
    world
}

/// Returns the number of single-fault runs.
#[must_use]
pub fn lives() -> u64 {
    Life::Ordinary.lives() + lives_with_sets() + lives_on_the_way()
}

/// Returns the number of runs with disk sets. They are numbered just before the runs that move to
/// another disk.
#[must_use]
pub fn lives_with_sets() -> u64 {
    Life::WithSets.lives()
}

/// Returns the number of runs that move to another quorum disk. They are numbered last.
#[must_use]
pub fn lives_on_the_way() -> u64 {
    Life::OnTheWay.lives()
}

/// Performs run `number`. Numbers from [`lives`] upwards have a migrating guest. `tells` enables
/// the timeline.
#[must_use]
pub fn one_fault(number: u64, guards: Guards, tells: bool) -> Report {
    if let Some(number) = number.checked_sub(lives()) {
        return super::guests::one_fault(number, guards, tells);
    }
    let ordinary = Life::Ordinary.lives();
    let (life, number) = match number.checked_sub(ordinary) {
        None => (Life::Ordinary, number),
        Some(rest) if rest < lives_with_sets() => (Life::WithSets, rest),
        Some(rest) => (Life::OnTheWay, rest - lives_with_sets()),
    };
    let count = life.faults().count() as u64;
    let which = usize::try_from(number % count).unwrap_or(0);
    let (name, fault) = life.faults().nth(which).expect("it is below their number");
    let moment = number / count + 1;
    let mut world = live(life, Some((moment, fault)), guards, tells);
    world.count(name);
    world.run(world.times.lease * 2);
    mend(&mut world);
    recovers(&mut world);
    if !world.is_broken() {
        Checkers::finish(&mut world);
    }
    Report::of(world)
}
