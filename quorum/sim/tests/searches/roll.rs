//! Rolls in whole clusters. Their scripts are in `testscripts/roll` and `testscripts/databases`.

use crate::seeds;
use quorum_sim::cluster::{run_roll_with_database, run_with_roll};

#[test]
fn a_roll_is_safe_under_faults_and_finishes_after_them() {
    let reached = seeds::check(test_support::seeds(0..10), run_with_roll);
    for case in ["reboot", "interrupted", "retry", "undisturbed"] {
        assert!(reached.contains(format!("roll: {case}").as_str()), "{case}");
    }
}

#[test]
fn a_roll_loses_no_write_when_the_owner_loses_power() {
    for seed in test_support::seeds(0..10) {
        let tally = run_roll_with_database(seed).unwrap_or_else(|why| panic!("{why}"));
        assert!(
            tally.writes > 0 && tally.owners > 2,
            "seed {seed}: {tally:?}"
        );
    }
}
