//! Compares the linear algorithms for dependencies with their obvious versions, on random graphs.

use quorum_core::change::{Change, Revision, Setting, Verb, digest};
use quorum_core::database::{Database, Effect, Value};
use quorum_core::placement::{
    Clock, Facts, Guards, NodeFacts, ORDERS_MAX, Order, Votes, WhatIf, needed_for,
};
use quorum_disk_sim::rng::Rng;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;

const SEEDS: u64 = 200;
const GROUPS: u64 = 12;

fn set(key: &str, value: impl Into<Value>) -> Effect {
    Effect::Set(key.parse().expect("a key"), value.into())
}

fn any_group(rng: &mut Rng) -> String {
    format!("g{}", rng.below(GROUPS))
}

/// Returns a cluster of two nodes, whose groups wait for each other in no cycle.
fn random_cluster(rng: &mut Rng) -> Database {
    let mut effects = vec![
        set("cluster/level", 7_i64),
        set("nodes/a/number", 1_i64),
        set("nodes/b/number", 2_i64),
    ];
    let mut names = Vec::from_iter((0..GROUPS).map(|number| format!("g{number}")));
    names.sort_by_cached_key(|_| rng.draw());
    for (at, name) in names.iter().enumerate() {
        effects.push(set(&format!("groups/{name}/wanted"), rng.chance(900)));
        for field in ["needs", "after", "restart_with"] {
            let others = Vec::from_iter(names[..at].iter().filter(|_| rng.chance(100)).cloned());
            if !others.is_empty() {
                effects.push(set(&format!("groups/{name}/{field}"), others));
            }
        }
        for (field, value) in [("priority", rng.pick(&[-1_i64, 1, 2])), ("memory", 1024)] {
            if rng.chance(300) {
                effects.push(set(&format!("groups/{name}/{field}"), value));
            }
        }
    }
    Database::new().with(&effects)
}

fn two_members() -> Facts {
    let mut node = NodeFacts {
        member: true,
        up_for: Duration::MAX,
        ..NodeFacts::default()
    };
    node.size.memory = 2048;
    Facts {
        owner: "a".into(),
        nodes: ["a", "b"].map(|name| (name.into(), node.clone())).into(),
        ..Facts::default()
    }
}

fn change(database: &Database, verb: Verb) -> Result<Database, String> {
    let effects = Change::from(verb).validate(database, &two_members(), database.position());
    Ok(database.with(&effects.map_err(|refusal| refusal.text)?))
}

fn plan(database: &Database, seen: &Facts) -> Vec<Order> {
    seen.plan(
        Guards::ALL_ON,
        database,
        database.position(),
        Clock::default(),
    )
}

fn waits_for(database: &Database, group: &str, other: &str) -> bool {
    let mut predecessors = database.views().groups[group].predecessors();
    predecessors.any(|one| one == other || waits_for(database, one, other))
}

#[test]
fn a_link_is_refused_exactly_if_it_closes_a_cycle() {
    let mut refusals = 0;
    for seed in 0..SEEDS {
        let rng = &mut Rng(seed);
        let (database, group, other) = (random_cluster(rng), any_group(rng), any_group(rng));
        if group == other {
            continue;
        }
        let closes_cycle = waits_for(&database, &other, &group);
        let linked = database.with(&[set(&format!("groups/{group}/after"), vec![other.clone()])]);
        let settings = vec![Setting {
            name: "after".into(),
            value: other,
        }];
        let refusal = change(&database, Verb::SetGroup { group, settings }).err();
        assert_eq!(refusal.is_some(), closes_cycle, "seed {seed}: {refusal:?}");
        if let Some(text) = refusal {
            let (_, cycle) = text.split_once("each other: ").expect(&text);
            let cycle = Vec::from_iter(cycle.split(", "));
            assert_eq!(cycle.first(), cycle.last());
            for [one, next] in cycle.array_windows() {
                let mut predecessors = linked.views().groups[*one].predecessors();
                assert!(predecessors.any(|name| name == next), "seed {seed}: {text}");
            }
            refusals += 1;
        }
    }
    assert!(refusals > SEEDS / 10);
}

/// Returns the highest priority among the group and all that need it, and their longest chain.
fn precedence(database: &Database, name: &str) -> (i16, usize) {
    let views = database.views();
    let dependents = views.dependents(name).into_iter();
    dependents.map(|one| precedence(database, &one.name)).fold(
        (views.groups[name].priority, 0),
        |(priority, depth), other| (priority.max(other.0), depth.max(other.1 + 1)),
    )
}

#[test]
fn groups_are_planned_by_their_inherited_priority() {
    for seed in 0..SEEDS {
        let rng = &mut Rng(seed);
        // The planner has an order for every group that is being deleted.
        let deleting = (0..GROUPS).map(|number| set(&format!("groups/g{number}/deleting"), true));
        let mut database = random_cluster(rng).with(&Vec::from_iter(deleting));
        for _ in 0..8 {
            let (group, other) = (any_group(rng), any_group(rng));
            let may_link = group != other && !waits_for(&database, &other, &group);
            database = database.with(&[if may_link && rng.chance(600) {
                set(&format!("groups/{group}/needs"), vec![other])
            } else {
                set(
                    &format!("groups/{group}/priority"),
                    rng.pick(&[0_i64, 3, 5]),
                )
            }]);
            let mut expected = Vec::from_iter(database.views().groups.keys());
            // The priorities of some versions are never read.
            if rng.chance(500) {
                expected.sort_by_key(|name| Reverse(precedence(&database, name)));
                let orders = plan(&database, &two_members());
                let planned = orders.iter().filter_map(|one| one.about.below("groups"));
                assert!(planned.eq(expected), "seed {seed}");
                assert_eq!(database.views(), database.clone().without_views().views());
            }
        }
    }
}

#[test]
fn several_groups_need_the_reports_that_each_needs() {
    for seed in 0..SEEDS {
        let rng = &mut Rng(seed);
        let (database, names) = (random_cluster(rng), [(); 3].map(|()| any_group(rng)));
        let (views, names) = (database.views(), names.iter().map(String::as_str));
        let each = names.clone().flat_map(|name| needed_for(views, [name]));
        assert_eq!(needed_for(views, names), BTreeSet::from_iter(each));
    }
}

#[test]
fn a_step_does_what_its_revisions_do_one_by_one() {
    let configure = |database: &Database, revisions: &[Revision]| {
        let mut revisions = revisions.to_vec();
        for revision in &mut revisions {
            revision.seen = digest(database, &revision.object);
        }
        let awaited = Vec::new();
        change(database, Verb::Configure { revisions, awaited })
    };
    let mut compared = 0;
    for seed in 0..SEEDS {
        let rng = &mut Rng(seed);
        let database = random_cluster(rng);
        let revisions = [(); 6].map(|()| {
            let object = format!("groups/{}", any_group(rng));
            let (field, value) = match rng.below(5) {
                0 => ("", None),
                1 => ("/needs", None),
                2 => ("/needs", Some(vec![any_group(rng)].into())),
                3 => ("/priority", Some(rng.pick(&[1_i64, 2]).into())),
                _ => ("/wanted", Some(rng.chance(500).into())),
            };
            Revision {
                changes: vec![(format!("{object}{field}"), value)],
                object,
                seen: 0,
            }
        });
        let mut each = revisions.chunks(1);
        if let Ok(expected) = each.try_fold(database.clone(), |now, one| configure(&now, one)) {
            let at_once = configure(&database, &revisions).expect("each revision is valid");
            assert!(at_once.below("").eq(expected.below("")), "seed {seed}");
            compared += 1;
        }
    }
    assert!(compared > SEEDS / 3);
}

/// Examines every group in every round, until nothing changes. Returns the orders' reasons.
fn reasons_until_settled(database: &mut Database, seen: &mut Facts) -> Vec<String> {
    let (mut reasons, mut next) = (Vec::new(), database.position());
    loop {
        next.place += 1;
        let round = seen.plan(Guards::ALL_ON, database, next, Clock::default());
        if round.is_empty() {
            return reasons;
        }
        for order in round {
            next.place += 1;
            *database = database.with(&order.effects);
            reasons.push(order.reason);
        }
        for group in database.views().groups.values() {
            let Some(present) = &group.assignment else {
                continue;
            };
            let report = seen.groups.entry(group.name.clone()).or_default();
            if present.released {
                (report.online, report.stopped) = (None, Some(present.at));
            } else {
                (report.online, report.online_for) = (Some(present.at), Duration::MAX);
            }
        }
    }
}

#[test]
fn a_forecast_that_skips_idle_groups_has_the_orders_of_full_rounds() {
    for seed in 0..SEEDS {
        let rng = &mut Rng(seed);
        let (mut database, mut seen) = (random_cluster(rng), two_members());
        let wanted = format!("groups/{}/wanted", any_group(rng));
        for effects in [
            vec![],
            vec![set(&wanted, false)],
            vec![set(&wanted, true)],
            vec![set("nodes/b/paused", true)],
            vec![set("cluster/stopped", true)],
        ] {
            let what = WhatIf::Change(effects.clone());
            let forecast = seen.forecast(&Votes::default(), &database, Clock::default(), &what);
            let foreseen = Vec::from_iter(forecast.orders.into_iter().map(|one| one.reason));
            database = database.with(&effects);
            let expected = reasons_until_settled(&mut database, &mut seen);
            assert_eq!(foreseen, expected, "seed {seed}, after {effects:?}");
            // Both sides number new assignments from the database's position, so renumber the old.
            for group in database.clone().views().groups.values() {
                if group.assignment.is_some() {
                    let (name, at) = (&group.name, database.position());
                    let key = format!("groups/{name}/assigned");
                    database = database.with(&[set(&key, at.to_string())]);
                    let report = seen.groups.entry(name.clone()).or_default();
                    (report.online, report.stopped) = (Some(at), None);
                }
            }
        }
    }
}

#[test]
fn an_owner_starts_many_groups_in_slices_and_the_most_important_first() {
    let wanted = (0..=ORDERS_MAX).map(|number| set(&format!("groups/g{number}/wanted"), true));
    let mut database = Database::new().with(&Vec::from_iter(wanted)).with(&[
        set("nodes/a/number", 1_i64),
        set("groups/z/wanted", true),
        set("groups/z/priority", 1_i64),
    ]);
    let first = plan(&database, &two_members());
    assert_eq!(first.len(), ORDERS_MAX);
    assert_eq!(first[0].reason, "z starts on a");
    for order in first {
        database = database.with(&order.effects);
    }
    assert_eq!(plan(&database, &two_members()).len(), 2);
}
