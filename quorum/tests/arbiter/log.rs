//! Tests of an arbiter with a log on the same disk that it arbitrates.

use super::{Capabilities, Exchange, Key, Owner, Reservations, TIMEOUT, World};
use qlog::{Cluster, Entry, Format, Log, Lsn, Replay, Storage, WriteError};
use quorum::arbiter::{Arbiter, ArbiterEvent, Ownership, Stage};
use quorum::log::{Claimed, LogError, claim};
use quorum::lun::{Lun, LunStorage};
use quorum_protocol::arbitration::{Event, Stopped};
use scsi::device::fault::Fault;
use scsi::device::{Completion, Data, Device, DeviceError, ResetError};
use scsi::disk::{Options, Purpose};
use scsi::emulated;
use scsi::reservation::{Answer, RegisterOptions, ReservationType, ResetScope, Verb};
use scsi::wire::cdb::{Access, BlockRange, Cdb, Command};
use scsi::wire::status::Status;
use std::io::ErrorKind;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

/// The records that a log holds, as text.
#[derive(Default, Debug)]
struct ReplayedRecords(Vec<String>);

impl Replay for ReplayedRecords {
    fn checkpoint(&mut self, _upto: Lsn, state: &[u8]) {
        self.0
            .push(format!("checkpoint {}", String::from_utf8_lossy(state)));
    }

    fn record(&mut self, entry: Entry<'_>) {
        self.0
            .push(String::from_utf8_lossy(entry.bytes).into_owned());
    }
}

impl World {
    pub(super) fn lun(&self, nexus: &str) -> Lun {
        let name = format!("emu:{}?nexus={nexus}", self.0.join("disk").display());
        Lun::open(Box::new(emulated::open(&name, TIMEOUT).unwrap()), TIMEOUT).unwrap()
    }

    pub(super) fn create_log(&self, cluster: &str) {
        create_log(&self.lun("operator").unfenced(), cluster);
    }

    /// Starts an arbiter on the disk and its log, with `path` for its reservation commands.
    fn start_with_path(&self, node: u8, path: Box<dyn Reservations>) -> Arbiter {
        let name = format!("emu:{}?nexus=n{node}", self.0.join("disk").display());
        let options = Options {
            bound: TIMEOUT,
            purpose: Purpose::Arbitrate,
            ..Options::default()
        };
        let mut disk = scsi::disk::open(&name, &options).unwrap();
        let lun = Lun::on_disk(&mut disk, TIMEOUT).unwrap();
        disk.paths[0].reservations = path;
        Arbiter::start_on_disk(disk, Some(&lun), self.settings(node)).unwrap()
    }

    fn start_owner(&self, node: u8) -> Owner {
        Owner::start_feeding(self.start_with_path(node, self.disk(&format!("n{node}"))))
    }

    fn claim(
        &self,
        node: u8,
        ownership: &Ownership,
    ) -> Result<Claimed<LunStorage, ReplayedRecords>, LogError> {
        let lun = self.lun(&format!("n{node}"));
        let storage = || Ok(lun.owned_by(ownership.clone()));
        claim(
            storage,
            ownership,
            "alpha",
            u32::from(node),
            ReplayedRecords::default,
        )
    }
}

impl Owner {
    /// Waits until this node holds the disk. The node may then claim the log.
    pub(super) fn wait_until_held(&mut self) -> Ownership {
        self.wait_for_notice("the disk is held", |what| {
            matches!(what, ArbiterEvent::Arbitration(Event::Held { .. })).then_some(())
        });
        let ownership = self.ownership();
        ownership.check().unwrap();
        ownership
    }

    fn was_made_to_wait(&self) -> bool {
        self.seen.iter().any(|notice| {
            matches!(
                notice.what,
                ArbiterEvent::Arbitration(Event::Taking { victim: None, .. })
            )
        })
    }
}

fn create_log(storage: &LunStorage, cluster: &str) {
    let format = Format::for_region(storage.region_bytes(), storage.block_bytes()).unwrap();
    let cluster = Cluster {
        name: cluster.into(),
        times: Vec::new(),
    };
    qlog::create(storage, format, cluster, &mut |_| {}).unwrap();
}

fn append(log: &Log<LunStorage>, text: &str) {
    log.append_durable(text.as_bytes()).unwrap();
}

#[test]
fn parked_disk_is_taken_at_once_and_the_next_epoch_continues_its_log() {
    let world = World::new();
    world.create_log("alpha");
    let mut first = world.start_owner(1);
    let ownership = first.wait_until_held();
    let Claimed { log, replay, .. } = world.claim(1, &ownership).unwrap();
    assert_eq!((log.epoch().0, replay.0.len()), (1, 0));
    append(&log, "one");
    log.checkpoint(Lsn(1), b"so far").unwrap();
    append(&log, "two");
    let mark = log.park().unwrap();
    assert_eq!(ownership.stage(), Stage::Owner, "only an owner parks");
    assert!(!ownership.check().unwrap_err().retaking);
    assert!(ownership.check_before_write().is_err());
    assert!(
        qlog::Proof::check(&ownership).is_err(),
        "nor for other logs"
    );
    assert_eq!(mark.owner.key, ownership.key().unwrap().get());
    let arbiter = first.stop_feeding();
    arbiter.park();
    assert_eq!(arbiter.join(), Some(Stopped::Parked));
    assert_eq!(
        world.state().registrations.len(),
        1,
        "the holder is still registered"
    );

    let mut second = world.start_owner(2);
    let ownership = second.wait_until_held();
    let taken = second.seen.iter().find_map(|notice| match notice.what {
        ArbiterEvent::Arbitration(Event::Taking { victim, .. }) => Some((notice.at, victim)),
        _ => None,
    });
    let due = second.seen.iter().find_map(|notice| match notice.what {
        ArbiterEvent::Arbitration(Event::Waiting { until, .. }) => Some(until),
        _ => None,
    });
    let (taken, victim) = taken.unwrap();
    assert_eq!(victim.map(|key| key.get()), Some(mark.owner.key));
    assert!(
        taken < due.unwrap(),
        "it did not wait for the end of the wait"
    );
    assert!(!second.was_made_to_wait());
    let Claimed { log, replay, .. } = world.claim(2, &ownership).unwrap();
    assert_eq!(log.epoch().0, 2);
    assert_eq!(replay.0, ["checkpoint so far", "two"]);
}

#[test]
fn a_deposed_owners_append_fails_and_its_log_has_ended() {
    let world = World::new();
    world.create_log("alpha");
    let mut owner = world.start_owner(1);
    let ownership = owner.wait_until_held();
    let Claimed { log, .. } = world.claim(1, &ownership).unwrap();
    append(&log, "acknowledged");
    // An operator preempts the owner. The disk then refuses the owner's write, no matter how
    // recently the owner proved its ownership.
    let mut thief = world.disk("thief");
    let key = Key::new(0x7e1f).unwrap();
    let verbs = [
        Verb::Register {
            existing: None,
            new: Some(key),
            options: RegisterOptions {
                aptpl: true,
                ..RegisterOptions::default()
            },
        },
        Verb::Preempt {
            key,
            victim: ownership.key(),
            kind: ReservationType::WriteExclusive,
            abort: true,
        },
    ];
    for verb in verbs {
        let exchange = thief.perform(&verb, TIMEOUT);
        assert!(
            matches!(exchange.answer, Answer::Done(_)),
            "{verb:?}: {exchange:?}"
        );
    }
    let refused = log.append_durable(b"too late").unwrap_err();
    let WriteError::Poisoned(poisoned) = refused else {
        panic!("{refused}")
    };
    assert_eq!(poisoned.indeterminate, Lsn(2)..Lsn(3));
    assert!(matches!(log.append(b"never"), Err(WriteError::Poisoned(_))));
    let mut replayed = ReplayedRecords::default();
    qlog::open(world.lun("thief").reader(), &mut replayed).unwrap();
    assert_eq!(replayed.0, ["acknowledged"]);
}

#[test]
fn a_log_of_another_cluster_is_not_claimed() {
    let world = World::new();
    world.create_log("beta");
    let mut owner = world.start_owner(1);
    let ownership = owner.wait_until_held();
    let refused = world.claim(1, &ownership).unwrap_err();
    assert!(matches!(refused, LogError::Foreign { .. }), "{refused}");
}

#[test]
fn log_can_be_claimed_again_after_a_unit_attention() {
    let world = World::new();
    world.create_log("alpha");
    let mut owner = world.start_owner(1);
    let ownership = owner.wait_until_held();
    let Claimed { log, .. } = world.claim(1, &ownership).unwrap();
    append(&log, "before");
    // Another host resets the logical unit. The reservation stays, and this nexus gets a unit
    // attention.
    let exchange = world.disk("onlooker").perform(
        &Verb::Reset {
            scope: ResetScope::Lun,
            escalate: false,
        },
        TIMEOUT,
    );
    assert!(matches!(exchange.answer, Answer::Done(_)), "{exchange:?}");
    // Either the log or the arbiter gets the unit attention, depending on which sends a command on
    // this nexus first. Both outcomes are valid.
    let met = log.append_durable(b"perhaps").is_err();
    let Claimed { log, replay, .. } = world.claim(1, &ownership).unwrap();
    assert_eq!(log.epoch().0, 2);
    assert_eq!(replay.0[0], "before");
    assert!(met || replay.0.len() == 2);
    append(&log, "after");
    drop(owner.stop_feeding());
}

/// Simulates the Linux target, backed by a disk that has a write cache but no FUA. The target
/// claims to support FUA, yet leaves FUA writes in the cache. Unflushed data is lost when this
/// value is dropped.
struct FuaIgnoringDevice {
    unit: Box<dyn Device>,
    cache: Vec<(BlockRange, Vec<u8>)>,
}

impl FuaIgnoringDevice {
    fn flush(&mut self, bound: Duration) -> Result<(), DeviceError> {
        for (range, bytes) in self.cache.drain(..) {
            let access = Access::FUA;
            let write = Command::Write { range, access }.cdb();
            let done = self.unit.execute(&write, Data::Out(&bytes), bound)?;
            assert_eq!(done.status, Status::GOOD);
        }
        Ok(())
    }
}

impl Device for FuaIgnoringDevice {
    fn execute(
        &mut self,
        cdb: &Cdb,
        data: Data<'_>,
        bound: Duration,
    ) -> Result<Completion, DeviceError> {
        match (Command::parse(cdb.as_bytes()), data) {
            (Ok(Command::Write { range, .. }), Data::Out(bytes)) => {
                self.cache.push((range, bytes.to_vec()));
                Ok(Completion {
                    status: Status::GOOD,
                    sense: None,
                    transferred: bytes.len(),
                })
            }
            (Ok(Command::SynchronizeCache { .. }), data) => {
                self.flush(bound)?;
                self.unit.execute(cdb, data, bound)
            }
            (Ok(Command::Read { range, .. }), Data::In(bytes)) => {
                let done = self.unit.execute(cdb, Data::In(&mut *bytes), bound)?;
                let blocks = bytes.as_chunks_mut::<512>().0.iter_mut().zip(range.lba()..);
                for (block, lba) in blocks {
                    let newest = self.cache.iter().rev().find_map(|(range, bytes)| {
                        let at = usize::try_from(lba.checked_sub(range.lba())?).ok()? * 512;
                        bytes.get(at..at + 512)
                    });
                    if let Some(newest) = newest {
                        block.copy_from_slice(newest);
                    }
                }
                Ok(done)
            }
            (_, data) => self.unit.execute(cdb, data, bound),
        }
    }

    fn reset(
        &mut self,
        scope: ResetScope,
        escalate: bool,
        bound: Duration,
    ) -> Result<(), ResetError> {
        self.unit.reset(scope, escalate, bound)
    }
}

#[test]
fn acknowledged_records_survive_a_unit_that_ignores_fua() {
    let world = World::new();
    let name = format!("emu:{}?nexus=n1", world.0.join("disk").display());
    let device = FuaIgnoringDevice {
        unit: Box::new(emulated::open(&name, TIMEOUT).unwrap()),
        cache: Vec::new(),
    };
    let lun = Lun::open(Box::new(device), TIMEOUT).unwrap();
    let part = lun.part(0..1 << 20).unwrap();
    create_log(&part.unfenced(), "alpha");
    let owner = qlog::Owner { node: 1, key: 1 };
    let found = qlog::open(part.unfenced(), &mut ()).unwrap();
    let claim = qlog::Claim::new(owner, qlog::Fencing::Unfenced);
    let log = found.claim(claim).unwrap();
    append(&log, "acknowledged");
    drop((log, part, lun));

    let mut replayed = ReplayedRecords::default();
    let part = world.lun("n2").part(0..1 << 20).unwrap();
    let found = qlog::open(part.reader(), &mut replayed).unwrap();
    assert_eq!(
        (found.epoch().0, replayed.0),
        (1, vec!["acknowledged".to_owned()])
    );
}

/// The hand-over marker is written in two copies. A node that reads the first copy may take the
/// disk before the second copy is written.
#[test]
fn write_counts_as_arrived_once_its_first_copy_is_written() {
    for (fails, arrives) in [(1, false), (2, true)] {
        let world = World::new();
        let name = format!("emu:{}?nexus=n1", world.0.join("disk").display());
        let unit = emulated::open(&name, TIMEOUT).unwrap();
        let schedule = format!("at {fails} WRITE: sense 06/29/03").parse().unwrap();
        let device = Fault::new(unit, schedule, Box::new(std::thread::sleep)).unwrap();
        let lun = Lun::open(Box::new(device), TIMEOUT).unwrap();
        let storage = lun.unfenced();
        let copy = [1; 512];
        let copies: [(u64, &[u8]); 2] = [(0, &copy), (4096, &copy)];
        storage.write_all_durable(&copies).unwrap_err();
        storage.write_all_durable(&copies).unwrap_err();
        assert_eq!(lun.only_a_read_failed(), arrives, "copy {fails}");
    }
}

/// Models the two partitions of a small cluster: the log and a file system.
#[test]
fn a_log_in_a_part_of_the_disk_leaves_the_rest_alone() {
    let world = World::new();
    let disk = world.lun("operator");
    let all = disk.unfenced();
    let end = all.region_bytes();
    let (from, to) = (64 << 10, end - (128 << 10));
    let outside = [0..from, to..end];
    for range in &outside {
        let bytes = vec![0x5a; usize::try_from(range.end - range.start).unwrap()];
        all.write_at(range.start, &bytes).unwrap();
    }
    let part = disk.part(from..to).unwrap();
    let storage = part.unfenced();
    assert_eq!(storage.region_bytes(), to - from);
    create_log(&storage, "alpha");
    let mut owner = world.start(1);
    let ownership = owner.wait_until_held();
    let lun = world.lun("n1").part(from..to).unwrap();
    let storage = || Ok(lun.owned_by(ownership.clone()));
    let Claimed { log, .. } =
        claim(storage, &ownership, "alpha", 1, ReplayedRecords::default).unwrap();
    append(&log, "inside");
    log.checkpoint(Lsn(1), b"so far").unwrap();
    append(&log, "behind it");
    let mut replayed = ReplayedRecords::default();
    qlog::open(part.reader(), &mut replayed).unwrap();
    assert_eq!(replayed.0, ["checkpoint so far", "behind it"]);
    for range in &outside {
        let mut bytes = vec![0; usize::try_from(range.end - range.start).unwrap()];
        world
            .lun("operator")
            .reader()
            .read_at(range.start, &mut bytes)
            .unwrap();
        assert!(bytes.iter().all(|byte| *byte == 0x5a), "{range:?}");
    }
    drop(owner.stop_feeding());
}

#[test]
fn part_must_lie_within_its_unit_and_confines_all_access() {
    let world = World::new();
    let disk = world.lun("operator");
    let end = disk.reader().region_bytes();
    for wrong in [
        0..0,
        4096..4096,
        0..end + 512,
        end..end + 4096,
        512..8192,
        4096..5000,
        4096..u64::MAX,
    ] {
        let refused = disk.part(wrong.clone()).unwrap_err();
        assert_eq!(refused.kind(), ErrorKind::InvalidInput, "{wrong:?}");
    }
    let part = disk.part(8192..16384).unwrap();
    let part_of_it = part.part(4096..8192).unwrap();
    let storage = part_of_it.unfenced();
    storage.write_at(0, &[7; 512]).unwrap();
    assert!(storage.write_at(4096, &[8; 512]).is_err());
    assert!(part_of_it.reader().read_at(3584, &mut [0; 1024]).is_err());
    let mut read = [0; 512];
    disk.reader().read_at(12288, &mut read).unwrap();
    assert_eq!(read, [7; 512]);
}

/// A path that signals when it is about to release the disk, and waits for permission.
struct PausedRelease {
    inner: Box<dyn Reservations>,
    leaving: Sender<()>,
    resume: Receiver<()>,
}

impl Reservations for PausedRelease {
    fn capabilities(&self) -> Capabilities {
        self.inner.capabilities()
    }

    fn perform(&mut self, verb: &Verb, bound: Duration) -> Exchange {
        if matches!(verb, Verb::Release { .. }) && self.leaving.send(()).is_ok() {
            // Once the test has dropped its sender, this no longer blocks.
            let _resumed = self.resume.recv_timeout(TIMEOUT / 2);
        }
        self.inner.perform(verb, bound)
    }
}

/// An owner retakes the disk after a power loss, and finds in the log that another node has owned
/// the disk meanwhile. From then on it is no longer the owner, although it keeps the reservation
/// until its release completes.
#[test]
fn superseded_owner_cannot_write_while_it_releases_the_disk() {
    let world = World::new();
    world.create_log("alpha");
    let (leaving_in, leaving) = channel();
    let (resume, resume_rx) = channel();
    let path = PausedRelease {
        inner: world.disk("n1"),
        leaving: leaving_in,
        resume: resume_rx,
    };
    let arbiter = world.start_with_path(1, Box::new(path));
    let mut owner = Owner::start_feeding(arbiter);
    let ownership = owner.wait_until_held();
    // The test claims the log without notifying the arbiter. To the arbiter, the epoch on the disk
    // then looks like another node's.
    let Claimed { log, .. } = world.claim(1, &ownership).unwrap();
    append(&log, "before");
    // A program that registers without APTPL disables it for the whole unit.
    let register = Verb::Register {
        existing: None,
        new: Key::new(0x77),
        options: RegisterOptions::default(),
    };
    let mut stranger = world.disk("stranger");
    while !matches!(stranger.perform(&register, TIMEOUT).answer, Answer::Done(_)) {}
    let name = format!("emu:{}?nexus=stranger", world.0.join("disk").display());
    emulated::open(&name, TIMEOUT)
        .unwrap()
        .power_cycle(TIMEOUT)
        .unwrap();
    leaving.recv_timeout(TIMEOUT).unwrap();
    assert!(ownership.check().is_err() && ownership.check_before_write().is_err());
    assert!(log.append_durable(b"nobody's").is_err());
    assert!(world.claim(1, &ownership).is_err());
    resume.send(()).unwrap();
    assert!(matches!(
        owner.wait_until_stopped(),
        Stopped::Deposed { .. }
    ));
}
