//! Random worlds of arbitration whose log loses writes.

use quorum_core::arbitration::Mode;
use quorum_disk_sim::arbitration::plan::{FixedParameters, Plan};
use quorum_disk_sim::arbitration::run::run;
use quorum_disk_sim::arbitration::world::TimelineDetail;

/// A write that is lost on one path must not land once the log has continued on another.
#[test]
fn a_log_on_several_paths_survives_lost_writes() {
    let first = test_support::seed_or(5);
    let range = test_support::seeds(first..first + 60);
    let runs = range.end - range.start;
    let asked = FixedParameters {
        mode: Some(Mode::Persistent),
        ..FixedParameters::default()
    };
    let (mut acknowledged, mut late) = (0, 0);
    for seed in range {
        let mut plan = Plan::of(seed, &asked);
        (plan.has_log, plan.keeps_log) = (true, true);
        plan.paths = 2 + u16::from(seed % 3 == 0);
        plan.chances.hold_write = plan.chances.hold_write.max(50);
        let outcome = run(&plan, TimelineDetail::Nothing, &mut None);
        assert!(
            outcome.violations.is_empty(),
            "{plan}: {:?}",
            outcome.violations
        );
        acknowledged += outcome.counts.acknowledged_in_logs;
        late += outcome.counts.late_log_writes;
    }
    assert!(acknowledged > runs && late > runs, "{acknowledged}, {late}");
}
