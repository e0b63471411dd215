//! Of a log and its copy, at most one accepts an owner, wherever a move or a salvage is cut short.
#![expect(clippy::unwrap_used, reason = "helpers of tests")]

use crate::repair::Contents;
use qlog::inspect::{CopyState, inspect};
use qlog::maintenance::{Follower, MoveError, finish_move, move_log, peek_any};
use qlog::storage::MemoryStorage;
use qlog::{
    ActivateError, Claim, Cluster, Fencing, Format, Inactive, Log, OpenError, Owner, Storage,
    activate,
};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

const OLD_BYTES: usize = 512 << 10;
const NEW_BYTES: usize = 1 << 20;

type Region = Arc<MemoryStorage>;

/// A region whose writer dies after a number of writes and flushes, which other regions may share.
struct Mortal(Region, Arc<AtomicI64>);

impl Mortal {
    fn of(region: &Region, steps: &Arc<AtomicI64>) -> Arc<Self> {
        Arc::new(Self(Arc::clone(region), Arc::clone(steps)))
    }

    fn step(&self) -> io::Result<()> {
        let is_alive = self.1.fetch_sub(1, Ordering::Relaxed) > 0;
        is_alive
            .then_some(())
            .ok_or(io::ErrorKind::NotConnected.into())
    }
}

impl Storage for Mortal {
    fn region_bytes(&self) -> u64 {
        self.0.region_bytes()
    }

    fn block_bytes(&self) -> u32 {
        self.0.block_bytes()
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.0.read_at(offset, buffer)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.step().and_then(|()| self.0.write_at(offset, bytes))
    }

    fn flush(&self) -> io::Result<()> {
        self.step().and_then(|()| self.0.flush())
    }
}

fn format(bytes: usize) -> Format {
    Format::for_region(bytes as u64, 4096).unwrap()
}

fn blank(bytes: usize) -> Region {
    Arc::new(MemoryStorage::new(bytes, 4096))
}

fn unfenced() -> Claim {
    Claim::new(Owner::default(), Fencing::Unfenced)
}

fn claim(region: &Region) -> Log<Region> {
    let found = qlog::open(Arc::clone(region), &mut ()).unwrap();
    found.claim(unfenced()).unwrap()
}

/// Returns a log with the contents `abc` and an object, whose owner was killed.
fn used_log() -> Region {
    let region = blank(OLD_BYTES);
    qlog::create(&region, format(OLD_BYTES), Cluster::default(), &mut |_| {}).unwrap();
    let log = claim(&region);
    log.checkpoint(log.append_durable(b"a").unwrap(), b"a")
        .unwrap();
    log.put_object("plan", b"an object").unwrap();
    log.append_durable(b"bc").unwrap();
    region
}

/// Returns the contents of a log that accepts an owner.
fn contents(region: &Region) -> Option<Vec<u8>> {
    let mut contents = Contents::default();
    let found = qlog::open(Arc::clone(region), &mut contents).ok()?;
    assert_eq!(found.object("plan").unwrap().unwrap(), b"an object");
    Some(contents.0)
}

fn after_power_cut(region: &Region) -> Region {
    Arc::new(region.power_cut())
}

/// Does what the command does, until `steps` run out. Returns whether the move is complete.
fn run_move(old: &Region, new: &Region, steps: i64) -> bool {
    let steps = Arc::new(AtomicI64::new(steps));
    let (from, to) = (Mortal::of(old, &steps), Mortal::of(new, &steps));
    let moved = match peek_any(old).unwrap().1 {
        None => move_log(&from, &to, format(NEW_BYTES), unfenced(), &mut |_| {}),
        Some(_) => finish_move(&from, &to, unfenced()),
    };
    moved.is_ok()
}

/// Checks the logs as they are, and after a power cut of either disk.
fn assert_at_most_one_is_active(old: &Region, new: &Region) {
    let may_be_active = |region: &Region| {
        contents(region)
            .or_else(|| contents(&after_power_cut(region)))
            .is_some()
    };
    assert!(!may_be_active(old) || !may_be_active(new));
}

#[test]
fn move_that_is_cut_short_anywhere_leaves_at_most_one_log_and_can_be_repeated() {
    for steps in 0.. {
        for (cuts_old, cuts_new) in [(false, false), (true, false), (false, true), (true, true)] {
            let (old, new) = (used_log(), blank(NEW_BYTES));
            let is_complete = run_move(&old, &new, steps);
            assert_at_most_one_is_active(&old, &new);
            let cut = |region: Region, cuts| {
                if cuts {
                    after_power_cut(&region)
                } else {
                    region
                }
            };
            let (old, new) = (cut(old, cuts_old), cut(new, cuts_new));
            // An owner may use the old log before the command is repeated.
            let mut expected = b"abc".to_vec();
            if contents(&old).is_some() {
                claim(&old).append_durable(b"d").unwrap();
                expected.push(b'd');
            }
            let last_epoch = qlog::peek(&old).map_or(qlog::Epoch(1), |root| root.epoch);
            assert!(run_move(&old, &new, i64::MAX), "{steps}");
            assert_at_most_one_is_active(&old, &new);
            assert_eq!(contents(&new), Some(expected), "{steps}");
            assert!(claim(&new).epoch() > last_epoch);
            if is_complete && cuts_old && cuts_new {
                return assert!(steps > 10);
            }
        }
    }
}

#[test]
fn repeated_move_that_is_cut_short_does_not_trust_a_retirement_in_the_cache() {
    let is_only_cached = |steps: &i64| {
        let old = used_log();
        run_move(&old, &blank(NEW_BYTES), *steps);
        contents(&old).is_none()
    };
    let first = (0..).find(is_only_cached).unwrap();
    for steps in 0.. {
        let (old, new) = (used_log(), blank(NEW_BYTES));
        run_move(&old, &new, first);
        assert!(contents(&after_power_cut(&old)).is_some());
        let is_complete = run_move(&old, &new, steps);
        assert_at_most_one_is_active(&old, &new);
        if is_complete {
            return;
        }
    }
}

#[test]
fn log_that_is_written_during_its_move_is_not_retired() {
    let (old, new) = (used_log(), blank(NEW_BYTES));
    let mut owner = Some(claim(&old));
    let mut write = |_| {
        if let Some(log) = owner.take() {
            log.append_durable(b"d").unwrap();
        }
    };
    let moved = move_log(&old, &new, format(NEW_BYTES), unfenced(), &mut write);
    assert!(matches!(moved, Err(MoveError::Changed)), "{moved:?}");
    assert_eq!(
        (contents(&old), contents(&new)),
        (Some(b"abcd".to_vec()), None)
    );
}

#[test]
fn retired_log_is_refused_by_all_readers_and_activates_no_other_copy() {
    let (old, new, other) = (used_log(), blank(NEW_BYTES), blank(NEW_BYTES));
    let mut follower = Follower::default();
    follower.read(&old).unwrap();
    qlog::salvage(&old, Arc::clone(&other), format(NEW_BYTES), &mut |_| {}).unwrap();
    assert!(run_move(&old, &new, i64::MAX));
    assert!(matches!(follower.read(&old), Err(OpenError::Inactive(_))));
    assert!(matches!(qlog::peek(&old), Err(OpenError::Inactive(_))));
    assert!(matches!(activate(&old), Err(ActivateError::Open(_))));
    assert!(!run_move(&old, &other, i64::MAX));
    assert_eq!(contents(&other), None);
    assert!(inspect(&old, &mut |_, _| {}).is_good());
}

#[test]
fn salvaged_copy_opens_only_once_it_is_complete_and_activated() {
    let source = used_log();
    for steps in 0.. {
        let copy = blank(NEW_BYTES);
        let mortal = Mortal::of(&copy, &Arc::new(AtomicI64::new(steps)));
        let is_complete = qlog::salvage(&source, mortal, format(NEW_BYTES), &mut |_| {}).is_ok();
        assert_eq!(contents(&copy), None);
        if is_complete {
            assert!(matches!(
                qlog::peek(&copy),
                Err(OpenError::Inactive(Inactive::Copy))
            ));
        }
        let is_active = activate(&copy).is_ok();
        assert_eq!(contents(&copy), is_active.then(|| b"abc".to_vec()));
        if is_complete {
            assert!(is_active && !activate(&copy).unwrap());
            // Earlier versions refuse a log while any of its superblocks has a feature bit.
            let (image, copies) = (copy.image(), inspect(&copy, &mut |_, _| {}).superblocks);
            for copy in copies.iter().filter(|it| it.state != CopyState::Absent) {
                assert_eq!(
                    image[usize::try_from(copy.offset).unwrap()..][24..32],
                    [0; 8]
                );
            }
            return;
        }
    }
}
