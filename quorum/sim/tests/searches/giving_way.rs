//! Owners whose writes fail at random.

use crate::seeds;
use quorum_sim::cluster::run_with_write_faults;

#[test]
fn failing_writes_break_no_property() {
    let mut has_given_way = false;
    seeds::check(test_support::seeds(0..12), |seed| {
        let report = run_with_write_faults(seed);
        has_given_way |= report.timeline.join("\n").contains("cannot write the log");
        report
    });
    assert!(has_given_way);
}
