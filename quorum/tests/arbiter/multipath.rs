//! Tests of a log on two paths whose cables can be pulled.

use super::{Owner, TIMEOUT, World};
use qlog::{Log, Lsn, Storage};
use quorum::arbiter::{Arbiter, ArbiterEvent, Ownership};
use quorum::log::claim;
use quorum::lun::{Lun, LunStorage};
use quorum_protocol::arbitration::{Event, PathId, Stopped};
use scsi::device::{Completion, Data, Device, DeviceError, ResetError};
use scsi::disk::{Disk, Options};
use scsi::reservation::ResetScope;
use scsi::wire::cdb::{Cdb, Command};
use scsi::wire::sense::Sense;
use scsi::wire::status::Status;
use std::sync::{Arc, Mutex};
use std::time::Duration;

#[derive(Clone, Default)]
enum Link {
    #[default]
    Up,
    /// An ALUA port that accepts reservation commands, but no I/O.
    Standby,
    CutAtNextWrite,
    /// Nothing passes until a probe arrives, so the arbiter's own retries cannot succeed.
    CutUntilProbed,
    /// Calls a function while each write is in flight.
    Observed(Arc<dyn Fn() + Send + Sync>),
    /// Nothing passes. The write that was in flight may still be delivered.
    Cut(Option<(Cdb, Vec<u8>)>),
}

struct Cable(Box<dyn Device>, Arc<Mutex<Link>>);

impl Device for Cable {
    fn execute(
        &mut self,
        cdb: &Cdb,
        data: Data<'_>,
        bound: Duration,
    ) -> Result<Completion, DeviceError> {
        use Command::{Read, TestUnitReady, Write};
        let mut link = self.1.lock().unwrap();
        match (&*link, Command::parse(cdb.as_bytes()).unwrap(), data) {
            (Link::CutUntilProbed, TestUnitReady, data) => {
                *link = Link::Up;
                self.0.execute(cdb, data, bound)
            }
            (Link::Cut(_) | Link::CutUntilProbed, ..) => Err(DeviceError::TimedOut),
            (Link::CutAtNextWrite, Write { .. }, Data::Out(bytes)) => {
                *link = Link::Cut(Some((*cdb, bytes.to_vec())));
                Err(DeviceError::TimedOut)
            }
            (Link::Observed(observe), Write { .. }, data) => {
                observe();
                self.0.execute(cdb, data, bound)
            }
            (Link::Standby, Read { .. } | Write { .. } | TestUnitReady, _) => Ok(Completion {
                status: Status::CHECK_CONDITION,
                sense: Some(Sense::new(0x02, 0x04, 0x0b)),
                transferred: 0,
            }),
            (_, _, data) => self.0.execute(cdb, data, bound),
        }
    }

    fn reset(
        &mut self,
        scope: ResetScope,
        escalate: bool,
        bound: Duration,
    ) -> Result<(), ResetError> {
        match *self.1.lock().unwrap() {
            Link::Cut(_) => Err(DeviceError::TimedOut.into()),
            _ => self.0.reset(scope, escalate, bound),
        }
    }
}

struct San {
    world: World,
    links: [Arc<Mutex<Link>>; 2],
}

impl San {
    fn new() -> Self {
        let world = World::new();
        world.create_log("alpha");
        let links = Default::default();
        Self { world, links }
    }

    fn name(&self, path: usize) -> String {
        format!("emu:{}?nexus=p{path}", self.world.0.join("disk").display())
    }

    fn set(&self, path: usize, link: Link) {
        *self.links[path].lock().unwrap() = link;
    }

    fn open_without_log(&self) -> Disk {
        let [mut disk, second] = [0, 1].map(|path| {
            let cable = |device| Box::new(Cable(device, Arc::clone(&self.links[path]))) as _;
            let options = Options {
                wrap_device: Some(&|_, devices| devices.into_iter().map(cable).collect()),
                ..Options::default()
            };
            scsi::disk::open(&self.name(path), &options).unwrap()
        });
        disk.paths.extend(second.paths);
        disk
    }

    fn open(&self) -> (Disk, Lun) {
        let mut disk = self.open_without_log();
        let lun = Lun::on_disk(&mut disk, TIMEOUT).unwrap();
        (disk, lun)
    }

    fn own(&self) -> (Owner, Lun, Ownership) {
        let (disk, lun) = self.open();
        let arbiter = Arbiter::start_on_disk(disk, Some(&lun), self.world.settings(1));
        let mut owner = Owner::start_feeding(arbiter.unwrap());
        let ownership = owner.wait_until_held();
        (owner, lun, ownership)
    }

    /// Delivers the write that was lost on a path, and returns the disk's response.
    fn deliver_lost_write(&self, path: usize) -> Status {
        let Link::Cut(Some((cdb, bytes))) = self.links[path].lock().unwrap().clone() else {
            panic!("no write was lost on path {path}");
        };
        let mut device = scsi::emulated::open(&self.name(path), TIMEOUT).unwrap();
        let mut send = || {
            device
                .execute(&cdb, Data::Out(&bytes), TIMEOUT)
                .unwrap()
                .status
        };
        let after_attentions = (0..8)
            .map(|_| send())
            .find(|status| *status != Status::CHECK_CONDITION);
        after_attentions.unwrap()
    }
}

/// Claims the log, checks that it has `records` records, and appends one.
fn continue_log(lun: &Lun, ownership: &Ownership, records: u64) -> Log<LunStorage> {
    let storage = || Ok(lun.owned_by(ownership.clone()));
    let log = claim(storage, ownership, "alpha", 1, || ()).unwrap().log;
    assert_eq!(log.position().next, Lsn(records + 1));
    log.append_durable(b"acknowledged").unwrap();
    log
}

#[test]
fn a_lost_write_is_rejected_once_the_log_has_continued_on_the_other_path() {
    let san = San::new();
    let (mut owner, lun, ownership) = san.own();
    let mut log = continue_log(&lun, &ownership, 0);
    for id in [0, 1] {
        let path = usize::from(id);
        san.set(path, Link::CutAtNextWrite);
        log.append_durable(b"lost").unwrap_err();
        log = continue_log(&lun, &ownership, 1 + u64::from(id));
        assert_eq!(san.deliver_lost_write(path), Status::RESERVATION_CONFLICT);
        san.set(path, Link::Up);
        owner.wait_for_notice("the path is registered again", |what| {
            let event = Event::Path {
                path: PathId(id),
                usable: true,
            };
            matches!(what, ArbiterEvent::Arbitration(seen) if *seen == event).then_some(())
        });
        assert_eq!(san.world.state().registrations.len(), 2);
    }
}

#[test]
fn the_disk_stays_reserved_while_a_fenced_write_may_arrive() {
    let san = San::new();
    let (mut owner, lun, ownership) = san.own();
    let log = continue_log(&lun, &ownership, 0);
    san.set(0, Link::CutAtNextWrite);
    log.append_durable(b"lost").unwrap_err();
    continue_log(&lun, &ownership, 1);
    let arbiter = owner.stop_feeding();
    arbiter.release();
    assert_eq!(arbiter.join(), Some(Stopped::Released { confirmed: false }));
    assert_eq!(san.deliver_lost_write(0), Status::RESERVATION_CONFLICT);
}

#[test]
fn an_unfenced_write_holds_back_the_release_and_the_next_term() {
    let san = San::new();
    san.set(1, Link::Standby);
    let (mut owner, lun, ownership) = san.own();
    let log = continue_log(&lun, &ownership, 0);
    san.set(0, Link::CutAtNextWrite);
    log.append_durable(b"lost").unwrap_err();
    let arbiter = owner.stop_feeding();
    arbiter.release();
    assert_eq!(arbiter.join(), Some(Stopped::Released { confirmed: false }));
    drop((log, lun));

    let (disk, lun) = san.open();
    let refusal = Arbiter::start_on_disk(disk, Some(&lun), san.world.settings(1)).unwrap_err();
    assert!(
        refusal.to_string().contains("may still arrive"),
        "{refusal}"
    );
    san.set(0, Link::Up);
    let (_owner, lun, ownership) = san.own();
    continue_log(&lun, &ownership, 1);
}

#[test]
fn only_a_kill_during_a_write_holds_back_the_next_term() {
    for is_writing in [false, true] {
        let san = San::new();
        let (mut owner, lun, ownership) = san.own();
        let log = continue_log(&lun, &ownership, 0);
        // A kill during the write would leave the files that exist at that moment.
        let (directory, files) = (
            san.world.settings(1).runtime_dir,
            Arc::new(Mutex::new(Vec::new())),
        );
        let seen = Arc::clone(&files);
        let observe = move || {
            let paths = std::fs::read_dir(&directory)
                .unwrap()
                .map(|it| it.unwrap().path());
            let read = paths.filter_map(|path| Some((std::fs::read(&path).ok()?, path)));
            *seen.lock().unwrap() = read.collect();
        };
        san.set(0, Link::Observed(Arc::new(observe)));
        log.append_durable(b"in flight").unwrap();
        san.set(0, Link::Cut(None));
        drop((owner.stop_feeding(), log, lun));
        for (bytes, path) in files.lock().unwrap().iter().filter(|_| is_writing) {
            std::fs::write(path, bytes).unwrap();
        }
        let (disk, lun) = san.open();
        let started = Arbiter::start_on_disk(disk, Some(&lun), san.world.settings(1));
        let refusal = started
            .err()
            .map(|why| why.to_string().contains("may still arrive"));
        assert_eq!(refusal, is_writing.then_some(true));
    }
}

#[test]
fn the_log_follows_the_active_port() {
    let san = San::new();
    san.set(0, Link::Standby);
    let (_owner, lun, ownership) = san.own();
    continue_log(&lun, &ownership, 0);
    san.set(0, Link::Up);
    san.set(1, Link::Standby);
    // A refused write fails, whereas a refused read moves to the other path.
    let storage = lun.owned_by(ownership.clone());
    storage.write_at(0, &[0; 512]).unwrap_err();
    continue_log(&lun, &ownership, 1);
    san.set(0, Link::Standby);
    san.set(1, Link::Up);
    continue_log(&lun, &ownership, 2);
    assert_eq!(san.world.state().registrations.len(), 2);
}

#[test]
fn a_path_that_was_down_at_the_take_carries_the_log_later() {
    let san = San::new();
    san.set(0, Link::Cut(None));
    let (_owner, lun, ownership) = san.own();
    let log = continue_log(&lun, &ownership, 0);
    san.set(1, Link::CutAtNextWrite);
    log.append_durable(b"lost").unwrap_err();
    san.set(0, Link::Up);
    continue_log(&lun, &ownership, 1);
    assert_eq!(san.deliver_lost_write(1), Status::RESERVATION_CONFLICT);
}

#[test]
fn a_returning_path_is_probed_and_registered_without_a_log() {
    let san = San::new();
    san.set(0, Link::CutUntilProbed);
    let arbiter = Arbiter::start_on_disk(san.open_without_log(), None, san.world.settings(1));
    let mut owner = Owner::start_feeding(arbiter.unwrap());
    let joined = ArbiterEvent::Arbitration(Event::Path {
        path: PathId(0),
        usable: true,
    });
    owner.wait_for_notice("the path is registered", |what| {
        (*what == joined).then_some(())
    });
    assert_eq!(san.world.state().registrations.len(), 2);
}

#[test]
fn without_an_arbiter_no_path_writes_until_the_lost_one_responds() {
    let san = San::new();
    let (_disk, lun) = san.open();
    san.set(0, Link::CutAtNextWrite);
    lun.unfenced().write_at(0, &[1; 512]).unwrap_err();
    let refusal = lun.unfenced().write_at(0, &[2; 512]).unwrap_err();
    assert!(
        refusal.to_string().contains("may still arrive"),
        "{refusal}"
    );
    qlog::peek(&lun.reader()).unwrap();
    san.set(0, Link::Up);
    lun.unfenced().write_at(0, &[3; 512]).unwrap();
}

#[test]
fn an_arbiter_refuses_a_unit_whose_paths_it_would_mistake() {
    let san = San::new();
    let (mut disk, lun) = san.open();
    disk.paths.reverse();
    let refusal = Arbiter::start_on_disk(disk, Some(&lun), san.world.settings(1)).unwrap_err();
    assert!(
        refusal.to_string().contains("not made from this disk"),
        "{refusal}"
    );
}
