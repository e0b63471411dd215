//! Benchmarks the arbitration latency that a user sees, over each disk transport.
//!
//! | name | measures |
//! |---|---|
//! | `state` | one read of the reservations |
//! | `take` | from an arbiter's start until it holds a free disk, without the challenge wait |
//! | `round` | a defence round, from its first command until the application has the proof |
//! | `hand-over/announced`, `hand-over/told` | from parking until the next node holds the disk |
//!
//! ```sh
//! cargo bench --bench arbitration
//! cargo bench --bench arbitration -- --sanlock            # hand-overs beside sanlock's
//! QCTL_BENCH_DISK=DISK cargo bench --bench arbitration    # on a blank disk of your own
//! ```
//!
//! A hand-over writes a log to the disk, and needs a nexus for each of three nodes. It therefore
//! runs only on an `iscsi://` disk, or if `{node}` in the name stands for the numbers 1 to 3.

#![expect(clippy::unwrap_used, reason = "a bench that cannot be set up ends")]

mod nodes;
mod sanlock;

use criterion::{BenchmarkGroup, Criterion, SamplingMode, measurement::WallTime};
use nodes::{LOG_BYTES, Owner, Site, release, times, wait_for};
use quorum_arbiter::arbiter::Arbiter;
use quorum_core::arbitration::Event;
use scsi::device::schedule::Schedule;
use scsi::disk::Disk;
use scsi::iscsi::keyring::Keyring;
use scsi::iscsi::target::{Backend, FileStore, Server, Settings as TargetSettings};
use scsi::logical_unit::{Behaviour, Config as UnitConfig};
use scsi::reservation::{Answer, PersistentState, Reply, Verb};
use std::net::SocketAddr;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use test_support::Scratch;

/// Environment variable that names the disk, in place of the two that the bench creates.
const REAL_DISK_ENV_VAR: &str = "QCTL_BENCH_DISK";

const DISK_BYTES: u64 = 2 * LOG_BYTES;
const TARGET: &str = "iqn.2026-01.local.qctl:criterion-disk";
const TIMEOUT: Duration = Duration::from_secs(5);

/// Our iSCSI target, running in a thread.
struct Target {
    url: String,
    stop: Option<UnixStream>,
    thread: Option<JoinHandle<()>>,
}

impl Target {
    fn start(dir: &Path) -> Self {
        let store = FileStore::open(&dir.join("disk"), Some(DISK_BYTES)).unwrap();
        let config = UnitConfig {
            behaviour: Behaviour::Standard,
            seed: 0,
            blocks: store.blocks().unwrap(),
            target_ports: 1,
            serial: "CRITERION".to_owned(),
        };
        let unit = store.unit(config).unwrap();
        let backend = Backend::new(unit, store, Schedule::default());
        let settings = TargetSettings {
            name: TARGET.to_owned(),
            allowed: Vec::new(),
            keyring: Keyring::default(),
            wishes: TargetSettings::negotiation_preferences(),
        };
        let listen = SocketAddr::from(([127, 0, 0, 1], 0));
        let mut server = Server::listen(&[listen], settings, backend).unwrap();
        let url = format!("iscsi://{}/{TARGET}/0", server.addresses()[0]);
        let (stop, stopped) = UnixStream::pair().unwrap();
        let thread = std::thread::spawn(move || server.serve(stopped).unwrap());
        Self {
            url,
            stop: Some(stop),
            thread: Some(thread),
        }
    }
}

impl Drop for Target {
    fn drop(&mut self) {
        // Closing this socket stops the server, because the server exits when its end of the socket
        // becomes readable.
        drop(self.stop.take());
        if let Some(thread) = self.thread.take() {
            let _ended = thread.join();
        }
    }
}

fn read_disk_state(disk: &mut Disk) -> PersistentState {
    let exchange = disk.paths[0]
        .reservations
        .perform(&Verb::ReadState, TIMEOUT);
    match exchange.answer {
        Answer::Done(Reply::State(state)) => state,
        Answer::Done(_)
        | Answer::Conflict { .. }
        | Answer::Attention(_)
        | Answer::Refused(_)
        | Answer::Unsupported
        | Answer::OutcomeUnknown(_)
        | Answer::NotSent(_) => panic!("the state cannot be read"),
    }
}

fn time_take(site: Site<'_>) -> Duration {
    let disk = site.open(1);
    let began = Instant::now();
    let arbiter = site.start(1, disk, None, true);
    wait_for(&arbiter, |event| matches!(event, Event::Held { .. }));
    let took = began.elapsed();
    release(arbiter);
    took
}

fn time_round(arbiter: &Arbiter) -> Duration {
    wait_for(arbiter, |event| matches!(event, Event::Defended { .. }));
    let self_stop = times().self_stop;
    let sent_at = arbiter.ownership().unwrap().proved_until() - self_stop;
    quorum_arbiter::host::now().saturating_since(sent_at)
}

fn bench_one_node(group: &mut BenchmarkGroup<'_, WallTime>, site: Site<'_>) {
    let (name, mut disk) = (site.disk, site.open(1));
    assert!(disk.usages.is_empty(), "{name} is used: {:?}", disk.usages);
    let found = read_disk_state(&mut disk);
    assert!(
        found.registrations.is_empty(),
        "somebody is registered on {name}"
    );
    group.bench_function("state", |bencher| {
        bencher.iter(|| read_disk_state(&mut disk));
    });
    drop(disk);
    group.sample_size(10).sampling_mode(SamplingMode::Flat);
    group.bench_function("take", |bencher| {
        bencher.iter_custom(|count| (0..count).map(|_| time_take(site)).sum());
    });
    group.bench_function("round", |bencher| {
        let arbiter = site.start(1, site.open(1), None, true);
        wait_for(&arbiter, |event| matches!(event, Event::Owner { .. }));
        bencher.iter_custom(|count| (0..count).map(|_| time_round(&arbiter)).sum());
        release(arbiter);
    });
}

fn bench_hand_overs(group: &mut BenchmarkGroup<'_, WallTime>, site: Site<'_>) {
    for (name, is_announced) in [("hand-over/announced", true), ("hand-over/told", false)] {
        group.bench_function(name, |bencher| {
            let mut owner = Owner::first(site);
            bencher.iter_custom(|count| (0..count).map(|_| owner.hand_over(is_announced)).sum());
            owner.release();
        });
    }
}

fn main() {
    let dir = Scratch::dir();
    let target = Target::start(&dir);
    let site = Site {
        disk: &target.url,
        dir: &dir,
        delay: Duration::ZERO,
    };
    if std::env::args().any(|argument| argument == "--sanlock") {
        return sanlock::compare(site);
    }
    let file = dir.join("emulated");
    let emulated = format!("emu:{}?nexus=n{{node}}&size={DISK_BYTES}", file.display());
    let mut criterion = Criterion::default().configure_from_args();
    let named = std::env::var(REAL_DISK_ENV_VAR);
    let disks = match &named {
        Ok(disk) => vec![("named", disk)],
        Err(_) => vec![("emulated", &emulated), ("iscsi", &target.url)],
    };
    for (transport, disk) in disks {
        let site = Site { disk, ..site };
        assert!(site.is_blank(), "{disk} has data; name a blank disk");
        let mut group = criterion.benchmark_group(format!("arbitration/{transport}"));
        bench_one_node(&mut group, site);
        if disk.starts_with("iscsi:") || disk.contains("{node}") {
            bench_hand_overs(&mut group, site);
        }
    }
    criterion.final_summary();
}
