//! Tests which data `salvage` recovers from a log that does not open.
#![expect(clippy::unwrap_used, reason = "tests")]

use qlog::inspect::inspect;
use qlog::storage::MemoryStorage;
use qlog::{
    Claim, Cluster, Entry, Fencing, Format, Log, Lsn, OpenError, Owner, Replay, SalvageError,
    Salvaged, WriteError, activate, create, open, salvage,
};
use std::ops::Range;
use std::sync::Arc;

const REGION_BYTES: usize = 1 << 20;

fn format() -> Format {
    Format::for_region(REGION_BYTES as u64, 4096).unwrap()
}

#[derive(Default, Debug, PartialEq)]
struct ReplayedData {
    checkpoint: Option<(u64, Vec<u8>)>,
    records: Vec<u64>,
}

impl Replay for ReplayedData {
    fn checkpoint(&mut self, upto: Lsn, state: &[u8]) {
        self.checkpoint = Some((upto.0, state.to_vec()));
    }

    fn record(&mut self, entry: Entry<'_>) {
        self.records.push(entry.lsn.0);
    }
}

fn new_region() -> Arc<MemoryStorage> {
    let storage = Arc::new(MemoryStorage::new(REGION_BYTES, 4096));
    create(&storage, format(), Cluster::default(), &mut |_| {}).unwrap();
    storage
}

fn claim(storage: &Arc<MemoryStorage>) -> Log<Arc<MemoryStorage>> {
    let found = open(Arc::clone(storage), &mut ()).unwrap();
    let claim = Claim::new(Owner::default(), Fencing::Unfenced);
    found.claim(claim).unwrap()
}

/// Builds a log with records 1 to 30 and checkpoints at 10 and 20, then calls `last` on it.
fn build_used_region(last: impl FnOnce(&Log<Arc<MemoryStorage>>)) -> Arc<MemoryStorage> {
    let storage = new_region();
    let log = claim(&storage);
    for upto in [10, 20, 30] {
        for number in upto - 9..=upto {
            log.append_durable(&[number; 50]).unwrap();
        }
        if upto < 30 {
            log.checkpoint(Lsn(u64::from(upto)), &[upto; 300]).unwrap();
        }
    }
    last(&log);
    storage
}

/// Returns the byte ranges of the parts whose names match `wanted`.
fn ranges_of_parts(storage: &MemoryStorage, wanted: impl Fn(&str) -> bool) -> Vec<Range<u64>> {
    let parts = inspect(storage, &mut |_, _| {}).parts();
    let found: Vec<_> = parts
        .into_iter()
        .filter(|part| wanted(&part.name))
        .map(|part| part.range)
        .collect();
    assert!(!found.is_empty());
    found
}

fn newest_catalogue(storage: &MemoryStorage) -> Range<u64> {
    let log = inspect(storage, &mut |_, _| {}).log.unwrap();
    let newest = log.catalogues.iter().find(|catalogue| catalogue.newest);
    let at = newest.unwrap().offset;
    at..at + 16
}

fn damage(storage: &MemoryStorage, ranges: &[Range<u64>]) {
    storage.alter(|bytes| {
        for range in ranges {
            let at = usize::try_from(range.start).unwrap();
            bytes[at..at + 2].iter_mut().for_each(|byte| *byte = !*byte);
        }
    });
}

fn is_corrupt(storage: &Arc<MemoryStorage>) -> bool {
    matches!(
        open(Arc::clone(storage), &mut ()),
        Err(OpenError::Corrupt(_))
    )
}

/// Salvages the log, and returns the result and the new log's contents.
fn salvage_and_replay(storage: &MemoryStorage) -> (Salvaged, ReplayedData) {
    let new = Arc::new(MemoryStorage::new(REGION_BYTES, 4096));
    let salvaged = salvage(storage, Arc::clone(&new), format(), &mut |_| {}).unwrap();
    let mut seen = ReplayedData::default();
    activate(&new).unwrap();
    open(new, &mut seen).unwrap();
    (salvaged, seen)
}

#[test]
fn salvage_uses_the_older_catalogue_despite_a_stale_object() {
    let storage = build_used_region(|log| {
        log.put_object("disk", b"older").unwrap();
        log.put_object("disk", b"newer").unwrap();
    });
    damage(&storage, &[newest_catalogue(&storage)]);
    assert!(is_corrupt(&storage));
    let (salvaged, seen) = salvage_and_replay(&storage);
    assert_eq!(salvaged.checkpoint, Some(Lsn(20)));
    assert!(salvaged.damage.is_some() && salvaged.older_objects);
    assert_eq!(salvaged.objects, ["disk"]);
    let expected = ReplayedData {
        checkpoint: Some((20, vec![20; 300])),
        records: (21..=30).collect(),
    };
    assert_eq!(seen, expected);
}

#[test]
fn salvage_falls_back_to_the_older_catalogue_and_checkpoint() {
    let storage = build_used_region(|log| log.put_object("disk", b"an object").unwrap());
    let newest = ranges_of_parts(&storage, |name| name == "checkpoint");
    damage(&storage, &[newest_catalogue(&storage)]);
    damage(&storage, &newest);
    assert!(is_corrupt(&storage));
    let (salvaged, seen) = salvage_and_replay(&storage);
    assert_eq!(salvaged.checkpoint, Some(Lsn(10)));
    assert_eq!(seen.checkpoint, Some((10, vec![10; 300])));
    assert_eq!(seen.records, (11..=30).collect::<Vec<_>>());
}

#[test]
fn salvage_fails_if_all_checkpoints_and_their_records_are_lost() {
    let storage = build_used_region(|_| {});
    damage(
        &storage,
        &ranges_of_parts(&storage, |name| name.contains("checkpoint")),
    );
    assert!(is_corrupt(&storage));
    let new = MemoryStorage::new(REGION_BYTES, 4096);
    let error = salvage(&*storage, new, format(), &mut |_| {}).unwrap_err();
    assert!(
        matches!(error, SalvageError::Source(OpenError::Corrupt(_))),
        "{error}"
    );
}

/// Damages all superblock copies of `epoch`, so that the newest intact superblock is from the
/// previous epoch.
fn lose_superblocks_of(storage: &MemoryStorage, epoch: u64) {
    let slot = format!("superblock slot {epoch}");
    let copies = ranges_of_parts(storage, |name| name.starts_with(&slot));
    let contents = copies.iter().map(|copy| copy.start + 100..copy.start + 102);
    damage(storage, &contents.collect::<Vec<_>>());
}

#[test]
fn records_are_copied_up_to_an_epoch_whose_superblocks_are_lost() {
    let storage = build_used_region(|log| log.put_object("disk", b"of epoch 1").unwrap());
    claim(&storage).put_object("disk", b"of epoch 2").unwrap();
    lose_superblocks_of(&storage, 2);
    assert!(is_corrupt(&storage));
    let (salvaged, seen) = salvage_and_replay(&storage);
    let damage = salvaged.damage.unwrap().to_string();
    assert!(damage.contains("superblocks were lost"), "{damage}");
    assert!(salvaged.older_objects, "epoch 2 may have changed them");
    let expected = ReplayedData {
        checkpoint: Some((20, vec![20; 300])),
        records: (21..=30).collect(),
    };
    assert_eq!(seen, expected);
}

#[test]
fn new_log_continues_after_the_highest_epoch_found() {
    let storage = build_used_region(|_| {});
    for _ in 2..=7 {
        claim(&storage);
    }
    let epoch_after = |storage: &MemoryStorage| {
        let new = Arc::new(MemoryStorage::new(REGION_BYTES, 4096));
        salvage(storage, Arc::clone(&new), format(), &mut |_| {}).unwrap();
        activate(&new).unwrap();
        let epoch = open(Arc::clone(&new), &mut ()).unwrap().epoch();
        (epoch.0, claim(&new).epoch().0)
    };
    assert_eq!(epoch_after(&storage), (8, 9));
    // Once its superblocks are lost, only the segment heads will show that the last epoch existed.
    claim(&storage).append_durable(b"of epoch 8").unwrap();
    lose_superblocks_of(&storage, 8 % 4);
    assert!(is_corrupt(&storage));
    // The damage may hide a whole round of slots.
    assert_eq!(epoch_after(&storage), (12, 13));
    let copies = inspect(&storage, &mut |_, _| {}).superblocks;
    for copy in copies.iter().filter(|copy| copy.slot == 0) {
        storage.alter(|image| image[usize::try_from(copy.offset).unwrap()..][..4096].fill(0));
    }
    assert_eq!(epoch_after(&storage), (9, 10));
}

/// When the next owner claimed the log, the previous owner's late record became invalid. It stays
/// invalid even though the next owner's superblocks are lost.
#[test]
fn a_late_record_of_the_epoch_before_is_not_copied() {
    let storage = new_region();
    let deposed = claim(&storage);
    for number in 1..=10 {
        deposed.append_durable(&[number; 50]).unwrap();
    }
    let before = storage.image();
    deposed.append_durable(b"late").unwrap();
    let after = storage.image();
    storage.alter(|bytes| bytes.copy_from_slice(&before));
    claim(&storage).append_durable(b"of epoch 2").unwrap();
    storage.alter(|bytes| {
        for (index, byte) in bytes.iter_mut().enumerate() {
            if before[index] != after[index] {
                *byte = after[index];
            }
        }
    });
    lose_superblocks_of(&storage, 2);
    assert!(is_corrupt(&storage));
    let (_, seen) = salvage_and_replay(&storage);
    assert_eq!(seen.checkpoint, None);
    assert_eq!(seen.records, (1..=10).collect::<Vec<_>>());
}

/// Zeroes the whole ring, while the superblock still refers to records.
fn erase_ring(storage: &MemoryStorage) {
    let layout = format().layout().unwrap();
    let ring = layout.shadow(0, 0)..layout.catalogue(0);
    let at = |offset: u64| usize::try_from(offset).unwrap();
    storage.alter(|bytes| bytes[at(ring.start)..at(ring.end)].fill(0));
}

#[test]
fn objects_are_copied_when_there_was_no_checkpoint_and_all_records_are_gone() {
    let storage = new_region();
    let log = claim(&storage);
    log.append_durable(b"a record").unwrap();
    log.put_object("disk", b"an object").unwrap();
    erase_ring(&storage);
    assert!(is_corrupt(&storage));
    let (salvaged, seen) = salvage_and_replay(&storage);
    assert_eq!(salvaged.objects, ["disk"]);
    assert_eq!((salvaged.checkpoint, salvaged.records), (None, 0));
    assert_eq!(seen, ReplayedData::default());
}

/// Fills the log, committing every `batch` records, and returns the last LSN.
fn fill(log: &Log<Arc<MemoryStorage>>, batch: u64) -> Lsn {
    let mut last = None;
    loop {
        match log.append(&[7; 1000]) {
            Ok(ticket) if ticket.lsn.0.is_multiple_of(batch) => log.commit(ticket).unwrap(),
            Ok(ticket) => last = Some(ticket),
            Err(WriteError::Full { .. }) => break,
            Err(error) => panic!("{error}"),
        }
    }
    log.commit(last.unwrap()).unwrap();
    Lsn(log.position().durable.0 - 1)
}

#[test]
fn a_full_log_fits_into_one_of_the_same_sizes() {
    // Cover segments that are both smaller and larger than the largest frame.
    for (region, segment, batch) in [(1, 64, 2), (1, 64, 7), (1, 64, 1000), (12, 2048, 50)] {
        let region = region << 20;
        let format = Format::for_region(region, 4096).unwrap();
        let format = format.with_ring(4, segment << 10).unwrap();
        let new_storage = || Arc::new(MemoryStorage::new(usize::try_from(region).unwrap(), 4096));
        let (storage, new) = (new_storage(), new_storage());
        create(&storage, format, Cluster::default(), &mut |_| {}).unwrap();
        let log = claim(&storage);
        let last = fill(&log, batch);
        log.close().unwrap();
        let salvaged = salvage(&*storage, Arc::clone(&new), format, &mut |_| {}).unwrap();
        assert_eq!((salvaged.format, salvaged.last), (format, last));
        let mut seen = ReplayedData::default();
        activate(&new).unwrap();
        open(new, &mut seen).unwrap();
        assert_eq!(seen.records, (1..=last.0).collect::<Vec<_>>());
    }
}

/// The copy needs more space than the source log. An epoch's first segment holds slightly fewer
/// records than other segments, and the source has already dropped its first segment.
#[test]
fn a_log_that_needs_a_larger_ring_gets_one() {
    // In a ring of four segments, an owner can use only two for records.
    let format = format().with_ring(4, 64 << 10).unwrap();
    let new_storage = || Arc::new(MemoryStorage::new(REGION_BYTES, 4096));
    let (storage, new) = (new_storage(), new_storage());
    create(&storage, format, Cluster::default(), &mut |_| {}).unwrap();
    let log = claim(&storage);
    let middle = Lsn(fill(&log, 1000).0 / 2);
    log.checkpoint(middle, b"the first segment and a bit")
        .unwrap();
    let last = fill(&log, 1000);
    log.close().unwrap();
    let salvaged = salvage(&*storage, Arc::clone(&new), format, &mut |_| {}).unwrap();
    let mut seen = ReplayedData::default();
    activate(&new).unwrap();
    open(new, &mut seen).unwrap();
    assert!(salvaged.format.segments > format.segments);
    assert_eq!(salvaged.checkpoint, Some(middle));
    assert_eq!(seen.records, (middle.0 + 1..=last.0).collect::<Vec<_>>());
}

#[test]
fn too_small_destination_is_reported_as_full() {
    let large = Format::for_region(4 * REGION_BYTES as u64, 4096).unwrap();
    let storage = Arc::new(MemoryStorage::new(4 * REGION_BYTES, 4096));
    create(&storage, large, Cluster::default(), &mut |_| {}).unwrap();
    fill(&claim(&storage), 50);
    let small = Format::for_region(REGION_BYTES as u64 / 2, 4096).unwrap();
    let new = MemoryStorage::new(REGION_BYTES / 2, 4096);
    let error = salvage(&*storage, new, small, &mut |_| {}).unwrap_err();
    assert!(
        matches!(error, SalvageError::Write(WriteError::Full { .. })),
        "{error}"
    );
}

/// Salvages a log whose owner calls `meanwhile` between the two passes.
fn salvage_beside_owner(
    meanwhile: impl Fn(&Log<Arc<MemoryStorage>>),
) -> (Result<Salvaged, SalvageError>, Arc<MemoryStorage>) {
    let new = Arc::new(MemoryStorage::new(REGION_BYTES, 4096));
    let old = build_used_region(|_| {});
    let mut owner = Some(claim(&old));
    let mut on_formatting = |_| owner.take().iter().for_each(&meanwhile);
    let salvaged = salvage(&old, Arc::clone(&new), format(), &mut on_formatting);
    assert!(owner.is_none());
    (salvaged, new)
}

#[test]
fn records_that_arrive_during_a_salvage_are_left_out() {
    let (salvaged, new) = salvage_beside_owner(|log| {
        log.append_durable(b"late").unwrap();
    });
    assert_eq!(salvaged.unwrap().last, Lsn(30));
    activate(&new).unwrap();
    assert_eq!(open(new, &mut ()).unwrap().next_lsn(), Lsn(31));
}

#[test]
fn a_copy_whose_source_loses_records_meanwhile_cannot_be_activated() {
    let (salvaged, new) = salvage_beside_owner(|log| {
        log.checkpoint(Lsn(25), b"newer").unwrap();
    });
    assert!(matches!(salvaged, Err(SalvageError::Reread(None))));
    assert!(matches!(
        activate(&new),
        Err(qlog::ActivateError::Incomplete)
    ));
}
