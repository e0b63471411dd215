//! Absence marks under random faults.

use crate::seeds;
use quorum_sim::cluster::run_with_absent_nodes;

#[test]
fn returning_nodes_run_no_group_twice() {
    let range = test_support::seeds(0..12);
    let reached = seeds::check(range, run_with_absent_nodes);
    assert!(reached.contains("groups run by an excuse"));
}
