//! Lasting faults of log I/O on disks that still execute reservation commands.

use super::initial_log::{GROUPS, database};
use super::plan::{heal_and_check, pick};
use super::random_runs::play;
use super::{Report, World};
use quorum_core::level::Level;
use quorum_disk_sim::rng::Rng;
use std::time::Duration;

/// The commands that a fault affects.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Affected {
    /// Writes that are larger than a superblock.
    LargeWrites,
    /// Reads of that size.
    LargeReads,
    Writes,
    /// Writes, and reads of the log.
    Transfers,
}

/// A fault between one host and its disks.
#[derive(Clone, Copy, Debug)]
pub(super) struct WriteFault {
    pub(super) host: u8,
    /// The disk's index, or `None` for all disks.
    pub(super) disk: Option<usize>,
    pub(super) affects: Affected,
    /// Whether a write takes effect but times out. Otherwise it is refused at once.
    pub(super) stalls: bool,
}

impl World {
    pub(super) fn write_fault(&self, disk: usize, host: u8) -> Option<WriteFault> {
        let mut faults = self.write_faults.iter().copied();
        faults.rfind(|fault| fault.host == host && fault.disk.is_none_or(|one| one == disk))
    }

    pub(super) fn inject_write_fault(&mut self, rng: &mut Rng) {
        let hosts = match self.owner() {
            Some(owner) if rng.chance(600) => vec![owner],
            Some(_) | None => self.host_numbers(),
        };
        let disks = Vec::from_iter(0..self.disks.len());
        let disk = rng.chance(250).then(|| pick(rng, &disks));
        let affects = pick(
            rng,
            &[Affected::LargeWrites, Affected::Writes, Affected::Transfers],
        );
        let stalls = rng.chance(500);
        for host in hosts {
            let fault = WriteFault {
                host,
                disk,
                affects,
                stalls,
            };
            self.trace(host, || format!("{fault:?}"));
            self.write_faults.push(fault);
        }
    }
}

/// Simulates the cluster generated from `seed`, with write faults among all the others.
#[must_use]
pub fn run_with_write_faults(seed: u64) -> Report {
    let log = |nodes| database(nodes, &GROUPS, Level::NEWEST);
    play(Rng(seed), log, |world, rng| {
        let lease = world.times.lease;
        world.run(lease * 4);
        if rng.chance(400) {
            let request = world.disk_set_request(&["x", "y", "z"], &[]);
            world.request_change(1, request);
            world.run(lease * 4);
        }
        world.inject_for(lease * 30, |world| {
            match rng.below(8) {
                0 | 1 => world.inject_write_fault(rng),
                2 => world.write_faults.clear(),
                _ => world.inject_random_event(rng),
            }
            world.run(pick(
                rng,
                &[Duration::ZERO, lease / 7, lease / 2, lease * 3],
            ));
        });
        heal_and_check(world);
    })
}
