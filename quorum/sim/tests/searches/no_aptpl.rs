//! Whole clusters on quorum disks without APTPL.

use crate::seeds;
use quorum_sim::cluster::run_without_aptpl;

#[test]
fn forgotten_reservations_lose_no_change_and_run_no_group_twice() {
    let range = test_support::seeds(0..12);
    let reached = seeds::check(range, run_without_aptpl);
    assert!(reached.contains("reservation forgotten"));
}
