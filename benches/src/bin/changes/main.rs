//! `cargo run -p benches --release --bin changes -- target/release/qctl`: how fast a cluster takes changes.
//!
//! Three services of that `qctl` run on loopback addresses over an emulated disk. Clients ask one of them, over its Unix
//! socket, to set keys; each waits until its change is in the log on the disk and applied by all three, and then sends the
//! next one. Where etcd is installed, three of its servers do the same in the same rounds: those answer when a majority has
//! the change.
//!
//! `--disks` sets a cluster with three quorum disks beside the one with one, in place of etcd. `--beside OTHER` does
//! that with a cluster of another `qctl`, such as the last release.
//!
//! `--dir DIR` names the file system that both use; without it that is memory. `--parts` measures 16 clients alone, and prints
//! what a change takes of the processors, thread by thread. On a busy machine run what was built under
//! `chrt -f 1`, or every figure is a tick of the scheduler.

mod client;
mod cluster;
mod etcd;
mod processors;
mod series;

use cluster::Cluster;
use etcd::Etcd;
use processors::Parts;
use series::{Load, Series};
use std::io::{self, Write, stdout};
use std::path::PathBuf;
use std::process::ExitCode;

/// What is measured: clients, changes of all of them in a round, keys in a change.
const LOADS: [Load; 3] = [
    Load::new(1, 2_000, 1),
    Load::new(16, 32_000, 1),
    Load::new(16, 3_200, 100),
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
}

fn arguments() -> Option<Arguments> {
    let mut found = Arguments {
        program: PathBuf::new(),
        dir: "/dev/shm".into(),
        rounds: ROUNDS,
        parts: false,
        disks: false,
        beside: None,
    };
    let mut words = std::env::args().skip(1);
    while let Some(word) = words.next() {
        match word.as_str() {
            "--beside" => found.beside = Some(PathBuf::from(words.next()?).canonicalize().ok()?),
            "--dir" => found.dir = words.next()?.into(),
            "--disks" => found.disks = true,
            "--parts" => found.parts = true,
            "--rounds" => found.rounds = words.next()?.parse().ok().filter(|rounds| *rounds > 0)?,
            _ if found.program.as_os_str().is_empty() => found.program = word.into(),
            _ => return None,
        }
    }
    found.program = found.program.canonicalize().ok()?;
    Some(found)
}

fn main() -> ExitCode {
    let Some(arguments) = arguments() else {
        let usage = "usage: changes QCTL [--dir DIR] [--rounds N] [--parts | --disks | --beside OTHER]\nQCTL is a release build: cargo build --release -p qctl";
        return fail(usage);
    };
    match measure(&arguments) {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => fail(&why.to_string()),
    }
}

fn fail(why: &str) -> ExitCode {
    // Without a reader there is nobody to tell.
    drop(writeln!(io::stderr(), "{why}"));
    ExitCode::FAILURE
}

fn measure(arguments: &Arguments) -> io::Result<()> {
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
        return measure_parts(&cluster, arguments.rounds);
    }
    let etcd = Etcd::start(&arguments.dir)?;
    let mut page = stdout();
    if etcd.is_none() {
        writeln!(
            page,
            "etcd is not installed, so nothing stands beside the cluster"
        )?;
    }
    for load in LOADS {
        let (mut ours, mut theirs) = (Series::default(), Series::default());
        for _ in 0..arguments.rounds {
            ours.add(load.run(|| cluster.client())?);
            if let Some(etcd) = &etcd {
                theirs.add(load.run(|| etcd.client())?);
            }
        }
        writeln!(page, "{load}")?;
        writeln!(page, "  qctl   {ours}")?;
        if etcd.is_some() {
            writeln!(page, "  etcd   {theirs}")?;
        }
    }
    Ok(())
}

/// Two clusters in turns, and the rate of the second over that of the first.
fn compare(clusters: [(&str, &Cluster); 2], rounds: usize) -> io::Result<()> {
    let mut page = stdout();
    for load in LOADS {
        let mut both = [Series::default(), Series::default()];
        for _ in 0..rounds {
            for (series, (_, cluster)) in both.iter_mut().zip(clusters) {
                series.add(load.run(|| cluster.client())?);
            }
        }
        writeln!(page, "{load}")?;
        for (series, (name, _)) in both.iter().zip(clusters) {
            writeln!(page, "  {name:<9} {series}")?;
        }
        writeln!(page, "  ratio     {:.2}", both[1].rate() / both[0].rate())?;
    }
    Ok(())
}

/// What a change takes of the processors when both are busy.
fn measure_parts(cluster: &Cluster, rounds: usize) -> io::Result<()> {
    let [_, load, _] = LOADS;
    let (mut series, mut parts) = (Series::default(), Parts::default());
    for _ in 0..rounds {
        let before = cluster.parts();
        let round = load.run(|| cluster.client())?;
        parts.add_since(&before, cluster.parts());
        parts.add("clients", "", round.clients);
        series.add(round);
    }
    let each = parts.of_each(series.changes);
    writeln!(stdout(), "{load}\n  qctl   {series}{each}")
}
