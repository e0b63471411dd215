//! Whole clusters on quorum disks without APTPL.

use quorum_sim::cluster::internal::run_without_aptpl;

/// `NO_APTPL_SEEDS=FROM..END` selects other seeds.
#[test]
fn forgotten_reservations_lose_no_change_and_run_no_group_twice() {
    let range = std::env::var("NO_APTPL_SEEDS").unwrap_or_else(|_| "0..12".into());
    let (from, end) = range.split_once("..").unwrap();
    let (mut forgotten, mut failures, mut timeline) = (0, Vec::new(), Vec::new());
    for seed in from.parse().unwrap()..end.parse().unwrap() {
        let report = run_without_aptpl(seed);
        forgotten += report.counts.get("reservation forgotten").unwrap_or(&0);
        if let Some(violation) = report.violations.first() {
            failures.push(format!("seed {seed}: {violation}"));
            timeline = report.timeline;
        }
    }
    let (timeline, failures) = (timeline.join("\n"), failures.join("\n"));
    assert!(failures.is_empty(), "{timeline}\n{failures}");
    assert!(forgotten > 0);
}
