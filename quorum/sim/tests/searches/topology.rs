//! Labels, spread and references in whole clusters under random faults.

use crate::seeds;
use quorum_sim::cluster::run_with_topology;

#[test]
fn groups_follow_labels_and_move_only_for_a_confirmed_loss() {
    seeds::check(0..12, run_with_topology);
}
