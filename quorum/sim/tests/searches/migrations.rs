//! Tests of live migration, with one fault at every moment and with many at random.

use quorum_core::node::Guards;
use quorum_sim::cluster::{
    Report, guest_scenario_count, one_fault, run_with_guests, single_fault_run_count,
};
use std::collections::BTreeMap;

/// Runs the given simulations, and checks that they cover successful migrations, failed migrations
/// and resumed guests.
fn run_worlds(numbers: impl Iterator<Item = u64>, simulate: fn(u64, Guards, bool) -> Report) {
    let mut counts: BTreeMap<&str, u64> = BTreeMap::new();
    for number in numbers {
        let report = simulate(number, Guards::default(), false);
        if !report.violations.is_empty() {
            let timeline = simulate(number, Guards::default(), true)
                .timeline
                .join("\n");
            let faults: Vec<_> = report
                .counts
                .keys()
                .filter(|what| what.starts_with("fault"))
                .collect();
            panic!(
                "{timeline}\nworld {number}, {faults:?}: {:?}",
                report.violations
            );
        }
        for (what, count) in report.counts {
            *counts.entry(what).or_default() += count;
        }
    }
    for what in [
        "guest has moved live",
        "migration fails",
        "guest is resumed in place",
    ] {
        assert!(counts.contains_key(what), "no world has had this: {what}");
    }
}

#[test]
fn one_fault_during_a_migration_leaves_one_guest() {
    let all = single_fault_run_count()..single_fault_run_count() + guest_scenario_count();
    run_worlds(test_support::sample(all, 29), one_fault);
}

#[test]
fn a_guest_that_is_moved_again_and_again_never_runs_twice() {
    run_worlds(test_support::seeds(0..12), run_with_guests);
}
