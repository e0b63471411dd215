//! Tests health checks, retries and tolerance under random faults.

use crate::seeds;
use quorum_sim::cluster::run_with_recovery;

#[test]
fn failed_groups_return_and_stuns_move_nothing() {
    let seeds = test_support::seeds(0..12);
    let reached = seeds::check(seeds, |seed| run_with_recovery(seed, true));
    assert!(reached.contains("check fails a resource"));
    assert!(reached.contains("a failed group awaits its retry"));
}

#[test]
fn without_retries_a_group_stays_failed() {
    seeds::assert_found("stays failed", 0..12, |seed| run_with_recovery(seed, false));
}
