//! Measures how the costs of a cluster grow with its groups.
//!
//! `cargo run -p benches --profile bench --bin groups -- --qctl target/release/qctl`
//!
//! One machine cannot run thousands of groups, so there are two parts. [`services`] measures three
//! real services whose groups are stopped. [`planner`] measures the planner in this process, with
//! 64 nodes on which all groups are online. Times are medians.
//!
//! With `--bursts`, it prints instead how long each request keeps the node's thread busy.

mod bursts;
mod planner;
mod services;

use services::Services;
use std::io::{self, Write};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Instant;

const USAGE: &str = "usage: groups --qctl QCTL [--groups 125,1000,4000,8000] [--json | --bursts]";

/// The goals at 8,000 groups.
const GOALS: [Figure; 5] = [
    ("change_ms", 2.0),
    ("status_ms", 100.0),
    ("plan_node_fails_ms", 100.0),
    ("resident_mb", 100.0),
    ("placement_ms", 50.0),
];

/// A name that ends with its unit, and a value.
type Figure = (&'static str, f64);

struct Arguments {
    program: PathBuf,
    /// The numbers of groups, in ascending order.
    sizes: Vec<usize>,
    json: bool,
    bursts: bool,
}

fn parse_arguments() -> Option<Arguments> {
    let (mut program, mut sizes, mut json) = (None, vec![125, 1000, 4000, 8000], false);
    let mut bursts = false;
    let mut words = std::env::args().skip(1);
    while let Some(word) = words.next() {
        match word.as_str() {
            "--qctl" => program = PathBuf::from(words.next()?).canonicalize().ok(),
            "--groups" => {
                let list = words.next()?;
                sizes = list
                    .split(',')
                    .map(|size| size.parse().ok())
                    .collect::<Option<_>>()?;
            }
            "--json" => json = true,
            "--bursts" => bursts = true,
            _ => return None,
        }
    }
    sizes.sort_unstable();
    let is_valid = |size| (1..=quorum_core::views::GROUPS_MAX).contains(size);
    let program = program.filter(|_| sizes.iter().all(is_valid) && !(json && bursts))?;
    Some(Arguments {
        program,
        sizes,
        json,
        bursts,
    })
}

fn main() -> ExitCode {
    let arguments = parse_arguments().ok_or_else(|| io::Error::other(USAGE));
    let Err(why) = arguments.and_then(|arguments| run(&arguments)) else {
        return ExitCode::SUCCESS;
    };
    // If stderr is closed, the error cannot be reported anywhere.
    drop(writeln!(io::stderr(), "{why}"));
    ExitCode::FAILURE
}

fn run(arguments: &Arguments) -> io::Result<()> {
    let services = Services::start(&arguments.program)?;
    let mut out = io::stdout();
    for &groups in &arguments.sizes {
        if arguments.bursts {
            bursts::print(&services, groups)?;
            continue;
        }
        let figures = [services.measure(groups)?, planner::measure(groups)?].concat();
        let figures = figures
            .into_iter()
            .map(|(name, value)| (name, (value * 100.0).round() / 100.0));
        if arguments.json {
            let fields = Vec::from_iter(figures.map(|(name, value)| format!("\"{name}\":{value}")));
            writeln!(out, "{{\"groups\":{groups},{}}}", fields.join(","))?;
            continue;
        }
        writeln!(out, "{groups} groups")?;
        for (name, value) in figures {
            let goal = GOALS.iter().find(|(known, _)| *known == name);
            let goal = goal.map(|(_, goal)| format!("   goal {goal}"));
            writeln!(out, "  {name:<30}{value:>8}{}", goal.unwrap_or_default())?;
        }
    }
    Ok(())
}

/// Calls `work` with the number of each run, and returns the median time in milliseconds.
fn median_ms<T>(runs: usize, mut work: impl FnMut(usize) -> io::Result<T>) -> io::Result<f64> {
    let mut times = Vec::with_capacity(runs);
    for run in 0..runs {
        let start = Instant::now();
        std::hint::black_box(work(run)?);
        times.push(start.elapsed());
    }
    times.sort_unstable();
    Ok(times[runs / 2].as_secs_f64() * 1000.0)
}

fn group_name(number: usize) -> String {
    format!("app-{number:04}")
}
