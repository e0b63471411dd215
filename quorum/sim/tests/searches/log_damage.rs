//! One random damaged sector in a log.

use crate::seeds;
use quorum_sim::cluster::{
    run_with_a_damaged_sector, run_with_damage_and_lagging_replicas, run_with_lost_superblocks,
};

#[test]
fn one_damaged_sector_loses_nothing_and_is_repaired() {
    let seeds = test_support::seeds(0..200);
    let reached = seeds::check(seeds, run_with_a_damaged_sector);
    for event in ["damage repaired by a living owner", "damaged log replaced"] {
        assert!(reached.contains(event), "{event}");
    }
}

#[test]
fn a_disk_of_a_set_without_superblocks_is_refilled() {
    let seeds = test_support::seeds(0..24);
    assert!(seeds::check(seeds, run_with_lost_superblocks).contains("damaged log replaced"));
}

#[test]
fn lagging_successor_waits_for_the_hidden_changes() {
    let mut has_waited = false;
    seeds::check(test_support::seeds(0..24), |seed| {
        let report = run_with_damage_and_lagging_replicas(seed);
        has_waited |= report.timeline.join("\n").contains("the log is damaged");
        report
    });
    assert!(has_waited);
}
