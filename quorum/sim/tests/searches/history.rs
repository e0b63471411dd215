//! The history of outages in whole clusters.

use crate::seeds;
use quorum_sim::cluster::run_with_history;

#[test]
fn every_stated_length_and_bound_is_true() {
    let reached = seeds::check(test_support::seeds(0..24), run_with_history);
    let kinds = ["node-lost", "failure", "freeze", "cluster-down", "move"];
    for what in kinds.into_iter().chain(["exact length", "upper bound"]) {
        assert!(reached.contains(what), "no entry has {what}");
    }
}
