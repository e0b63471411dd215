//! Random runs with hung hosts, groups that wait for power, and devices that fail.

use super::{Behaviour, Defect};
use crate::cluster::initial_log::{GROUPS, apply_effects, apply_verb, database, node_name};
use crate::cluster::plan::{heal_and_check, pick};
use crate::cluster::random_runs::play;
use crate::cluster::{Report, World};
use quorum_core::change::{Setting, Verb};
use quorum_core::database::{Database, Effect};
use quorum_core::level::Level;
use quorum_disk_sim::phases::run_recovery_phase;
use quorum_disk_sim::rng::Rng;
use std::time::Duration;

const FAULT_PHASE: Duration = Duration::from_mins(2);
/// How long requests may stay open after all faults have ended.
const CLOSING_MAX: Duration = Duration::from_mins(10);
const CLOSING_STEP: Duration = Duration::from_secs(5);

/// Simulates the cluster generated from `seed`.
#[must_use]
pub fn run_with_power_devices(seed: u64) -> Report {
    let log = if seed.is_multiple_of(2) {
        log_with_passed_tests
    } else {
        initial_log
    };
    play(Rng(seed), log, |world, rng| {
        // A quorum disk that loses a request also loses its protection.
        world.keeps_writes = true;
        world.run(world.times.lease * 4);
        world.inject_for(FAULT_PHASE, |world| {
            world.inject_power_event(rng);
            world.run_below(rng, Duration::from_secs(4));
        });
        world.repair_power();
        heal_and_check(world);
    })
}

fn initial_log(nodes: u8) -> Database {
    let mut log = database(nodes, &GROUPS, Level::NEWEST);
    require_power_off(&mut log, nodes);
    log
}

/// Gives each node devices, and each group storage that only they protect.
pub(in crate::cluster) fn require_power_off(log: &mut Database, nodes: u8) {
    for verb in (1..=nodes).flat_map(add_devices) {
        apply_verb(log, verb);
    }
    for group in GROUPS.map(str::to_owned) {
        let storage = Setting::new("unfenced_storage", "/srv/nfs");
        let settings = vec![storage, Setting::new("proof", "power")];
        apply_verb(log, Verb::SetGroup { group, settings });
    }
}

fn log_with_passed_tests(nodes: u8) -> Database {
    let mut log = initial_log(nodes);
    let effects = Vec::from_iter(log.views().nodes.values().map(|node| {
        let key = format!("nodes/{}/power_passed", node.name);
        let ids = Vec::from_iter(
            node.power
                .methods
                .iter()
                .map(quorum_core::power::Method::id),
        );
        Effect::Set(key.parse().expect("a valid key"), ids.into())
    }));
    apply_effects(&mut log, effects);
    log
}

/// Gives a host a controller, and two sockets as the alternative.
fn add_devices(host: u8) -> [Verb; 2] {
    let node = node_name(host);
    let sockets = format!("fence_pdu plug={node}1 --and fence_pdu plug={node}2");
    [format!("fence_bmc plug={node}"), sockets].map(|method| Verb::AddPowerMethod {
        node: node.clone(),
        words: method.split(' ').map(str::to_owned).collect(),
        stays_off: None,
        trust: true,
    })
}

impl World {
    /// Repairs the devices, and runs until no group waits for one.
    pub(in crate::cluster) fn repair_power(&mut self) {
        self.finish_fencing();
        // An evicted node keeps its groups until it is fenced, which a new owner's uptime may delay.
        run_recovery_phase(self, CLOSING_MAX, CLOSING_STEP, |world| {
            let mut nodes = world.truth.database.views().nodes.values();
            nodes.all(|node| !node.evicted).then_some(())
        });
    }

    pub(in crate::cluster) fn inject_power_event(&mut self, rng: &mut Rng) {
        let hosts = self.host_numbers();
        let (host, on) = (pick(rng, &hosts), pick(rng, &hosts));
        let node = node_name(host);
        match rng.below(24) {
            0 | 1 => self.inject_fault("fault: host hangs", |world| world.hang(host)),
            2 | 3 => self.end_hang(host),
            4..=7 => {
                let plug = format!("{node}{}", pick(rng, &["", "", "1", "2"]));
                let defects = [Defect::None, Defect::None, Defect::Dead, Defect::Stuck];
                let behaviour = Behaviour {
                    defect: pick(rng, &defects),
                    agent_delay: Duration::from_secs(pick(rng, &[0, 0, 2, 8])),
                    off_delay: Duration::from_secs(pick(rng, &[0, 0, 5, 55])),
                    result_delay: Duration::from_secs(pick(rng, &[0, 0, 0, 3, 40])),
                };
                self.power.behaviours.insert(plug, behaviour);
            }
            8 => {
                let verb = if rng.chance(500) {
                    Verb::FenceNode { node }
                } else {
                    Verb::TestFencing { node, method: None }
                };
                self.request_change(on, verb);
            }
            9 => {
                self.repair_network();
                self.end_disk_outages();
            }
            _ => self.inject_random_event(rng),
        }
    }

    /// Repairs the devices and hosts, and runs until every node has a trusted device and no open
    /// request.
    fn finish_fencing(&mut self) {
        self.power.behaviours.clear();
        self.repair_network();
        self.network.heal();
        self.end_disk_outages();
        let end = self.now + CLOSING_MAX;
        while !self.is_broken() {
            self.power.switched_off.clear();
            for host in self.host_numbers() {
                self.end_hang(host);
                self.restore_node(host);
            }
            self.run(CLOSING_STEP);
            let nodes = self.truth.database.views().nodes.values();
            let mut open = nodes.filter(|node| {
                let power = &node.power;
                power.request.is_some() || power.demand.is_some() || !power.can_fence()
            });
            let Some(node) = open.next() else { return };
            if self.now >= end {
                let text = format!("fencing does not finish after all repairs: {node:?}");
                self.checkers.record_violation(self.now, text);
            }
        }
    }

    /// Starts a node that is down or has left, and gives devices to one that has just joined.
    fn restore_node(&mut self, host: u8) {
        let Some(node) = self.truth.database.views().nodes.get(&node_name(host)) else {
            return;
        };
        // An operator does not switch a node on while the owner is trying to see it off.
        if node.power.request.is_some() && !node.power.is_confirmed_off() && self.owner().is_some()
        {
            return;
        }
        let lacks_devices = !node.power.can_fence();
        // A second fault during an unproven `off` looks like a wrong plug, and needs an operator.
        let database = &self.truth.database;
        let has_failed = |name| {
            database
                .get(&format!("nodes/{name}/power_failed"))
                .is_some()
        };
        let is_doubted =
            !node.power.methods.is_empty() && database.views().nodes.keys().any(has_failed);
        let replacement = is_doubted.then(|| Verb::AddPowerMethod {
            node: node.name.clone(),
            words: vec!["fence_new".into(), format!("plug={}", node.name)],
            stays_off: None,
            trust: true,
        });
        if self.hosts[&host]
            .node
            .as_ref()
            .is_none_or(|node| node.has_left())
        {
            self.stop_service(host);
            self.start_again(host);
        }
        if let Some(owner) = self.owner().filter(|_| lacks_devices) {
            for verb in add_devices(host).into_iter().chain(replacement) {
                self.request_change(owner, verb);
            }
        }
    }
}
