//! The queued writes of a node that has lost the quorum disk.

use crate::whole::run_cluster_script;
use crate::worlds::read_script;
use quorum_core::node::Guards;

#[test]
fn a_node_that_always_releases_lets_old_writes_land() {
    let script = read_script("cluster", "an_evicted_winner_leaves_the_disk_closed");
    let script = script.replacen("\ngroup ", "\nalways-releases\ngroup ", 1);
    let why = run_cluster_script(Guards::default(), &script).expect_err("the disk is opened");
    assert!(why.contains("write of 1 lands on the open disk"), "{why}");
}

#[test]
fn an_arbiter_that_ignores_a_pending_mount_lets_old_writes_land() {
    let script = read_script(
        "cluster",
        "a_mount_that_outlasts_its_term_counts_as_old_writes",
    );
    let script = script.replacen("\nmultipath", "\nignores-pending-mounts\nmultipath", 1);
    let why = run_cluster_script(Guards::default(), &script).expect_err("a registers");
    assert!(
        why.contains("write of 1 lands on the reserved disk"),
        "{why}"
    );
}
