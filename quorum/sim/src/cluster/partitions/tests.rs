//! Plays fixed partitions, and shows that the verdict on the hand-overs can fail.

use super::{
    Cut, Duration, GROUPS, HandOver, Level, Partition, Rng, World, build_cluster, simulate,
};
use crate::phases::run_recovery_phase;

/// Returns the simulated time from the owner's death until all groups run again, in heartbeats.
fn measure_failover(seed: u64, level: Level) -> Option<f64> {
    let mut rng = Rng(seed);
    let mut world = build_cluster(&mut rng, None, level, false);
    let (lease, heartbeat) = (world.times.lease, world.times.heartbeat);
    // If only some hosts had the cgroup freezer, the failover time would depend on which
    // surviving node takes the disk.
    for number in world.host_numbers() {
        world.host(number).by_signals = false;
        world.with_node(number, |node, now| node.set_has_freezer(now, true));
    }
    world.run(lease * 2 + heartbeat.mul_f64((seed as f64 + 0.5) * 0.37 % 3.0));
    let runs = |world: &World, group| world.hosts.values().any(|one| one.monitors.runs(group));
    world.kill(world.owner()?);
    let began = world.now;
    let all_run = |world: &World| GROUPS.iter().all(|one| runs(world, one)).then_some(());
    run_recovery_phase(&mut world, lease * 4, Duration::from_millis(2), all_run)?;
    let took = world.now.saturating_since(began);
    Some(took.div_duration_f64(heartbeat))
}

#[test]
fn the_marks_do_not_delay_an_ordinary_failover() {
    let [without, with] = [Level::ONE, Level::TWO].map(|level| {
        let times =
            (0..16).map(|seed| measure_failover(seed, level).expect("the groups fail over"));
        times.sum::<f64>() / 16.0
    });
    assert!(
        with <= without + 0.5,
        "{with} heartbeats, and {without} at level 1"
    );
}

/// Set `SEED` and `SEEDS` to test other partitions.
#[test]
fn the_better_side_wins_and_keeps_the_disk() {
    let number = |name| std::env::var(name).ok()?.parse::<u64>().ok();
    let (first, seeds) = (number("SEED").unwrap_or(0), number("SEEDS").unwrap_or(60));
    let mut changes = 0;
    for seed in first..first + seeds {
        let report = simulate(seed, None, Level::TWO, false);
        if !report.violations.is_empty() {
            let timeline = simulate(seed, None, Level::TWO, true).timeline.join("\n");
            panic!("{timeline}\nseed {seed}: {:?}", report.violations);
        }
        changes += report.counts.get("partition: another owner").unwrap_or(&0);
    }
    assert!(changes * 5 >= seeds, "{changes} in {seeds} partitions");
}

#[test]
fn a_successor_behind_a_dead_switch_takes_the_groups_after_the_tolerance() {
    let report = simulate(7125, Some(8), Level::NEWEST, false);
    assert!(report.violations.is_empty(), "{:?}", report.violations);
    assert!(report.counts.contains_key("partition: another owner"));
}

#[test]
fn an_idle_owner_keeps_the_disk_while_its_only_worker_misses_heartbeats() {
    let (newest, two) = (Level::NEWEST, Level::TWO);
    for (seed, level) in [
        (7992, newest),
        (20376, newest),
        (200_345, two),
        (201_396, two),
    ] {
        let report = simulate(seed, None, level, false);
        assert!(report.violations.is_empty(), "{:?}", report.violations);
    }
}

#[test]
fn packet_loss_can_complete_a_majority_among_broken_links() {
    let report = simulate(32790, None, Level::NEWEST, false);
    assert!(report.violations.is_empty(), "{:?}", report.violations);
}

#[test]
fn packet_loss_excuses_no_other_hand_over() {
    let passes = |cut, is_lossy, winners: &[u8], owners: &[(u8, bool)]| {
        let partition = Partition {
            cut,
            spares_streams: false,
            owner: 1,
            near: [1, 2, 3].into(),
            far: [4, 5].into(),
            workers: [2].into(),
            is_lossy,
        };
        let hand_overs = owners.iter().map(|&(to, is_late)| HandOver { to, is_late });
        let winners = winners.iter().copied().collect();
        let verdict = partition.check_hand_overs(Some(&winners), &Vec::from_iter(hand_overs));
        verdict.is_ok()
    };
    let (early, late) = (false, true);
    assert!(passes(Cut::Random, true, &[2], &[(2, late)]));
    assert!(passes(Cut::BothWays, true, &[4, 5], &[(4, early)]));
    // No packets are lost, or the partition has two sides.
    assert!(!passes(Cut::Random, false, &[2], &[(2, late)]));
    assert!(!passes(Cut::BothWays, true, &[2], &[(2, late)]));
    // The disk does not come to rest.
    assert!(!passes(Cut::Random, true, &[1], &[(2, late), (1, late)]));
    assert!(!passes(
        Cut::BothWays,
        true,
        &[5],
        &[(4, early), (5, early)]
    ));
    // The wrong node keeps the disk.
    assert!(!passes(Cut::BothWays, true, &[1], &[(2, early)]));
    assert!(!passes(Cut::BothWays, true, &[4, 5], &[]));
}

#[test]
fn a_yielded_disk_does_not_go_to_a_worse_side() {
    for seed in [30045, 40692] {
        let report = simulate(seed, None, Level::NEWEST, false);
        assert!(report.violations.is_empty(), "{:?}", report.violations);
        assert!(report.counts.contains_key("partition: another owner"));
    }
}

#[test]
fn below_level_two_a_cut_off_owner_defeats_the_majority() {
    let mut violations =
        (0..20).flat_map(|seed| simulate(seed, None, Level::ONE, false).violations);
    assert!(violations.any(|text| text.contains("won the disk, and not one of")));
}
