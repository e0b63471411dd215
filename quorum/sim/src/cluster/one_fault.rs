//! Every single fault, at every moment in the life of a small cluster: two nodes and one group.
//!
//! Nothing else is left to chance, so every life is the same until its fault. Both nodes start, the group starts, somebody
//! moves it, somebody writes. A fault comes between any two things that happen, whatever they are: a message that arrives, a
//! command that takes effect on the disk, an answer, a timer. What went wrong is mended two leases later, and then everything
//! has to run again within the bound.
//!
//! What is exhausted is the moment of the fault, on the shipped machines, arbitration and log. The order of what happens
//! otherwise is that of one schedule; other orders are left to the random clusters.
//!
//! In the later ones of these lives somebody wants three quorum disks or another single one, and the faults come while the owner is on its way there, too.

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

/// What goes wrong.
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

/// What goes wrong on the way to another quorum disk, beside all that.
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

/// What goes wrong with one disk of a set, beside all that.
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

/// What people want of the cluster.
#[derive(Clone, Copy)]
enum Life {
    /// Somebody moves the group, and somebody writes.
    Ordinary,
    /// Somebody wants another quorum disk.
    OnTheWay,
    /// Somebody wants three of them, and then another one in place of the first.
    WithSets,
}

impl Life {
    /// What may go wrong in it.
    fn faults(self) -> impl Iterator<Item = (&'static str, Fault)> {
        let more = match self {
            Self::Ordinary => &[],
            Self::OnTheWay => ON_THE_WAY,
            Self::WithSets => WITH_SETS,
        };
        FAULTS.iter().chain(more).copied()
    }

    /// So many things happen in it.
    fn moments(self) -> u64 {
        live(self, None, Guards::default(), false).moment
    }

    fn lives(self) -> u64 {
        /// Every life begins as the one without a fault.
        static MOMENTS: [OnceLock<u64>; 3] = [const { OnceLock::new() }; 3];
        let moments = MOMENTS[self as usize].get_or_init(|| self.moments());
        moments * self.faults().count() as u64
    }
}

/// The cluster lives until its last fault can have come.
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

/// So many lives there are.
#[must_use]
pub fn lives() -> u64 {
    Life::Ordinary.lives() + lives_with_sets() + lives_on_the_way()
}

/// So many of them, just before those on the way to another disk, have sets of quorum disks.
#[must_use]
pub fn lives_with_sets() -> u64 {
    Life::WithSets.lives()
}

/// So many of them, the last ones, are on the way to another quorum disk.
#[must_use]
pub fn lives_on_the_way() -> u64 {
    Life::OnTheWay.lives()
}

/// The life with this number. Those from [`lives`] on have a guest that migrates. `tells`: with its timeline.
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
