//! Random runs with instances: changes and scaling under faults, then a change that cannot work.

use super::initial_log::{GROUPS, apply_verb, database, node_name};
use super::monitors::FAILING_COMMAND;
use super::plan::{clear_failure_records, heal_and_check, pick};
use super::random_runs::play;
use super::{Report, World};
use quorum_core::change::{NewResource, Setting, Verb};
use quorum_core::database::Database;
use quorum_core::level::Level;
use quorum_disk_sim::phases::run_recovery_phase;
use quorum_disk_sim::rng::Rng;
use std::time::Duration;

const EVERYWHERE: &str = "proxy";
const NUMBERED: &str = "dns";
const PARENTS: [&str; 2] = [EVERYWHERE, NUMBERED];
const FINAL_COUNT: usize = 2;
const FINAL_COMMAND: &str = "/bin/final";
const FAULT_PHASE: Duration = Duration::from_mins(1);
/// Enough time to update every instance of a cluster without faults.
const UPDATE_TIME_MAX: Duration = Duration::from_mins(1);

/// Simulates the cluster generated from `seed`.
#[must_use]
pub fn run_with_instances(seed: u64) -> Report {
    play(Rng(seed), initial_log, |world, rng| {
        world.keeps_writes = true;
        world.run(world.times.lease * 4);
        let hosts = world.host_numbers();
        world.inject_for(FAULT_PHASE, |world| {
            if rng.chance(250) {
                world.request_change(pick(rng, &hosts), random_verb(rng));
            } else {
                world.inject_random_event(rng);
            }
            world.run_below(rng, Duration::from_secs(2));
        });
        heal_and_check(world);
        clear_failure_records(world, &hosts);
        world.repair_instances(FINAL_COUNT);
        world.expect_final_command(&hosts, 0);
        // A node that joins later never had the final command, so its instance cannot keep it.
        let updated = world.members_among(&hosts);

        for parent in PARENTS {
            world.complete_change(set_command(parent, FAILING_COMMAND));
        }
        if let Some(owner) = world.owner() {
            world.inject_fault("fault: host dies", |world| world.kill(owner));
        }
        world.run_below(rng, Duration::from_secs(10));
        heal_and_check(world);
        world.run(UPDATE_TIME_MAX);
        world.expect_final_command(&updated, 1);
    })
}

pub(super) fn initial_log(nodes: u8) -> Database {
    let mut log = database(nodes, &GROUPS, Level::NEWEST);
    for (group, instances) in [(EVERYWHERE, "all"), (NUMBERED, "2")] {
        let create = Verb::CreateGroup {
            group: group.into(),
            settings: vec![
                Setting::new("instances", instances),
                Setting::new("settle_s", "12"),
            ],
            resources: vec![NewResource {
                name: "program".into(),
                kind: "command".into(),
                settings: vec![Setting::new("command", "/bin/first")],
            }],
        };
        apply_verb(&mut log, create);
    }
    log
}

pub(super) fn random_verb(rng: &mut Rng) -> Verb {
    let group = pick(rng, &PARENTS).to_owned();
    match rng.below(10) {
        0 => Verb::StopGroup { group },
        1 | 2 => Verb::StartGroup { group },
        3 => Verb::RestartGroup { group },
        4 => Verb::MoveGroup {
            group: format!("{NUMBERED}@1"),
            to: None,
        },
        5 | 6 => set_count(pick(rng, &[1, 2, 3, 5])),
        _ => set_command(
            &group,
            pick(rng, &["/bin/first", "/bin/second", FAILING_COMMAND]),
        ),
    }
}

fn set_count(count: usize) -> Verb {
    Verb::SetGroup {
        group: NUMBERED.into(),
        settings: vec![Setting::new("instances", count.to_string())],
    }
}

fn set_command(group: &str, command: &str) -> Verb {
    Verb::SetResource {
        group: group.into(),
        resource: "program".into(),
        settings: vec![Setting::new("command", command)],
    }
}

impl World {
    /// Starts every instance, with a command that works. `count` of them are numbered.
    pub(super) fn repair_instances(&mut self, count: usize) {
        self.complete_change(set_count(count));
        for parent in PARENTS {
            self.complete_change(Verb::StartGroup {
                group: parent.into(),
            });
            self.complete_change(set_command(parent, FINAL_COMMAND));
        }
    }

    /// Requests a change from the owner, and runs until all requests are answered.
    pub(super) fn complete_change(&mut self, verb: Verb) {
        // The retry of an earlier request could undo this one.
        self.await_answers();
        let step = self.times.lease / 4;
        if let Some(owner) = run_recovery_phase(self, UPDATE_TIME_MAX, step, Self::owner) {
            self.request_change(owner, verb);
        }
        self.await_answers();
    }

    pub(super) fn await_answers(&mut self) {
        let step = self.times.lease / 4;
        let is_answered = |world: &Self| world.operators.open.is_empty().then_some(());
        run_recovery_phase(self, UPDATE_TIME_MAX, step, is_answered);
    }

    /// Checks that all but `lost` instances of each parent come to run the final command. The
    /// number of instances is that for the members among `hosts`.
    fn expect_final_command(&mut self, hosts: &[u8], lost: usize) {
        let step = self.times.lease / 4;
        let is_reached = |world: &Self| world.shortfall(hosts, lost).is_none().then_some(());
        run_recovery_phase(self, UPDATE_TIME_MAX, step, is_reached);
        if let Some(text) = self.shortfall(hosts, lost).filter(|_| !self.is_broken()) {
            self.checkers.record_violation(self.now, text);
        }
    }

    fn members_among(&self, hosts: &[u8]) -> Vec<u8> {
        let views = self.truth.database.views();
        let members = self.hosts.iter().filter(|(number, host)| {
            let node = views.nodes.get(&node_name(**number));
            hosts.contains(number)
                && node.is_some_and(|node| !node.evicted && !node.leaving)
                && host.node.as_ref().is_some_and(|node| !node.has_left())
        });
        members.map(|(number, _)| *number).collect()
    }

    fn shortfall(&self, hosts: &[u8], lost: usize) -> Option<String> {
        let views = self.truth.database.views();
        let nodes = self.members_among(hosts).len();
        PARENTS
            .into_iter()
            .zip([nodes, nodes.min(FINAL_COUNT)])
            .find_map(|(parent, due)| {
                let units = self
                    .hosts
                    .values()
                    .flat_map(|host| host.monitors.active_units());
                let running = units
                    .filter(|(unit, spec)| {
                        unit.group.starts_with(parent)
                            && spec.parameters["command"] == FINAL_COMMAND
                    })
                    .count();
                let is_updating = lost == 0
                    && views.instances_of(parent).any(|one| {
                        one.update.has_turn
                            && one.node().is_some_and(|node| {
                                views
                                    .nodes
                                    .get(node)
                                    .is_some_and(|node| node.incarnation.is_some())
                            })
                    });
                (running + lost < due || is_updating).then(|| {
                    let instances = views.instances_of(parent);
                    let states = Vec::from_iter(
                        instances.map(|one| (&one.name, &one.assignment, &one.failed, one.update)),
                    );
                    format!(
                        "{running} of {due} instances of {parent} run {FINAL_COMMAND}: {states:?}"
                    )
                })
            })
    }
}
