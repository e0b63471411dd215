//! Whole clusters with one lasting fault of a standby or of the disk.

use crate::seeds;
use quorum_sim::cluster::{EXCUSED_TAKEOVERS, run_with_returning_standby, run_with_standby_fault};
use std::collections::BTreeMap;

/// The largest share of runs that may end with a named exception, in percent.
const EXCUSED_PERCENT_MAX: u64 = 5;

#[test]
#[expect(clippy::print_stdout, reason = "the manual quotes the totals")]
fn a_healthy_cluster_takes_over() {
    let range = test_support::seeds(0..24);
    let (runs, mut totals) = (range.end - range.start, BTreeMap::<_, u64>::new());
    let reached = seeds::check(range, |seed| {
        let report = run_with_standby_fault(seed, true);
        for name in report.counts.keys() {
            *totals.entry(*name).or_default() += 1;
        }
        report
    });
    println!("{totals:#?}");
    let excused = totals.get(EXCUSED_TAKEOVERS).copied().unwrap_or(0);
    assert!(
        excused * 100 <= runs * EXCUSED_PERCENT_MAX,
        "{excused} of {runs}"
    );
    for event in [
        "healthy, and takes over",
        "the forecast says that a failover would fail",
    ] {
        assert!(reached.contains(event), "{event}");
    }
}

#[test]
fn without_the_rehearsal_a_healthy_cluster_fails_to_take_over() {
    let mut missed = vec![
        "disk: slow changes",
        "standby: all writes are lost",
        "standby: shared nexus",
    ];
    for seed in 0..200 {
        let violations = run_with_standby_fault(seed, false).violations.join("\n");
        missed.retain(|fault| !violations.contains(&format!("does not take over ({fault})")));
        if missed.is_empty() {
            return;
        }
    }
    panic!("no seed has the damage of {missed:?}");
}

#[test]
fn a_healthy_cluster_takes_over_right_after_its_standby_has_returned() {
    let range = test_support::seeds(0..24);
    let reached = seeds::check(range, |seed| run_with_returning_standby(seed, true));
    for event in ["healthy, and takes over", "never healthy"] {
        assert!(reached.contains(event), "{event}");
    }
}

#[test]
fn without_the_wait_for_a_proof_a_returned_standby_fails_to_take_over() {
    let fails = |seed| {
        let violations = run_with_returning_standby(seed, false).violations;
        violations.join("\n").contains("does not take over")
    };
    assert!((0..100).any(fails));
}
