//! Whole clusters that change their timing profile.

use crate::seeds;
use quorum_core::node::ProfileGuards;
use quorum_sim::cluster::run_with_profile_changes;

#[test]
fn changes_of_the_profile_end_and_run_no_group_twice() {
    let range = test_support::seeds(0..8);
    let reached = seeds::check(range, |seed| {
        run_with_profile_changes(seed, ProfileGuards::ALL_ON)
    });
    for event in ["profile changed", "fault: restore from a backup"] {
        assert!(reached.contains(event), "{event}");
    }
}
