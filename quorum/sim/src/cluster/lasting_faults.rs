//! Partial faults that outlast the random repairs, so that other faults happen on top of them.

use super::World;
use super::plan::pick;
use quorum_disk_sim::rng::Rng;
use std::time::Duration;

/// A fault between some hosts and all others, or between those hosts and the disks.
pub(super) struct LastingFault {
    kind: Kind,
    these: Vec<u8>,
    those: Vec<u8>,
}

#[derive(Clone, Copy)]
enum Kind {
    OneWayCut,
    Partition,
    /// Datagrams are dropped in one direction, while connections work.
    NoDatagrams,
    /// One direction takes longer than a heartbeat's interval.
    SlowLinks,
    NoDisks,
}

const KINDS: [(Kind, &str); 5] = [
    (Kind::OneWayCut, "lasting fault: one way cut"),
    (Kind::Partition, "lasting fault: partition"),
    (Kind::NoDatagrams, "lasting fault: no datagrams"),
    (Kind::SlowLinks, "lasting fault: slow links"),
    (Kind::NoDisks, "lasting fault: no disks"),
];

impl LastingFault {
    /// Draws a fault and begins it. Half of the faults affect only one pair of hosts.
    pub(super) fn draw(world: &mut World, rng: &mut Rng) -> Self {
        let mut those = world.host_numbers();
        let mut these = Vec::new();
        let count = 1 + rng.below(those.len() as u64 - 1);
        for _ in 0..count {
            let host = pick(rng, &those);
            those.retain(|other| *other != host);
            these.push(host);
        }
        if rng.chance(500) {
            these.truncate(1);
            those = vec![pick(rng, &those)];
        }
        let (kind, name) = pick(rng, &KINDS);
        world.trace(0, || format!("from {these:?} to {those:?}:"));
        let fault = Self { kind, these, those };
        world.inject_fault(name, |world| fault.apply(world));
        world.schedule_all_link_updates();
        fault
    }

    /// Restores the fault. Call it after each event that may have repaired it, before time passes.
    pub(super) fn apply(&self, world: &mut World) {
        let network = &mut world.network;
        for &from in &self.these {
            for &to in &self.those {
                match self.kind {
                    Kind::OneWayCut => network.cut(from, to),
                    Kind::Partition => network.cut_between(&[from], &[to]),
                    Kind::NoDatagrams => network.drop_datagrams(from, to),
                    Kind::SlowLinks => network.slow(from, to, world.times.heartbeat * 2),
                    Kind::NoDisks => drop(world.silent.insert(from)),
                }
            }
        }
    }
}

impl World {
    /// Makes every write to a log slow for good, but not so slow that it times out.
    pub(super) fn slow_down_disks(&mut self, rng: &mut Rng) {
        let bound = self.times.arbitration.command_bound;
        let delay = bound / pick(rng, &[2, 4, 8]);
        self.write_delay = Some(delay.max(Duration::from_millis(40)));
    }
}
