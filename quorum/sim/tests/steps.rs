//! Tests starts and stops whose steps are slow, fail or hang.

use quorum_sim::cluster::internal::{Mistake, run_with_faulty_steps};
use std::collections::BTreeSet;

/// `STEP_SEEDS=FROM..END` selects other seeds.
#[test]
fn no_start_skips_a_step_and_all_groups_recover() {
    let range = std::env::var("STEP_SEEDS").unwrap_or_else(|_| "0..8".into());
    let (from, end) = range.split_once("..").unwrap();
    let (mut seen, mut failures, mut timeline) = (BTreeSet::new(), Vec::new(), Vec::new());
    for seed in from.parse().unwrap()..end.parse().unwrap() {
        let report = run_with_faulty_steps(seed, None);
        seen.extend(report.counts.into_keys());
        if let Some(violation) = report.violations.first() {
            failures.push(format!("seed {seed}: {violation}"));
            timeline = report.timeline;
        }
    }
    let (timeline, failures) = (timeline.join("\n"), failures.join("\n"));
    assert!(failures.is_empty(), "{timeline}\n{failures}");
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
    let mut violations = (0..60).flat_map(|seed| run_with_faulty_steps(seed, mistake).violations);
    let first = violations.next().expect("a seed finds a violation");
    assert!(first.contains("skips a step"), "{first}");
}
