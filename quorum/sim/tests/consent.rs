//! Dangerous commands on cut-off, slow and evicted nodes.

use quorum_sim::cluster::{Report, run_with_dangerous_command};
use std::collections::BTreeSet;

fn reports(binds: bool) -> impl Iterator<Item = (u64, Report)> {
    test_support::seeds(0..24).map(move |seed| (seed, run_with_dangerous_command(seed, binds)))
}

#[test]
fn a_command_acts_only_on_what_its_operator_saw() {
    let mut reached = BTreeSet::new();
    for (seed, report) in reports(true) {
        assert_eq!(report.violations, [""; 0], "seed {seed}");
        reached.extend(report.counts.into_keys());
    }
    for event in [
        "dangerous command applied",
        "dangerous command refused",
        "knows of its eviction",
    ] {
        assert!(reached.contains(event), "never: {event}");
    }
}

#[test]
fn without_consent_the_checker_finds_each_kind_of_damage() {
    let found = String::from_iter(reports(false).flat_map(|(_, report)| report.violations));
    for damage in [
        "for an evicted node",
        "in another outage",
        "shown as offline",
        "after its timeout",
    ] {
        assert!(found.contains(damage), "never {damage}: {found}");
    }
}
