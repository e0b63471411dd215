//! Random clusters whose wall clocks are stepped during a hold.

use quorum_sim::cluster::{Report, run_with_clock_steps};
use std::collections::BTreeSet;

fn reports(counts: bool) -> impl Iterator<Item = (u64, Report)> {
    test_support::seeds(0..4).map(move |seed| (seed, run_with_clock_steps(seed, counts)))
}

#[test]
fn a_hold_lasts_as_asked_whatever_the_wall_clocks_do() {
    let mut reached = BTreeSet::new();
    for (seed, report) in reports(true) {
        assert_eq!(report.violations, [""; 0], "seed {seed}");
        reached.extend(report.counts.into_keys());
    }
    assert!(reached.contains("a hold has ended"));
}

#[test]
fn the_checker_finds_a_hold_that_follows_a_wall_clock() {
    let mut found = reports(false).flat_map(|(_, report)| report.violations);
    assert!(found.any(|one| one.contains("hold")));
}
