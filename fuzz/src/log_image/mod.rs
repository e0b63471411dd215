//! The harness for `qlog` images: arbitrary disk contents where a log is expected.
//!
//! ```text
//! input ─sparse_image─► image ─checksums─► image with selected checksums fixed ─► all readers
//! ```
//!
//! A log image is mostly zeros, and the first checksum would reject almost every mutation. The fuzz
//! input is therefore a compact [`sparse_image`], which also selects checksums to recompute.
//! Recomputing them lets the fuzzer reach the code that runs after each checksum is verified.

mod checksums;
mod sparse_image;
mod storage;

pub use sparse_image::{ChecksumFixes, SparseImage};

use qlog::inspect::{self, ContentSelector, Item};
use qlog::storage::MemoryStorage;
use qlog::{Claim, Entry, Fencing, Format, Lsn, Owner, Replay, SalvageError, WriteError};
use std::sync::Arc;
use storage::Image;

/// Collects the replayed data, and asserts that LSNs follow the checkpoint without gaps.
#[derive(Default, PartialEq, Eq, Debug)]
struct ReplayCollector {
    checkpoint: Option<(Lsn, Vec<u8>)>,
    records: Vec<Vec<u8>>,
    next: Option<Lsn>,
}

impl Replay for ReplayCollector {
    fn checkpoint(&mut self, upto: Lsn, state: &[u8]) {
        assert!(
            self.checkpoint.is_none() && self.next.is_none(),
            "it comes first, and once"
        );
        self.checkpoint = Some((upto, state.to_vec()));
        self.next = Some(Lsn(upto.0 + 1));
    }

    fn record(&mut self, entry: Entry<'_>) {
        let next = self.next.unwrap_or(entry.lsn);
        assert_eq!(entry.lsn, next, "a gap in what is told");
        self.next = Some(Lsn(next.0 + 1));
        self.records.push(entry.bytes.to_vec());
    }
}

/// Checks that opening, inspecting and salvaging finish in bounded time and memory for any image,
/// whether or not they succeed. If the log opens and can be claimed, the next open must find the
/// new writes.
pub fn log_image(data: &[u8]) -> bool {
    let Some(picture) = SparseImage::parse(data) else {
        return false;
    };
    let image = Arc::new(Image::of(&picture));
    let mut replayed = ReplayCollector::default();
    let opened = qlog::open(Arc::clone(&image), &mut replayed);
    image.assert_reads_bounded("an open");
    let opens = match &opened {
        Ok(found) => {
            assert!(
                found
                    .notes()
                    .iter()
                    .all(|note| !note.to_string().is_empty())
            );
            for name in found.object_names() {
                let _damaged_or_not = found.object(name);
            }
            if let Some(next) = replayed.next {
                assert_eq!(
                    found.next_lsn(),
                    next,
                    "the next record is the one behind the last"
                );
            }
            true
        }
        Err(error) => {
            assert!(!error.to_string().is_empty());
            false
        }
    };
    drop(opened);
    check_inspection(&image, opens);
    check_salvage(&image, &replayed, opens);
    if opens && !image.has_unreadable() {
        check_next_epoch(&image, &replayed, picture.rights != ChecksumFixes(0));
    }
    opens
}

/// Exercises the code behind `show`, `verify` and `dump`.
fn check_inspection(image: &Image, opens: bool) {
    let inspection = inspect::inspect(image, &mut |done, all| assert!(done <= all));
    let is_inactive = |note: &qlog::Note| matches!(note, qlog::Note::Inactive(_));
    let opens = opens || inspection.notes.iter().any(is_inactive);
    assert_eq!(
        inspection.refused.is_none(),
        opens,
        "the judge is asked as it stands"
    );
    assert!(
        !inspection.is_good() || opens,
        "what does not open is not good"
    );
    assert!(inspection.parts().iter().all(|part| !part.name.is_empty()));
    image.assert_reads_bounded("an inspection");
    for which in [
        ContentSelector::Checkpoint,
        ContentSelector::Previous,
        ContentSelector::Object("object"),
    ] {
        let _damaged_or_not = inspect::extract(image, which);
        image.assert_reads_bounded("taking an object out");
    }
    if let Ok(items) = inspect::dump(image, Lsn(0)..Lsn(u64::MAX)) {
        let mut left = image.len();
        for item in items {
            // Every item occupies at least one byte of the image.
            let takes = match item {
                Item::Record { bytes, .. } => 1 + bytes.len(),
                Item::EpochStart { .. } | Item::Seal { .. } | Item::Damage { .. } => 1,
            };
            left = left
                .checked_sub(takes)
                .expect("no more than the image holds");
        }
    }
    image.assert_reads_bounded("a dump");
}

/// Salvages the image into memory. A log that opens must be salvaged completely.
fn check_salvage(image: &Image, replayed: &ReplayCollector, opens: bool) {
    let new = Arc::new(MemoryStorage::new(SALVAGE_BYTES, 256));
    let salvaged = qlog::salvage(image, Arc::clone(&new), SALVAGE_FORMAT, &mut |_| {});
    image.assert_reads_bounded("a rescue");
    match salvaged {
        Ok(salvaged) => {
            let mut again = ReplayCollector::default();
            qlog::activate(&new).expect("the copy is complete");
            let found = qlog::open(new, &mut again).expect("what was rescued is good");
            assert_eq!(again.records.len() as u64, salvaged.records);
            assert_eq!(found.next_lsn(), Lsn(salvaged.last.0 + 1));
            let is_inactive = matches!(qlog::peek(image), Err(qlog::OpenError::Inactive(_)));
            assert!(is_inactive || salvaged.damage.is_none() == opens);
            if opens {
                assert_eq!(again.records, replayed.records);
                let state = |replayed: &ReplayCollector| {
                    replayed.checkpoint.clone().map(|(_, state)| state)
                };
                assert_eq!(state(&again), state(replayed));
            }
        }
        Err(SalvageError::Source(error)) => {
            assert!(!opens, "it opens, and not for a rescue: {error}");
        }
        // The new log may be too small for the image's contents.
        Err(SalvageError::Write(
            WriteError::Full { .. } | WriteError::NoChunks { .. } | WriteError::TooLarge { .. },
        )) => {}
        Err(SalvageError::Write(WriteError::Object(why))) => {
            panic!("what a catalogue names cannot be named again: {why}")
        }
        Err(error) => panic!("a rescue into memory fails: {error}"),
    }
}

/// The format of the salvage destination.
const SALVAGE_FORMAT: Format = Format {
    block_bytes: 256,
    segments: 4,
    segment_bytes: 16 << 10,
    catalogue_bytes: 4 << 10,
    chunk_bytes: 1 << 10,
    chunks: 96,
    region_bytes: SALVAGE_BYTES as u64,
};
const SALVAGE_BYTES: usize = 264 << 10;

/// Claims a new epoch, appends a record, and checks that reopening the log finds both old and new
/// data. The claim or the reopen may fail, because forged checksums let superblocks hold values
/// that no real owner writes.
fn check_next_epoch(image: &Image, replayed: &ReplayCollector, is_forged: bool) {
    let storage = Arc::new(MemoryStorage::from_image(image.bytes().to_vec(), 256));
    let found = qlog::open(Arc::clone(&storage), &mut ()).expect("it has just opened");
    let first = found.next_lsn();
    let claim = Claim {
        owner: Owner::default(),
        fencing: Fencing::Unfenced,
        incarnation: 7,
    };
    let log = match found.claim(claim) {
        Ok(log) => log,
        Err(error) => {
            assert!(is_forged, "no claim of what opens: {error}");
            return;
        }
    };
    let appended = match log.append_durable(b"appended") {
        Ok(lsn) => {
            assert_eq!(lsn, first);
            true
        }
        Err(error) => {
            let no_room = matches!(error, WriteError::Full { .. } | WriteError::TooLarge { .. });
            assert!(no_room || is_forged, "no append to what opens: {error}");
            false
        }
    };
    let closed = log.close();
    assert!(closed.is_ok() || is_forged, "it does not close: {closed:?}");
    let mut again = ReplayCollector::default();
    match qlog::open(storage, &mut again) {
        Ok(_) => {
            if appended {
                assert_eq!(again.records.pop().as_deref(), Some(&b"appended"[..]));
            }
            assert_eq!(again.records, replayed.records);
            assert_eq!(again.checkpoint, replayed.checkpoint);
        }
        Err(error) => assert!(is_forged, "it does not open again: {error}"),
    }
}
