//! Random runs in which groups need each other, and compete for too little memory.

use super::checkers::ordering::{Starts, check_settled};
use super::initial_log::{GROUPS, apply_verb, database, node_name};
use super::plan::{heal_and_check, pick, recovery_timeout, repair_all};
use super::random_runs::play;
use super::{Report, World};
use quorum_core::change::{Setting, Verb};
use quorum_core::database::{Database, Value};
use quorum_core::level::Level;
use quorum_disk_sim::rng::Rng;

/// Length of the fault phase, in leases.
const FAULT_PHASE_LEASES: u32 = 40;
/// The group with an instance on every node.
const PROXY: &str = "proxy";

/// Simulates the cluster generated from `seed`.
#[must_use]
pub fn run_with_order_and_priority(seed: u64) -> Report {
    let log = |nodes| initial_log(&mut Rng(!seed), nodes);
    play(Rng(seed), log, |world, rng| {
        world.checkers.starts = Some(Starts::default());
        let lease = world.times.lease;
        world.run(lease * 2);
        world.inject_for(lease * FAULT_PHASE_LEASES, |world| {
            inject_event(world, rng);
            world.run_below(rng, lease / 2);
        });

        repair_all(world);
        world.run(recovery_timeout(&world.times, false) * 2);
        if let Some(violation) = check_settled(world) {
            world.checkers.record_violation(world.now, violation);
        }
        if !world.is_broken() {
            lift_limits(world);
            heal_and_check(world);
        }
    })
}

fn initial_log(rng: &mut Rng, nodes: u8) -> Database {
    let mut log = database(nodes, &[&GROUPS[..], &[PROXY]].concat(), Level::NEWEST);
    apply_verb(&mut log, set(PROXY, "instances", "all"));
    add_priorities(&mut log, rng, nodes);
    log
}

/// Gives the groups sizes, priorities and requirements.
pub(super) fn add_priorities(log: &mut Database, rng: &mut Rng, nodes: u8) {
    let memory = |number| {
        (
            format!("nodes/{}/memory", node_name(number)),
            Value::Number(4096),
        )
    };
    let entries = (1..=nodes).map(memory).collect();
    apply_verb(log, Verb::SetConfig { entries });
    for (index, group) in GROUPS.into_iter().enumerate() {
        apply_verb(
            log,
            set(
                group,
                "memory",
                pick(rng, &["1024", "2048", "3072", "4096"]),
            ),
        );
        apply_verb(
            log,
            set(group, "priority", pick(rng, &["-5", "0", "10", "20"])),
        );
        if rng.chance(300) {
            apply_verb(log, set(group, "needs_here", PROXY));
        }
        let later = &GROUPS[index + 1..];
        if !later.is_empty() && rng.chance(600) {
            let setting = pick(rng, &["after", "needs", "restart_with"]);
            apply_verb(log, set(group, setting, pick(rng, later)));
        }
    }
}

pub(super) fn inject_event(world: &mut World, rng: &mut Rng) {
    let hosts = world.host_numbers();
    let (group, node) = (pick(rng, &GROUPS).to_owned(), node_name(pick(rng, &hosts)));
    let verb = match rng.below(60) {
        0 => Verb::StopWithDependents { group },
        1 | 2 => Verb::StartGroup { group },
        3 => Verb::RestartGroup { group },
        4 | 5 => Verb::MoveDisplacing { group, to: None },
        6 => Verb::PauseDisplacing { node },
        7 | 8 => Verb::ResumeNode {
            node,
            failback: true,
        },
        9 => Verb::StopGroup {
            group: format!("{PROXY}@{node}"),
        },
        10 | 11 => Verb::StartGroup {
            group: PROXY.into(),
        },
        12 => set(&group, "priority", pick(rng, &["-10", "30"])),
        _ => return world.inject_random_event(rng),
    };
    world.request_change(pick(rng, &hosts), verb);
}

/// Removes the groups' sizes and starts every instance, so that all groups can run in the end.
pub(super) fn lift_limits(world: &mut World) {
    for on in world.host_numbers() {
        if world.is_cluster_node(on) {
            for group in GROUPS {
                world.request_change(on, set(group, "memory", ""));
            }
            world.request_change(
                on,
                Verb::StartGroup {
                    group: PROXY.into(),
                },
            );
        }
    }
}

pub(super) fn set(group: &str, name: &str, value: &str) -> Verb {
    Verb::SetGroup {
        group: group.to_owned(),
        settings: vec![Setting::new(name, value)],
    }
}
