//! Random runs in which absent nodes return while the owner relies on their marks.

use super::initial_log::{GROUPS, apply_verb, database, node_name};
use super::plan::{heal_and_check, pick};
use super::random_runs::play;
use super::{Report, World};
use quorum_core::change::{Setting, Verb};
use quorum_core::database::Database;
use quorum_core::level::Level;
use quorum_disk_sim::rng::Rng;
use std::time::Duration;

/// The time after which a node that is off is excused, with a margin for slow clocks.
const EXCUSED_AFTER: Duration = Duration::from_secs(125);
const FAULT_PHASE: Duration = Duration::from_secs(80);

/// Simulates the cluster generated from `seed`.
#[must_use]
pub fn run_with_absent_nodes(seed: u64) -> Report {
    let mut rng = Rng(seed);
    let has_watchdogs = rng.chance(500);
    let log = |nodes| initial_log(nodes, has_watchdogs);
    play(rng, log, |world, rng| {
        if has_watchdogs {
            world.checkers.unfenced_groups = GROUPS.map(str::to_owned).into();
        }
        // The simulator's disks can lose writes of any age, but a mark is trusted after a minute.
        world.keeps_writes = true;
        let lease = world.times.lease;
        world.run(lease * 4);
        if rng.chance(300) {
            let request = world.disk_set_request(&["x", "y", "z"], &[]);
            world.request_change(1, request);
            world.run(lease * 4);
        }
        let mut nodes = world.host_numbers();
        nodes.retain(|node| world.is_cluster_node(*node));
        let first = pick(rng, &nodes[1..]);
        let (absent, present): (Vec<u8>, Vec<u8>) = nodes
            .iter()
            .partition(|&&node| node == first || node > 1 && rng.chance(300));
        absent.iter().for_each(|node| world.kill(*node));
        world.run(EXCUSED_AFTER + lease * 2);

        world.silent.extend(&present);
        world.run(lease * 3 / 2);
        if world
            .hosts
            .values()
            .any(|host| host.monitors.running().next().is_some())
        {
            world.count("groups run by an excuse");
        }
        world.network.cut_between(&absent, &present);
        absent.iter().for_each(|node| world.start_again(*node));
        world.schedule_all_link_updates();
        world.inject_for(FAULT_PHASE, |world| {
            world.run_below(rng, Duration::from_secs(6));
            world.inject_absence_event(rng, &nodes);
        });
        heal_and_check(world);
    })
}

fn initial_log(nodes: u8, has_watchdogs: bool) -> Database {
    let mut log = database(nodes, &GROUPS, Level::NEWEST);
    if has_watchdogs {
        require_watchdogs(&mut log, nodes);
    }
    log
}

/// Gives each node a watchdog, and each group unfenced storage.
pub(super) fn require_watchdogs(log: &mut Database, nodes: u8) {
    for node in 1..=nodes {
        for verb in super::watchdog::setup(&node_name(node)) {
            apply_verb(log, verb);
        }
    }
    for group in GROUPS.map(str::to_owned) {
        let settings = vec![Setting::new("unfenced_storage", "/srv/nfs")];
        apply_verb(log, Verb::SetGroup { group, settings });
    }
}

impl World {
    fn inject_absence_event(&mut self, rng: &mut Rng, nodes: &[u8]) {
        let (one, other) = (pick(rng, nodes), pick(rng, nodes));
        match rng.below(12) {
            0 => {
                let seconds = pick(rng, &["0", "10", "60"]);
                let entries = vec![("cluster/promise_s".to_owned(), seconds.into())];
                self.request_change(one, Verb::SetConfig { entries });
            }
            1 => {
                self.network.mend(one, other);
                self.network.mend(other, one);
                self.schedule_all_link_updates();
            }
            2 => {
                self.silent.remove(&one);
            }
            3 => {
                if let Some(owner) = self.owner() {
                    self.stop_service(owner);
                    self.start_again(owner);
                }
            }
            _ => self.inject_random_event(rng),
        }
    }
}
