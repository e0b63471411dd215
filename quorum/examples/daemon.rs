//! A custom daemon in about a hundred lines. It takes the disk named on its command line, and
//! counts its starts in a log on the same disk.
//!
//! ```sh
//! # Create the log on an unused disk.
//! cargo run --example daemon -- emu:/tmp/quorum?nexus=a --create
//! # Run node 1. Run `nexus=b 2` in another terminal, then kill one of the two.
//! cargo run --example daemon -- emu:/tmp/quorum?nexus=a 1
//! ```
//!
//! An optional last argument selects the timing profile: `classic`, `default` or `fast`. All nodes
//! of a cluster must use the same one.

#![expect(clippy::print_stdout, reason = "an example that tells what happens")]
#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "it acts on a few of the notices, and prints the others"
)]

use qlog::{Cluster, Entry, Format, Log, Lsn, Replay, Storage};
use quorum::arbiter::{Arbiter, ArbiterEvent, Ownership, Settings, now, runtime_dir, state_dir};
use quorum::log::{Claimed, claim};
use quorum::lun::{Lun, LunStorage};
use quorum_core::arbitration::{Config, Event, Mode, NodeNumber};
use quorum_core::times::Profile;
use scsi::disk::{Disk, Options, Purpose};
use std::error::Error;
use std::num::NonZero;
use std::sync::Arc;
use std::time::Duration;

const USAGE: &str = "usage: daemon DISK --create | daemon DISK NODE [classic | default | fast]";
const CLUSTER: &str = "daemon-example";
const COMMAND_TIMEOUT: Duration = Duration::from_secs(5);

/// The daemon's persistent state: how many times a node of the cluster has become the owner.
#[derive(Default)]
struct TermCount(u64);

impl Replay for TermCount {
    fn checkpoint(&mut self, _upto: Lsn, state: &[u8]) {
        self.0 = state.try_into().map_or(0, u64::from_le_bytes);
    }

    fn record(&mut self, _term: Entry<'_>) {
        self.0 += 1;
    }
}

fn main() -> Result<(), Box<dyn Error>> {
    let mut arguments = std::env::args().skip(1);
    let name = arguments.next().ok_or(USAGE)?;
    let what = arguments.next().ok_or(USAGE)?;
    let options = Options {
        bound: COMMAND_TIMEOUT,
        purpose: Purpose::Arbitrate,
        ..Options::default()
    };
    let mut disk = scsi::disk::open(&name, &options)?;
    let lun = Lun::on_disk(&mut disk, COMMAND_TIMEOUT)?;
    if what == "--create" {
        return create(&lun.unfenced());
    }
    let node = NodeNumber(what.parse::<NonZero<u8>>().map_err(|_| USAGE)?.get());
    let profile = arguments.next().unwrap_or_else(|| "default".to_owned());
    let profile = Profile::from_name(&profile).ok_or(USAGE)?;

    let settings = settings(&disk, node, profile);
    let arbiter = Arc::new(Arbiter::start_on_disk(disk, Some(&lun), settings)?);
    feed_arbiter_watchdog(&arbiter);
    let notices = arbiter.notices();
    let mut log = None;
    while let Some(notice) = notices.next() {
        match notice.what {
            // The disk now rejects all other nodes, so this node may read and write the log.
            ArbiterEvent::Arbitration(Event::Held { .. } | Event::Retaken { .. }) => {
                if let Some(ownership) = arbiter.ownership() {
                    let won = on_win(&lun, &ownership)?;
                    arbiter.record_log_claim(won.incarnation());
                    log = Some(won);
                }
            }
            // Services that the disk cannot fence, such as an address or another mount, may now
            // start.
            ArbiterEvent::Arbitration(Event::Owner { .. }) => println!("owner: services may start"),
            ArbiterEvent::Arbitration(Event::Stopped(why)) => {
                on_loss(&format!("{why:?}"), log.take());
            }
            ArbiterEvent::SelfStopTimer { .. } => on_loss("the proof ran out", log.take()),
            other => println!("{:>9} {other:?}", now()),
        }
    }
    Ok(())
}

/// Sends keep-alives to the arbiter, which stops defending the disk without them. A real daemon
/// would send them from its health check.
fn feed_arbiter_watchdog(arbiter: &Arc<Arbiter>) {
    let arbiter = Arc::downgrade(arbiter);
    std::thread::spawn(move || {
        while let Some(arbiter) = arbiter.upgrade() {
            arbiter.feed();
            std::thread::sleep(Duration::from_millis(100));
        }
    });
}

fn create(storage: &LunStorage) -> Result<(), Box<dyn Error>> {
    let format = Format::for_region(storage.region_bytes(), storage.block_bytes())?;
    let cluster = Cluster {
        name: CLUSTER.to_owned(),
        times: Vec::new(),
    };
    let id = qlog::create(storage, format, cluster, &mut |_done| {})?;
    println!("made log {id}");
    Ok(())
}

fn settings(disk: &Disk, node: NodeNumber, profile: Profile) -> Settings {
    let times = profile.times(Mode::Persistent);
    let mut config = Config::new(Mode::Persistent, CLUSTER, node, times);
    config.policy.wait = true;
    Settings {
        config,
        wwid: disk
            .identity
            .wwid
            .clone()
            .unwrap_or_else(|| disk.name.clone()),
        nexuses: Vec::new(),
        state_dir: state_dir(),
        runtime_dir: runtime_dir(),
        watchdog: None,
    }
}

fn on_win(lun: &Lun, ownership: &Ownership) -> Result<Log<LunStorage>, Box<dyn Error>> {
    let storage = || Ok(lun.owned_by(ownership.clone()));
    let Claimed {
        log,
        replay: TermCount(terms),
        ..
    } = claim(storage, ownership, CLUSTER, 0, TermCount::default)?;
    // Checkpoint before appending: an owner that was killed after its last record may have left the
    // log full.
    let position = log.position();
    if position.wants_checkpoint {
        log.checkpoint(Lsn(position.durable.0 - 1), &terms.to_le_bytes())?;
    }
    log.append_durable(b"a term")?;
    println!(
        "won: epoch {}, term {} of this cluster",
        log.epoch(),
        terms + 1
    );
    Ok(log)
}

fn on_loss(why: &str, log: Option<Log<LunStorage>>) {
    println!(
        "lost: {why}; {}",
        log.map_or("nothing was begun", |_log| "the log is another's now")
    );
}
