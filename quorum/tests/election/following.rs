//! A follower replies from memory, waits for positions, and meets forced checkpoints.

use super::gated::Gated;
use super::{Count, TIMEOUT, add, block_on, failure, node, ok};
use quorum::election::{Access, Election, ErrorKind, Reading, State, StateError};
use quorum::testing::Disk;
use std::fs::File;
use std::sync::RwLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// Repeats plain reads, none of which asks for anything new.
#[track_caller]
fn read_until(follower: &Election<Count>, is_done: impl Fn(&Reading<u64>) -> bool) -> Reading<u64> {
    let began = Instant::now();
    loop {
        let reading = ok(follower.read(|count| count.0));
        if is_done(&reading) {
            return reading;
        }
        assert!(began.elapsed() < TIMEOUT, "{reading:?}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

#[test]
fn reads_return_while_the_disk_hangs_and_catch_up_after_it() {
    let disk = Disk::new().unwrap();
    let patient = disk.election(2).access(Access::new().timeout(10 * TIMEOUT));
    let follower = patient.open::<Count>().unwrap();
    // Every command and every opening of an emulated disk waits for this lock.
    let file = File::open(disk.host_files(1).with_file_name("disk")).unwrap();
    file.lock().unwrap();
    let stale = read_until(&follower, |it| it.age > Duration::from_secs(2));
    assert_eq!(stale.value, 0);
    let awaited = follower.read_at(1, |count| count.0);
    file.unlock().unwrap();
    let leader = ok(node(&disk, 1).campaign());
    ok(add(&leader));
    assert_eq!(ok(awaited).value, 1);
    ok(add(&leader));
    read_until(&follower, |it| it.value == 2);
}

#[test]
fn read_does_not_wait_for_the_rest_of_a_backlog() {
    let disk = Disk::new().unwrap();
    let leader = ok(node(&disk, 1).campaign());
    let follower = disk.election(2).open::<Gated<3>>().unwrap();
    disk.cut(2, 0);
    (0..4).for_each(|_| drop(add(&leader)));
    ok(add(&leader));
    ok(leader.resign());
    disk.repair(2);
    Gated::<3>::wait_for(1);
    let pending = follower.read(|count| count.0.0);
    Gated::<3>::allow(1);
    let reading = ok(pending);
    assert_eq!((reading.value, reading.position), (1, 1));
    Gated::<3>::allow(u64::MAX);
    assert_eq!(ok(follower.read_at(5, |count| count.0.0)).value, 5);
}

#[test]
fn follower_applies_records_although_nobody_reads() {
    let disk = Disk::new().unwrap();
    let _follower = disk.election(2).open::<Gated<4>>().unwrap();
    let leader = ok(node(&disk, 1).campaign());
    ok(add(&leader));
    Gated::<4>::wait_for(1);
    Gated::<4>::allow(u64::MAX);
}

#[test]
fn positions_count_stored_records_across_batches_checkpoints_and_terms() {
    let disk = Disk::new().unwrap();
    let follower = node(&disk, 2);
    let mut expected = 1..;
    for election in [&node(&disk, 1), &follower] {
        let leader = ok(election.campaign());
        let commit = |record| leader.commit_with_position(record, |count| count.0);
        let (before, rejected) = (commit("+"), commit("-"));
        let (checkpoint, after) = (leader.checkpoint(), [commit("+"), commit("+")]);
        assert_eq!(failure(rejected), ErrorKind::Rejected);
        ok(checkpoint);
        for (committed, position) in [before].into_iter().chain(after).map(ok).zip(&mut expected) {
            assert_eq!((committed.value, committed.position), (position, position));
            let reading = ok(follower.read_at(position, |count| count.0));
            assert!(reading.value >= position && reading.value == reading.position);
        }
        ok(leader.resign());
    }
}

#[test]
fn read_does_not_wait_for_the_trial_of_a_checkpoint() {
    let disk = Disk::new().unwrap();
    let leader = ok(node(&disk, 1).campaign());
    ok(add(&leader));
    let follower = disk.election(2).open::<Unrestored>().unwrap();
    ok(follower.read_at(1, |_| ()));
    let _held = RESTORE.write().unwrap();
    // The follower keeps up, so it meets the first checkpoint alone.
    for position in 2.. {
        ok(leader.commit(vec![b'+'; 100_000], |_| ()));
        let (mut applied, began) = (follower.read_at(position, |_| ()), Instant::now());
        while applied.wait_timeout(Duration::from_millis(20)).is_none() {
            assert!(began.elapsed() < TIMEOUT);
            if IS_RESTORING.load(Ordering::SeqCst) {
                assert!(ok(follower.read(|_| ())).position < position);
                return;
            }
        }
    }
}

static RESTORE: RwLock<()> = RwLock::new(());
static IS_RESTORING: AtomicBool = AtomicBool::new(false);

/// Restores the snapshot of a [`Count`] only while [`RESTORE`] is free.
#[derive(Default)]
struct Unrestored;

impl State for Unrestored {
    fn apply(&mut self, _: &[u8]) -> Result<(), StateError> {
        Ok(())
    }

    fn snapshot(&self) -> Vec<u8> {
        Vec::new()
    }

    fn restore(bytes: &[u8]) -> Result<Self, StateError> {
        if !bytes.is_empty() {
            IS_RESTORING.store(true, Ordering::SeqCst);
            drop(RESTORE.read());
        }
        Ok(Self)
    }
}

/// Applies every record, and restores no snapshot but its own, which is empty.
#[derive(Default)]
struct Outdated;

impl State for Outdated {
    fn apply(&mut self, _: &[u8]) -> Result<(), StateError> {
        Ok(())
    }

    fn snapshot(&self) -> Vec<u8> {
        Vec::new()
    }

    fn restore(bytes: &[u8]) -> Result<Self, StateError> {
        Ok(bytes.is_empty().then_some(Self).ok_or("too new")?)
    }
}

#[test]
fn forced_checkpoint_exposes_an_outdated_node_and_retires_old_records() {
    let disk = Disk::new().unwrap();
    let leader = ok(node(&disk, 1).campaign());
    ok(add(&leader));
    let outdated = disk.election(2).open::<Outdated>().unwrap();
    ok(outdated.read_at(1, |_| ()));
    let without_old_records = || disk.election(3).open::<Count<b'-'>>();
    assert_eq!(without_old_records().unwrap_err().kind(), ErrorKind::BadLog);

    let waiting = outdated.campaign();
    ok(leader.checkpoint());
    assert_eq!(failure(waiting), ErrorKind::BadLog);
    assert_eq!(failure(outdated.read(|_| ())), ErrorKind::BadLog);
    assert_eq!(failure(outdated.read_at(2, |_| ())), ErrorKind::BadLog);
    let upgraded = without_old_records().unwrap();
    assert_eq!(ok(upgraded.read(|count| count.0)).value, 1);

    disk.fail_writes(1);
    assert!(block_on(leader.checkpoint()).unwrap_err().is_transient());
    disk.repair(1);
    assert_eq!(ok(add(&leader)), 2);
}

#[test]
fn ordinary_checkpoint_exposes_an_outdated_node_too() {
    let disk = Disk::new().unwrap();
    let leader = ok(node(&disk, 1).campaign());
    let outdated = disk.election(2).open::<Outdated>().unwrap();
    let error = (1..50).find_map(|position| {
        ok(leader.commit(vec![b'+'; 200_000], |_| ()));
        block_on(outdated.read_at(position, |_| ())).err()
    });
    assert_eq!(error.unwrap().kind(), ErrorKind::BadLog);
}

#[test]
fn deposed_leader_does_not_name_itself_although_its_log_does() {
    let disk = Disk::new().unwrap();
    let (election, other) = (node(&disk, 1), node(&disk, 2));
    let leader = ok(election.campaign());
    let leading = read_until(&election, |it| it.leader.is_some());
    // Every command of an emulated disk waits for this lock.
    let file = File::open(disk.host_files(1).with_file_name("disk")).unwrap();
    read_until(&other, |it| it.leader.is_some());
    file.lock().unwrap();
    block_on(leader.lost());
    assert_eq!(ok(election.read(|_| ())).leader, None);
    assert_eq!(ok(election.watch(&leading, |_| ())).leader, None);
    file.unlock().unwrap();
    block_on(election.withdrawn());
    assert_eq!(ok(election.leader()), None);
    assert_eq!(ok(other.read(|_| ())).leader, leading.leader);

    drop((leader, election));
    let restarted = node(&disk, 1);
    let _campaign = restarted.campaign();
    assert_eq!(ok(restarted.read(|_| ())).leader, None);
}
