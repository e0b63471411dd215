//! Tests dependencies and priorities under random faults.

use crate::seeds;
use quorum_sim::cluster::run_with_order_and_priority;

#[test]
fn order_and_priority_hold_under_faults() {
    let reached = seeds::check(0..40, run_with_order_and_priority);
    assert!(reached.contains("displacement"));
}
