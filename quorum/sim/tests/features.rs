//! One random cluster for each feature. The target `searches` plays many.

use quorum_core::level::Level;
use quorum_core::node::Guards;
use quorum_sim::cluster;
use quorum_sim::cluster::{
    Report, UnfencedRun, check_disk_forecasts, check_network_forecasts, check_node_forecasts,
    run_mixed, run_partition, run_with_a_damaged_sector, run_with_data_disks,
    run_with_faulty_steps, run_with_history, run_with_profile_changes, run_with_recovery,
    run_with_write_faults, run_without_aptpl,
};

const SEED: u64 = 1;

#[track_caller]
fn assert_safe(report: &Report) {
    let (violations, timeline) = (&report.violations, report.timeline.join("\n"));
    assert!(violations.is_empty(), "{timeline}\n{violations:?}");
}

fn run_first(mut seeds: impl Iterator<Item = u64>) -> Report {
    cluster::run(seeds.next().expect("a seed"), Guards::default(), true)
}

#[test]
fn absent_nodes() {
    assert_safe(&cluster::run_with_absent_nodes(SEED));
}

#[test]
fn damaged_sector() {
    assert_safe(&run_with_a_damaged_sector(SEED));
}

#[test]
fn data_disks() {
    assert_safe(&run_with_data_disks(SEED, None));
}

#[test]
fn disk_sets() {
    assert_safe(&run_first(cluster::seeds_with_sets(SEED)));
}

#[test]
fn failing_writes() {
    assert_safe(&run_with_write_faults(SEED));
}

#[test]
fn faulty_steps() {
    assert_safe(&run_with_faulty_steps(SEED, None));
}

#[test]
fn guests() {
    assert_safe(&cluster::run_with_guests(SEED, Guards::default(), true));
}

#[test]
fn changes_of_the_profile() {
    let guards = quorum_core::node::ProfileGuards::ALL_ON;
    assert_safe(&run_with_profile_changes(SEED, guards));
}

#[test]
fn history() {
    assert_safe(&run_with_history(SEED));
}

#[test]
fn hosted_disks() {
    assert_safe(&run_first(cluster::seeds_with_hosted_disks(SEED)));
}

#[test]
fn instances() {
    assert_safe(&cluster::run_with_instances(SEED));
}

#[test]
fn mixed_features() {
    assert_safe(&run_mixed(SEED, true));
}

#[test]
fn no_aptpl() {
    assert_safe(&run_without_aptpl(SEED));
}

#[test]
fn one_disk() {
    assert_safe(&cluster::run(SEED, Guards::default(), true));
}

#[test]
fn order_and_priority() {
    assert_safe(&cluster::run_with_order_and_priority(SEED));
}

#[test]
fn partition() {
    assert_safe(&run_partition(SEED, None, Level::OLDEST, true));
}

#[test]
fn power_devices() {
    assert_safe(&cluster::run_with_power_devices(SEED));
}

#[test]
fn racks() {
    assert_safe(&cluster::run_large(SEED, 8, Guards::default(), true));
}

#[test]
fn retries() {
    assert_safe(&run_with_recovery(SEED, true));
}

#[test]
fn roll() {
    assert_safe(&cluster::run_with_roll(SEED));
}

#[test]
fn topology() {
    assert_safe(&cluster::run_with_topology(SEED));
}

#[test]
fn watchdogs() {
    let run = UnfencedRun {
        is_declared: true,
        has_watchdogs: true,
        has_hung_hosts: true,
    };
    assert_safe(&run.simulate(SEED));
}

#[test]
fn replicated_database() {
    cluster::run_with_database(SEED).unwrap_or_else(|why| panic!("{why}"));
}

#[test]
fn forecasts() {
    check_disk_forecasts();
    check_network_forecasts(SEED..SEED + 1);
    check_node_forecasts(SEED..SEED + 1);
}
