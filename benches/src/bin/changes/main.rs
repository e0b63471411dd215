//! Measures how fast a cluster commits changes.
//!
//! `cargo run -p benches --profile bench --bin changes -- target/release/qctl`
//!
//! The benchmark runs three services of the given `qctl` on loopback addresses, with an emulated
//! disk. Clients set keys through the Unix socket of one service. A client sends its next change
//! once the previous change is in the on-disk log and all three nodes have applied it. If etcd is
//! installed, three etcd servers get the same load in the same rounds. etcd replies once a majority
//! has the change. Each round also measures changes with `at_once`, which do not wait for the other
//! nodes, and bare flushes of a file. `--previous OTHER` adds a cluster of another `qctl` to these
//! rounds.
//!
//! Two options replace etcd in the comparison. `--disks` compares the single-disk cluster with a
//! cluster that has three quorum disks. `--beside OTHER` compares it with a cluster that runs
//! another `qctl`, such as the last release.
//!
//! `--dir DIR` selects the file system that both clusters use, by default that of `/var/tmp`.
//! `--parts` prints each thread's CPU time per change, for one client and for 16 clients. On
//! a busy machine, run the binary under `chrt -f 1`, or the figures only show the scheduler's tick.

mod client;
mod cluster;
mod cpu_usage;
mod etcd;
mod file_system;
mod series;

use cluster::Cluster;
use cpu_usage::UsageByThread;
use etcd::Etcd;
use series::{Load, Series};
use std::io::{self, Write, stdout};
use std::path::PathBuf;
use std::process::{Command, ExitCode};

/// The loads to measure: number of clients, total changes per round, and keys per change.
const LOADS: [Load; 3] = [
    Load::new(1, 2_000, 1),
    Load::new(16, 16_000, 1),
    Load::new(16, 1_600, 100),
];

const ROUNDS: usize = 5;

/// The command line.
struct Arguments {
    program: PathBuf,
    dir: PathBuf,
    rounds: usize,
    parts: bool,
    disks: bool,
    beside: Option<PathBuf>,
    previous: Option<PathBuf>,
}

fn parse_arguments() -> Option<Arguments> {
    let mut found = Arguments {
        program: PathBuf::new(),
        dir: "/var/tmp".into(),
        rounds: ROUNDS,
        parts: false,
        disks: false,
        beside: None,
        previous: None,
    };
    let mut words = std::env::args().skip(1);
    while let Some(word) = words.next() {
        match word.as_str() {
            "--beside" => found.beside = Some(PathBuf::from(words.next()?).canonicalize().ok()?),
            "--dir" => found.dir = std::path::absolute(words.next()?).ok()?,
            "--disks" => found.disks = true,
            "--parts" => found.parts = true,
            "--previous" => {
                found.previous = Some(PathBuf::from(words.next()?).canonicalize().ok()?);
            }
            "--rounds" => found.rounds = words.next()?.parse().ok().filter(|rounds| *rounds > 0)?,
            _ if found.program.as_os_str().is_empty() => found.program = word.into(),
            _ => return None,
        }
    }
    found.program = found.program.canonicalize().ok()?;
    Some(found)
}

fn main() -> ExitCode {
    let Some(arguments) = parse_arguments() else {
        let usage = "usage: changes QCTL [--dir DIR] [--rounds N] [--parts | --disks | --beside OTHER | --previous OTHER]\nQCTL is a release build: cargo build --profile bench -p qctl";
        return fail(usage);
    };
    match measure(&arguments) {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => fail(&why.to_string()),
    }
}

fn fail(why: &str) -> ExitCode {
    // If stderr is closed, the error cannot be reported anywhere.
    drop(writeln!(io::stderr(), "{why}"));
    ExitCode::FAILURE
}

fn measure(arguments: &Arguments) -> io::Result<()> {
    writeln!(stdout(), "{}", file_system::describe(&arguments.dir)?)?;
    let cluster = Cluster::start(&arguments.program, &arguments.dir, 1)?;
    if arguments.disks {
        let three = Cluster::start(&arguments.program, &arguments.dir, 3)?;
        return compare(
            [("1 disk", &cluster), ("3 disks", &three)],
            arguments.rounds,
        );
    }
    if let Some(program) = &arguments.beside {
        let other = Cluster::start(program, &arguments.dir, 1)?;
        return compare([("other", &other), ("this", &cluster)], arguments.rounds);
    }
    if arguments.parts {
        let [one, many, _] = LOADS;
        measure_cpu_usage(&cluster, one, arguments.rounds)?;
        return measure_cpu_usage(&cluster, many, arguments.rounds);
    }
    compare_with_etcd(&cluster, arguments)
}

fn compare_with_etcd(cluster: &Cluster, arguments: &Arguments) -> io::Result<()> {
    let etcd = Etcd::start(&arguments.dir)?;
    let mut out = stdout();
    match &etcd {
        Some(etcd) => writeln!(out, "etcd has version {}", etcd.version()?)?,
        None => writeln!(
            out,
            "etcd is not installed, so nothing stands beside the cluster"
        )?,
    }
    let mut previous = None;
    if let Some(program) = &arguments.previous {
        let version = Command::new(program).arg("--version").output()?.stdout;
        let version = String::from_utf8_lossy(&version);
        writeln!(out, "the previous program is {}", version.trim())?;
        previous = Some(Cluster::start(program, &arguments.dir, 1)?);
    }
    let mut flushes = Series::default();
    for load in LOADS {
        let [mut ours, mut theirs, mut at_once, mut earlier] = <[Series; 4]>::default();
        for _ in 0..arguments.rounds {
            flushes.add(file_system::measure_flushes(&arguments.dir)?);
            at_once.add(load.run(|| cluster.at_once_client())?);
            ours.add(load.run(|| cluster.client())?);
            if let Some(previous) = &previous {
                earlier.add(load.run(|| previous.client())?);
            }
            if let Some(etcd) = &etcd {
                theirs.add(load.run(|| etcd.client())?);
            }
        }
        writeln!(out, "{load}")?;
        writeln!(out, "  qctl    {ours}")?;
        if etcd.is_some() {
            writeln!(out, "  etcd    {theirs}")?;
        }
        writeln!(out, "  at_once {at_once}")?;
        if previous.is_some() {
            writeln!(out, "  earlier {earlier}")?;
        }
    }
    writeln!(out, "bare writes of 4 KiB\n  flushes {flushes}")
}

/// Measures two clusters alternately, and prints the second cluster's rate divided by the first
/// cluster's.
fn compare(clusters: [(&str, &Cluster); 2], rounds: usize) -> io::Result<()> {
    let mut out = stdout();
    for load in LOADS {
        let mut both = [Series::default(), Series::default()];
        for _ in 0..rounds {
            for (series, (_, cluster)) in both.iter_mut().zip(clusters) {
                series.add(load.run(|| cluster.client())?);
            }
        }
        writeln!(out, "{load}")?;
        for (series, (name, _)) in both.iter().zip(clusters) {
            writeln!(out, "  {name:<9} {series}")?;
        }
        writeln!(out, "  ratio     {:.2}", both[1].rate() / both[0].rate())?;
    }
    Ok(())
}

/// Measures each thread's CPU time per change.
fn measure_cpu_usage(cluster: &Cluster, load: Load, rounds: usize) -> io::Result<()> {
    let (mut series, mut parts) = (Series::default(), UsageByThread::default());
    for _ in 0..rounds {
        let before = cluster.cpu_usage();
        let round = load.run(|| cluster.client())?;
        parts.add_since(&before, cluster.cpu_usage());
        parts.add("clients", "", round.clients);
        series.add(round);
    }
    let each = parts.per_change(series.changes);
    writeln!(stdout(), "{load}\n  qctl   {series}{each}")
}
