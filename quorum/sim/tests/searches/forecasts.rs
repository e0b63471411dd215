//! Compares forecasts with what random clusters do.

use quorum_sim::cluster::{
    check_network_forecasts, check_node_forecasts, check_states_while_the_disk_falters,
};

#[test]
fn node_failure_forecasts_match_the_outcome() {
    let (failovers, lost_quorums) = check_node_forecasts(0..36);
    assert!(
        failovers >= 20 && lost_quorums >= 10,
        "{failovers}, {lost_quorums}"
    );
}

#[test]
fn pause_and_network_failure_forecasts_match_the_outcome() {
    let (outvoted, lost_quorums) = check_network_forecasts(test_support::seeds(0..48));
    assert!(
        outvoted >= 2 && lost_quorums >= 2,
        "{outvoted}, {lost_quorums}"
    );
}

#[test]
fn a_faltering_disk_makes_no_node_look_unreachable() {
    check_states_while_the_disk_falters(0..8);
}
