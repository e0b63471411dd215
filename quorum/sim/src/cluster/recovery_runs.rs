//! Random runs in which applications fail their checks, need each other, and tolerate silences.
//!
//! On top of the usual checkers, each run ends with two questions: does every failed group come
//! back without an operator, and does a stun within the tolerance leave every group in place?

use super::initial_log::{GROUPS, apply_verb, database, node_name};
use super::ordered_runs::set;
use super::plan::{heal_and_check, pick, recovery_timeout, repair_all};
use super::random_runs::play;
use super::{Report, World};
use quorum_core::change::{Setting, Verb};
use quorum_core::database::{Database, Value};
use quorum_core::level::Level;
use quorum_core::placement::State;
use quorum_core::views::Assignment;
use quorum_disk_sim::phases::run_recovery_phase;
use quorum_disk_sim::rng::Rng;
use std::collections::BTreeMap;
use std::time::Duration;

const FAULT_PHASE: Duration = Duration::from_mins(2);
/// The group with an instance on every node.
const PROXY: &str = "proxy";
const TOLERANCE: Duration = Duration::from_secs(10);

/// Simulates the cluster generated from `seed`, with retries switched on or off.
#[must_use]
pub fn run_with_recovery(seed: u64, retries: bool) -> Report {
    let log = |nodes| initial_log(&mut Rng(!seed), nodes, retries);
    play(Rng(seed), log, |world, rng| {
        let lease = world.times.lease;
        world.run(lease * 2);
        world.inject_for(FAULT_PHASE, |world| {
            inject_event(world, rng);
            world.run_below(rng, Duration::from_secs(2));
        });
        cure_all(world);
        check_failures_end(world);
        if !world.is_broken() {
            heal_and_check(world);
        }
        if !world.is_broken() {
            check_stun_moves_nothing(world, rng);
        }
    })
}

fn initial_log(rng: &mut Rng, nodes: u8, retries: bool) -> Database {
    let mut log = database(nodes, &[&GROUPS[..], &[PROXY]].concat(), Level::NEWEST);
    add_checks(&mut log, rng, retries);
    log
}

/// Gives the groups health checks, tolerances and requirements.
pub(super) fn add_checks(log: &mut Database, rng: &mut Rng, retries: bool) {
    let entries = vec![
        ("cluster/retry".to_owned(), Value::Flag(retries)),
        (
            "cluster/tolerate_s".to_owned(),
            Value::Number(pick(rng, &[0, 10])),
        ),
    ];
    apply_verb(log, Verb::SetConfig { entries });
    for group in GROUPS.into_iter().chain([PROXY]) {
        let settings = [("check", "/bin/check"), ("check_interval_s", "1")];
        let start = rng.chance(500).then_some(("start_s", "5"));
        let settings = settings.into_iter().chain(start);
        let check = Verb::SetResource {
            group: group.into(),
            resource: "program".into(),
            settings: settings
                .map(|(name, value)| Setting::new(name, value))
                .collect(),
        };
        apply_verb(log, check);
    }
    apply_verb(log, set(PROXY, "instances", "all"));
    for (index, group) in GROUPS.into_iter().enumerate() {
        apply_verb(
            log,
            set(group, "tolerate_s", pick(rng, &["", "", "0", "10"])),
        );
        if rng.chance(400) {
            apply_verb(log, set(group, "needs_here", PROXY));
        }
        let later = &GROUPS[index + 1..];
        if !later.is_empty() && rng.chance(400) {
            apply_verb(log, set(group, "needs", pick(rng, later)));
        }
    }
}

pub(super) fn inject_event(world: &mut World, rng: &mut Rng) {
    let hosts = world.host_numbers();
    let (host, group) = (pick(rng, &hosts), pick(rng, &GROUPS).to_owned());
    let sick = &mut world.health_checks.sick;
    match rng.below(40) {
        0..=2 => drop(sick.insert((host, group))),
        3 => drop(sick.insert((host, format!("{PROXY}@{}", node_name(host))))),
        4 => sick.extend(hosts.into_iter().map(|host| (host, group.clone()))),
        5 => sick.retain(|(one, _)| *one != host),
        6 => {
            for host in hosts {
                let broken = &mut world.host(host).monitors.broken;
                broken.insert(group.clone(), "it has exited".into());
            }
        }
        7..=20 => {}
        _ => world.inject_random_event(rng),
    }
}

pub(super) fn cure_all(world: &mut World) {
    repair_all(world);
    world.health_checks.sick.clear();
    for host in world.host_numbers() {
        world.host(host).monitors.broken.clear();
    }
}

/// Returns a group that has failed on a member which could run it.
fn failed_group(world: &World) -> Option<String> {
    let owner = world.owner()?;
    let node = world.hosts[&owner].node.as_ref()?;
    let now = world.time(owner);
    let mut failed = node
        .views()
        .groups
        .values()
        .filter(|one| one.failed.is_some());
    let is_stuck = |name: &str, on: Option<&str>| {
        node.standing_of(now, name).is_some_and(|standing| {
            matches!(standing.state, State::Failed(_))
                && standing.choices.iter().any(|one| Some(one.as_str()) == on)
        })
    };
    let group = failed.find(|one| !one.held && is_stuck(&one.name, one.node()))?;
    Some(group.name.clone())
}

/// Checks that failed groups recover by themselves. The wall clocks skip the delays, and each hour
/// is one retry of the next group in a chain of requirements.
fn check_failures_end(world: &mut World) {
    let span = recovery_timeout(&world.times, false);
    world.run(span);
    for _ in 0..=GROUPS.len() {
        if failed_group(world).is_none() {
            return;
        }
        world.count("a failed group awaits its retry");
        world.ahead += Duration::from_hours(1);
        let is_over = |world: &World| failed_group(world).is_none().then_some(());
        run_recovery_phase(world, span, Duration::from_secs(1), is_over);
    }
    if let Some(group) = failed_group(world) {
        let violation = format!("{group} stays failed although its fault is repaired");
        world.checkers.record_violation(world.now, violation);
    }
}

fn check_stun_moves_nothing(world: &mut World, rng: &mut Rng) {
    let Some(owner) = world.owner() else { return };
    let seconds = TOLERANCE.as_secs().to_string();
    let groups = GROUPS.map(|group| format!("groups/{group}/tolerate_s"));
    let entries = groups
        .map(|key| (key, Value::from(seconds.as_str())))
        .into();
    world.request_change(owner, Verb::SetConfig { entries });
    // The silences of the fault phase must no longer count against the budget.
    world.ahead += Duration::from_mins(5);
    world.run(TOLERANCE);
    let assignments = |world: &World| -> BTreeMap<String, Assignment> {
        let groups = world.truth.database.views().groups.values();
        let patient = groups.filter(|one| one.parent().is_none());
        patient
            .filter_map(|one| Some((one.name.clone(), one.assignment.clone()?)))
            .collect()
    };
    let (before, stunned) = (assignments(world), pick(rng, &world.host_numbers()));
    world.hang(stunned);
    world.run(Duration::from_millis(3000 + rng.below(5000)));
    world.end_hang(stunned);
    world.run(TOLERANCE * 2);
    let after = assignments(world);
    if after != before {
        let violation =
            format!("a stun of {stunned} has moved groups: {before:?} became {after:?}");
        world.checkers.record_violation(world.now, violation);
    }
}
