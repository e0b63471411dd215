//! Crash simulations from fixed seeds and from `QCTL_TESTS_SEED`. A run of a million crashes is
//! available on demand:
//!
//! `cargo test --release -p qlog --test qlog -- --ignored --nocapture a_million_crashes`
//!
//! To repeat one world:
//!
//! `QCTL_TESTS_SEED=n cargo test --release -p qlog --test qlog -- --ignored one_seed`

use super::disk::{InjectedFault, Phase};
use super::world::{self, LYING_DISK_FAULTS, Setting, Tally};
use std::sync::Mutex;
use std::time::{Duration, Instant};

/// Runs simulations with consecutive seeds, starting at `first`, until `enough` returns `true`. The
/// first violation fails the test and reports its seed.
fn run_worlds(
    first: u64,
    setting: Setting,
    enough: impl Fn(&Tally, Duration) -> bool + Sync,
) -> Tally {
    let next = Mutex::new((first, Tally::default(), None::<String>));
    let begun = Instant::now();
    let work = || {
        loop {
            let seed = {
                let mut shared = next.lock().unwrap();
                if shared.2.is_some() || enough(&shared.1, begun.elapsed()) {
                    return;
                }
                shared.0 += 1;
                shared.0 - 1
            };
            let outcome = std::panic::catch_unwind(|| world::run(seed, setting));
            let (tally, result) = outcome.unwrap_or_else(|panic| {
                let why = panic.downcast_ref::<String>().cloned();
                (Tally::default(), Err(format!("PANIC: {why:?}")))
            });
            let mut shared = next.lock().unwrap();
            shared.1.add(&tally);
            if let Err(error) = result {
                shared.2.get_or_insert(format!("seed {seed}: {error}"));
            }
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..2 {
            scope.spawn(work);
        }
    });
    let (end, tally, violation) = next.into_inner().unwrap();
    println!("seeds {first}..{end} in {:?}: {tally}", begun.elapsed());
    assert_eq!(violation, None, "repeat with QCTL_TESTS_SEED");
    tally
}

/// Returns the first seed for a second series of simulations. `.ci/long` overrides it with a fresh
/// seed.
fn second_seed() -> u64 {
    test_support::seed_or(1 << 40)
}

fn setting_of(name: &str) -> Setting {
    match name {
        "honest" => Setting::CORRECT_DISK,
        "real" => Setting {
            real_geometry: true,
            ..Setting::CORRECT_DISK
        },
        "beside" => Setting {
            concurrent_appends: true,
            ..Setting::CORRECT_DISK
        },
        "dishonest" => Setting {
            fates: LYING_DISK_FAULTS,
            ..Setting::CORRECT_DISK
        },
        "flips" => Setting {
            flips: true,
            ..Setting::CORRECT_DISK
        },
        "lying" => Setting {
            lying: true,
            ..Setting::CORRECT_DISK
        },
        "cut" => Setting {
            fates: &[InjectedFault::Cut],
            ..Setting::CORRECT_DISK
        },
        "kill" => Setting {
            fates: &[InjectedFault::Cut, InjectedFault::Kill],
            ..Setting::CORRECT_DISK
        },
        "fence" => Setting {
            fates: &[InjectedFault::Cut, InjectedFault::Fence],
            ..Setting::CORRECT_DISK
        },
        "werr" => Setting {
            fates: &[
                InjectedFault::Cut,
                InjectedFault::WriteError,
                InjectedFault::NoSpace,
            ],
            ..Setting::CORRECT_DISK
        },
        "ferr" => Setting {
            fates: &[InjectedFault::Cut, InjectedFault::FlushError],
            ..Setting::CORRECT_DISK
        },
        other => panic!("no setting {other}"),
    }
}

#[test]
#[ignore = "plays one crash again: QLOG_SETTING=… QCTL_TESTS_SEED=…"]
fn one_seed() {
    let setting = std::env::var("QLOG_SETTING").unwrap_or_else(|_| "honest".into());
    let seed = test_support::seed_or(0);
    let (tally, result) = world::run(seed, setting_of(&setting));
    println!("{tally}");
    assert_eq!(result, Ok(()));
}

#[test]
#[ignore = "counts what fails over many seeds: QLOG_SETTING=… QLOG_COUNT=…"]
fn survey() {
    let name = std::env::var("QLOG_SETTING").unwrap_or_else(|_| "honest".into());
    let count: u64 = std::env::var("QLOG_COUNT").map_or(3000, |count| count.parse().unwrap());
    let mut kinds = std::collections::BTreeMap::<String, (u64, u64, String)>::new();
    let mut all = Tally::default();
    std::panic::set_hook(Box::new(|_| {}));
    let first = test_support::seed_or(0);
    for seed in first..first + count {
        let outcome = std::panic::catch_unwind(|| world::run(seed, setting_of(&name)));
        let (tally, result) = outcome.unwrap_or_else(|panic| {
            let why = panic.downcast_ref::<String>().cloned();
            let why = why.or_else(|| panic.downcast_ref::<&str>().map(|why| (*why).to_owned()));
            (Tally::default(), Err(format!("PANIC: {why:?}")))
        });
        all.add(&tally);
        if let Err(error) = result {
            let kind: String = error
                .chars()
                .filter(|c| !c.is_ascii_digit())
                .take(70)
                .collect();
            kinds.entry(kind).or_insert((seed, 0, error)).1 += 1;
        }
    }
    println!("{all}");
    for (seed, count, error) in kinds.values() {
        println!("{count:>6} x, first seed {seed}: {error}");
    }
}

#[test]
fn appends_during_checkpoints_lose_nothing() {
    for first in [1, second_seed()] {
        let tally = run_worlds(first, setting_of("beside"), |tally, _| {
            tally.crashes() > 4_000
        });
        assert!(tally.percent(|phase, frame| frame && phase == Phase::Checkpoint) > 2);
    }
}

#[test]
fn no_crash_loses_what_was_acknowledged() {
    for first in [1, second_seed()] {
        let tally = run_worlds(first, Setting::CORRECT_DISK, |tally, _| {
            tally.crashes() > 4_000
        });
        assert!(tally.percent(|_, frame| frame) >= 30);
        let roots = |phase, _| matches!(phase, Phase::Recovery | Phase::Claim | Phase::Checkpoint);
        assert!(tally.percent(roots) >= 20);
    }
}

/// Regression seeds, each with the bug that it exposed.
#[test]
fn seeds_that_once_lost() {
    // If a reused segment's head was only in a shadow slot, recovery wrongly treated the segment as
    // already fully read.
    let (_, result) = world::run(1_882_931_205_243_038, Setting::CORRECT_DISK);
    assert_eq!(result, Ok(()));
    // The owner started a new segment, and then two checkpoints freed the preceding segment.
    // Recovery failed to search for the new segment.
    let (_, result) = world::run(1_885_256_068_104_256, setting_of("real"));
    assert_eq!(result, Ok(()));
}

#[test]
fn disk_faults_are_detected_or_tolerated() {
    for name in ["dishonest", "flips", "real"] {
        for first in [1, second_seed()] {
            let tally = run_worlds(first, setting_of(name), |tally, _| tally.worlds >= 150);
            assert!(tally.refused < tally.worlds);
        }
    }
}

/// Checks that the oracle detects losses. If the disk acknowledges flushes without performing them,
/// the same simulations lose acknowledged records.
#[test]
fn oracle_detects_losses_from_a_lying_flush() {
    let mut lost = 0;
    for seed in 0..100 {
        let (_, result) = world::run(seed, setting_of("lying"));
        lost += u32::from(result.is_err_and(|why| why.starts_with("LOST")));
    }
    println!("{lost} of 100 worlds with a lying flush lost acknowledged records");
    assert!(lost > 10);
}

#[test]
#[ignore = "by command: minutes"]
fn a_million_crashes() {
    let first = test_support::seed_or(1 << 32);
    let half = |tally: &Tally, _: Duration| tally.crashes() >= 500_000;
    let tallies = [
        run_worlds(first, Setting::CORRECT_DISK, half),
        run_worlds(first, setting_of("real"), half),
        run_worlds(first, setting_of("beside"), half),
    ];
    for tally in tallies {
        assert!(tally.percent(|_, frame| frame) >= 30);
    }
}
