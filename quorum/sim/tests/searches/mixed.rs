//! Worlds whose seed draws the features. `qctl sim cluster --mixed` plays fresh ones.

use crate::seeds;
use quorum_sim::cluster::run_mixed;

#[test]
fn features_are_safe_together_and_recover() {
    let reached = seeds::check(test_support::seeds(0..12), |seed| run_mixed(seed, true));
    for case in [
        "check fails a resource",
        "roll: reboot",
        "with power devices",
        "a lost gateway decides a placement",
        "spread is checked",
        "guest has moved live",
        "migration fails",
        "database opens",
        "database acknowledges",
        "lasting fault: partition",
        "with a slow disk",
    ] {
        assert!(reached.contains(case), "{case}");
    }
}

/// These worlds once showed a mistake in a checker, a model or the simulated operator.
#[test]
fn rare_worlds_are_judged_correctly() {
    for seed in [
        100_389,   // a guest arrives while a group that it needs is moving
        5_000_120, // the primary is evicted while the other copy's node is offline
        5_000_702, // a primary's service restarts with an old replica
        5_000_984, // a migration's copy takes room
        5_001_736, // a source's service ends after its guest has left
        5_002_047, // the only copy with data is evicted
        5_004_250, // a request to leave is stored by a write that times out
        6_000_114, // a late grant answers a heartbeat that the node has forgotten
        6_000_167, // a node with old data has joined again, and only an asynchronous copy is left
        9_001_592, // evictions leave one standby, which did not have to confirm every write
        9_100_352, // the only node is about to leave when the repairs begin
        9_200_688, // a write that times out declares a new node known to all
        9_202_485, // a node is lost after it has created the database, and another does so again
        9_207_681, // the primary is evicted and joins again, and no standby must have every write
    ] {
        seeds::check(seed..seed + 1, |seed| run_mixed(seed, true));
    }
}

/// An eviction leaves two nodes that have run the roll's command, and can spare only one.
#[test]
fn nodes_that_wait_for_their_reboots_take_turns() {
    for seed in [7_000_051, 9_000_011] {
        seeds::check(seed..seed + 1, |seed| run_mixed(seed, true));
    }
}

/// The other node refuses to start the database, because the drained node's copy is ahead.
#[test]
fn a_database_returns_to_the_drained_node() {
    seeds::check(9_002_269..9_002_270, |seed| run_mixed(seed, true));
}

/// The gateway fails for all, and returns while one node gets no messages from the owner.
#[test]
fn a_loss_from_before_a_one_way_cut_moves_nothing() {
    seeds::check(9_204_488..9_204_489, |seed| run_mixed(seed, true));
}

/// The target of a migration reboots, and gets the group before its instance has started.
#[test]
fn a_migrated_group_waits_for_its_instance() {
    seeds::check(5_003_210..5_003_211, |seed| run_mixed(seed, true));
}
