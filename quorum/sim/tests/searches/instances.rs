//! Tests groups with instances in whole clusters under random faults.

use crate::seeds;
use quorum_sim::cluster::run_with_instances;

#[test]
fn a_good_change_reaches_every_instance_and_a_bad_one_stops_at_most_one() {
    seeds::check(0..30, run_with_instances);
}
