//! Owners whose writes fail at random.

use crate::seeds;
use quorum_sim::cluster::run_with_write_faults;

/// `WRITE_FAULT_SEEDS=FROM..END` selects other seeds.
#[test]
fn failing_writes_break_no_property() {
    let mut has_given_way = false;
    seeds::check(seeds::selected("WRITE_FAULT_SEEDS", 0..12), |seed| {
        let report = run_with_write_faults(seed);
        has_given_way |= report.timeline.join("\n").contains("cannot write the log");
        report
    });
    assert!(has_given_way);
}
