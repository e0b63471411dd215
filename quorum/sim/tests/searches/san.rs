//! Clusters with the faults of a SAN.

use crate::seeds;
use quorum_core::node::Guards;
use quorum_sim::cluster::{run, run_ignoring_old_writes, seeds_with_san};

/// Returns the seed of the cluster with a SAN's faults that has this index.
fn san_seed(index: u64) -> u64 {
    let index = usize::try_from(index).expect("it is small");
    seeds_with_san(0).nth(index).expect("there is no end")
}

#[test]
fn clusters_survive_the_faults_of_a_san() {
    let indices = test_support::seeds(0..40);
    let (clusters, mut excused) = (indices.end - indices.start, 0);
    let reached = seeds::check(indices, |index| {
        let report = run(san_seed(index), Guards::default(), true);
        excused += u64::from(report.counts.keys().any(|name| name.starts_with("limit: ")));
        report
    });
    assert!(excused * 20 <= clusters, "{excused} of {clusters}");
    for event in [
        "path added",
        "log write lost on a path",
        "queued writes are sent after a takeover",
        "old writes discarded",
        "node stops cleanly",
        "twin on the same nexus",
    ] {
        assert!(reached.contains(event), "{event}");
    }
}

#[test]
fn a_node_that_contends_with_old_writes_is_noticed() {
    seeds::assert_found("an old write of", 0..100, |index| {
        run_ignoring_old_writes(san_seed(index))
    });
}
