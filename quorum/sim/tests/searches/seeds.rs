//! Plays a range of seeds of a random world.

use quorum_sim::cluster::Report;
use std::collections::BTreeSet;
use std::ops::Range;

/// Asserts that no seed violates a property. Returns the names of the events that occurred.
pub(crate) fn check(
    seeds: Range<u64>,
    mut run: impl FnMut(u64) -> Report,
) -> BTreeSet<&'static str> {
    let (mut reached, mut failures, mut timeline) = (BTreeSet::new(), Vec::new(), Vec::new());
    for seed in seeds {
        let report = run(seed);
        reached.extend(
            report
                .counts
                .into_iter()
                .filter_map(|(name, count)| (count > 0).then_some(name)),
        );
        if !report.violations.is_empty() {
            failures.push(format!("seed {seed}: {:?}", report.violations));
            timeline = report.timeline;
        }
    }
    let (timeline, failures) = (timeline.join("\n"), failures.join("\n"));
    assert!(failures.is_empty(), "{timeline}\n{failures}");
    reached
}

/// Asserts that some seed has a violation that contains `damage`, and prints the first such seed.
#[expect(clippy::print_stdout, reason = "a test can begin at that seed")]
pub(crate) fn assert_found(
    damage: &str,
    mut seeds: Range<u64>,
    mut run: impl FnMut(u64) -> Report,
) {
    let seed = seeds.find(|seed| run(*seed).violations.iter().any(|one| one.contains(damage)));
    println!("seed {}: {damage}", seed.expect("a seed has the damage"));
}
