//! Tests of clusters with sets of one, three and five quorum disks.

use quorum_core::node::Guards;
use quorum_sim::cluster::{
    Report, disk_move_run_count, disk_set_run_count, one_fault, run, run_with_rollback,
    seeds_with_hosted_disks, seeds_with_sets, single_fault_run_count,
};
use std::collections::BTreeMap;

/// Asserts that a run has no violations. A failing run is repeated with the timeline enabled.
fn assert_no_violations(what: &str, simulate: impl Fn(bool) -> Report) -> Report {
    let report = simulate(false);
    if !report.violations.is_empty() {
        let timeline = simulate(true).timeline.join("\n");
        panic!("{timeline}\n{what}: {:?}", report.violations);
    }
    report
}

#[test]
fn disk_sets_keep_their_invariants_and_recover() {
    let range = test_support::seeds(0..12);
    let (first, seeds) = (range.start, range.count());
    let mut counts: BTreeMap<&str, u64> = BTreeMap::new();
    for seed in seeds_with_sets(first).take(seeds) {
        let report = assert_no_violations(&format!("seed {seed}"), |traces| {
            run(seed, Guards::default(), traces)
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
    let recovered = counts.get("operator: recover").copied().unwrap_or(0);
    assert!(recovered * 2 >= seeds as u64, "{recovered} recoveries");
}

#[test]
fn hosted_disks_keep_their_invariants_and_survive_a_lost_machine() {
    let range = test_support::seeds(0..8);
    let (first, seeds) = (range.start, range.count());
    let mut counts: BTreeMap<&str, u64> = BTreeMap::new();
    for seed in seeds_with_hosted_disks(first).take(seeds) {
        let report = assert_no_violations(&format!("seed {seed}"), |traces| {
            run(seed, Guards::default(), traces)
        });
        for (what, count) in report.counts {
            *counts.entry(what).or_default() += count;
        }
    }
    for what in [
        "owner: other hosted disks",
        "fault: witness dies",
        "fault: clone",
        "fault: a machine is lost for good",
    ] {
        let count = counts.get(what).copied().unwrap_or(0);
        assert!(
            count * 2 >= seeds as u64,
            "{what}: {count} times in {seeds} clusters"
        );
    }
}

#[test]
fn nodes_name_the_changes_that_a_rolled_back_disk_has_lost() {
    let seeds = test_support::seeds(0..12);
    let reached = crate::seeds::check(seeds, |seed| run_with_rollback(seed, seed % 2 == 0));
    assert!(reached.contains("lost changes are named"), "{reached:?}");
}

/// Only one node may still contend. It has lost its replica, and the disk named in its membership
/// record was wiped.
#[test]
fn node_without_a_replica_inspects_every_known_disk() {
    for seed in [5_000_162, 5_000_402] {
        assert_no_violations(&format!("seed {seed}"), |traces| {
            run(seed, Guards::default(), traces)
        });
    }
}

#[test]
fn one_fault_while_the_set_changes_harms_nothing() {
    let end = single_fault_run_count() - disk_move_run_count();
    for incarnation in test_support::sample(end - disk_set_run_count()..end, 1201) {
        assert_no_violations(&format!("life {incarnation}"), |traces| {
            one_fault(incarnation, Guards::default(), traces)
        });
    }
}
