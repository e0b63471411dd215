//! The health timeout replaces a leader whose code hangs, and never prevents a replay.

use super::gated::{Events, Gated};
use super::{Count, TIMEOUT, add, block_on, failure, node, ok, wait_until_listed};
use quorum::election::{Builder, Error, ErrorKind, Leader, State, StateError};
use quorum::testing::Disk;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::channel;
use std::time::{Duration, Instant};

const HEALTH_TIMEOUT: Duration = Duration::from_secs(1);

fn watched(disk: &Disk, number: u8) -> Builder {
    disk.election(number).health_timeout(HEALTH_TIMEOUT)
}

/// Does what the main loop of a healthy program does.
fn feed_until_lost<S: State + 'static>(leader: &Leader<S>) -> Error {
    let (mut lost, began) = (leader.lost(), Instant::now());
    loop {
        assert!(began.elapsed() < TIMEOUT);
        leader.feed();
        if let Some(why) = lost.wait_timeout(Duration::from_millis(20)) {
            return why;
        }
    }
}

#[test]
#[ignore = "slow"]
fn fed_leader_whose_apply_hangs_is_replaced_and_its_callers_return() {
    let disk = Disk::new().unwrap();
    let leader = ok(watched(&disk, 1).open::<Gated<0>>().unwrap().campaign());
    let second = node(&disk, 2);
    let (waiting, stuck) = (second.campaign(), leader.commit("+", |_| ()));
    Gated::<0>::wait_for(1);
    let queued = leader.commit("+", |_| ());
    assert_eq!(feed_until_lost(&leader).kind(), ErrorKind::Host);
    assert!(leader.check().is_err());
    assert_eq!(failure(queued), ErrorKind::NotLeader);
    let commit = block_on(stuck).unwrap_err().in_doubt().unwrap();
    let successor = ok(waiting);
    Gated::<0>::allow(u64::MAX);
    assert_eq!(ok(second.settle(commit, |count| count.0)).value, 0);
    assert_eq!(ok(add(&successor)), 1);
}

#[test]
#[ignore = "slow"]
fn only_node_leads_again_while_a_closure_of_its_last_term_still_hangs() {
    let disk = Disk::new().unwrap();
    let election = watched(&disk, 1).open::<Count>().unwrap();
    let leader = ok(election.campaign());
    let (_resume, paused) = channel::<()>();
    let stuck = leader.read(move |_| paused.recv());
    assert_eq!(feed_until_lost(&leader).kind(), ErrorKind::Host);
    assert_eq!(failure(stuck), ErrorKind::NotLeader);
    assert_eq!(ok(add(&ok(election.campaign()))), 1);
}

#[test]
fn standby_withdraws_during_a_slow_record_and_leads_after_it() {
    let disk = Disk::new().unwrap();
    let leader = ok(node(&disk, 1).campaign());
    let (standby, events) = Events::of(watched(&disk, 2));
    let waiting = standby.open::<Gated<1>>().unwrap().campaign();
    wait_until_listed(&disk, 2, &["contending"]);
    ok(add(&leader));
    events.wait_for("has outlasted the health timeout");
    wait_until_listed(&disk, 2, &[]);
    ok(leader.resign());
    Gated::<1>::allow(u64::MAX);
    assert_eq!(ok(ok(waiting).read(|count| count.0.0)), 1);
}

#[test]
fn open_warns_about_a_slow_restore_and_waits_for_it() {
    let disk = Disk::new().unwrap();
    let leader = ok(node(&disk, 1).campaign());
    ok(add(&leader));
    ok(leader.checkpoint());
    let (builder, events) = Events::of(watched(&disk, 2));
    let opening = std::thread::spawn(|| builder.open::<Gated<2>>());
    events.wait_for("has outlasted the health timeout");
    Gated::<2>::allow(u64::MAX);
    let election = opening.join().unwrap().unwrap();
    assert_eq!(ok(election.read(|count| count.0.0)).value, 1);
}

/// Takes longer than the health timeout for every record.
#[derive(Default)]
struct Slow(Count);

impl State for Slow {
    fn apply(&mut self, record: &[u8]) -> Result<(), StateError> {
        std::thread::sleep(HEALTH_TIMEOUT * 3 / 2);
        self.0.apply(record)
    }

    fn snapshot(&self) -> Vec<u8> {
        self.0.snapshot()
    }

    fn restore(bytes: &[u8]) -> Result<Self, StateError> {
        Count::restore(bytes).map(Self)
    }
}

#[test]
fn acknowledged_record_that_always_outlasts_the_timeout_is_replayed() {
    let disk = Disk::new().unwrap();
    let leader = ok(node(&disk, 1).campaign());
    ok(add(&leader));
    ok(leader.resign());
    let successor = ok(watched(&disk, 2).open::<Slow>().unwrap().campaign());
    assert_eq!(ok(successor.read(|count| count.0.0)), 1);
}

/// Hangs in the first `apply` on a node that holds the disk.
#[derive(Default)]
struct HangsOnce(Count);

impl State for HangsOnce {
    fn apply(&mut self, record: &[u8]) -> Result<(), StateError> {
        static HAS_HUNG: AtomicBool = AtomicBool::new(false);
        let holds_disk = std::thread::current().name() == Some("election-log");
        if holds_disk && !HAS_HUNG.swap(true, Ordering::SeqCst) {
            std::thread::sleep(2 * TIMEOUT);
        }
        self.0.apply(record)
    }

    fn snapshot(&self) -> Vec<u8> {
        self.0.snapshot()
    }

    fn restore(bytes: &[u8]) -> Result<Self, StateError> {
        Count::restore(bytes).map(Self)
    }
}

#[test]
#[ignore = "slow"]
fn campaign_outlasts_one_replay_that_is_slower_than_its_follower() {
    let disk = Disk::new().unwrap();
    let leader = ok(node(&disk, 1).campaign());
    ok(add(&leader));
    ok(leader.resign());
    let successor = ok(watched(&disk, 2).open::<HangsOnce>().unwrap().campaign());
    assert_eq!(ok(successor.read(|count| count.0.0)), 1);
}

#[test]
fn campaign_fails_while_a_readers_closure_hangs() {
    let disk = Disk::new().unwrap();
    let election = watched(&disk, 1).open::<Count>().unwrap();
    let (_resume, paused) = channel::<()>();
    let _stuck = election.read(move |_| paused.recv());
    assert_eq!(failure(election.campaign()), ErrorKind::Host);
}

#[test]
#[ignore = "waits for 30 seconds"]
fn resignation_gives_up_on_a_hung_request() {
    let disk = Disk::new().unwrap();
    let leader = ok(node(&disk, 1).campaign());
    let (_resume, paused) = channel::<()>();
    let stuck = leader.commit("+", move |_| paused.recv());
    let error = block_on(leader.hand_over()).unwrap_err();
    assert_eq!(error.in_doubt().unwrap().term, leader.fencing_number());
    assert!(leader.check().is_err());
    assert_eq!(failure(stuck), ErrorKind::OutcomeUnknown);
}
