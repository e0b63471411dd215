//! Simulates whole clusters from fixed seeds.

use quorum_core::node::Guards;
use quorum_sim::cluster::{disk_move_run_count, one_fault, run, single_fault_run_count};
use std::collections::BTreeMap;

#[test]
fn random_clusters_keep_their_invariants_and_recover() {
    let range = test_support::seeds(0..24);
    let seeds = range.end - range.start;
    let mut counts: BTreeMap<&str, u64> = BTreeMap::new();
    for seed in range {
        let report = run(seed, Guards::default(), false);
        if !report.violations.is_empty() {
            let traced = run(seed, Guards::default(), true);
            let last = traced.timeline.len().saturating_sub(400);
            panic!(
                "seed {seed}: {:?}\n{}",
                report.violations,
                traced.timeline[last..].join("\n")
            );
        }
        for (what, count) in report.counts {
            *counts.entry(what).or_default() += count;
        }
    }
    for what in ["held", "asked", "epoch"] {
        let count = counts.get(what).copied().unwrap_or(0);
        assert!(count >= seeds, "{what}: {count} times in {seeds} clusters");
    }
}

#[test]
fn regression_seeds_keep_the_invariants() {
    // The bugs that these seeds found:
    //
    // * The disk lost a group's assignment to a, which had it only in a snapshot and not as a
    //   record. The next owner also started the group elsewhere.
    // * The disk lost a group's assignment to d. Node c, which had been away, returned and thawed
    //   the group.
    // * Two owners used the same epoch number because the disk had lost the first epoch, and a
    //   member confused the two.
    // * An evicted node won the disk, its log failed before the mark was written, and it gave
    //   orders in its next epoch.
    // * The disk lost an eviction. The evicted node took the disk and computed lease expiries
    //   without the promises, which it had never given.
    // * A readmitted machine never learned of its admission, and contended based on the log of its
    //   earlier membership.
    // * A clone contended, because only its disk knew that it had become the sole voter.
    // * The simulated operator emptied each node's state directory, but left its recovery note.
    for seed in [
        3_646_718_133,
        7_000_174,
        7_100_172,
        881_501_696,
        5_000_069,
        9_010_543,
        970_101_433,
        115_546,
    ] {
        let report = run(seed, Guards::default(), false);
        assert!(
            report.violations.is_empty(),
            "{seed}: {:?}",
            report.violations
        );
    }
}

#[test]
fn clusters_keep_their_invariants_across_disk_moves() {
    // These seeds found three bugs, with the simulator as it was at the time:
    //
    // * The owner's own request revived a disk change that an operator had cancelled.
    // * A bit flip in the owner's memory was copied into the new log.
    // * The owner died before writing to the new disk, and a node with an older replica started an
    //   empty log there.
    let seeds = [
        367, 743, 1479, 1639, 1687, 2799, 3135, 3239, 3471, 4239, 4783, 5567, 12_207,
    ];
    let mut gone = 0;
    for seed in seeds {
        let report = run(seed, Guards::default(), false);
        assert!(
            report.violations.is_empty(),
            "{seed}: {:?}",
            report.violations
        );
        let counts = report.counts.get("another quorum disk is used");
        gone += counts.copied().unwrap_or_default();
    }
    assert!(gone >= seeds.len() as u64, "they went {gone} times");
}

/// Runs a sample of the single-fault scenarios that switch to another quorum disk.
/// `qctl sim cluster --one-fault` runs all of them.
#[test]
fn fault_during_a_disk_move_leaves_one_authoritative_disk() {
    let end = single_fault_run_count();
    for incarnation in test_support::sample(end - disk_move_run_count()..end, 331) {
        let report = one_fault(incarnation, Guards::default(), false);
        assert!(
            report.violations.is_empty(),
            "life {incarnation}: {:?}",
            report.violations
        );
    }
}
