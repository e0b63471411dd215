//! Whole clusters from fixed seeds, and more of them on demand: `SEEDS=1000 cargo test -p quorum-sim cluster::`.

use super::{lives, lives_on_the_way, one_fault, run};
use quorum_core::node::Guards;
use std::collections::BTreeMap;

#[test]
fn clusters_keep_their_promises_and_heal() {
    let number = |name: &str| {
        std::env::var(name)
            .ok()
            .and_then(|text| text.parse::<u64>().ok())
    };
    let first = number("SEED").unwrap_or(0);
    let seeds = number("SEEDS").unwrap_or(24);
    let mut counts: BTreeMap<&str, u64> = BTreeMap::new();
    for seed in first..first + seeds {
        let report = run(seed, Guards::default(), false);
        if !report.violations.is_empty() {
            let told = run(seed, Guards::default(), true);
            let last = told.timeline.len().saturating_sub(400);
            panic!(
                "seed {seed}: {:?}\n{}",
                report.violations,
                told.timeline[last..].join("\n")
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
fn a_seed_that_once_broke_a_promise_keeps_it() {
    // The disk lost that a group had gone to a, which had no single records of that, only the whole database: the next owner
    // started the group elsewhere as well.
    //
    // The disk lost that a group had gone to d, and c had been away: it came back, and thawed the group.
    //
    // Two owners began an epoch of one number, since the disk had lost the first: a member took the one for the other.
    //
    // An evicted node had won the disk, its log ended before it took the mark, and the node gave orders in its next epoch.
    //
    // The disk lost an eviction. The evicted node took it, and counted the leases without the promises that it had never given.
    //
    // A machine was admitted again, never heard of it, and contended by the log of its earlier life.
    for seed in [
        3_646_718_133,
        7_000_174,
        7_100_172,
        881_501_696,
        5_000_069,
        9_010_543,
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
fn clusters_that_go_to_other_quorum_disks_keep_their_promises() {
    // Such worlds, as they were when each of these seeds was found, have shown three faults: the owner's own question brought back a
    // wish that somebody had taken back; a bit had turned over in the owner's memory, and the new log began with that; the owner died
    // before it had written anything on the new disk, and a node with an older copy began there with nothing.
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

/// A few of the lives in which one thing goes wrong on the way; `qctl sim cluster --one-fault` takes all of them.
#[test]
fn one_fault_on_the_way_to_another_quorum_disk_leaves_one_that_counts() {
    for life in (lives() - lives_on_the_way()..lives()).step_by(331) {
        let report = one_fault(life, Guards::default(), false);
        assert!(
            report.violations.is_empty(),
            "life {life}: {:?}",
            report.violations
        );
    }
}
