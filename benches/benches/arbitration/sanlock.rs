//! Compares hand-overs with sanlock's, on one logical unit of one iSCSI target.
//!
//! Two unmodified daemons release and acquire a lease that lies behind our log. Each request counts
//! from its first command to its last, so sanlock is charged nothing for its clients or for telling
//! the other host. Our time includes the notification.

#![expect(clippy::print_stdout, reason = "its result is what it prints")]

use crate::nodes::{LOG_BYTES, Owner, Site};
use crate::{DISK_BYTES, TIMEOUT};
use quorum_arbiter::keeper::die_with_parent;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use test_support::KilledOnDrop;

const HAND_OVERS: usize = 21;

pub(crate) fn compare(site: Site<'_>) {
    let adapter = site.dir.join("sanlock_iscsi.so");
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("benches/arbitration/sanlock_iscsi.c");
    let mut build = Command::new("cc");
    build.args(["-O2", "-shared", "-fPIC", "-o"]);
    let built = build.args([&adapter, &source]).arg("-liscsi").status();
    assert!(
        built.is_ok_and(|it| it.success()),
        "install cc, libaio-dev and libiscsi-dev"
    );
    println!("| added to each command | hand-over | median | min | max | of sanlock's time |");
    println!("|---|---|---|---|---|---|");
    for delay in [0, 500].map(Duration::from_micros) {
        let site = Site { delay, ..site };
        let (mut theirs, work) = measure_sanlock(site, &adapter);
        theirs.sort();
        let print = |name: &str, sorted: &[Duration]| {
            let (median, min, max) = (sorted[HAND_OVERS / 2], sorted[0], sorted[HAND_OVERS - 1]);
            let share = median.div_duration_f64(theirs[HAND_OVERS / 2]);
            let [delay, median, min, max] =
                [delay, median, min, max].map(|time| format!("{:.2} ms", time.as_secs_f64() * 1e3));
            println!("| {delay} | {name} | {median} | {min} | {max} | {share:.2} |");
        };
        print(&format!("sanlock: {work}"), &theirs);
        let mut owner = Owner::first(site);
        for (name, is_announced) in [("ours, announced", true), ("ours, told afterwards", false)] {
            let mut ours = [(); HAND_OVERS].map(|()| owner.hand_over(is_announced));
            ours.sort();
            print(name, &ours);
        }
        owner.release();
    }
}

/// Returns the time of each hand-over, and a description of the last one's commands.
fn measure_sanlock(site: Site<'_>, adapter: &Path) -> ([Duration; HAND_OVERS], String) {
    let dir = site.dir.join(format!("sanlock-{}", site.delay.as_micros()));
    let mut hosts = [1, 2].map(|id| Host::start(site, adapter, dir.join(id.to_string()), id));
    let file = dir.join("lockspace");
    std::fs::File::create(&file)
        .unwrap()
        .set_len(DISK_BYTES)
        .unwrap();
    let lockspace = |id: u8| format!("bench:{id}:{}:0", file.display());
    let lease = format!("bench:lease:{}:{LOG_BYTES}", file.display());
    hosts[0].request(&["init", "-s", &lockspace(0), "-o", "1"]);
    hosts[0].request(&["init", "-r", &lease]);
    for (id, host) in (1..).zip(&hosts) {
        host.request(&["add_lockspace", "-s", &lockspace(id), "-o", "1"]);
    }
    let ask = |host: &Host, verb| {
        host.request(&[verb, "-r", &lease, "-p", &host.holder.0.id().to_string()])
    };
    ask(&hosts[0], "acquire");
    let mut work = String::new();
    let times = [(); HAND_OVERS].map(|()| {
        let requests = [ask(&hosts[0], "release"), ask(&hosts[1], "acquire")];
        hosts.reverse();
        let commands = || requests.iter().flatten();
        let bytes: u64 = commands().map(|command| command.bytes).sum();
        work = format!("{} commands, {} KiB", commands().count(), bytes >> 10);
        let spans = requests
            .iter()
            .map(|all| all[all.len() - 1].end_ns - all[0].start_ns);
        Duration::from_nanos(spans.sum())
    });
    (times, work)
}

struct LoggedCommand {
    start_ns: u64,
    end_ns: u64,
    bytes: u64,
}

/// A process that is killed on drop, because a daemon with a lockspace ignores requests to exit.
struct Process(KilledOnDrop);

impl Process {
    fn spawn(command: &mut Command) -> Self {
        die_with_parent(command.stdout(Stdio::null()).stderr(Stdio::null()));
        Self(KilledOnDrop(command.spawn().expect("sanlock is installed")))
    }
}

struct Host {
    dir: PathBuf,
    _daemon: Process,
    /// The process on whose behalf the daemon holds the lease.
    holder: Process,
}

fn sanlock(dir: &Path, arguments: &[&str]) -> Command {
    let mut command = Command::new("sanlock");
    command.args(arguments).env("SANLOCK_RUN_DIR", dir);
    command
}

impl Host {
    fn start(site: Site<'_>, adapter: &Path, dir: PathBuf, id: u8) -> Self {
        std::fs::create_dir_all(&dir).unwrap();
        let daemon = Process::spawn(
            sanlock(&dir, &["daemon", "-D", "-w", "0", "-h", "0", "-l", "0"])
                .env("SANLOCK_PRIVILEGED", "0")
                .env("LD_PRELOAD", adapter)
                .env("DISK_URL", site.disk)
                .env("INITIATOR", format!("iqn.2026-01.local.qctl:sanlock-{id}"))
                .env("LEASE_OFFSET", LOG_BYTES.to_string())
                .env("DELAY_US", site.delay.as_micros().to_string())
                .env("COMMAND_LOG", dir.join("commands")),
        );
        let began = Instant::now();
        while !sanlock(&dir, &["client", "status"])
            .output()
            .unwrap()
            .status
            .success()
        {
            assert!(began.elapsed() < TIMEOUT, "sanlock's daemon did not start");
            std::thread::sleep(Duration::from_millis(20));
        }
        let mut hold = sanlock(&dir, &["client", "command", "-c", "/bin/sleep", "600"]);
        Self {
            holder: Process::spawn(&mut hold),
            _daemon: daemon,
            dir,
        }
    }

    /// Sends a request to the daemon, and returns the commands that it sent to the target.
    fn request(&self, arguments: &[&str]) -> Vec<LoggedCommand> {
        let log = self.dir.join("commands");
        std::fs::write(&log, "").unwrap();
        let output = sanlock(&self.dir, &["client"])
            .args(arguments)
            .output()
            .unwrap();
        assert!(output.status.success(), "{arguments:?}: {output:?}");
        let parse = |line: &str| {
            let mut numbers = line.split(' ').map(|word| word.parse().unwrap());
            let [start_ns, end_ns, bytes] = [(); 3].map(|()| numbers.next().unwrap());
            LoggedCommand {
                start_ns,
                end_ns,
                bytes,
            }
        };
        std::fs::read_to_string(log)
            .unwrap()
            .lines()
            .map(parse)
            .collect()
    }
}
