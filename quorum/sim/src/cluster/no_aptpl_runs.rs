//! Random runs on quorum disks that forget all keys and the reservation when they lose power.

use super::disk_commands::nexus;
use super::initial_log::{GROUPS, database};
use super::plan::{heal_and_check, pick};
use super::random_runs::play;
use super::{Report, World};
use quorum_core::level::Level;
use quorum_disk_sim::arbitration::disk::{Disk, MissingFeatures};
use quorum_disk_sim::rng::Rng;
use scsi::logical_unit::Behaviour;

/// Length of the fault phase, in leases.
const FAULT_PHASE_LEASES: u32 = 40;

/// Simulates the cluster generated from `seed`. Odd seeds use sets of quorum disks.
#[must_use]
pub fn run_without_aptpl(seed: u64) -> Report {
    let log = |nodes| database(nodes, &GROUPS, Level::NEWEST);
    play(Rng(seed), log, |world, rng| {
        // Without lost writes, the checkers have no excuse for a missing change.
        world.keeps_writes = true;
        // NVMe has neither resets nor unit attentions, and tgt has no PREEMPT AND ABORT.
        let (is_nvme, is_tgt) = pick(rng, &[(false, false), (true, false), (false, true)]);
        let lacks = MissingFeatures {
            aptpl: true,
            reset: is_nvme,
            clear_task_set: is_nvme,
            attentions: is_nvme,
            abort: is_tgt,
        };
        world.remove_features_of_new_disks(lacks);
        let (lease, has_sets) = (world.times.lease, seed % 2 == 1);
        world.run(lease * 4);
        if has_sets {
            let request = world.disk_set_request(&["wwid-1", "wwid-2", "wwid-3"], &[]);
            world.request_change(1, request);
            world.remove_features_of_new_disks(lacks);
            world.run(lease * 4);
        }
        let mut takes = None;
        world.inject_for(lease * FAULT_PHASE_LEASES, |world| {
            world.inject_random_event(rng);
            if has_sets {
                world.inject_disk_set_event(rng);
                world.remove_features_of_new_disks(lacks);
            }
            // A power loss is most dangerous just after a take, when the old owner may not know yet.
            let before = std::mem::replace(&mut takes, world.counts.get("held").copied());
            if rng.chance(if before == takes { 15 } else { 300 }) {
                world.cut_power_of_some_disks(rng);
            }
            world.run_below(rng, lease / 4);
        });
        heal_and_check(world);
    })
}

impl World {
    /// Replaces the units that were created since the last call, which no node has used yet.
    fn remove_features_of_new_disks(&mut self, lacks: MissingFeatures) {
        let hosts = self.host_numbers();
        for disk in self.disks.iter_mut().filter(|disk| !disk.lacks_aptpl) {
            disk.lacks_aptpl = true;
            disk.unit = Disk::new(Behaviour::Standard, 0, lacks);
            hosts
                .iter()
                .for_each(|host| disk.unit.log_in(nexus(*host, 0)));
        }
    }

    fn cut_power_of_some_disks(&mut self, rng: &mut Rng) {
        let share = pick(rng, &[500, 1000]);
        for disk in (0..self.disks.len()).filter(|_| rng.chance(share)) {
            let was_reserved = !self.disks[disk].unit.is_open();
            self.inject_fault("fault: power loss of the disk", |world| {
                world.disks[disk].unit.lose_power();
            });
            if was_reserved && self.disks[disk].unit.is_open() {
                self.count("reservation forgotten");
            }
        }
    }
}
