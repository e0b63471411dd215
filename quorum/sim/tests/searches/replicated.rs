//! Seeded random tests of replicated groups.

use quorum_sim::cluster::DatabaseTally;
use quorum_sim::copies::{Shape, run, run_without_proof};

fn shape(seed: u64, writes_wait: bool) -> Shape {
    Shape {
        copies: if seed.is_multiple_of(3) { 3 } else { 2 },
        resources: if seed.is_multiple_of(5) { 2 } else { 1 },
        ships_log: seed.is_multiple_of(2),
        writes_wait,
    }
}

#[test]
#[expect(clippy::print_stdout, reason = "the figures of a long search")]
fn no_world_loses_a_write_or_promotes_an_old_copy() {
    let range = test_support::seeds(0..200);
    let seeds = range.end - range.start;
    let (mut writes, mut promotions, mut faults) = (0, 0, 0);
    for seed in range {
        let tally = run(seed, shape(seed, true)).unwrap_or_else(|why| panic!("{why}"));
        writes += tally.writes as u64;
        promotions += tally.promotions;
        faults += tally.faults;
    }
    println!("{seeds} worlds: {faults} faults, {promotions} promotions, {writes} writes");
    assert!(writes > 10 * seeds && promotions > 2 * seeds);
}

#[test]
fn writes_that_do_not_wait_for_a_lost_copy_are_noticed() {
    let broken = (0..50).find_map(|seed| run(seed, shape(seed, false)).err());
    assert!(broken.is_some_and(|why| why.contains("old copy")));
}

#[test]
fn a_last_copy_that_is_overwritten_without_consent_is_noticed() {
    let broken = |seed| Some((seed, run_without_proof(seed, shape(seed, true)).err()?));
    let (seed, why) = (0..200).find_map(broken).expect("a world loses a write");
    assert!(
        why.ends_with("overwrites the last copy of an acknowledged write"),
        "{why}"
    );
    assert_eq!(run(seed, shape(seed, true)).err(), None);
}

#[test]
#[expect(clippy::print_stdout, reason = "the figures of a long search")]
fn database_keeps_writes_across_failed_starts_rollbacks_and_new_owners() {
    let range = test_support::seeds(0..7);
    let seeds = range.end - range.start;
    let run =
        |seed| quorum_sim::cluster::run_with_database(seed).unwrap_or_else(|why| panic!("{why}"));
    let tallies: Vec<DatabaseTally> = range.map(run).collect();
    let sum = |of: fn(&DatabaseTally) -> u64| tallies.iter().map(of).sum::<u64>();
    let (writes, openings) = (sum(|one| one.writes), sum(|one| one.openings));
    let (failed, rollbacks) = (sum(|one| one.failed_starts), sum(|one| one.rollbacks));
    let (owners, unseen) = (sum(|one| one.owners), sum(|one| one.unseen));
    println!(
        "{seeds} worlds: {owners} owners, {openings} openings, {failed} failures, {rollbacks} \
         rollbacks, {writes} writes kept, {} given up, {unseen} lost unseen",
        sum(|one| one.discarded)
    );
    assert!(writes > 10 * seeds && openings > 2 * seeds && owners > 2 * seeds);
    assert!(failed > seeds && rollbacks > 0);
}
