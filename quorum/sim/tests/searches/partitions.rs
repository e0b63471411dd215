//! Lasting partitions of healthy clusters.

use quorum_core::level::Level;
use quorum_sim::cluster::run_partition;

#[test]
fn the_better_side_wins_and_keeps_the_disk() {
    let range = test_support::seeds(0..60);
    let seeds = range.end - range.start;
    let mut changes = 0;
    for seed in range {
        let report = run_partition(seed, None, Level::OLDEST, false);
        if !report.violations.is_empty() {
            let timeline = run_partition(seed, None, Level::OLDEST, true)
                .timeline
                .join("\n");
            panic!("{timeline}\nseed {seed}: {:?}", report.violations);
        }
        changes += report.counts.get("partition: another owner").unwrap_or(&0);
    }
    assert!(changes * 5 >= seeds, "{changes} in {seeds} partitions");
}

#[test]
fn a_successor_behind_a_dead_switch_takes_the_groups_after_the_tolerance() {
    let report = run_partition(7125, Some(8), Level::NEWEST, false);
    assert!(report.violations.is_empty(), "{:?}", report.violations);
    assert!(report.counts.contains_key("partition: another owner"));
}

#[test]
fn an_idle_owner_keeps_the_disk_while_its_only_worker_misses_heartbeats() {
    let (newest, oldest) = (Level::NEWEST, Level::OLDEST);
    for (seed, level) in [
        (7992, newest),
        (20376, newest),
        (200_345, oldest),
        (201_396, oldest),
    ] {
        let report = run_partition(seed, None, level, false);
        assert!(report.violations.is_empty(), "{:?}", report.violations);
    }
}

#[test]
fn packet_loss_can_complete_a_majority_among_broken_links() {
    let report = run_partition(32790, None, Level::NEWEST, false);
    assert!(report.violations.is_empty(), "{:?}", report.violations);
}

#[test]
fn a_yielded_disk_does_not_go_to_a_worse_side() {
    for seed in [30045, 40692] {
        let report = run_partition(seed, None, Level::NEWEST, false);
        assert!(report.violations.is_empty(), "{:?}", report.violations);
        assert!(report.counts.contains_key("partition: another owner"));
    }
}
