//! Tests of disk updates that reach the node late. Each test stands in for the service's thread,
//! which a busy host can delay.

use crate::base::Event;
use crate::base::store::Store;
use crate::disks::driver as disk;
use crate::runtime::Service;
use crate::runtime::events::Input;
use quorum_arbiter::host::node_files::Places;
use quorum_arbiter::host::now;
use quorum_core::change::{Change, Verb};
use quorum_core::database::{Database, Transaction};
use quorum_core::disks::manager::{LogJob, Slot, SlotEvent};
use quorum_core::ids::{ClusterId, Epoch, Position};
use quorum_core::placement::Facts;
use quorum_core::update::Record;
use quorum_net::identity::Identity;
use quorum_net::seat::Seat;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::{Duration, Instant};
use test_support::Scratch;
use test_support::wait_until;

/// Timeout of each wait. On an idle host, nothing here takes a tenth of it.
const TIMEOUT: Duration = Duration::from_secs(20);

/// The only node of a new cluster, with an emulated disk.
fn service(dir: &Path) -> Service {
    static NEXT_HOST_NUMBER: AtomicU8 = AtomicU8::new(200);
    let [.., high, low] = std::process::id().to_be_bytes();
    let last = NEXT_HOST_NUMBER.fetch_add(1, Ordering::Relaxed);
    let listen = format!("127.{high}.{low}.{last}:47000").parse().unwrap();
    let places = Places::under(dir);
    let identity = Identity::open_or_make(&places.config).unwrap();
    let cluster = ClusterId([7; 16]);
    let (mode, profile) = ("pr".to_owned(), "default".to_owned());
    let verb = Verb::CreateCluster {
        name: "alpha".into(),
        disk: "unknown".into(),
        mode: mode.clone(),
        profile: profile.clone(),
        node: "a".into(),
        fingerprint: identity.fingerprint().to_string(),
        addresses: Vec::new(),
    };
    let position = Position {
        epoch: Epoch(1),
        place: 1,
    };
    let effects = Change::from(verb).validate(&Database::new(), &Facts::default(), position);
    let first = Transaction::first(cluster, position.epoch, 1, effects.unwrap());
    let mut database = Database::new();
    let (mut store, ..) = Store::open(&places.state, Some(cluster)).unwrap();
    store.replace(&database).unwrap();
    database.follow(&first).unwrap();
    store
        .store_records(&[Record::of(first).unwrap()], &database)
        .unwrap();
    let seat = Seat {
        cluster: cluster.to_string(),
        name: "alpha".into(),
        node: 1,
        own_name: "a".into(),
        disk: format!("emu:{}?nexus=a", dir.join("disk").display()),
        log_bytes: None,
        wwid: None,
        without_disk: false,
        returns: false,
        mode,
        profile,
        listen: vec![listen],
        initiator: None,
        chap_file: None,
        known: Vec::new(),
    };
    seat.write(&places.state).unwrap();
    let service = Service::open(&places, PathBuf::from("/bin/false")).unwrap();
    disk::create_log(&service.disks.seat, service.disks.seat.times, TIMEOUT).unwrap();
    service
}

fn step(service: &mut Service) {
    let received = service.wait();
    service.take_turn(received);
}

/// Runs the service, and returns whether it begins a new epoch.
fn begins_new_epoch(service: &mut Service) -> bool {
    let began = Instant::now();
    let epoch = |service: &Service| service.cx.node.replica().position().epoch;
    let before = epoch(service);
    while epoch(service) == before && began.elapsed() < TIMEOUT {
        step(service);
    }
    epoch(service) != before
}

fn disk(service: &Service) -> &crate::disks::slots::OpenSlot {
    &service.disks.slots[&Slot::FIRST]
}

fn has_disk(service: &Service) -> bool {
    let ownership = disk(service).contender.ownership();
    ownership.is_some_and(|ownership| ownership.check().is_ok())
}

#[test]
fn a_disk_that_is_lost_while_its_log_is_opened_is_won_again() {
    let dir = Scratch::vacant();
    let mut service = service(&dir);
    wait_until("progress", || {
        // One event at a time, so that the log's events stay in the inbox.
        let received = service.wait();
        service.take_turn(None);
        received
            .into_iter()
            .for_each(|event| service.handle_event(event));
        service.execute_outputs();
        // A node that has just booted claims the log as soon as it holds the disk.
        disk(&service).ownership.is_some()
    });
    // Once the log is open, stop sending liveness signals to the arbiter, so that it gives up the
    // disk.
    let (mut log_events, mut others) = (Vec::new(), Vec::new());
    wait_until("progress", || {
        if log_events.is_empty() {
            disk(&service).contender.feed(false);
        }
        let events = std::iter::from_fn(|| service.inbox.recv_timeout(Duration::ZERO).ok());
        let (new, rest): (Vec<_>, Vec<_>) = events.partition(
            |event| matches!(event, Input::Common(Event::Disk(_, update, _)) if matches!(**update, SlotEvent::Log(..))),
        );
        log_events.extend(new);
        others.extend(rest);
        let is_end = |event: &Input| matches!(event, Input::Common(Event::Disk(_, update, _)) if matches!(**update, SlotEvent::Ended(_)));
        others.iter().any(is_end)
    });
    // Deliver the log's events last, as if the thread that opened it had been delayed.
    for event in others.into_iter().chain(log_events) {
        service.handle_event(event);
    }
    assert!(begins_new_epoch(&mut service), "nobody can take the disk");
    drop(service);
}

#[test]
fn node_begins_an_epoch_if_disk_loss_and_win_arrive_together() {
    let dir = Scratch::vacant();
    let mut service = service(&dir);
    assert!(begins_new_epoch(&mut service));
    // Without liveness signals from the node, the arbiter loses the disk.
    wait_until("progress", || !has_disk(&service));
    // Close the log, as an unanswered write would.
    disk(&service).writer.perform(LogJob::Close);
    // The arbiter takes the disk again. The node learns that it lost and regained the disk only
    // after its lease has expired.
    wait_until("progress", || {
        disk(&service).contender.feed(false);
        has_disk(&service) && !service.cx.node.lease().acts(now())
    });
    assert!(
        begins_new_epoch(&mut service),
        "the disk is held for nothing"
    );
    drop(service);
}

#[test]
fn a_seat_that_could_not_be_written_is_reported_and_written_later() {
    let dir = Scratch::vacant();
    let mut service = service(&dir);
    let state = service.cx.places.state.clone();
    let is_reported = |service: &Service| service.disks.seat_writer.trouble().is_some();
    // Put a file in place of the directory. Unlike missing permissions, this makes the write fail
    // even for root.
    service.cx.places.state = dir.join("file");
    std::fs::write(&service.cx.places.state, "").unwrap();
    service.cx.seat.wwid = Some("another disk".into());
    service.disks.write_seat(&service.cx);
    wait_until("progress", || is_reported(&service));
    service.cx.places.state = state;
    wait_until("progress", || {
        step(&mut service);
        !is_reported(&service)
    });
    let seat = Seat::read(&service.cx.places.state).unwrap().unwrap();
    assert_eq!(seat.wwid.as_deref(), Some("another disk"));
    drop(service);
}
