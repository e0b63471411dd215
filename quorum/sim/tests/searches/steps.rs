//! Tests starts and stops whose steps are slow, fail or hang.

use crate::seeds;
use quorum_sim::cluster::{Mistake, run_with_faulty_steps};

#[test]
fn no_start_skips_a_step_and_all_groups_recover() {
    let range = test_support::seeds(0..5);
    let seen = seeds::check(range, |seed| run_with_faulty_steps(seed, None));
    for case in [
        "step cancelled",
        "step hangs",
        "step answered late",
        "start failed at a step",
    ] {
        assert!(seen.contains(case), "no seed has the case: {case}");
    }
}

#[test]
fn a_late_answer_that_counts_for_the_next_start_is_noticed() {
    let mistake = Some(Mistake::ConfusesAttempts);
    seeds::assert_found("skips a step", 43..100, |seed| {
        run_with_faulty_steps(seed, mistake)
    });
}
