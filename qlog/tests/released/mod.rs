//! Logs written by the first release (four-segment rings, epoch start frames) must still open,
//! replay and accept writes.
//!
//! Each `.hex` file is a 512 KiB region. Each line has an offset and the bytes at that offset. All
//! other bytes are zero. Released versions wrote these files, so they must never be regenerated.
#![expect(clippy::unwrap_used, reason = "tests")]

use qlog::inspect::inspect;
use qlog::storage::MemoryStorage;
use qlog::{Claim, Entry, Epoch, Fencing, Log, Lsn, Owner, Recovered, Replay, WriteError, open};
use std::sync::Arc;

const REGION_BYTES: usize = 512 << 10;

/// A log whose owner was killed. It has a checkpoint at LSN 5, an object, and records up to 25.
const KILLED_OWNER_LOG_HEX: &str = include_str!("killed.hex");
/// A log whose first owner was killed after 4 records. The second owner wrote 3 more records and
/// handed the log over.
const PARKED_LOG_HEX: &str = include_str!("parked.hex");
/// A log that was filled without a checkpoint.
const FULL_LOG_HEX: &str = include_str!("full.hex");

/// A log without records that `qctl log move` of version 0.2.0 has retired.
const RETIRED_LOG_HEX: &str = include_str!("retired.hex");

/// Returns the expected contents of record `lsn`.
fn record(lsn: u64) -> Vec<u8> {
    let times = 1 + usize::try_from(lsn % 40).unwrap();
    format!("record {lsn} ").repeat(times).into_bytes()
}

fn region_from_hex(text: &str) -> Arc<MemoryStorage> {
    let mut image = vec![0; REGION_BYTES];
    for line in text.lines() {
        let (at, bytes) = line.split_once(' ').unwrap();
        let at = usize::from_str_radix(at, 16).unwrap();
        for (index, digits) in bytes.as_bytes().chunks(2).enumerate() {
            let digits = std::str::from_utf8(digits).unwrap();
            image[at + index] = u8::from_str_radix(digits, 16).unwrap();
        }
    }
    Arc::new(MemoryStorage::from_image(image, 4096))
}

#[derive(Default)]
struct ReplayedData {
    checkpoint: Option<(u64, Vec<u8>)>,
    next: u64,
}

impl Replay for ReplayedData {
    fn checkpoint(&mut self, upto: Lsn, state: &[u8]) {
        self.checkpoint = Some((upto.0, state.to_vec()));
        self.next = upto.0 + 1;
    }

    fn record(&mut self, entry: Entry<'_>) {
        // The records of the full log are padded with zeros.
        let text = entry.bytes.split(|byte| *byte == 0).next().unwrap();
        assert_eq!((entry.lsn.0, text), (self.next, &*record(self.next)));
        self.next += 1;
    }
}

type Region = Arc<MemoryStorage>;

fn open_and_verify(region: &Region) -> (ReplayedData, Recovered<Region>) {
    let mut seen = ReplayedData {
        checkpoint: None,
        next: 1,
    };
    let found = open(Arc::clone(region), &mut seen).unwrap();
    assert_eq!(found.next_lsn(), Lsn(seen.next));
    assert_eq!(found.notes(), []);
    assert!(inspect(region, &mut |_, _| {}).is_good());
    (seen, found)
}

fn claim(found: Recovered<Region>) -> Log<Region> {
    let claim = Claim::new(Owner { node: 3, key: 7 }, Fencing::Unfenced);
    found.claim(claim).unwrap()
}

fn append(log: &Log<Region>) -> Result<Lsn, WriteError> {
    log.append_durable(&record(log.position().next.0))
}

#[test]
fn log_of_a_killed_owner_can_be_continued() {
    let region = region_from_hex(KILLED_OWNER_LOG_HEX);
    let (seen, found) = open_and_verify(&region);
    assert_eq!(
        seen.checkpoint,
        Some((5, b"the state after record 5".to_vec()))
    );
    assert_eq!((seen.next, found.epoch()), (26, Epoch(1)));
    assert_eq!(found.object("plan").unwrap().unwrap(), b"an object");
    let log = claim(found);
    // This log's ring is so small that the next owner needs a checkpoint before it can append.
    log.checkpoint(Lsn(25), b"another state").unwrap();
    for _ in 0..3 {
        append(&log).unwrap();
    }
    drop(log);
    let (seen, found) = open_and_verify(&region);
    assert_eq!(seen.checkpoint, Some((25, b"another state".to_vec())));
    assert_eq!((seen.next, found.epoch()), (29, Epoch(2)));
    assert_eq!(found.object("plan").unwrap().unwrap(), b"an object");
}

#[test]
fn parked_log_is_recognized() {
    let (seen, found) = open_and_verify(&region_from_hex(PARKED_LOG_HEX));
    assert_eq!((seen.next, found.epoch()), (8, Epoch(2)));
    assert_eq!(found.owner(), Owner { node: 2, key: 7 });
    assert!(found.is_clean() && found.parked().is_some());
    assert_eq!(found.cluster().name, "alpha");
}

#[test]
fn retired_log_stays_retired() {
    let region = region_from_hex(RETIRED_LOG_HEX);
    let refusal = open(Arc::clone(&region), &mut ()).unwrap_err().to_string();
    assert_eq!(
        refusal,
        "this log is retired: it was moved to the log 2adf89f46b20a9851e9a4afb0a0c9adb"
    );
    let inspection = inspect(&region, &mut |_, _| {});
    assert!(inspection.is_good());
    assert_eq!(inspection.log.unwrap().next, Some(Lsn(1)));
}

#[test]
fn a_checkpoint_makes_room_in_a_full_log() {
    let region = region_from_hex(FULL_LOG_HEX);
    let (seen, found) = open_and_verify(&region);
    let log = claim(found);
    assert!(matches!(append(&log), Err(WriteError::Full { .. })));
    log.checkpoint(Lsn(seen.next - 1), b"everything").unwrap();
    append(&log).unwrap();
    drop(log);
    assert_eq!(open_and_verify(&region).0.next, seen.next + 1);
}
