//! Any node learns the outcome of a commit. `qlog`'s tests of following make a write land late.

use super::{add, block_on, node, ok};
use quorum::election::{ErrorKind, InDoubt, Rejection, State, StateError};
use quorum::testing::Disk;
use std::sync::Arc;
use std::time::Duration;

#[test]
#[ignore = "slow"]
fn interrupted_commit_is_settled_only_by_the_next_term() {
    let disk = Arc::new(Disk::new().unwrap());
    let (first, second) = (node(&disk, 1), node(&disk, 2));
    let leader = ok(first.campaign());
    let earlier = ok(leader.commit_with_position("+", |_| ()));
    ok(second.read_at(earlier.position, |_| ()));
    let cutter = Arc::clone(&disk);
    let error = block_on(leader.commit("+", move |_| cutter.cut(1, 0))).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::OutcomeUnknown);
    assert!(!error.is_transient());
    let commit = error.in_doubt().unwrap();

    // The second node reads the log to its end, but the write could still arrive.
    let sent = InDoubt::new(commit.term, commit.position);
    let mut settled = [&first, &second].map(|it| it.settle(sent, |count| count.0));
    assert!(
        settled[1]
            .wait_timeout(Duration::from_millis(600))
            .is_none()
    );
    let successor = ok(second.campaign());
    disk.repair(1);
    assert_eq!(settled.map(|it| ok(it).value), [1, 1]);
    assert_eq!(ok(add(&successor)), 2);
}

#[test]
#[ignore = "slow"]
fn last_commit_of_a_dead_leader_is_settled_as_stored() {
    let disk = Disk::new().unwrap();
    let (leader, onlooker) = (ok(node(&disk, 1).campaign()), node(&disk, 3));
    ok(add(&leader));
    // No seal follows the record, so a follower holds it back.
    disk.cut(1, 0);
    let settled = onlooker.settle(InDoubt::new(leader.fencing_number(), None), |count| count.0);
    let successor = ok(node(&disk, 2).campaign());
    assert_eq!(ok(settled).value, 1);
    // The write that has confirmed the claim leaves room for the largest record.
    let largest = ok(successor.usage()).record_bytes_max;
    assert_eq!(
        ok(successor.commit(vec![b'+'; largest], |count| count.0)),
        2
    );
}

#[test]
fn running_follower_settles_after_a_checkpoint_that_no_record_follows() {
    let disk = Disk::new().unwrap();
    let (leader, follower) = (ok(node(&disk, 1).campaign()), node(&disk, 3));
    let earlier = ok(leader.commit_with_position("+", |_| ()));
    ok(follower.read_at(earlier.position, |_| ()));
    let commit = InDoubt::new(leader.fencing_number(), None);
    ok(leader.resign());
    // The follower must not see the next term before its checkpoint.
    disk.cut(3, 0);
    let successor = ok(node(&disk, 2).campaign());
    ok(successor.checkpoint());
    disk.repair(3);
    assert_eq!(ok(follower.settle(commit, |count| count.0)).value, 1);
}

#[test]
fn new_follower_settles_after_a_checkpoint_that_no_record_follows() {
    let disk = Disk::new().unwrap();
    let leader = ok(node(&disk, 1).campaign());
    ok(add(&leader));
    let commit = InDoubt::new(leader.fencing_number(), None);
    ok(leader.resign());
    let successor = ok(node(&disk, 2).campaign());
    ok(successor.checkpoint());
    let follower = node(&disk, 3);
    assert_eq!(ok(follower.settle(commit, |count| count.0)).value, 1);
}

#[test]
fn commit_whose_closure_panicked_is_settled_within_its_term() {
    let disk = Disk::new().unwrap();
    let (leader, follower) = (ok(node(&disk, 1).campaign()), node(&disk, 2));
    let panicked = leader.commit("+", |count| assert_eq!(count.0, 0, "on purpose"));
    let commit = block_on(panicked).unwrap_err().in_doubt().unwrap();
    assert_eq!(ok(leader.read(|count| count.0)), 1);
    assert_eq!(ok(follower.settle(commit, |count| count.0)).value, 1);
    leader.check().unwrap();
}

/// Has a snapshot of `BYTES` until a record begins with a zero.
#[derive(Default)]
struct Bloated<const BYTES: usize> {
    has_shrunk: bool,
}

impl<const BYTES: usize> State for Bloated<BYTES> {
    fn apply(&mut self, record: &[u8]) -> Result<(), StateError> {
        self.has_shrunk |= record.starts_with(&[0]);
        Ok(())
    }

    fn snapshot(&self) -> Vec<u8> {
        vec![0; if self.has_shrunk { 0 } else { BYTES }]
    }

    fn restore(bytes: &[u8]) -> Result<Self, StateError> {
        let has_shrunk = bytes.is_empty();
        Ok(Self { has_shrunk })
    }
}

#[test]
#[ignore = "slow"]
fn commit_that_only_a_checkpoint_can_store_is_settled_and_read_too() {
    let disk = Disk::new().unwrap();
    let [first, second] = [1, 2].map(|number| {
        let builder = disk.election(number).log_bytes(1 << 20);
        builder.open::<Bloated<200_000>>().unwrap()
    });
    let leader = ok(first.campaign());
    let fill = |stored| {
        Some((
            stored,
            block_on(leader.commit(vec![1; 10_000], |_| ())).err()?,
        ))
    };
    let (stored, full) = (0..100).find_map(fill).unwrap();
    assert_eq!(full.rejection(), Some(Rejection::LogFull));
    let refusal = block_on(leader.checkpoint()).unwrap_err();
    assert_eq!(refusal.rejection(), Some(Rejection::LogFull));
    // The rest of the ring takes small records, so this one is large.
    let shrink = || [vec![0], vec![1; 50_000]].concat();
    // No seal may be outstanding, or its write would fail first.
    ok(first.read_at(stored, |_| ()));
    disk.fail_writes(1);
    let commit = block_on(leader.commit(shrink(), |_| ()))
        .unwrap_err()
        .in_doubt();
    let successor = ok(second.campaign());
    assert!(!ok(first.settle(commit.unwrap(), |it| it.has_shrunk)).value);
    let committed = ok(successor.commit_with_position(shrink(), |_| ()));
    let reading = first.read_at(committed.position, |it| it.has_shrunk);
    ok(successor.commit("+", |_| ()));
    assert!(ok(reading).value);
}
