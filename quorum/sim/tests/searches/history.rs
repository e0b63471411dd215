//! The history of outages in whole clusters.

use crate::seeds;
use quorum_sim::cluster::run_with_history;

/// `HISTORY_SEEDS=FROM..END` selects other seeds.
#[test]
fn every_stated_length_and_bound_is_true() {
    let reached = seeds::check(seeds::selected("HISTORY_SEEDS", 0..24), run_with_history);
    let kinds = ["node-lost", "failure", "freeze", "cluster-down", "move"];
    for what in kinds.into_iter().chain(["exact length", "upper bound"]) {
        assert!(reached.contains(what), "no entry has {what}");
    }
}
