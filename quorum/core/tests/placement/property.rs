//! Properties that hold under any sequence of failures and operator requests:
//!
//! * No group ever runs on two nodes.
//! * A group is assigned only to an eligible node, according to an independent implementation of
//!   the rules.
//! * A round produces at most one order per group, and the same orders on every node.
//! * Once all faults are repaired, every wanted group runs.

use super::world::World;
use proptest::prelude::*;
use proptest::test_runner::{RngAlgorithm, TestRng, TestRunner};
use quorum_core::change::{Change, NewResource, Setting, Verb};
use quorum_core::database::Database;
use quorum_core::placement::{Guard, Guards};
use quorum_core::views::{Group, Views};
use std::collections::BTreeSet;
use std::time::Duration;

const NODES: [&str; 3] = ["a", "b", "c"];
/// `web` has no constraints, `app` starts after `web`, `files` is on the quorum disk, and `mail`
/// cannot be fenced.
const GROUPS: [&str; 4] = ["web", "app", "files", "mail"];

#[derive(Clone, Debug)]
enum Step {
    Plan,
    Copy(usize),
    Start(usize),
    Stop(usize),
    Cut(usize),
    End(usize),
    Up(usize),
    Own(usize),
    HandOver,
    Wait(u64),
    Break(usize, usize),
    Repair(usize, usize),
    Ask(Verb),
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let node = || 0..NODES.len();
    let group = || 0..GROUPS.len();
    let step = prop_oneof![
        12 => Just(Step::Plan),
        8 => node().prop_map(Step::Copy),
        8 => node().prop_map(Step::Start),
        8 => node().prop_map(Step::Stop),
        3 => node().prop_map(Step::Cut),
        4 => node().prop_map(Step::End),
        4 => node().prop_map(Step::Up),
        1 => node().prop_map(Step::Own),
        2 => Just(Step::HandOver),
        1 => (1_u64..200).prop_map(Step::Wait),
        2 => (group(), node()).prop_map(|(group, node)| Step::Break(group, node)),
        2 => (group(), node()).prop_map(|(group, node)| Step::Repair(group, node)),
        6 => verbs().prop_map(Step::Ask),
    ];
    prop::collection::vec(step, 0..120)
}

fn verbs() -> impl Strategy<Value = Verb> {
    let node = || prop::sample::select(&NODES[..]).prop_map(str::to_owned);
    let group = || prop::sample::select(&GROUPS[..]).prop_map(str::to_owned);
    let names = prop::sample::subsequence(&NODES[..], 0..=2).prop_map(|names| names.join(","));
    let setting = prop_oneof![
        (Just("only"), names.clone()),
        (Just("prefer"), names),
        (Just("failback"), Just("always".to_owned())),
    ];
    prop_oneof![
        group().prop_map(|group| Verb::StartGroup { group }),
        group().prop_map(|group| Verb::StopGroup { group }),
        group().prop_map(|group| Verb::RestartGroup { group }),
        (group(), prop::option::of(node())).prop_map(|(group, to)| Verb::MoveGroup { group, to }),
        (group(), setting).prop_map(|(group, (name, value))| Verb::SetGroup {
            group,
            settings: vec![Setting::new(name, value)],
        }),
        group().prop_map(|group| Verb::HoldGroup { group }),
        group().prop_map(|group| Verb::UnholdGroup { group }),
        group().prop_map(|group| Verb::DeleteGroup { group, yes: true }),
        group().prop_map(create_group_verb),
        (group(), node()).prop_map(|(group, node)| Verb::ReleaseGroup {
            group,
            node,
            yes: true,
        }),
        (node(), any::<bool>()).prop_map(|(node, keep)| Verb::PauseNode { node, keep }),
        (node(), any::<bool>()).prop_map(|(node, failback)| Verb::ResumeNode { node, failback }),
        node().prop_map(|node| Verb::LeaveNode { node }),
        Just(Verb::StopCluster),
        Just(Verb::StartCluster),
    ]
}

fn create_group_verb(group: String) -> Verb {
    let setting = |name, value| vec![Setting::new(name, value)];
    let (settings, resource) = match group.as_str() {
        "app" => (setting("after", "web"), Vec::new()),
        "files" => (Vec::new(), setting("disk", "quorum")),
        _ => (Vec::new(), Vec::new()),
    };
    let resource = NewResource {
        name: "main".into(),
        kind: "unit".into(),
        settings: resource,
    };
    Verb::CreateGroup {
        group,
        settings,
        resources: vec![resource],
    }
}

fn create_world(guards: Guards) -> World {
    let mut world = World::new(guards);
    world.make_owner("a");
    for (number, node) in NODES.iter().enumerate() {
        let verb = if number == 0 {
            Verb::CreateCluster {
                name: "alpha".into(),
                disk: "wwn-1".into(),
                mode: "pr".into(),
                profile: "default".into(),
                node: (*node).into(),
                fingerprint: (*node).into(),
                addresses: Vec::new(),
            }
        } else {
            Verb::AdmitNode {
                node: (*node).into(),
                fingerprint: (*node).into(),
                addresses: Vec::new(),
                replaces: false,
            }
        };
        world.ask(&verb.into()).expect("the cluster is new");
        world.start_service(node);
    }
    world.make_owner("a");
    for group in GROUPS {
        world
            .ask(&create_group_verb(group.into()).into())
            .expect("the group is new");
    }
    world
}

fn apply_step(world: &mut World, step: &Step) -> Result<(), TestCaseError> {
    match step {
        Step::Plan => run_round(world)?,
        Step::Copy(node) => world.replicate_to(NODES[*node]),
        Step::Start(node) => world.apply_assignments(NODES[*node], true),
        Step::Stop(node) => world.apply_assignments(NODES[*node], false),
        // The owner only counts as lost once another node owns the disk.
        Step::Cut(node) if world.seen.owner == NODES[*node] => {}
        Step::Cut(node) => world.disconnect_node(NODES[*node]),
        Step::End(node) => world.expire_leases(NODES[*node]),
        Step::Up(node) if world.seen.is_member(NODES[*node]) => {}
        Step::Up(node) => world.start_service(NODES[*node]),
        Step::Own(node) if world.seen.is_member(NODES[*node]) => world.make_owner(NODES[*node]),
        Step::Own(_) => {}
        Step::HandOver => {
            world.hand_over();
        }
        Step::Wait(minutes) => world.wait(Duration::from_mins(*minutes)),
        Step::Break(group, node) => {
            let place = (GROUPS[*group].to_owned(), NODES[*node].to_owned());
            world.broken.insert(place, "exit 1".into());
        }
        Step::Repair(group, node) => {
            let place = (GROUPS[*group].to_owned(), NODES[*node].to_owned());
            world.broken.remove(&place);
        }
        Step::Ask(verb) => {
            let change = Change::from(verb.clone());
            if world.ask(&change).is_ok() && !matches!(verb, Verb::RestartGroup { .. }) {
                let again = world.ask(&change);
                prop_assert_eq!(again, Ok(Vec::new()), "the same change twice");
            }
        }
    }
    prop_assert_eq!(&world.violations, &Vec::<String>::new());
    Ok(())
}

fn run_round(world: &mut World) -> Result<(), TestCaseError> {
    let before = world.clone();
    let elsewhere = Database::from_bytes(&world.database.to_bytes()).expect("a copy");
    let orders = world.plan();
    let same = before.seen.plan(
        Guards::ALL_ON,
        &elsewhere,
        before.next_position(),
        before.clock,
    );
    prop_assert_eq!(&orders, &same, "the same orders on every node");
    let about: BTreeSet<_> = orders.iter().map(|order| &order.about).collect();
    prop_assert_eq!(about.len(), orders.len(), "one order for each object");
    let views = Views::of(&before.database);
    for order in &orders {
        let Some(name) = order.about.below("groups") else {
            continue;
        };
        let group = &views.groups[name];
        if let Some(node) = order.assigned_node() {
            prop_assert!(
                may_run(&before, &views, group, node),
                "{name} to {node}: {order:?}"
            );
        }
    }
    let after = Views::of(&world.database);
    prop_assert_eq!(
        &after.broken,
        &Vec::new(),
        "what the planner writes can be read"
    );
    Ok(())
}

fn may_run(world: &World, views: &Views, group: &Group, name: &str) -> bool {
    let node = &views.nodes[name];
    let comes_home = group.back.as_deref() == Some(name);
    world.seen.nodes[name].member
        && (!node.paused || comes_home)
        && !node.leaving
        && (group.only.is_empty() || group.only.contains(&node.name))
        && (!group.is_on_quorum_disk() || world.seen.owner == name)
        && group.wanted
        && !group.held
        && !views.cluster.stopped
}

/// Runs until the planner has no more orders, even if faults remain.
fn run_until_stable(world: &mut World) -> Result<(), TestCaseError> {
    for _ in 0..40 {
        world.apply_on_members();
        let before = world.database.position();
        run_round(world)?;
        prop_assert_eq!(&world.violations, &Vec::<String>::new());
        if world.hand_over().is_none() && world.database.position() == before {
            return Ok(());
        }
    }
    Err(TestCaseError::fail("the planner never comes to rest"))
}

/// Repairs all faults, brings all nodes back, and starts all groups.
fn heal(world: &mut World) {
    world.broken.clear();
    for node in NODES {
        if !world.seen.is_member(node) {
            world.expire_leases(node);
            world.start_service(node);
        }
        let node = node.to_owned();
        let failback = false;
        world
            .ask(&Verb::ResumeNode { node, failback }.into())
            .expect("there is such a node");
    }
    world
        .ask(&Verb::StartCluster.into())
        .expect("it can always be started");
    for group in GROUPS {
        let group = group.to_owned();
        // Deleted groups stay deleted.
        let unhold = Verb::UnholdGroup {
            group: group.clone(),
        };
        drop(world.ask(&unhold.into()));
        // The group's allowed nodes might not include the owner of the quorum disk.
        let settings = vec![Setting::new("prefer", ""), Setting::new("only", "")];
        let anywhere = Verb::SetGroup {
            group: group.clone(),
            settings,
        };
        drop(world.ask(&anywhere.into()));
        drop(world.ask(&Verb::StartGroup { group }.into()));
    }
    world.wait(Duration::from_hours(7));
}

proptest! {
    #[test]
    fn no_group_runs_twice_and_in_the_end_every_one_runs(steps in steps()) {
        let mut world = create_world(Guards::ALL_ON);
        for step in &steps {
            apply_step(&mut world, step)?;
        }
        run_until_stable(&mut world)?;
        heal(&mut world);
        run_until_stable(&mut world)?;
        for (name, group) in Views::of(&world.database).groups {
            let online = world.seen.groups.get(&name).and_then(|seen| seen.online);
            let named = group.assignment.map(|present| present.at);
            prop_assert!(named.is_some() && online == named, "{name} runs in the end");
        }
    }
}

/// For each guard that keeps a group from running on two nodes, some simulation must fail when the
/// guard is disabled.
#[test]
#[ignore = "slow"]
fn without_its_guard_a_group_runs_twice_in_some_world() {
    for guard in [
        Guard::EndIsOver,
        Guard::ReleaseIsAnswered,
        Guard::ReportNamesTheAssignment,
        Guard::FailureIsReleased,
    ] {
        let mut config = ProptestConfig::with_cases(20_000);
        config.failure_persistence = None;
        config.max_shrink_iters = 0;
        let rng = TestRng::deterministic_rng(RngAlgorithm::ChaCha);
        let mut runner = TestRunner::new_with_rng(config, rng);
        let found = runner.run(&steps(), |steps| {
            let mut world = create_world(Guards::all_but(guard));
            for step in &steps {
                if matches!(step, Step::Plan) {
                    drop(world.plan());
                } else {
                    drop(apply_step(&mut world, step));
                }
            }
            prop_assert!(world.violations.is_empty());
            Ok(())
        });
        assert!(
            found.is_err(),
            "nothing runs twice without {}",
            guard.name()
        );
    }
}

/// An operator confirms that a member has stopped the group, but the stop order has not reached the
/// member's replica. If the cluster accepted the confirmation, the member could still start the
/// group afterwards.
#[test]
fn operator_cannot_vouch_for_a_member_that_missed_the_release() {
    let mut world = create_world(Guards::ALL_ON);
    let release = Verb::ReleaseGroup {
        group: "files".into(),
        node: "a".into(),
        yes: true,
    };
    let steps = [
        Step::Plan,
        Step::Own(1),
        Step::Copy(0),
        Step::Plan,
        Step::Ask(release),
        Step::Plan,
        Step::Start(0),
        Step::Start(1),
    ];
    for step in &steps {
        apply_step(&mut world, step).expect("no group runs twice");
    }
}
