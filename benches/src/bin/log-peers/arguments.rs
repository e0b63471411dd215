//! Parses the command line and runs the benchmark.

use std::{fs, path::PathBuf};

use anyhow::{Context, Result, ensure};
use clap::Parser;

use crate::{
    child, engines, machine,
    report::{self, EngineUsed, Report},
    rounds::Rounds,
    rows::{self, Bench},
    system_calls,
};

/// Compare our log with other engines in one interleaved run, and print medians and ratios
#[derive(Parser)]
struct Arguments {
    /// Measure on the file system of this directory; the files created there are removed afterwards
    #[arg(long, value_name = "DIR", default_value = ".")]
    dir: PathBuf,
    /// Write every sample, ratio and goal to this file
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
    /// Number of rounds; in each round, every engine runs once per row
    #[arg(long, value_name = "N", default_value_t = 5, value_parser = clap::value_parser!(u16).range(1..=1000))]
    rounds: u16,
    /// Seed of the order and of the payloads
    #[arg(long, value_name = "N", default_value_t = 4)]
    seed: u64,
    /// Measure only these rows
    #[arg(long, value_name = "ROW", value_delimiter = ',', value_parser = rows::row_name_parser())]
    rows: Vec<String>,
    /// Measure only these engines, in addition to the raw write
    #[arg(long, value_name = "ENGINE", value_delimiter = ',')]
    engines: Vec<String>,
    #[command(subcommand)]
    child: Option<child::Child>,
}

pub(crate) fn run() -> Result<()> {
    let arguments = Arguments::parse();
    match &arguments.child {
        Some(child) => child.run(),
        None => measure(&arguments),
    }
}

fn measure(arguments: &Arguments) -> Result<()> {
    let all = engines::all();
    for name in &arguments.engines {
        let known = all.iter().any(|engine| engine.name() == name);
        ensure!(known, "no engine is named {name}");
    }
    let wanted =
        |name: &str| arguments.engines.is_empty() || arguments.engines.iter().any(|e| e == name);
    let engines: Vec<_> = all
        .into_iter()
        .filter(|engine| wanted(engine.name()))
        .collect();
    let parent =
        (arguments.dir.canonicalize()).with_context(|| arguments.dir.display().to_string())?;
    let scratch = tempfile::TempDir::with_prefix_in("log-peers.", parent)?;
    let mut bench = Bench {
        engines: &engines,
        dir: scratch.path(),
        seed: arguments.seed,
        rounds: Rounds::new(arguments.rounds, arguments.seed),
    };

    let mut report = Report {
        seed: arguments.seed,
        rounds: arguments.rounds,
        machine: machine::describe(scratch.path())?,
        system_calls: system_calls::describe_counting_method(),
        engines: EngineUsed::list(&engines),
        rows: Vec::new(),
    };
    report::print_header(&report);
    for row in rows::ALL {
        if arguments.rows.is_empty() || arguments.rows.iter().any(|name| name == row.name) {
            let measured =
                (row.measure)(&mut bench).with_context(|| format!("row {}", row.name))?;
            for row in measured {
                report::print_row(&row);
                report.rows.push(row);
            }
        }
    }
    report::print_summary(&report);
    if let Some(file) = &arguments.json {
        let json = serde_json::to_string_pretty(&report)?;
        fs::write(file, json + "\n").with_context(|| file.display().to_string())?;
    }
    Ok(())
}
