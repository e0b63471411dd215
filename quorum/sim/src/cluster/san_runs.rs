//! What a random cluster does in addition if it has a SAN's faults.
//!
//! ```text
//!   healthy ──► a fault that must disturb no group ──► random faults ──► all end ──► recovery
//! ```

use super::World;
use super::checkers::Checkers;
use super::contender::TWIN_PAUSE;
use super::mounts::GUARD_INTERVAL;
use super::plan::{pick, repair_all, run_until_recovered};
use super::san_faults::San;
use quorum_core::resource::Unit;
use quorum_disk_sim::rng::Rng;
use quorum_disk_sim::san::{SanFault, draw_paths};
use std::time::Duration;

/// Salt that gives the SAN an independent random stream for every seed.
const SAN_SALT: u64 = 0x0073_616e;

/// How long the service waits after an arbiter has refused to register.
const REFUSAL_RETRY_DELAY: Duration = Duration::from_secs(5);

/// The name under which the clusters with a SAN's faults are counted.
const SAN_CLUSTERS: &str = "cluster with SAN faults";

/// A rule that the services break, to show that the checker notices.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum SanMistake {
    /// A node that withdraws releases a disk that it found reserved, as in version 0.1.5.
    AlwaysReleases,
    /// A node contends although its host has old writes.
    IgnoresOldWrites,
    /// An arbiter knows only of the mounts that exist when it starts, as in version 0.1.6.
    IgnoresPendingMounts,
}

/// How a cluster draws its SAN's faults.
#[derive(Clone, Copy)]
pub(super) struct SanPlan {
    /// Whether the cluster has no other faults.
    pub(super) is_alone: bool,
    /// The faults per thousand steps of the fault phase.
    rate: u64,
}

impl World {
    /// Gives a world whose nodes have not started a SAN that fails.
    pub(super) fn add_faulty_san(&mut self, seed: u64, may_be_alone: bool) -> SanPlan {
        let mut san = San::new(Rng(seed.rotate_left(40) ^ SAN_SALT));
        san.is_faulty = true;
        san.paths = draw_paths(&mut san.rng);
        san.is_map = san.rng.chance(500) || san.paths > 1;
        let is_alone = san.rng.chance(333) && may_be_alone;
        let rate = san.rng.pick(&[15, 40]) * if is_alone { 2 } else { 1 };
        self.san = san;
        self.count(SAN_CLUSTERS);
        SanPlan { is_alone, rate }
    }

    fn draw_san_fault(&mut self) -> SanFault {
        SanFault::draw(&mut self.san.rng, &self.times.arbitration, self.san.paths)
    }

    /// Takes one step of the fault phase.
    pub(super) fn inject_san_event(&mut self, plan: SanPlan) {
        self.finish_clean_stops();
        let (hosts, owner, disks) = (self.host_numbers(), self.owner(), self.disks.len());
        let rng = &mut self.san.rng;
        let one = pick(rng, &hosts);
        if rng.chance(plan.rate) {
            let number = owner.filter(|_| rng.chance(500)).unwrap_or(one);
            let disk = pick(rng, &Vec::from_iter(0..disks));
            let fault = self.draw_san_fault();
            self.inject_san_fault(fault, number, disk);
        } else if plan.is_alone && rng.chance(150) && self.is_cluster_node(one) {
            if self.hosts[&one].node.is_some() {
                self.request_write(one);
            } else {
                self.inject_fault("fault: restart", |world| world.start_again(one));
            }
        }
    }

    /// Checks that the groups of a healthy cluster keep running through a pause of the array, or
    /// through the failure of one of several paths.
    pub(super) fn check_groups_survive_san_fault(&mut self) {
        let chances = std::mem::take(&mut self.chances);
        let network = (
            std::mem::take(&mut self.network.chances),
            self.network.delay,
        );
        self.network.delay.1 = self.times.network_delay;
        self.recover_unaided();
        self.run(self.times.lease);
        let fault = loop {
            match self.draw_san_fault() {
                fault @ SanFault::Pause(..) => break fault,
                fault @ (SanFault::Path(..) | SanFault::Fabric(..)) if self.san.paths > 1 => {
                    break fault;
                }
                _ => {}
            }
        };
        let before = self.running_units();
        self.inject_san_fault(fault, self.owner().unwrap_or(1), 0);
        self.run(self.san.calm_at.saturating_since(self.now));
        self.recover_unaided();
        let after = self.running_units();
        if after != before && !self.is_broken() {
            let text = format!("{fault:?} interrupts a group: {before:?} became {after:?}");
            self.checkers.record_violation(self.now, text);
        }
        self.chances = chances;
        (self.network.chances, self.network.delay) = network;
    }

    /// Returns the running units with their hosts, and how often groups were frozen so far.
    fn running_units(&self) -> (Vec<(u8, Unit)>, u64) {
        let units = self.hosts.iter().flat_map(|(number, host)| {
            let units = host.monitors.active_units().into_iter();
            units.map(|(unit, _)| (*number, unit))
        });
        let frozen = self.counts.get("frozen").copied();
        (units.collect(), frozen.unwrap_or(0))
    }

    /// Waits until the SAN's faults have ended. A cluster without other faults must then recover
    /// as soon as its services are started.
    pub(super) fn end_san_faults(&mut self, plan: SanPlan) {
        while self.now < self.san.calm_at && !self.is_broken() {
            let left = self.san.calm_at.saturating_since(self.now);
            self.run(left.min(self.times.lease / 4));
            self.finish_clean_stops();
        }
        if plan.is_alone && !self.is_broken() {
            repair_all(self);
            self.recover_unaided();
        }
    }

    fn recover_unaided(&mut self) {
        if !run_until_recovered(self) && !self.is_broken() {
            Checkers::finish(self);
        }
    }

    /// Returns how much longer the recovery may take in this world. A node may have to end its old
    /// writes after a refusal, and keeps off a disk on which it has met a twin.
    pub(super) fn san_recovery_margin(&self) -> Duration {
        let old_writes = (GUARD_INTERVAL + REFUSAL_RETRY_DELAY) * u32::from(self.san.is_faulty);
        old_writes + TWIN_PAUSE * u32::from(self.san.has_had_twin)
    }
}
