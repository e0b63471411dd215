//! Random rolls on shared and on hosted quorum disks.
//!
//! The first roll of a run meets faults, and must finish once they are repaired. The second meets
//! none, and must neither halt nor freeze a group.

use crate::cluster::initial_log::{GROUPS, database, node_name};
use crate::cluster::plan::{clear_failure_records, heal_and_check, pick, repair_all};
use crate::cluster::random_runs::play;
use crate::cluster::{Report, World};
use quorum_core::change::Verb;
use quorum_core::level::Level;
use quorum_core::roll::{Outcome, Reboot, Spec, Stage};
use quorum_core::views::{Group, Node, Views};
use quorum_disk_sim::rng::Rng;
use std::time::Duration;

const FAULT_PHASE: Duration = Duration::from_mins(3);
const FINISH_MAX: Duration = Duration::from_mins(20);
const FINISH_STEP: Duration = Duration::from_secs(10);

/// Simulates the cluster generated from `seed`.
#[must_use]
pub fn run_with_roll(seed: u64) -> Report {
    let log = |nodes| database(nodes, &GROUPS, Level::NEWEST);
    play(Rng(seed), log, |world, rng| {
        // A disk that loses the entry which began a command also loses the node's protection.
        world.keeps_writes = true;
        if seed % 2 == 1 {
            world.create_named_hosted_disks(rng.chance(500));
        }
        world.run(world.times.lease * 4 + FINISH_STEP);
        let start = random_roll(rng);

        world.inject_for(FAULT_PHASE, |world| {
            world.keep_rolling(&start);
            world.run_below(rng, Duration::from_secs(6));
            world.inject_roll_event(rng);
        });
        world.complete_roll();
        heal_and_check(world);
        if !world.is_broken() {
            world.check_undisturbed_roll(start);
        }
    })
}

/// Returns the request for a roll that reboots every node.
pub(in crate::cluster) fn random_roll(rng: &mut Rng) -> Verb {
    let mut spec = Spec::default();
    (spec.command, spec.check) = (vec!["patch".into()], vec!["check".into()]);
    (spec.reboot, spec.settle_s, spec.group_settle_s) = (Reboot::Always, 2, 12);
    (spec.at_once, spec.failback) = (pick(rng, &[1, 2, 4]), rng.chance(700));
    Verb::StartRoll {
        spec,
        nodes: Vec::new(),
        yes: false,
        at_ms: 0,
    }
}

/// Returns the nodes that could ever run the group.
fn possible_nodes<'a>(views: &'a Views, group: &Group) -> Vec<&'a Node> {
    let is_possible = |node: &&Node| {
        !node.evicted
            && (group.only.is_empty() || group.only.contains(&node.name))
            && !group.replication.is_asynchronous(&node.name)
    };
    views.nodes.values().filter(is_possible).collect()
}

impl World {
    /// Starts this roll unless one is open.
    pub(in crate::cluster) fn keep_rolling(&mut self, start: &Verb) {
        if self.truth.database.views().open_roll().is_none() {
            self.ask_owner(start.clone());
        }
    }

    /// Repairs all faults until the roll has ended.
    pub(in crate::cluster) fn complete_roll(&mut self) {
        for host in self.roll.hosts.values_mut() {
            host.next_outcome = None;
        }
        self.finish_roll(Self::repair_for_roll);
        self.run(FINISH_STEP);
    }

    fn ask_owner(&mut self, verb: Verb) {
        let ticket = self
            .owner()
            .and_then(|owner| self.request_change(owner, verb));
        self.operators.open.retain(|open, _| Some(*open) != ticket);
    }

    pub(in crate::cluster) fn inject_roll_event(&mut self, rng: &mut Rng) {
        let host = pick(rng, &self.host_numbers());
        let node = node_name(host);
        match rng.below(24) {
            0 => self.inject_fault("fault: owner dies", |world| {
                world.kill(world.owner().unwrap_or(host));
            }),
            1 => self.roll_host(host).next_outcome = Some(Outcome::Failed("it failed".into())),
            2 => {
                let verb = match rng.below(4) {
                    0 => Verb::SkipInRoll { node, yes: false },
                    1 => Verb::CancelRoll { yes: false },
                    _ => Verb::HaltRoll,
                };
                self.ask_owner(verb);
            }
            3..=9 => self.repair_for_roll(),
            _ => self.inject_random_event(rng),
        }
    }

    /// Repairs all faults, and restarts the services of the nodes that have left.
    pub(in crate::cluster) fn repair_and_rejoin(&mut self) {
        for host in self.host_numbers() {
            let node = self.hosts[&host].node.as_ref();
            if node.is_some_and(|node| node.has_left()) {
                self.stop_service(host);
            }
        }
        repair_all(self);
    }

    /// Repairs everything that holds up a roll, and resumes it.
    fn repair_for_roll(&mut self) {
        let all = self.host_numbers();
        self.repair_and_rejoin();
        clear_failure_records(self, &all);
        // No drain moves an instance to a node on which it has failed, until a start clears that.
        let groups = self.truth.database.views().groups.values();
        let failed = groups.filter(|one| one.parent().is_some() && !one.failures.is_empty());
        for group in Vec::from_iter(failed.map(|one| one.name.clone())) {
            self.ask_owner(Verb::StartGroup { group });
        }
        let views = self.truth.database.views();
        if views.open_roll().is_some_and(|roll| roll.halted.is_some()) {
            *self.counts.entry("roll: retry").or_default() += 1;
        }
        let (mut yes, mut is_blocked) = (false, false);
        for group in views.groups.values().filter(|one| one.parent().is_none()) {
            let nodes = possible_nodes(views, group);
            // After evictions, a group or its writes may have to stop for a node's turn.
            yes |= nodes.len() < if group.replication.is_strict { 3 } else { 2 };
            // An eviction may also leave only nodes that are being drained. They wait for each
            // other until the stage's time limit, or until the operator halts the roll.
            is_blocked |= nodes.len() > 1
                && nodes
                    .iter()
                    .all(|node| node.roll_stage() == Some(Stage::Drain))
                && self.counts.contains_key("operator: evict");
        }
        if is_blocked {
            self.count("roll: halted after an eviction");
            self.ask_owner(Verb::HaltRoll);
            self.run(FINISH_STEP);
        }
        self.ask_owner(Verb::RetryRoll { yes, at_ms: 0 });
    }

    /// Runs until the roll has ended, and calls `tend` between the steps.
    fn finish_roll(&mut self, tend: fn(&mut Self)) {
        let end = self.now + FINISH_MAX;
        while !self.is_broken() {
            tend(self);
            self.run(FINISH_STEP);
            let database = &self.truth.database;
            let Some(roll) = database.views().open_roll() else {
                return;
            };
            if self.now >= end {
                let seen = self.owner().and_then(|owner| {
                    Some(
                        self.hosts[&owner]
                            .node
                            .as_ref()?
                            .facts(self.local_time(owner)),
                    )
                });
                let turns = seen
                    .unwrap_or_default()
                    .roll_progress(database, self.wall_clock());
                let text = format!("the roll does not finish: {roll:?} {turns:?}");
                self.checkers.record_violation(self.now, text);
            }
        }
    }

    fn check_undisturbed_roll(&mut self, start: Verb) {
        self.finish_roll(Self::repair_for_roll);
        let nodes = self.truth.database.views().nodes.len() as u64;
        if nodes == 1 {
            return;
        }
        let counts = |world: &Self| {
            ["roll: reboot", "frozen"].map(|what| world.counts.get(what).copied().unwrap_or(0))
        };
        let [reboots, freezes] = counts(self);
        self.ask_owner(start);
        self.finish_roll(|_| ());
        let (expected, found) = ([reboots + nodes, freezes], counts(self));
        if found != expected {
            let text = format!("reboots and freezes are {found:?}, not {expected:?}");
            self.checkers.record_violation(self.now, text);
        }
        self.count("roll: undisturbed");
    }
}
