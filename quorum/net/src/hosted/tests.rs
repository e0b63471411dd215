//! A server and its clients in one process, over loopback.

use super::link::Link;
use super::wire::Request;
use super::{Caller, DiskName, HostKind, HostedUnit, Label, Member, Roster, Server, lock, open};
use super::{Probes, ReadPurpose, open_log};
use crate::identity::Identity;
use crate::random;
use qlog::Storage;
use quorum_arbiter::host::node_files::Places;
use quorum_arbiter::lun::Lun;
use quorum_core::arbitration::Mode;
use quorum_core::database::{Database, Effect, Transaction, TransactionPayload, Value};
use quorum_core::disks::encryption::NoKeys;
use quorum_core::ids::{ClusterId, Epoch, NodeNumber, Position};
use quorum_core::times::Profile;
use scsi::device::{Data, DeviceError};
use scsi::disk::{Disk, OpenError, Options};
use scsi::reservation::{Answer, Key, RegisterOptions, Reply, ResetScope, Verb};
use scsi::wire::cdb::Cdb;
use std::fs;
use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use test_support::Scratch;

const TIMEOUT: Duration = Duration::from_secs(30);

/// An offset near the end of the disk that an empty log leaves zeroed.
const TEST_OFFSET: u64 = 62 << 20;

struct World {
    dir: Scratch,
    label: Label,
    host: Identity,
    node: Arc<Identity>,
    caller: Arc<Caller>,
    roster: Roster,
    address: SocketAddr,
    reports: Arc<Mutex<Vec<String>>>,
    running: Option<(Server, Arc<HostedUnit>)>,
}

impl World {
    fn new() -> Self {
        let id = ClusterId(random::bytes().unwrap());
        let dir = Scratch::vacant();
        let host = Identity::open_or_make(&dir.join("etc")).unwrap();
        let node = Arc::new(Identity::open_or_make(&dir.join("node")).unwrap());
        let member = Member {
            name: "a".into(),
            fingerprint: node.fingerprint().to_string(),
        };
        let mut world = Self {
            label: Label {
                cluster: "alpha".into(),
                id,
                times: Profile::Default.times(Mode::Persistent),
                host: host.fingerprint(),
            },
            caller: Caller::register(id, NodeNumber(1), Arc::clone(&node), None),
            roster: Roster::new(Position::START, vec![member]),
            // Use a unique address, so that no other test takes the port during a restart.
            address: SocketAddr::from(([127, 77, id.0[0], id.0[1] | 1], 0)),
            reports: Arc::default(),
            running: None,
            dir,
            host,
            node,
        };
        world.start();
        world
    }

    fn start(&mut self) {
        let reports = Arc::clone(&self.reports);
        let report = move |text| lock(&reports).push(text);
        let (places, label) = (Places::under(&self.dir), self.label.clone());
        let unit = Arc::new(HostedUnit::open(&places, label, self.roster.clone(), report).unwrap());
        let server = Server::start(&self.host, &[self.address], unit.clone(), |_, _| Ok(()));
        let server = server.unwrap();
        self.address = server.address();
        self.running = Some((server, unit));
    }

    fn stop(&mut self) {
        let unit = Arc::downgrade(&self.running.take().unwrap().1);
        let lock = fs::File::open(self.dir.join("state/quorum-disk.count")).unwrap();
        while unit.strong_count() > 0 {
            std::thread::sleep(Duration::from_millis(1));
        }
        lock.lock().unwrap();
    }

    /// Makes the node forget the disk's change count, as a restart of its service does.
    fn restart_node(&mut self) {
        self.caller = Caller::register(self.label.id, NodeNumber(1), self.node.clone(), None);
    }

    fn name(&self) -> DiskName {
        DiskName::new(HostKind::Witness, "pi", &[self.address], self.label.host)
    }

    fn open_as(&self, node: u8) -> Result<Disk, OpenError> {
        let options = Options {
            bound: TIMEOUT,
            ..Options::default()
        };
        let name = self.name().to_string();
        open(&name, &options, self.label.id, NodeNumber(node))
    }

    fn lun(&self) -> Lun {
        let device = self.open_as(1).unwrap().paths[0].device.take();
        Lun::open(device.unwrap(), TIMEOUT).unwrap()
    }

    fn write(&self, byte: u8) {
        let storage = self.lun().unfenced();
        storage.write_at(TEST_OFFSET, &[byte; 4096]).unwrap();
    }

    fn read(&self) -> u8 {
        let mut block = [9; 4096];
        self.lun()
            .reader()
            .read_at(TEST_OFFSET, &mut block)
            .unwrap();
        block[0]
    }

    fn register(&self) {
        let verb = Verb::RegisterIgnoringExisting {
            new: Key::new(7),
            options: RegisterOptions {
                aptpl: true,
                ..RegisterOptions::default()
            },
        };
        // Opening the unit for reading clears the power-on unit attention.
        self.read();
        let mut disk = self.open_as(1).unwrap();
        let answer = disk.paths[0].reservations.perform(&verb, TIMEOUT).answer;
        assert!(matches!(answer, Answer::Done(_)), "{answer:?}");
    }

    fn file(&self) -> PathBuf {
        self.dir.join("state/quorum-disk")
    }

    /// Writes 1, takes a backup, writes 2, and stops the server.
    fn with_backup() -> (Self, PathBuf) {
        let mut world = Self::new();
        world.register();
        world.write(1);
        let backup = world.dir.join("backup");
        fs::copy(world.file(), &backup).unwrap();
        world.write(2);
        world.stop();
        (world, backup)
    }

    #[track_caller]
    fn assert_emptied(&self, words: &str) {
        assert_eq!(self.read(), 0);
        assert_eq!(count_registrations(&mut self.open_as(1).unwrap()), 0);
        let reports = lock(&self.reports);
        assert!(
            reports.len() == 1 && reports[0].contains(words),
            "{reports:?}"
        );
    }
}

fn count_registrations(disk: &mut Disk) -> usize {
    let exchange = disk.paths[0]
        .reservations
        .perform(&Verb::ReadState, TIMEOUT);
    let Answer::Done(Reply::State(state)) = exchange.answer else {
        panic!("{exchange:?}");
    };
    state.registrations.len()
}

#[test]
fn data_and_registrations_survive_a_restart_and_an_open_disk_reconnects() {
    let (mut world, _) = World::with_backup();
    assert!(world.open_as(1).is_err());
    world.start();
    let mut disk = world.open_as(1).unwrap();
    world.stop();
    world.start();
    assert_eq!(count_registrations(&mut disk), 1);
    assert_eq!(world.read(), 2);
    // The reader splits a read that exceeds the maximum transfer size.
    let mut buffer = vec![0; 1 << 20];
    world
        .lun()
        .reader()
        .read_at(TEST_OFFSET, &mut buffer)
        .unwrap();
    assert_eq!((buffer[0], buffer[4096]), (2, 0));
    assert_eq!(*lock(&world.reports), [""; 0]);
}

#[test]
fn unknown_and_evicted_nodes_are_rejected() {
    let world = World::new();
    let stranger = Arc::new(Identity::open_or_make(&world.dir.join("other")).unwrap());
    let _stranger = Caller::register(world.label.id, NodeNumber(2), stranger, None);
    assert!(world.open_as(2).is_err());
    let storage = world.lun().unfenced();
    let unit = &world.running.as_ref().unwrap().1;
    unit.set_roster(Roster::default());
    assert!(storage.write_at(TEST_OFFSET, &[1; 4096]).is_err());
    assert!(world.open_as(1).is_err());
    unit.set_roster(world.roster.clone());
    assert_eq!(world.read(), 0);
}

#[test]
fn a_write_that_arrives_after_a_barrier_is_not_executed() {
    let world = World::new();
    let mut link = Link::new(world.caller.clone(), world.name());
    let until = Instant::now() + TIMEOUT;
    link.connect(until).unwrap();
    let mut device = world.open_as(1).unwrap().paths[0].device.take().unwrap();
    device.reset(ResetScope::Lun, false, TIMEOUT).unwrap();
    // The read consumes the unit attention, which would otherwise fail the write.
    assert_eq!(world.read(), 0);
    let [a, b, c, d] = u32::try_from(TEST_OFFSET / 512).unwrap().to_be_bytes();
    let write = Request::Command {
        cdb: vec![0x2a, 0, a, b, c, d, 0, 0, 1, 0],
        data: vec![5; 512],
    };
    assert!(link.send_request(&write, until).unwrap().is_none());
    assert_eq!(world.read(), 0);
    assert!(link.send_request(&write, until).unwrap().is_some());
    assert_eq!(world.read(), 5);
}

#[test]
fn command_to_a_hung_server_times_out() {
    let mut world = World::new();
    let mut device = world.open_as(1).unwrap().paths[0].device.take().unwrap();
    world.stop();
    let _never_answers = TcpListener::bind(world.address).unwrap();
    let ready = Cdb::new(&[0; 6]).unwrap();
    let ended = device.execute(&ready, Data::None, Duration::from_millis(50));
    let is_bounded = matches!(ended, Err(DeviceError::NotSent(_) | DeviceError::TimedOut));
    assert!(is_bounded, "{ended:?}");
}

#[test]
fn a_file_that_was_lost_copied_or_overwritten_is_emptied() {
    for (how, words) in [("lost", "missing"), ("copied", "copy"), ("old", "older")] {
        let (mut world, backup) = World::with_backup();
        match how {
            "lost" => fs::remove_file(world.file()).unwrap(),
            "copied" => fs::rename(backup, world.file()).unwrap(),
            _ => fs::write(world.file(), fs::read(backup).unwrap()).unwrap(),
        }
        world.restart_node();
        world.start();
        world.assert_emptied(words);
    }
}

#[test]
fn rolled_back_disk_is_emptied_when_a_node_saw_a_higher_count() {
    let (mut world, backup) = World::with_backup();
    fs::write(world.file(), fs::read(backup).unwrap()).unwrap();
    for dir in ["state", "run", "etc"] {
        fs::write(world.dir.join(dir).join("quorum-disk.count"), "").unwrap();
    }
    world.start();
    world.assert_emptied("a node last saw");
}

#[test]
fn the_only_disk_keeps_its_log_and_loses_its_reservations() {
    let (mut world, backup) = World::with_backup();
    fs::rename(backup, world.file()).unwrap();
    world.roster.is_only_disk = true;
    world.start();
    assert_eq!(world.read(), 1);
    assert_eq!(count_registrations(&mut world.open_as(1).unwrap()), 0);
    world.stop();
    world.start();
    assert_eq!(lock(&world.reports).len(), 1);
}

#[test]
fn disk_name_round_trips_and_other_names_do_not_parse() {
    let listen = ["10.0.0.1:3343", "[fd00::1]:3343"].map(|text| text.parse().unwrap());
    let key = "ab".repeat(32).parse().unwrap();
    let name = DiskName::new(HostKind::Node, "a", &listen, key);
    assert_eq!(DiskName::parse(&name.to_string()), Some(name));
    for other in [
        "/dev/sdb",
        "emu:x",
        "node:",
        "node:a@/ab",
        "witness:a@1.1.1.1:1/ab",
    ] {
        assert_eq!(DiskName::parse(other), None, "{other}");
    }
}

/// Relays a given number of connections to the server, and counts the bytes that the server sends
/// back.
fn start_counting_relay(
    server: SocketAddr,
    delay: Duration,
    connections: usize,
) -> (SocketAddr, Arc<AtomicUsize>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (address, received) = (
        listener.local_addr().unwrap(),
        Arc::<AtomicUsize>::default(),
    );
    let count = Arc::clone(&received);
    let forward = move |mut from: TcpStream, mut to: TcpStream, count: Arc<AtomicUsize>| {
        let mut buffer = vec![0; 1 << 20];
        while let Ok(length @ 1..) = from.read(&mut buffer) {
            std::thread::sleep(delay);
            count.fetch_add(length, Ordering::Relaxed);
            let _ends_with_the_next_read = to.write_all(&buffer[..length]);
        }
        let _closed = to.shutdown(Shutdown::Both);
    };
    std::thread::spawn(move || {
        for near in listener.incoming().flatten().take(connections) {
            let (far, count) = (TcpStream::connect(server).unwrap(), Arc::clone(&count));
            let (near_too, far_too) = (near.try_clone().unwrap(), far.try_clone().unwrap());
            std::thread::spawn(move || forward(near, far, Arc::default()));
            std::thread::spawn(move || forward(far_too, near_too, count));
        }
    });
    (address, received)
}

#[test]
fn slow_connection_attempt_is_reused_by_a_later_command() {
    let mut world = World::new();
    // Connecting takes four times `delay`, and a command takes twice `delay`.
    let (delay, bound) = (Duration::from_millis(100), Duration::from_millis(350));
    world.address = start_counting_relay(world.address, delay, usize::MAX).0;
    let mut link = Link::new(world.caller.clone(), world.name());
    let roster = serde_json::to_vec(&world.roster).unwrap();
    let mut ask = || {
        link.send_request(&Request::Roster(roster.clone()), Instant::now() + bound)
            .map(drop)
    };
    assert!(ask().is_err());
    assert!(
        std::iter::repeat_with(ask)
            .take(50)
            .any(|asked| asked.is_ok())
    );
}

#[test]
fn a_host_sends_a_summary_in_place_of_its_log() {
    let mut world = World::new();
    let big = Effect::Set("apps/big".parse().unwrap(), Value::Text("x".repeat(60_000)));
    let transaction = Transaction::first(world.label.id, Epoch(1), 7, vec![big]);
    let mut database = Database::new();
    database.follow(&transaction).unwrap();
    let mut later = database.clone();
    let next = Transaction {
        position: Position {
            place: 2,
            ..transaction.position
        },
        previous: transaction.position,
        what: TransactionPayload::Change(vec![Effect::Set("apps/a".parse().unwrap(), "1".into())]),
        ..transaction.clone()
    };
    later.follow(&next).unwrap();
    let unfenced = || qlog::Claim::new(qlog::Owner::default(), qlog::Fencing::Unfenced);
    let log = qlog::open(world.lun().unfenced(), &mut ())
        .unwrap()
        .claim(unfenced())
        .unwrap();
    log.append_durable(&minicbor::to_vec(&transaction).unwrap())
        .unwrap();

    let (address, received) = start_counting_relay(world.address, Duration::ZERO, usize::MAX);
    world.address = address;
    let unit = world.running.as_ref().map(|(_, unit)| Arc::clone(unit));
    let members = [world.node.fingerprint(), world.label.host].map(|key| Member {
        name: key.to_string(),
        fingerprint: key.to_string(),
    });
    let roster = Roster::new(Position::START, members.into());
    unit.as_ref().unwrap().set_roster(roster);
    let _host = Caller::register(world.label.id, NodeNumber(2), world.node.clone(), unit);
    // A node's own disk rejects the summary commands, as an older host does.
    for (node, copy, bytes_max) in [
        (1, &database, 10_000),
        (1, &later, 25_000),
        (1, &Database::new(), 80_000),
        (2, &database, 1),
    ] {
        let device = world.open_as(node).unwrap().paths[0].device.take().unwrap();
        let lun = Lun::open_with(device, TIMEOUT, Some(TIMEOUT)).unwrap();
        received.store(0, Ordering::Relaxed);
        let (found, replayed) =
            open_log(&lun, lun.unfenced(), ReadPurpose::Claim, (copy, &NoKeys)).unwrap();
        assert!(
            received.load(Ordering::Relaxed) < bytes_max,
            "{received:?} bytes"
        );
        assert_eq!(
            replayed.into_database().unwrap().to_bytes(),
            database.to_bytes()
        );
        assert_eq!(
            found.claim(unfenced()).unwrap().position().next,
            qlog::Lsn(2)
        );
    }
}

#[test]
fn a_probe_finds_a_firewall_that_passes_only_established_connections() {
    let mut world = World::new();
    let (address, received) = start_counting_relay(world.address, Duration::ZERO, 1);
    world.address = address;
    let mut probes = Probes::new(world.caller.clone());
    probes.watch(vec![(world.name(), world.roster.clone())]);
    let until = Instant::now() + Duration::from_secs(60);
    while probes.failure(world.label.host, Duration::ZERO).is_none() {
        assert!(Instant::now() < until, "the probe reports no failure");
        std::thread::sleep(Duration::from_millis(50));
    }
    assert_ne!(received.load(Ordering::Relaxed), 0);
}

#[test]
fn zeros_do_not_cross_the_link() {
    let mut world = World::new();
    let (address, received) = start_counting_relay(world.address, Duration::ZERO, usize::MAX);
    world.address = address;
    let storage = world.lun().unfenced();
    let (mut written, mut read) = (vec![0; 64 << 10], vec![1; 64 << 10]);
    written[1000..1100].fill(7);
    storage.write_at(0, &written).unwrap();
    received.store(0, Ordering::Relaxed);
    storage.read_at(0, &mut read).unwrap();
    assert!(read == written);
    assert!(
        received.load(Ordering::Relaxed) < 4000,
        "{received:?} bytes"
    );
}

#[test]
fn a_request_is_withdrawn_only_if_the_host_has_not_begun_it() {
    let world = World::new();
    let until = Instant::now() + TIMEOUT;
    let connect = || super::dial::Dial::start(&world.caller, &world.name()).wait(until);
    let [mut answered, mut lost, mut new] = [(); 3].map(|()| connect().unwrap());
    let request = Request::ClearTaskSet;
    answered.exchange(&request, until, None).unwrap();
    assert!(!new.retire(&answered, until).unwrap());
    assert!(answered.exchange(&request, until, None).is_err());
    assert!(!new.retire(&answered, until).unwrap(), "it is unknown now");

    // Without any time, nothing is sent.
    assert!(lost.exchange(&request, Instant::now(), None).is_err());
    assert!(new.retire(&lost, until).unwrap());
    assert!(lost.exchange(&request, until, None).is_err());
}
