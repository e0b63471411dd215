//! Benchmarks sequential commands over loopback. Compares our initiator with libiscsi, and our
//! target with Debian's tgt.
//!
//! ```text
//!   our initiator ──► our target          libiscsi ──► our target
//!   our initiator ──► tgt                 libiscsi ──► tgt
//! ```
//!
//! Measures TEST UNIT READY and a READ (10) of 4 KiB. The rounds are interleaved, so noise on the
//! machine affects all pairs alike and the ratios are reliable even if the absolute figures are
//! not. Every batch has its own session and a warm-up, and the connection carries neither digests
//! nor anything else. Prints medians and ratios, and writes `target/iscsi-round-trip.json`. If tgtd
//! or libiscsi is missing, the benchmark reports that and measures the rest.
//!
//! `cargo bench -p benches --bench iscsi_round_trip -- [ROUNDS [COMMANDS]]`

#![expect(clippy::print_stdout, reason = "a program's result")]

mod figures;
mod initiators;
mod targets;

use anyhow::{Context as _, Result};
use figures::{Batch, Pair};
use initiators::{Command, Initiator};
use serde_json::json;
use std::path::{Path, PathBuf};
use targets::Target;

/// Default number of rounds, and of commands per batch.
const ROUNDS: usize = 5;
const COMMANDS_PER_BATCH: usize = 10_000;

/// The project's goals for the latency ratio and for resident memory.
const RATIO_MAX: f64 = 1.05;
const RESIDENT_KIB_MAX: u64 = 15_000;

fn main() -> Result<()> {
    let mut numbers = std::env::args()
        .skip(1)
        .filter_map(|word| word.parse().ok());
    let rounds = numbers.next().unwrap_or(ROUNDS);
    let commands = numbers.next().unwrap_or(COMMANDS_PER_BATCH);

    let dir = build_dir()?;
    let work = dir.join("iscsi-round-trip");
    std::fs::create_dir_all(&work)?;
    let mut targets = vec![targets::start_our_target(&dir, &work)?];
    let resident_kib = targets[0].resident_kib()?;
    targets.extend(ok_or_report(targets::start_tgt(&work)));
    let mut initiators = vec![Initiator::Ours];
    initiators.extend(ok_or_report(initiators::build_libiscsi_helper(&work)));

    let batches = measure(&initiators, &targets, rounds, commands)?;
    let after_kib = targets[0].resident_kib()?;
    report(&dir, &batches, rounds, commands, [resident_kib, after_kib])
}

fn ok_or_report<T>(found: Result<T>) -> Option<T> {
    found
        .inspect_err(|missing| println!("not measured: {missing:#}"))
        .ok()
}

/// Returns `target/release`, the directory in which this benchmark was built.
fn build_dir() -> Result<PathBuf> {
    let own = std::env::current_exe()?;
    let dir = own
        .ancestors()
        .nth(5)
        .context("a bench is in build/PACKAGE/HASH/out")?;
    Ok(dir.to_owned())
}

/// Measures every initiator-target pair in every round. The pair that runs first in one round runs
/// last in the next.
fn measure(
    initiators: &[Initiator],
    targets: &[Target],
    rounds: usize,
    commands: usize,
) -> Result<Vec<Batch>> {
    let mut pairs: Vec<(&Initiator, &Target)> = initiators
        .iter()
        .flat_map(|initiator| targets.iter().map(move |target| (initiator, target)))
        .collect();
    let mut batches = Vec::new();
    for _ in 0..rounds {
        for command in Command::ALL {
            for (initiator, target) in &pairs {
                let took = initiator
                    .run(&target.url, command, commands)
                    .with_context(|| format!("{} over {}", initiator.name(), target.name))?;
                batches.push(Batch::new(
                    Pair {
                        command,
                        initiator: initiator.name(),
                        target: target.name,
                    },
                    took,
                ));
            }
        }
        pairs.rotate_left(1);
    }
    Ok(batches)
}

fn report(
    dir: &Path,
    batches: &[Batch],
    rounds: usize,
    commands: usize,
    resident_kib: [u64; 2],
) -> Result<()> {
    println!("medians of {rounds} rounds of {commands}, in microseconds");
    println!(
        "  {:<18} {:<10} {:<6} {:>8} {:>8}",
        "command", "initiator", "target", "median", "p99"
    );
    let summaries = figures::summaries(batches);
    for summary in &summaries {
        let Pair {
            command,
            initiator,
            target,
        } = summary.pair;
        let (median, p99) = (summary.median_us, summary.p99_us);
        println!(
            "  {:<18} {initiator:<10} {target:<6} {median:8.1} {p99:8.1}",
            command.name()
        );
    }
    println!("ratios of medians, round by round, and their median (goal: at most {RATIO_MAX})");
    let ratios = figures::ratios(batches);
    for ratio in &ratios {
        let met = if ratio.median <= RATIO_MAX {
            ""
        } else {
            "  NOT MET"
        };
        println!("  {:<58} {:.3}{met}", ratio.what, ratio.median);
    }
    println!(
        "resident memory of our target: {} KiB before, {} KiB after (goal: below {RESIDENT_KIB_MAX})",
        resident_kib[0], resident_kib[1]
    );
    let document = json!({
        "rounds": rounds,
        "commands": commands,
        "figures": summaries.iter().map(figures::Summary::json).collect::<Vec<_>>(),
        "ratios": ratios.iter().map(figures::Ratio::json).collect::<Vec<_>>(),
        "ratio_max": RATIO_MAX,
        "resident_kib": { "before": resident_kib[0], "after": resident_kib[1], "max": RESIDENT_KIB_MAX },
    });
    let place = dir.with_file_name("iscsi-round-trip.json");
    std::fs::write(&place, serde_json::to_string_pretty(&document)? + "\n")?;
    println!("written: {}", place.display());
    Ok(())
}
