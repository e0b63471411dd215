//! Tests that no data disk is open to a lost node, and that the checker notices a broken rule.

use crate::seeds;
use quorum_sim::cluster::{Mistake, run_with_data_disks};

#[test]
fn no_disk_is_open_to_queued_writes_and_all_become_free() {
    let range = test_support::seeds(0..14);
    let reached = seeds::check(range, |seed| run_with_data_disks(seed, None));
    assert!(reached.contains("data disk released"));
}

fn assert_found(mistake: Mistake, first_seed: u64) {
    seeds::assert_found("is open to the queued writes", first_seed..40, |seed| {
        run_with_data_disks(seed, Some(mistake))
    });
}

#[test]
fn a_release_at_every_stop_opens_a_disk() {
    assert_found(Mistake::ReleasesAtEveryStop, 1);
}

#[test]
fn a_take_before_the_log_entry_opens_a_disk() {
    assert_found(Mistake::TakesBeforeLogging, 6);
}

#[test]
fn leaving_before_the_teardown_opens_a_disk() {
    assert_found(Mistake::LeavesBeforeTeardown, 1);
}
