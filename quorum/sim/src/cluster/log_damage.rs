//! One damaged sector in a log: rot, a medium error, or a write that ends early and reports GOOD.
//!
//! Either the owner lives and must repair the log within a minute, or it dies at once and a
//! successor must continue without it. Damage to an unsealed last frame is the format's blind spot,
//! so the owner dies only after a seal.

use super::initial_log::{GROUPS, database};
use super::plan::{heal_and_check, pick};
use super::random_runs::play;
use super::{Report, World};
use quorum_core::level::Level;
use quorum_disk_sim::rng::Rng;
use std::time::Duration;

/// Interval at which the log threads get their turn to seal and verify.
const IDLE_INTERVAL: Duration = Duration::from_millis(50);

/// How long a living owner gets: the interval of its passes, one pass, and a repair.
const REPAIR_MAX: Duration = Duration::from_secs(50);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum SectorFault {
    Rot,
    /// Reads fail until the sector is written again.
    Unreadable,
    /// The last sector of the next frame is not written.
    ShortWrite,
}

impl World {
    /// Runs for `span` or until `is_done`, and returns whether that ended it.
    fn run_verifying(&mut self, span: Duration, is_done: impl Fn(&Self) -> bool) -> bool {
        let end = self.now + span;
        while self.now < end && !self.is_broken() && !is_done(self) {
            self.run(IDLE_INTERVAL);
            self.tend_idle_logs();
        }
        is_done(self)
    }

    fn write_some(&mut self, count: u64) {
        for _ in 0..count {
            self.request_write(self.owner().unwrap_or(1));
            self.run(Duration::from_millis(15));
        }
    }

    /// Returns whether a node without a replica would find every committed record on every voter,
    /// and no owner has a doubt about that.
    fn has_sound_logs(&self) -> bool {
        let has_all = |disk: usize| {
            let log = self.disks[disk].log.read();
            log.is_some_and(|log| log.includes(self.truth.database.standing()))
        };
        let has_doubt = self.hosts.iter().any(|(number, host)| {
            let faults = |node| host.custody.log_faults(node, self.local_time(*number));
            host.node
                .as_ref()
                .is_some_and(|node| !faults(node).is_empty())
        });
        !has_doubt && self.voters().into_iter().all(has_all)
    }

    fn expect_repair(&mut self) {
        let repairs = |world: &Self| world.counts.get("log repaired").copied();
        let before = repairs(self);
        self.run_verifying(REPAIR_MAX, |world| {
            repairs(world) > before && world.has_sound_logs()
        });
        if repairs(self) > before {
            self.count("damage repaired by a living owner");
        }
        if !self.run_verifying(self.times.lease, Self::has_sound_logs) {
            let why = "a living owner has not repaired its log".to_owned();
            self.checkers.record_violation(self.now, why);
        }
    }

    fn expect_failover(&mut self) {
        let Some(owner) = self.owner() else { return };
        let epoch = self.truth.database.position().epoch;
        self.kill(owner);
        let has_continued =
            |world: &Self| world.truth.database.position().epoch > epoch && world.has_sound_logs();
        if !self.run_verifying(self.times.lease * 20, has_continued) {
            let why = "no successor has continued with sound logs".to_owned();
            self.checkers.record_violation(self.now, why);
        }
        self.start_again(owner);
        self.run_verifying(self.times.lease * 2, |_| false);
    }
}

/// Simulates the cluster generated from `seed`, and damages one sector of one of its logs.
#[must_use]
pub fn run_with_a_damaged_sector(seed: u64) -> Report {
    let log = |nodes| database(nodes, &GROUPS, Level::NEWEST);
    play(Rng(seed), log, |world, rng| {
        let lease = world.times.lease;
        world.run(lease * 4);
        if rng.chance(400) {
            let request = world.disk_set_request(&["x", "y", "z"], &[]);
            world.request_change(1, request);
            world.run(lease * 4);
        }
        world.write_some(pick(rng, &[5, 40, 40, 400]));
        if rng.chance(300) {
            world.expect_failover();
            world.write_some(rng.below(20));
        }
        world.run_verifying(lease, |_| false);
        let faults = [
            SectorFault::Rot,
            SectorFault::Rot,
            SectorFault::Unreadable,
            SectorFault::ShortWrite,
        ];
        let (disk, fault) = (pick(rng, &world.voters()), pick(rng, &faults));
        let sector = world.disks[disk].log.damage(fault, rng);
        world.trace(1, || format!("{fault:?} on disk {disk}, sector {sector:?}"));
        if fault == SectorFault::ShortWrite || rng.chance(500) {
            world.write_some(rng.below(4) + u64::from(sector.is_none()));
            world.expect_repair();
        }
        world.expect_failover();
        heal_and_check(world);
    })
}

/// Simulates a set of disks, one of which loses every superblock. Either the owner or its successor
/// must refill that disk.
#[must_use]
pub fn run_with_lost_superblocks(seed: u64) -> Report {
    let log = |nodes| database(nodes, &GROUPS, Level::NEWEST);
    play(Rng(seed), log, |world, rng| {
        let lease = world.times.lease;
        world.run(lease * 4);
        let request = world.disk_set_request(&["x", "y", "z"], &[]);
        world.request_change(1, request);
        world.run(lease * 4);
        world.write_some(rng.below(40));
        let voters = world.voters();
        if voters.len() == 3 && world.run_verifying(lease * 4, World::has_sound_logs) {
            world.disks[pick(rng, &voters)].log.flip_superblocks();
            if rng.chance(500) {
                world.write_some(rng.below(4));
                world.expect_repair();
            }
            world.expect_failover();
        }
        heal_and_check(world);
    })
}

/// Simulates an owner that dies with a damaged log and changes that no other node has, and returns
/// later. No successor may continue without those changes.
#[must_use]
pub fn run_with_damage_and_lagging_replicas(seed: u64) -> Report {
    let log = |nodes| database(nodes, &GROUPS, Level::NEWEST);
    play(Rng(seed), log, |world, rng| {
        let lease = world.times.lease;
        world.run(lease * 4);
        let owner = world.owner().unwrap_or(1);
        world.block_replication_port(owner);
        world.write_some(20);
        world.run_verifying(IDLE_INTERVAL * 2, |_| false);
        let node = world.hosts[&owner].node.as_ref();
        let replica = node.expect("the owner runs").replica().clone();
        world.kill(owner);
        let log = world.disks[0].log.clone();
        while log.read().is_some() {
            log.damage(SectorFault::Unreadable, rng);
        }
        world.repair_network();
        world.run_below(rng, lease * 4);
        world.start(owner, replica);
        heal_and_check(world);
    })
}
