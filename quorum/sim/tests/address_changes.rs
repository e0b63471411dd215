//! Random clusters that start with a network missing, and whose hosts change their addresses.

use quorum_sim::cluster::{Report, run_with_address_changes};
use std::collections::BTreeSet;

fn reports(is_searching: bool) -> impl Iterator<Item = (u64, Report)> {
    test_support::seeds(0..3).map(move |seed| (seed, run_with_address_changes(seed, is_searching)))
}

#[test]
fn nodes_find_each_other_wherever_they_have_moved() {
    let mut reached = BTreeSet::new();
    for (seed, report) in reports(true) {
        assert_eq!(report.violations, [""; 0], "seed {seed}");
        reached.extend(report.counts.into_keys());
    }
    assert!(reached.contains("a peer is dialled at another address"));
}

#[test]
fn the_checker_finds_nodes_that_dial_only_their_configured_addresses() {
    let mut found = reports(false).flat_map(|(_, report)| report.violations);
    assert!(found.any(|one| one.contains("do not find each other")));
}
