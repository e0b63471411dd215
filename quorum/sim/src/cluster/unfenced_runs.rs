//! Random runs in which every group writes to unfenced storage.

use super::Report;
use super::initial_log::{GROUPS, apply_verb, database};
use super::plan::{heal_and_check, pick};
use super::random_runs::play;
use quorum_core::change::{Setting, Verb};
use quorum_core::level::Level;
use quorum_disk_sim::rng::Rng;

/// Length of the fault phase, in leases.
const FAULT_PHASE_LEASES: u32 = 30;

/// What a run with unfenced storage includes, in addition to the usual faults.
#[derive(Clone, Copy, Debug)]
pub struct UnfencedRun {
    /// Whether the groups declare their storage. Otherwise their assignments have no fencing wait.
    pub is_declared: bool,
    /// Whether the first nodes have watchdogs. Then only hosts with a watchdog hang.
    pub has_watchdogs: bool,
    /// Whether hosts hang.
    pub has_hung_hosts: bool,
}

impl UnfencedRun {
    /// Simulates the cluster generated from `seed`.
    #[must_use]
    pub fn simulate(self, seed: u64) -> Report {
        let log = |nodes| {
            let mut log = database(nodes, &GROUPS, Level::NEWEST);
            if self.has_watchdogs {
                let verbs: Vec<_> = log
                    .names_below("nodes")
                    .flat_map(super::watchdog::setup)
                    .collect();
                verbs
                    .into_iter()
                    .for_each(|verb| apply_verb(&mut log, verb));
            }
            for group in GROUPS.into_iter().filter(|_| self.is_declared) {
                let settings = vec![
                    Setting::new("unfenced_storage", "/srv/nfs"),
                    Setting::new("proof", "auto-or-lease"),
                ];
                let group = group.to_owned();
                apply_verb(&mut log, Verb::SetGroup { group, settings });
            }
            log
        };
        play(Rng(seed), log, |world, rng| {
            world.checkers.unfenced_groups = GROUPS.map(str::to_owned).into();
            // A quorum disk that loses an assignment also loses its wait.
            world.keeps_writes = true;
            let lease = world.times.lease;
            world.run(lease * 2);
            let hosts = world.host_numbers();
            world.inject_for(lease * FAULT_PHASE_LEASES, |world| {
                let host = pick(rng, &hosts);
                match rng.below(20) {
                    0 if self.has_watchdogs && !world.has_watchdog(host) => {}
                    0 if self.has_hung_hosts => {
                        world.inject_fault("fault: host hangs", |world| world.hang(host));
                    }
                    1..=3 => world.end_hang(host),
                    _ => world.inject_random_event(rng),
                }
                world.run_below(rng, lease / 3);
            });
            hosts.iter().for_each(|host| world.end_hang(*host));
            heal_and_check(world);
        })
    }
}
