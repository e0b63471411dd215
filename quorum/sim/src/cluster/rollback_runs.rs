//! A witness or a shared disk of a set returns to a snapshot, and nobody can notice.
//!
//! ```text
//!   snapshot of X; Y and some nodes fail ─► writes on X and Z ─► the other nodes and Z fail
//!     ─► X is rolled back ─► the first nodes continue on X and Y ─► everything returns
//! ```
//!
//! The writes are lost. Each node that had them must name them, or report a contradiction.

use super::initial_log::{GROUPS, database};
use super::plan::{heal, heal_and_check, pick};
use super::random_runs::play;
use super::world::FaultRates;
use super::{Report, World};
use quorum_core::ids::Position;
use quorum_core::level::Level;
use quorum_disk_sim::rng::Rng;

/// Salt that gives these worlds an independent random stream for every seed.
const SALT: u64 = 0x726f_6c6c_6261_636b;

/// Simulates a rollback in a cluster with three shared or hosted disks.
#[must_use]
pub fn run_with_rollback(seed: u64, is_hosted: bool) -> Report {
    let log = |nodes| database(nodes, &GROUPS, Level::NEWEST);
    play(Rng(seed ^ SALT), log, |world, rng| {
        (world.keeps_writes, world.chances) = (true, FaultRates::default());
        if is_hosted {
            world.create_named_hosted_disks(true);
        } else {
            let request = world.disk_set_request(&["wwid-1", "wwid-2", "wwid-3"], &[]);
            world.request_change(1, request);
        }
        world.run(world.times.lease * 4);
        heal_and_check(world);
        if world.is_broken() || world.voters().len() < 3 {
            return;
        }
        world.roll_back_a_disk(rng);
        heal(world);
        for number in world.host_numbers() {
            let node = world.hosts[&number].node.as_ref();
            if node.is_some_and(|node| node.contradiction().is_some()) {
                world.count("operator: keeps the disks");
                world.start_from_disk(number);
            }
        }
        heal_and_check(world);
    })
}

impl World {
    fn roll_back_a_disk(&mut self, rng: &mut Rng) {
        let (all, mut disks) = (self.host_numbers(), self.voters());
        // A witness has the highest index.
        disks.sort_unstable();
        disks.swap(0, usize::from(rng.chance(500)));
        let [lagging, current, restored] = disks[..] else {
            return;
        };
        let mut nodes = all.clone();
        nodes.retain(|number| self.is_cluster_node(*number));
        let host_of = |disk| {
            all.iter()
                .copied()
                .find(|one| self.disk_of(*one) == Some(disk))
        };
        let first = host_of(lagging).unwrap_or_else(|| pick(rng, &nodes));
        let informed = host_of(current).or(nodes.iter().copied().find(|one| *one != first));
        let (unaware, aware): (Vec<u8>, Vec<u8>) = nodes
            .iter()
            .partition(|one| **one == first || Some(**one) != informed && rng.chance(500));

        unaware.iter().for_each(|number| self.kill(*number));
        self.disks[lagging].silent.extend(&all);
        let (image, committed) = (
            self.disks[restored].log.snapshot(),
            self.truth.database.clone(),
        );
        self.write_for_a_while(rng, &aware);
        for number in &aware {
            self.host(*number).save();
            self.kill(*number);
        }
        self.run(self.times.lease);
        self.inject_fault("fault: a disk of a set is rolled back", |world| {
            world.disks[current].silent.extend(&all);
            world.disks[lagging].silent.clear();
            world.disks[restored].log.restore(image);
            world.disks[restored].unit.lose_power();
            let logs = [lagging, restored].map(|disk| world.disks[disk].log.read());
            let last = logs.into_iter().flatten().map(|log| log.position()).max();
            let last = last.unwrap_or(Position::START);
            world.checkers.everywhere = world.checkers.everywhere.min(committed.position());
            world.truth.roll_back_set_to(committed, last);
        });
        unaware.iter().for_each(|number| self.start_again(*number));
        self.write_for_a_while(rng, &unaware);
    }

    /// Lets these nodes find an owner, and sends them some writes.
    fn write_for_a_while(&mut self, rng: &mut Rng, nodes: &[u8]) {
        self.run(self.times.cold_start + self.times.turn());
        for _ in 0..=rng.below(10) {
            self.request_write(pick(rng, nodes));
            self.run_below(rng, self.times.lease / 4);
        }
        self.run(self.times.lease);
    }
}
