//! Rolls in whole clusters. Their scripts are in `testscripts/roll` and `testscripts/databases`.

use crate::seeds;
use quorum_sim::cluster::{run_roll_with_database, run_with_roll};
use std::ops::Range;

/// `ROLL_SEEDS=FROM..END` selects other seeds.
fn seeds() -> Range<u64> {
    seeds::selected("ROLL_SEEDS", 0..10)
}

#[test]
fn a_roll_is_safe_under_faults_and_finishes_after_them() {
    let reached = seeds::check(seeds(), run_with_roll);
    for case in ["reboot", "interrupted", "retry", "undisturbed"] {
        assert!(reached.contains(format!("roll: {case}").as_str()), "{case}");
    }
}

#[test]
fn a_roll_loses_no_write_when_the_owner_loses_power() {
    for seed in seeds() {
        let tally = run_roll_with_database(seed).unwrap_or_else(|why| panic!("{why}"));
        assert!(
            tally.writes > 0 && tally.owners > 2,
            "seed {seed}: {tally:?}"
        );
    }
}
