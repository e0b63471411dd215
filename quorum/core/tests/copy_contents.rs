//! Which copy contains which, when no record says so.

use quorum_core::copies::LastRun::{ClusterPrimary, ManualPrimary, Standby};
use quorum_core::copies::{Content, LastRun, LogHistory};

fn log(end: u64, starts: &str, timelines: &str, last_run: LastRun) -> Content {
    Content::Log(LogHistory {
        starts: format!("7/{end} {starts}").parse().expect("a lineage"),
        timelines: format!("7/{end} {timelines}").parse().expect("a lineage"),
        last_run,
    })
}

#[test]
fn a_log_contains_only_what_ended_before_its_fork() {
    let restarted = log(90, "a/0 b/50", "1/0", ClusterPrimary);
    let promoted_by_hand = log(90, "a/0", "1/0 2/50", ManualPrimary);
    for newer in [restarted, promoted_by_hand] {
        for last_run in [Standby, ClusterPrimary] {
            assert!(newer.contains(&log(50, "a/0", "1/0", last_run)));
            assert!(!newer.contains(&log(51, "a/0", "1/0", last_run)));
            assert!(!log(99, "a/0", "1/0", last_run).contains(&newer));
        }
    }
}

#[test]
fn a_manual_primary_may_be_a_backup_from_after_its_last_start() {
    let longer = log(90, "a/0 b/40", "1/0", ManualPrimary);
    for last_run in [Standby, ClusterPrimary] {
        assert!(longer.contains(&log(40, "a/0", "1/0", last_run)));
        assert!(!longer.contains(&log(41, "a/0 b/40", "1/0", last_run)));
    }
}

#[test]
fn an_adopted_primary_contains_only_a_standby_that_is_behind() {
    let primary = log(90, "1/0", "1/0", ManualPrimary);
    assert!(primary.contains(&log(50, "1/0", "1/0", Standby)));
    assert!(!primary.contains(&log(91, "1/0", "1/0", Standby)));
    assert!(!primary.contains(&log(50, "1/0", "1/0", ManualPrimary)));
}

#[test]
fn a_volume_contains_only_its_own_generations() {
    let volume = Content::Generations(vec![2, 4]);
    assert!(volume.contains(&Content::Generations(vec![2])));
    assert!(!volume.contains(&Content::Generations(vec![2, 6])));
    assert!(!volume.contains(&Content::Generations(vec![2, 4, 6])));
    assert!(!volume.contains(&Content::Opaque));
}
