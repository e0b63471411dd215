//! Clusters with sets of one, three and five quorum disks.
//!
//! More of them: `SEED=0 SEEDS=1000 cargo test -p quorum-sim --test disk_sets keep`, and `STEP=1` for every single fault.

use quorum_core::node::Guards;
use quorum_core::tenancy::custody::{self, Guard};
use quorum_sim::cluster::{
    Report, lives, lives_on_the_way, lives_with_sets, one_fault, run, seeds_with_sets,
};
use std::collections::BTreeMap;
use std::panic::catch_unwind;

fn number(name: &str) -> Option<usize> {
    std::env::var(name).ok()?.parse().ok()
}

/// Plays it again with its timeline when it has failed.
fn holds(what: &str, play: impl Fn(bool) -> Report) -> Report {
    let report = play(false);
    if !report.violations.is_empty() {
        let timeline = play(true).timeline.join("\n");
        panic!("{timeline}\n{what}: {:?}", report.violations);
    }
    report
}

#[test]
fn sets_keep_their_promises_and_heal() {
    let (first, seeds) = (number("SEED").unwrap_or(0), number("SEEDS").unwrap_or(12));
    let mut counts: BTreeMap<&str, u64> = BTreeMap::new();
    for seed in seeds_with_sets(first as u64).take(seeds) {
        let report = holds(&format!("seed {seed}"), |tells| {
            run(seed, Guards::default(), tells)
        });
        for (what, count) in report.counts {
            *counts.entry(what).or_default() += count;
        }
    }
    for what in [
        "operator: another set of disks",
        "fault: one silent disk",
        "log replaced",
    ] {
        let count = counts.get(what).copied().unwrap_or(0);
        assert!(
            count >= seeds as u64,
            "{what}: {count} times in {seeds} clusters"
        );
    }
}

#[test]
fn one_fault_while_the_set_changes_harms_nothing() {
    let end = lives() - lives_on_the_way();
    for life in (end - lives_with_sets()..end).step_by(number("STEP").unwrap_or(1201)) {
        holds(&format!("life {life}"), |tells| {
            one_fault(life, Guards::default(), tells)
        });
    }
}

/// For each rule of a set, a world that fails without it.
const WITNESSES: &[(Guard, u64)] = &[];

/// What is wrong in this world without the guard.
fn violated(seed: u64, guard: Guard) -> Option<String> {
    let guards = Guards {
        disks: custody::Guards::all_but(guard),
        ..Guards::default()
    };
    match catch_unwind(|| run(seed, guards, false).violations) {
        Ok(violations) => violations.into_iter().next(),
        Err(_) => Some("a machine has stopped".into()),
    }
}

/// Any change of a machine changes what happens in a world, so the seeds behind the named one are tried as well.
#[test]
#[ignore = "a minute of searching"]
#[expect(clippy::print_stdout, reason = "for the table")]
fn every_rule_of_a_set_is_missed() {
    let only = std::env::var("WITHOUT").ok();
    let is_asked = |guard: &&Guard| only.as_ref().is_none_or(|only| only.contains(guard.name()));
    let mut unnoticed = Vec::new();
    for guard in Guard::ALL.iter().filter(is_asked) {
        let witness = WITNESSES.iter().find(|(named, _)| named == guard);
        let first = number("SEED").map(|seed| seed as u64);
        let seeds = seeds_with_sets(first.or(witness.map(|(_, seed)| *seed)).unwrap_or(0));
        let mut seeds = seeds.take(number("SEEDS").unwrap_or(200));
        match seeds.find_map(|seed| Some((seed, violated(seed, *guard)?))) {
            Some((seed, why)) => {
                holds("with all guards", |tells| {
                    run(seed, Guards::default(), tells)
                });
                println!("(Guard::{}, {seed}), // {why:.100}", guard.name());
            }
            None => unnoticed.push(guard.name()),
        }
    }
    assert!(unnoticed.is_empty(), "no world misses {unnoticed:?}");
}
