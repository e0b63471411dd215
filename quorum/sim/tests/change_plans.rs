//! Compares the plans of random changes with what then happens.

use quorum_sim::cluster::check_change_plans;

#[test]
fn plans_say_what_then_happens() {
    let tally = check_change_plans(test_support::seeds(0..12));
    let kinds = [tally.moves, tally.resources, tally.fixes, tally.undrained];
    assert!(!kinds.contains(&0), "{tally:?}");
}
