//! Searches for simulations in which a checker detects that a guard (safety check) is disabled.
//! `tests/guards.rs` lists the results.
//!
//! ```sh
//! cargo run --release --package quorum-sim --example guards -- [GUARD|all] [WORLDS]
//! ```
//!
//! For each guard, prints the first seed that shows the guard is needed. That seed's world violates
//! a property when the guard is disabled, and none when it is enabled. The world uses the protocol
//! that the guard belongs to.

#![expect(clippy::print_stdout, reason = "its result is what it prints")]

use quorum_core::arbitration::{Guard, Guards, Mode};
use quorum_disk_sim::arbitration::plan::{FixedParameters, NODES_MAX, Plan};
use quorum_disk_sim::arbitration::run::run;
use quorum_disk_sim::arbitration::world::TimelineDetail;

fn main() {
    let which = std::env::args().nth(1).unwrap_or_else(|| "all".into());
    let worlds = std::env::args().nth(2).and_then(|text| text.parse().ok());
    let worlds = worlds.unwrap_or(2000);
    for guard in Guard::without_san() {
        if which == "all" || which == guard.name() {
            find_seed(*guard, worlds);
        }
    }
}

fn find_seed(guard: Guard, worlds: u64) {
    for seed in 1..=worlds {
        for nodes in [3, 2, NODES_MAX] {
            for mode in modes(guard) {
                let asked = FixedParameters {
                    nodes,
                    mode: Some(*mode),
                    guards: Guards::all_but(guard),
                    ..FixedParameters::default()
                };
                if let Some(what) = find_violation(seed, &asked)
                    && find_violation(
                        seed,
                        &FixedParameters {
                            guards: Guards::ALL_ON,
                            ..asked
                        },
                    )
                    .is_none()
                {
                    println!(
                        "(Guard::{}, Mode::{mode:?}, {nodes}, {seed}), // {what}",
                        guard.name()
                    );
                    return;
                }
            }
        }
    }
    println!("// {}: not missed in {worlds} worlds", guard.name());
}

const fn modes(guard: Guard) -> &'static [Mode] {
    if guard as usize >= Guard::Spc2ProbesFullWait as usize {
        &[Mode::Spc2]
    } else {
        &[Mode::Persistent, Mode::Spc2]
    }
}

fn find_violation(seed: u64, asked: &FixedParameters) -> Option<String> {
    let outcome = run(&Plan::of(seed, asked), TimelineDetail::Nothing, &mut None);
    outcome.violations.first().map(ToString::to_string)
}
