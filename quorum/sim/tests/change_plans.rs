//! Compares the plans of random changes with what then happens.

use quorum_sim::cluster::check_change_plans;

#[test]
fn plans_say_what_then_happens() {
    let seeds = std::env::var("SEEDS").map_or(12, |text| text.parse().expect("SEEDS is a number"));
    let tally = check_change_plans(0..seeds);
    let kinds = [tally.moves, tally.resources, tally.fixes, tally.undrained];
    assert!(!kinds.contains(&0), "{tally:?}");
}
