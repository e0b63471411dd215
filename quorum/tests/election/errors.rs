//! What the documents of an election's errors promise, unless another test shows it.

use super::{Count, TIMEOUT, add, block_on, failure, node, ok, raw};
use qlog::Storage;
use quorum::election::{Election, ErrorKind, Rejection, State, StateError};
use quorum::testing::Disk;
use std::error::Error as _;
use std::os::unix::fs::FileExt;
use std::sync::mpsc::channel;
use std::time::{Duration, Instant};

#[test]
fn refused_commits_are_not_stored_and_say_whether_to_try_again() {
    let disk = Disk::new().unwrap();
    let leader = ok(node(&disk, 1).campaign());
    let rejected = block_on(leader.commit("-", |_| ())).unwrap_err();
    assert_eq!(rejected.rejection(), Some(Rejection::ByState));
    assert_eq!(rejected.source().unwrap().to_string(), "unknown record");
    assert_eq!(format!("{rejected:?}"), format!("Rejected: {rejected}"));

    let ((entered, is_entered), (resume, paused)) = (channel(), channel::<()>());
    let blocker = leader.read(move |_| (entered.send(()), paused.recv()));
    is_entered.recv().unwrap();
    let reads = Vec::from_iter((0..4096).map(|_| leader.read(|_| ())));
    let busy = block_on(add(&leader)).unwrap_err();
    assert_eq!(failure(leader.read(|_| ())), ErrorKind::Busy);
    drop((resume, blocker));
    reads.into_iter().for_each(ok);

    ok(leader.hand_over());
    let late = block_on(add(&leader)).unwrap_err();
    assert_eq!(failure(leader.usage()), ErrorKind::NotLeader);
    assert_eq!(failure(leader.checkpoint()), ErrorKind::NotLeader);
    assert_eq!(failure(leader.hand_over()), ErrorKind::NotLeader);
    for (error, kind, is_transient) in [
        (rejected, ErrorKind::Rejected, false),
        (busy, ErrorKind::Busy, true),
        (late, ErrorKind::NotLeader, true),
    ] {
        assert_eq!((error.kind(), error.is_transient()), (kind, is_transient));
        assert_eq!(error.rejection().is_some(), kind == ErrorKind::Rejected);
        assert_eq!(error.in_doubt(), None);
    }
    assert_eq!(ok(add(&ok(node(&disk, 2).campaign()))), 1);
    assert_eq!(leader.check().unwrap_err().kind(), ErrorKind::NotLeader);
}

/// Restores only the empty state.
#[derive(Default)]
struct Forgetful(Count);

impl State for Forgetful {
    fn apply(&mut self, record: &[u8]) -> Result<(), StateError> {
        self.0.apply(record)
    }

    fn snapshot(&self) -> Vec<u8> {
        self.0.snapshot()
    }

    fn restore(bytes: &[u8]) -> Result<Self, StateError> {
        Ok((bytes == [0; 8]).then(Self::default).ok_or("a bug")?)
    }
}

#[test]
fn state_that_rejects_its_own_snapshot_loses_nothing() {
    let disk = Disk::new().unwrap();
    let leader = ok(disk.election(1).open::<Forgetful>().unwrap().campaign());
    ok(leader.commit("+", |_| ()));
    let error = block_on(leader.checkpoint()).unwrap_err();
    assert_eq!(
        (error.kind(), error.rejection()),
        (ErrorKind::Rejected, None)
    );
    assert_eq!(failure(leader.commit("-", |_| ())), ErrorKind::BadLog);
    assert_eq!(ok(leader.commit("+", |count| count.0.0)), 2);
}

#[test]
fn unreachable_disk_is_transient_and_a_damaged_log_is_not() {
    let disk = Disk::new().unwrap();
    let leader = ok(node(&disk, 1).campaign());
    ok(leader.commit(vec![b'+'; 20_000], |_| ()));
    ok(add(&leader));
    ok(leader.resign());
    disk.cut(2, 0);
    let error = disk.election(2).open::<Count>().unwrap_err();
    assert_eq!(
        (error.kind(), error.is_transient()),
        (ErrorKind::Unavailable, true)
    );

    let path = disk.host_files(1).with_file_name("disk");
    let image = std::fs::read(&path).unwrap();
    let block = image
        .chunks(4096)
        .position(|it| it == [b'+'; 4096])
        .unwrap();
    let file = std::fs::File::options().write(true).open(path).unwrap();
    file.write_all_at(&[0; 512], block as u64 * 4096).unwrap();
    let error = disk.election(3).open::<Count>().unwrap_err();
    assert_eq!(
        (error.kind(), error.is_transient()),
        (ErrorKind::BadLog, false)
    );
    assert!(error.to_string().contains("qctl log verify"), "{error}");
}

#[test]
fn a_log_without_superblocks_is_refused_and_not_reformatted() {
    let disk = Disk::new().unwrap();
    let leader = ok(node(&disk, 1).campaign());
    ok(add(&leader));
    // It has the whole state, and has passed the checks of a start.
    let follower = node(&disk, 2);
    ok(follower.read_at(1, |_| ()));
    ok(leader.resign());

    let path = disk.host_files(1).with_file_name("disk");
    let image = std::fs::read(&path).unwrap();
    let file = std::fs::File::options()
        .read(true)
        .write(true)
        .open(path)
        .unwrap();
    let places = (0..image.len()).step_by(512);
    let places = places.filter(|at| image[*at..].starts_with(b"QLOG-SB"));
    let places = Vec::from_iter(places.map(|at| at as u64 + 16));
    for at in &places {
        file.write_all_at(&[0xdb; 64], *at).unwrap();
    }
    assert_eq!(failure(follower.campaign()), ErrorKind::BadLog);
    let error = disk.election(3).open::<Count>().unwrap_err();
    assert_eq!(error.kind(), ErrorKind::BadLog, "{error}");
    for at in places {
        let mut bytes = [0; 64];
        file.read_exact_at(&mut bytes, at).unwrap();
        assert_eq!(bytes, [0xdb; 64]);
    }
}

#[test]
fn node_without_a_state_fails_a_read_during_an_outage_and_keeps_read_at_waiting() {
    let disk = Disk::new().unwrap();
    let leader = ok(node(&disk, 1).campaign());
    let follower = disk.election(2).open::<Count<b'-'>>().unwrap();
    ok(add(&leader));
    // A failed replay discards the state and the place in the log, as if it had never been read.
    assert_eq!(failure(follower.read_at(1, |_| ())), ErrorKind::BadLog);

    disk.cut(2, 0);
    let began = Instant::now();
    while failure(follower.read(|_| ())) == ErrorKind::BadLog {
        assert!(began.elapsed() < TIMEOUT);
        std::thread::sleep(Duration::from_millis(20));
    }
    let mut awaited = follower.read_at(0, |_| ());
    // Requests are evaluated in order, so this reply also shows that `awaited` was evaluated.
    assert_eq!(failure(follower.read(|_| ())), ErrorKind::Unavailable);
    assert!(awaited.wait_timeout(Duration::ZERO).is_none());
    disk.repair(2);
    assert_eq!(failure(awaited), ErrorKind::BadLog);
}

#[test]
fn unsuitable_settings_disks_and_hosts_are_named_and_nothing_is_written() {
    let disk = Disk::new().unwrap();
    let hasty = disk.election(1).takeover(Duration::from_millis(1));
    assert_eq!(hasty.timing().unwrap_err().kind(), ErrorKind::InvalidInput);
    for builder in [
        hasty,
        disk.election(1).log_bytes(1),
        disk.election(1).advertise([0; 257]),
        disk.election(1).health_timeout(Duration::ZERO),
    ] {
        assert_eq!(
            builder.open::<Count>().unwrap_err().kind(),
            ErrorKind::InvalidInput
        );
    }

    let file = disk.host_files(1).with_file_name("small");
    let small = Election::builder(
        format!("emu:{}?nexus=a&size=64K", file.display()),
        "test",
        1,
    );
    let error = small.create_log_if_blank().open::<Count>().unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Unsupported, "{error}");

    let election = node(&disk, 2);
    std::fs::create_dir_all(disk.host_files(2)).unwrap();
    std::fs::write(disk.host_files(2).join("run"), "not a directory").unwrap();
    assert_eq!(failure(election.campaign()), ErrorKind::Host);
    let mut start = vec![1; 64 << 10];
    raw(&disk).read_at(0, &mut start).unwrap();
    assert!(start.iter().all(|byte| *byte == 0));
}
