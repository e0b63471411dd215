//! Runs each kind of pass over an intact log and makes its reads fail in turn. The injected errors
//! do not indicate damage.

use crate::inspect::inspect;
use crate::storage::MemoryStorage;
use crate::{
    ActivateError, Claim, Cluster, Entry, Fencing, Format, Lsn, OpenError, Owner, Recovered,
    Replay, SalvageError, Storage, activate, create, open, peek, salvage,
};
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

const REGION_BYTES: usize = 1 << 20;

/// Receives the index and length of a read, and may return an error for it.
type Fault = Box<dyn Fn(usize, usize) -> Option<io::Error> + Send + Sync>;

struct FaultyStorage(Arc<MemoryStorage>, AtomicUsize, Fault);

impl Storage for FaultyStorage {
    fn region_bytes(&self) -> u64 {
        self.0.region_bytes()
    }

    fn block_bytes(&self) -> u32 {
        self.0.block_bytes()
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        let fault = self.2(self.1.fetch_add(1, Ordering::Relaxed), buffer.len());
        fault.map_or_else(|| self.0.read_at(offset, buffer), Err)
    }

    fn write_at(&self, _: u64, _: &[u8]) -> io::Result<()> {
        unreachable!("a pass writes nothing")
    }

    fn flush(&self) -> io::Result<()> {
        unreachable!("a pass writes nothing")
    }
}

#[derive(Default, PartialEq, Debug)]
struct Lsns(Vec<u64>);

impl Replay for Lsns {
    fn checkpoint(&mut self, upto: Lsn, _: &[u8]) {
        self.0.push(upto.0);
    }

    fn record(&mut self, entry: Entry<'_>) {
        self.0.push(entry.lsn.0);
    }
}

fn format() -> Format {
    Format::for_region(REGION_BYTES as u64, 4096).unwrap()
}

fn unfenced_claim() -> Claim {
    Claim::new(Owner::default(), Fencing::Unfenced)
}

/// Builds a log with two epochs, a checkpoint at record 1, an object, and records 2 to 6 without a
/// seal.
fn intact_log() -> Arc<MemoryStorage> {
    let storage = Arc::new(MemoryStorage::new(REGION_BYTES, 4096));
    create(&storage, format(), Cluster::default(), &mut |_| {}).unwrap();
    for epoch in 1..=2 {
        let found = open(Arc::clone(&storage), &mut ()).unwrap();
        let log = found.claim(unfenced_claim()).unwrap();
        let first = log.append_durable(&[1; 3000]).unwrap();
        if epoch == 1 {
            log.checkpoint(first, b"state").unwrap();
            log.put_object("name", b"object").unwrap();
        }
        log.append_durable(&[2; 3000]).unwrap();
        log.append_durable(&[3; 100]).unwrap();
    }
    storage
}

/// Runs `pass` repeatedly until it completes. In attempt N, the Nth read and all later reads fail.
/// Every attempt before the last must be inconclusive.
fn fail_each_read(pass: impl Fn(Arc<FaultyStorage>) -> Result<(), OpenError>) {
    let log = intact_log();
    let errors: [fn() -> io::Error; 3] = [
        || ErrorKind::PermissionDenied.into(),
        // Simulate a failed transport with ENOLINK, and an offline device with EIO for every block.
        || io::Error::from_raw_os_error(67),
        || io::Error::from_raw_os_error(5),
    ];
    for error in errors {
        for first in 0.. {
            let fault = Box::new(move |number, _| (number >= first).then(error));
            let faulty = Arc::new(FaultyStorage(Arc::clone(&log), AtomicUsize::new(0), fault));
            let result = pass(Arc::clone(&faulty));
            if faulty.1.load(Ordering::Relaxed) <= first {
                result.unwrap();
                break;
            }
            let is_inconclusive = result.as_ref().is_err_and(OpenError::is_inconclusive);
            assert!(is_inconclusive, "from read {first} on: {result:?}");
        }
    }
}

#[test]
fn a_failed_read_is_neither_corruption_nor_a_shorter_log() {
    fail_each_read(|storage| open(storage, &mut ()).map(drop));
    fail_each_read(|storage| peek(&storage).map(drop));
}

#[test]
fn an_inspection_with_a_failed_read_has_no_verdict() {
    fail_each_read(|storage| {
        let inspection = inspect(&storage, &mut |_, _| {});
        assert!(inspection.parts().iter().all(|part| part.health.is_good()));
        inspection.refused.map_or(Ok(()), Err)
    });
}

#[test]
fn a_salvage_with_a_failed_read_leaves_no_usable_copy() {
    fail_each_read(|storage| {
        let new = Arc::new(MemoryStorage::new(REGION_BYTES, 4096));
        let salvaged = salvage(&storage, Arc::clone(&new), format(), &mut |_| {});
        if let Err(SalvageError::Source(error)) = salvaged {
            assert!(new.image() == vec![0; REGION_BYTES]);
            return Err(error);
        }
        // The second pass writes while it reads.
        if let Err(SalvageError::Reread(Some(error))) = salvaged {
            assert!(matches!(activate(&new), Err(ActivateError::Incomplete)));
            return Err(error);
        }
        let salvaged = salvaged.unwrap();
        assert_eq!((salvaged.last, salvaged.objects.len()), (Lsn(6), 1));
        Ok(())
    });
}

#[test]
fn timed_out_read_is_retried_in_smaller_pieces_up_to_a_limit() {
    let timing_out = |fault: fn(usize, usize) -> bool| {
        let fault = move |number, bytes| fault(number, bytes).then(|| ErrorKind::TimedOut.into());
        FaultyStorage(intact_log(), AtomicUsize::new(0), Box::new(fault))
    };
    let mut lsns = Lsns::default();
    let busy = timing_out(|number, bytes| bytes > 16 << 10 || number % 20 == 0);
    assert_eq!(open(busy, &mut lsns).unwrap().notes(), []);
    assert_eq!(lsns.0, [1, 2, 3, 4, 5, 6]);
    let silent = open(timing_out(|_, _| true), &mut ())
        .map(drop)
        .unwrap_err();
    assert!(silent.is_inconclusive(), "{silent}");
}

#[test]
fn a_log_is_claimed_from_its_outline_as_from_its_blocks() {
    let storage = intact_log();
    let outline = open(Arc::clone(&storage), &mut ()).unwrap().outline();
    for length in 0..outline.len() {
        assert!(Recovered::from_outline(Arc::clone(&storage), &outline[..length]).is_none());
    }
    assert!(
        Recovered::from_outline(MemoryStorage::new(REGION_BYTES / 2, 4096), &outline).is_none()
    );
    let twin = Arc::new(MemoryStorage::from_image(storage.image(), 4096));
    let outlined = Recovered::from_outline(Arc::clone(&storage), &outline).unwrap();
    let claim = unfenced_claim();
    for found in [outlined, open(Arc::clone(&twin), &mut ()).unwrap()] {
        let log = found.claim(claim.clone()).unwrap();
        log.checkpoint(log.append_durable(b"7").unwrap(), b"state")
            .unwrap();
    }
    assert!(storage.image() == twin.image());
}
