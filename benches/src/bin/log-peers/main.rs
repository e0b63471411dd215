//! Compares our log with other engines in one run.
//!
//! `cargo run -p benches --profile bench --bin log-peers -- --dir DIR`
//!
//! The run is interleaved and writes incompressible payloads to the file system of `--dir`. Each
//! row is measured in rounds. Every engine runs once per round, in an order reshuffled from the
//! seed, so that a noisy neighbour affects all engines equally. The output shows the median,
//! minimum and maximum of the rounds, and the ratios to the raw write and to our engine.
//! `--json FILE` writes every sample.
//!
//! On a busy machine, a process that has waited for the disk then waits a whole scheduler tick (4
//! ms) for a processor, and every row measures that tick instead of the engines. In that case, run
//! `chrt -f 1 target/release/log-peers …`. The report shows the scheduling policy used. The file
//! system's journal thread still has normal priority, so engines whose files grow (raft-engine,
//! fjall, SQLite, redb) may still show the tick and look worse than they are.
//!
//! The engines are compiled only with the `peers` feature. Without it, this program just reruns
//! `cargo` with the feature, so that the command is always the same and `cargo test --workspace`
//! builds no peer.

#[cfg(feature = "peers")]
mod arguments;
#[cfg(feature = "peers")]
mod child;
#[cfg(feature = "peers")]
mod engine;
#[cfg(feature = "peers")]
mod engines;
#[cfg(feature = "peers")]
mod goals;
#[cfg(feature = "peers")]
mod machine;
#[cfg(feature = "peers")]
mod page_cache;
#[cfg(feature = "peers")]
mod payload;
#[cfg(feature = "peers")]
mod report;
#[cfg(feature = "peers")]
mod rounds;
#[cfg(feature = "peers")]
mod rows;
#[cfg(feature = "peers")]
mod system_calls;

#[cfg(feature = "peers")]
fn main() -> anyhow::Result<()> {
    arguments::run()
}

#[cfg(not(feature = "peers"))]
fn main() -> std::process::ExitCode {
    use std::{env, os::unix::process::CommandExt, process::Command};

    // `exec` returns only on failure.
    let error = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()))
        .args([
            "run",
            "--quiet",
            "--package",
            "benches",
            "--profile=bench",
            "--features",
            "peers",
        ])
        .args(["--bin", "log-peers", "--"])
        .args(env::args_os().skip(1))
        .exec();
    #[expect(clippy::print_stderr, reason = "a message for who started it")]
    {
        eprintln!("log-peers: cannot start cargo with the feature `peers`: {error}");
    }
    std::process::ExitCode::FAILURE
}
