//! Plans random changes, applies them, and compares each plan with what the monitors have done.

use super::World;
use super::initial_log::{GROUPS, node_name};
use super::monitors::FAILING_COMMAND;
use super::ordered_runs::set;
use super::plan::pick;
use quorum_core::Instant;
use quorum_core::arbitration::Mode;
use quorum_core::change::{Change, NewResource, Setting, Verb};
use quorum_core::placement::{ChangeForecast, State};
use quorum_core::times::{ClusterTimes, Profile};
use quorum_disk_sim::clock::Clock;
use quorum_disk_sim::rng::Rng;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

const NODES: u8 = 3;
const CHANGES_PER_CLUSTER: usize = 24;

/// A cluster has settled once its log has not grown for this long. A move is complete after 5 s.
const QUIET_TIME: Duration = Duration::from_secs(7);
const QUIET_TIMES_MAX: usize = 60;

/// The resource that every group has, and the one that comes and goes.
const MAIN: &str = "program";
const EXTRA: &str = "extra";

/// The node and the start time of each running resource, by group and resource.
type Running = BTreeMap<(String, String), (String, Instant)>;

/// How many plans of each kind were compared with their outcome.
#[derive(Clone, Copy, Debug, Default)]
pub struct PlanTally {
    /// All plans.
    pub plans: usize,
    /// Plans that move a group.
    pub moves: usize,
    /// Plans that stop or start a single resource.
    pub resources: usize,
    /// Plans that start a failed group.
    pub fixes: usize,
    /// Plans that leave a group on a drained node.
    pub undrained: usize,
}

/// Compares plans with their outcomes in one cluster for each seed.
///
/// # Panics
/// Panics if a plan says otherwise than what happens.
#[must_use]
pub fn check_change_plans(seeds: Range<u64>) -> PlanTally {
    let mut tally = PlanTally::default();
    let mut wrong = Vec::new();
    for seed in seeds {
        let times = ClusterTimes::of(Profile::Default, Mode::Persistent);
        let clocks = vec![Clock::new(0, Duration::ZERO); NODES.into()];
        let mut world = World::new(Mode::Persistent, times, &clocks, NODES, &GROUPS, seed);
        (1..=NODES).for_each(|node| world.start_again(node));
        world.run(QUIET_TIME);
        assert!(settle(&mut world), "seed {seed}");
        let (mut rng, mut done) = (Rng(seed), Vec::new());
        for _ in 0..CHANGES_PER_CLUSTER {
            let verb = random_change(&world, &mut rng);
            let asked = pick(&mut rng, &world.host_numbers());
            let Some(plan) = plan(&world, asked, &verb) else {
                continue;
            };
            let (before, failed) = (running(&world), failed_groups(&world));
            let (retried, were) = (retries(&world), states(&world));
            done.push(format!("{were:?}\n  {verb:?}"));
            world.request_change(asked, verb);
            let has_settled = settle(&mut world);
            assert!(!world.is_broken(), "seed {seed}");
            // A retry that has become due meanwhile is no effect of the change.
            let is_retried = |(group, now): (&String, &i64)| retried.get(group).unwrap_or(&0) < now;
            let is_excused =
                starts_failing_command(&world, &plan) || retries(&world).iter().any(is_retried);
            let found = match (has_settled, is_excused) {
                // A failing command is retried for as long as a group that it needs is down.
                (false, _) if fails_beside_a_stopped_need(&world) => break,
                (false, _) => Some(format!("the cluster is still at {:?}", states(&world))),
                (true, true) => continue,
                (true, false) => difference(&world, &plan, (&before, &were), &failed),
            };
            if let Some(found) = found {
                let done = done.join("\n  ");
                wrong.push(format!(
                    "seed {seed}: {found}, but {plan:?} after\n  {done}"
                ));
                break;
            }
            tally.add(&plan, &failed);
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    tally
}

impl PlanTally {
    fn add(&mut self, plan: &ChangeForecast, failed: &BTreeSet<String>) {
        let all = || plan.transitions.iter();
        let starts = || all().filter(|one| one.to.is_some());
        self.plans += 1;
        self.moves += usize::from(starts().any(|one| one.from.is_some() && one.from != one.to));
        self.resources += usize::from(all().any(|one| one.resource.is_some()));
        self.fixes += usize::from(starts().any(|one| failed.contains(&one.group)));
        self.undrained += usize::from(!plan.undrained.is_empty());
    }
}

/// Runs the cluster until nothing starts or stops, and its log has stopped growing. Returns whether
/// that has happened.
fn settle(world: &mut World) -> bool {
    for _ in 0..QUIET_TIMES_MAX {
        let position = world.truth.database.position();
        world.run(QUIET_TIME);
        let is_at_rest = !states(world).iter().any(|(_, state)| is_busy(state));
        if is_at_rest && world.truth.database.position() == position {
            return true;
        }
    }
    false
}

const fn is_busy(state: &State) -> bool {
    matches!(state, State::Starting(_) | State::Stopping(_))
}

fn states(world: &World) -> Vec<(String, State)> {
    let node = world.hosts[&1].node.as_ref().expect("all nodes run");
    let groups = node.views().groups.keys();
    let state = |name: &String| Some((name.clone(), node.state_of(world.time(1), name)?));
    groups.filter_map(state).collect()
}

/// Returns how often each failed group has been tried again by the cluster itself.
fn retries(world: &World) -> BTreeMap<String, i64> {
    let database = &world.truth.database;
    let retried = database.views().groups.keys().filter_map(|group| {
        let count = database.get(&format!("groups/{group}/retries"))?.number()?;
        Some((group.clone(), count))
    });
    retried.collect()
}

/// Returns the plan that host `asked` makes, or `None` if it would refuse the change.
fn plan(world: &World, asked: u8, verb: &Verb) -> Option<ChangeForecast> {
    let node = world.hosts[&asked].node.as_ref().expect("all nodes run");
    let (database, seen) = (
        node.replica().database(),
        node.facts(world.local_time(asked)),
    );
    let next = database.position().next();
    let effects = Change::from(verb.clone()).validate(database, &seen, next);
    Some(seen.forecast_change(database, world.wall_clock(), effects.ok()?))
}

fn running(world: &World) -> Running {
    let hosts = world.hosts.iter();
    let all = hosts.flat_map(|(number, host)| {
        let starts = host.monitors.start_times();
        starts.map(|(unit, at)| (unit, (node_name(*number), at)))
    });
    all.collect()
}

fn failed_groups(world: &World) -> BTreeSet<String> {
    let groups = world.truth.database.views().groups.values();
    let failed = groups.filter(|group| group.failed.is_some());
    failed.map(|group| group.name.clone()).collect()
}

/// Returns whether the plan relies on a start that fails, which no plan can know beforehand.
fn starts_failing_command(world: &World, plan: &ChangeForecast) -> bool {
    let groups = &world.truth.database.views().groups;
    let starts = plan.transitions.iter().filter(|one| one.to.is_some());
    let mut main = starts.filter_map(|one| groups.get(&one.group)?.resources.get(MAIN));
    main.any(|one| one.parameters["command"] == FAILING_COMMAND)
}

/// Returns whether each group that is not at rest has a failing command and a stopped need.
fn fails_beside_a_stopped_need(world: &World) -> bool {
    let (groups, states) = (&world.truth.database.views().groups, states(world));
    let is_online = |name: &String| {
        let mut all = states.iter();
        all.any(|(group, state)| group == name && matches!(state, State::Online(_)))
    };
    let is_retrying = |name: &String| {
        let group = &groups[name];
        let main = group.resources.get(MAIN);
        main.is_some_and(|one| one.parameters["command"] == FAILING_COMMAND)
            && !group.needs.iter().chain(&group.restart_with).all(is_online)
    };
    let busy = Vec::from_iter(states.iter().filter(|(_, state)| is_busy(state)));
    !busy.is_empty() && busy.iter().all(|(name, _)| is_retrying(name))
}

/// Describes the first difference between the plan and what has happened since `before`.
fn difference(
    world: &World,
    plan: &ChangeForecast,
    (before, were): (&Running, &[(String, State)]),
    failed: &BTreeSet<String>,
) -> Option<String> {
    let (after, views) = (running(world), world.truth.database.views());
    let node_in = |all: &Running, group: &str, resource: &str| {
        let found = all.get(&(group.to_owned(), resource.to_owned()));
        found.map(|(node, _)| node.clone())
    };
    for one in &plan.transitions {
        let unit = (
            one.group.clone(),
            one.resource.clone().unwrap_or(MAIN.into()),
        );
        let [from, to] = [before, &after].map(|all| node_in(all, &unit.0, &unit.1));
        // A group stays online if its program fails after a change.
        let was_online =
            |node: &String| were.contains(&(one.group.clone(), State::Online(node.clone())));
        let was_idle =
            one.resource.is_none() && from.is_none() && one.from.as_ref().is_some_and(was_online);
        let has_happened = if failed.contains(&one.group) {
            to == one.to
        } else if was_idle {
            let group = views.groups.get(&one.group);
            to == one.to && group.and_then(|group| group.node()) == one.to.as_deref()
        } else {
            (&from, &to) == (&one.from, &one.to) && before.get(&unit) != after.get(&unit)
        };
        if !has_happened {
            return Some(format!("{unit:?} went from {from:?} to {to:?}"));
        }
    }
    for unit @ (group, resource) in before.keys().chain(after.keys()) {
        let mut planned = plan.transitions.iter().filter(|one| one.group == *group);
        let is_planned = planned.any(|one| one.resource.as_ref().is_none_or(|one| one == resource));
        // The other resources of a failed group follow its node's attempts to start it.
        let stays_failed = failed.contains(group) && node_in(&after, group, MAIN).is_none();
        if before.get(unit) != after.get(unit) && !is_planned && !stays_failed {
            return Some(format!("{unit:?} was stopped or started without a plan"));
        }
    }
    let mut down = plan.down.iter();
    if let Some((group, _)) = down.find(|(group, _)| node_in(&after, group, MAIN).is_some()) {
        return Some(format!("{group} runs"));
    }
    plan.undrained.iter().find_map(|(node, groups)| {
        let left = Vec::from_iter(views.groups_left_on(node).map(|one| one.name.clone()));
        (left != *groups).then(|| format!("{left:?} are left on {node}"))
    })
}

fn command(name: &str, line: &str) -> NewResource {
    NewResource {
        name: name.into(),
        kind: "command".into(),
        settings: vec![Setting::new("command", line)],
    }
}

fn random_change(world: &World, rng: &mut Rng) -> Verb {
    let failed = failed_groups(world);
    let failed = GROUPS.into_iter().find(|name| failed.contains(*name));
    let name = failed.filter(|_| rng.chance(600));
    let name = name.unwrap_or_else(|| pick(rng, &GROUPS));
    let (group, other) = (name.to_owned(), pick(rng, &GROUPS));
    let node = node_name(pick(rng, &world.host_numbers()));
    let set_resource = |resource: &str, key: &str, value: &str| Verb::SetResource {
        group: name.into(),
        resource: resource.into(),
        settings: vec![Setting::new(key, value)],
    };
    let resource = EXTRA.to_owned();
    match rng.below(36) {
        0..=1 => Verb::StartGroup { group },
        2 => Verb::StopGroup { group },
        3 => Verb::StopWithDependents { group },
        4 => Verb::RestartGroup { group },
        5..=6 => Verb::MoveGroup {
            group,
            to: rng.chance(700).then_some(node),
        },
        7 => Verb::HoldGroup { group },
        8..=9 => Verb::UnholdGroup { group },
        10 => Verb::DeleteGroup { group, yes: true },
        11..=12 => Verb::CreateGroup {
            group,
            settings: vec![
                Setting::new("instances", pick(rng, &["", "", "all", "2"])),
                Setting::new("settle_s", "0"),
            ],
            resources: vec![command(MAIN, "/bin/serve")],
        },
        13..=15 => Verb::PauseNode {
            node,
            keep: rng.chance(200),
        },
        16..=18 => Verb::ResumeNode {
            node,
            failback: rng.chance(500),
        },
        19..=20 => set(name, "only", if rng.chance(700) { &node } else { "" }),
        21 => set(name, "prefer", &node),
        22..=23 => {
            let key = pick(rng, &["needs", "after", "with", "apart", "restart_with"]);
            set(name, key, other)
        }
        24..=25 => set_resource(MAIN, "command", FAILING_COMMAND),
        26..=29 => set_resource(MAIN, "command", &format!("/bin/serve {}", rng.below(9))),
        30 => Verb::ClearResource {
            group,
            resource: MAIN.into(),
        },
        31..=32 => Verb::AddResource {
            group,
            resource: command(EXTRA, "/bin/help"),
        },
        33 => set_resource(EXTRA, "needs", pick(rng, &[MAIN, ""])),
        34 => Verb::StopResource { group, resource },
        _ => Verb::RemoveResource { group, resource },
    }
}
