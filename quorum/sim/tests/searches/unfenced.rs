//! Tests that no write reaches unfenced storage after its group has started elsewhere, and that the
//! checker notices when a wait is missing or too weak.

use crate::seeds;
use quorum_sim::cluster::UnfencedRun;

const SEEDS: std::ops::Range<u64> = 0..40;

const LEASE_ONLY: UnfencedRun = UnfencedRun {
    is_declared: true,
    has_watchdogs: false,
    has_hung_hosts: false,
};

fn assert_safe(run: UnfencedRun) {
    seeds::check(SEEDS, |seed| run.simulate(seed));
}

fn assert_late_write(run: UnfencedRun) {
    let mut violations = SEEDS.flat_map(|seed| run.simulate(seed).violations);
    let first = violations.next().expect("a seed finds a violation");
    assert!(first.contains("writes to the unfenced storage"), "{first}");
}

#[test]
fn the_lease_wait_covers_the_last_writes_of_a_healthy_kernel() {
    assert_safe(LEASE_ONLY);
}

#[test]
fn watchdogs_reset_hung_hosts_in_time_and_no_others() {
    assert_safe(UnfencedRun {
        has_watchdogs: true,
        has_hung_hosts: true,
        ..LEASE_ONLY
    });
}

#[test]
fn without_a_wait_a_write_arrives_late() {
    assert_late_write(UnfencedRun {
        is_declared: false,
        ..LEASE_ONLY
    });
}

#[test]
fn the_lease_wait_does_not_cover_a_hung_host() {
    assert_late_write(UnfencedRun {
        has_hung_hosts: true,
        ..LEASE_ONLY
    });
}
