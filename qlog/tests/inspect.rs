//! `inspect` reports on each part of a region separately, and never panics.
#![expect(clippy::unwrap_used, reason = "tests")]

use proptest::prelude::*;
use qlog::inspect::{
    ContentSelector, CopyState, Health, Inspection, Item, Role, Shadow, dump, extract, inspect,
};
use qlog::storage::MemoryStorage;
use qlog::{
    Claim, Cluster, Entry, Fencing, Format, Log, Lsn, OpenError, Owner, Replay, Storage, create,
    open,
};
use std::sync::Arc;

const REGION_BYTES: usize = 1 << 20;

fn new_region() -> Arc<MemoryStorage> {
    let storage = Arc::new(MemoryStorage::new(REGION_BYTES, 4096));
    let format = Format::for_region(REGION_BYTES as u64, 4096).unwrap();
    let cluster = Cluster {
        name: "alpha".into(),
        times: vec![],
    };
    create(&storage, format, cluster, &mut |_| {}).unwrap();
    storage
}

fn claim(storage: &Arc<MemoryStorage>, node: u32) -> Log<Arc<MemoryStorage>> {
    let found = open(Arc::clone(storage), &mut ()).unwrap();
    let owner = Owner { node, key: 7 };
    found.claim(Claim::new(owner, Fencing::Unfenced)).unwrap()
}

/// Builds a log with two epochs: records 1 to 20, a checkpoint at 15, records 21 to 30, and an
/// object.
fn used_region() -> Arc<MemoryStorage> {
    let storage = new_region();
    let log = claim(&storage, 1);
    for number in 1..=20_u8 {
        log.append_durable(&[number; 200]).unwrap();
    }
    log.checkpoint(Lsn(15), &[9; 20_000]).unwrap();
    drop(log);
    let log = claim(&storage, 2);
    for number in 21..=30_u8 {
        log.append_durable(&[number; 200]).unwrap();
    }
    log.put_object("disk", b"an object").unwrap();
    storage
}

fn inspect_quietly(storage: &impl Storage) -> Inspection {
    inspect(storage, &mut |_, _| {})
}

fn unhealthy_parts(inspection: &Inspection) -> Vec<(String, Health)> {
    let parts = inspection.parts().into_iter();
    parts
        .filter(|part| !part.health.is_good())
        .map(|part| (part.name, part.health))
        .collect()
}

/// Returns a copy of the region with the given byte ranges inverted.
fn damaged_copy(storage: &MemoryStorage, ranges: &[(u64, u64)]) -> MemoryStorage {
    let mut image = storage.image();
    let index = |offset: u64| usize::try_from(offset).unwrap();
    for &(start, end) in ranges {
        for byte in &mut image[index(start)..index(end)] {
            *byte = !*byte;
        }
    }
    MemoryStorage::from_image(image, 4096)
}

#[test]
fn an_empty_region_is_no_log() {
    let inspection = inspect_quietly(&MemoryStorage::new(REGION_BYTES, 4096));
    assert!(inspection.log.is_none());
    assert!(matches!(inspection.refused, Some(OpenError::NotALog)));
    assert!(
        inspection
            .superblocks
            .iter()
            .all(|copy| copy.state == CopyState::Absent)
    );
    assert_eq!(inspection.superblocks.len(), 16);
}

#[test]
fn a_new_log_is_good_and_fresh() {
    let inspection = inspect_quietly(&new_region());
    assert!(inspection.is_good(), "{:?}", unhealthy_parts(&inspection));
    let log = inspection.log.unwrap();
    assert_eq!((log.epoch.0, log.next), (0, Some(Lsn(1))));
    assert!(
        log.segments
            .iter()
            .all(|segment| segment.role == Role::Fresh)
    );
    assert_eq!(log.chunks.free(), log.chunks.all);
}

#[test]
fn every_part_of_a_used_log_is_described() {
    let inspection = inspect_quietly(&used_region());
    assert!(inspection.is_good(), "{:?}", unhealthy_parts(&inspection));
    let log = inspection.log.as_ref().unwrap();
    assert_eq!(log.cluster.name, "alpha");
    assert_eq!((log.epoch.0, log.owner.node, log.cut), (2, 2, Lsn(21)));
    assert_eq!((log.next, log.checkpoint), (Some(Lsn(31)), Some(Lsn(15))));
    let with = |role| {
        log.segments
            .iter()
            .filter(move |segment| segment.role == role)
    };
    let sealed = with(Role::Sealed).next().unwrap();
    assert_eq!((sealed.records, sealed.end_lsn), (20, Some(Lsn(21))));
    let last = with(Role::Last).next().unwrap();
    assert_eq!(
        (last.records, last.first_lsn, last.end_lsn),
        (10, Some(Lsn(21)), Some(Lsn(31)))
    );
    let started = last.epoch_start.unwrap();
    assert_eq!(
        (started.epoch.0, started.owner.node, started.cut),
        (2, 2, Lsn(21))
    );
    assert!(
        last.shadows
            .iter()
            .any(|shadow| matches!(shadow, Shadow::Image { .. }))
    );
    let names: Vec<_> = log
        .contents
        .iter()
        .map(|content| content.name.as_str())
        .collect();
    assert_eq!(names, ["checkpoint", "disk"]);
    assert!(log.chunks.used >= 3);
}

/// In an epoch without records, the epoch's segment is still unwritten or holds data from a much
/// older epoch.
#[test]
fn a_term_without_records_is_good_and_names_its_owner() {
    let storage = used_region();
    let mut next = 31;
    for node in 3..=20 {
        let log = claim(&storage, node);
        match node % 3 {
            0 => drop(log),
            1 => log.close().unwrap(),
            _ => drop(log.park().unwrap()),
        }
        let inspection = inspect_quietly(&storage);
        assert!(
            inspection.is_good(),
            "{node}: {:?}",
            unhealthy_parts(&inspection)
        );
        let log = inspection.log.unwrap();
        let last = log.segments.iter().find(|it| it.role == Role::Last);
        let started = last.unwrap().epoch_start.unwrap();
        assert_eq!(started.owner.node, node);
        assert_eq!((started.epoch, started.cut), (log.epoch, Lsn(next)));
        let items: Vec<_> = dump(&storage, Lsn(next)..Lsn(u64::MAX)).unwrap().collect();
        let [
            Item::EpochStart {
                started: reported, ..
            },
        ] = items[..]
        else {
            panic!("{node}: {items:?}")
        };
        assert_eq!(reported, started);
        if node % 4 == 0 {
            // Advance the ring.
            let log = claim(&storage, node);
            log.append_durable(b"one more").unwrap();
            log.checkpoint(Lsn(next), b"all of it").unwrap();
            next += 1;
        }
    }
}

#[test]
fn a_damaged_superblock_copy_degrades_and_all_of_them_are_fatal() {
    let storage = used_region();
    let places: Vec<_> = inspect_quietly(&storage).superblocks;
    let newest = places
        .iter()
        .find(|copy| matches!(copy.state, CopyState::Whole { counts: true, .. }))
        .unwrap();
    let one = damaged_copy(&storage, &[(newest.offset + 100, newest.offset + 101)]);
    let inspection = inspect_quietly(&one);
    assert!(inspection.refused.is_none() && !inspection.is_good());
    let bad = unhealthy_parts(&inspection);
    assert_eq!(bad.len(), 2, "the damaged one and the lonely one: {bad:?}");
    assert!(
        bad.iter()
            .all(|(_, health)| matches!(health, Health::Degraded { .. }))
    );
    let all: Vec<_> = places
        .iter()
        .map(|copy| (copy.offset + 100, copy.offset + 101))
        .collect();
    let inspection = inspect_quietly(&damaged_copy(&storage, &all));
    assert!(inspection.log.is_none());
    assert!(
        unhealthy_parts(&inspection)
            .iter()
            .all(|(_, health)| health.is_corrupt())
    );
}

#[test]
fn damage_in_acknowledged_records_is_corrupt_with_its_range() {
    let storage = used_region();
    let log = inspect_quietly(&storage).log.unwrap();
    let sealed = log
        .segments
        .iter()
        .find(|segment| segment.role == Role::Sealed)
        .unwrap();
    let place = sealed.offset + sealed.used_bytes - 100;
    // The last block may also be in a shadow slot.
    let shadows = (sealed.offset - 8192, sealed.offset);
    let inspection = inspect_quietly(&damaged_copy(&storage, &[(place, place + 8), shadows]));
    let bad = unhealthy_parts(&inspection);
    let [(name, Health::Corrupt { range, .. })] = &bad[..] else {
        panic!("{bad:?}")
    };
    assert_eq!(*name, format!("segment {}", sealed.index));
    assert!(range.contains(&place), "{range:?}");
    assert!(inspection.refused.is_some());
}

/// A log is damaged if it ends before the LSN that the superblock records as durable (the
/// watermark). No other evidence is needed.
#[test]
fn log_ending_before_the_watermark_is_corrupt_to_the_segment_end() {
    let storage = new_region();
    let log = claim(&storage, 1);
    for number in 1..=3_u8 {
        log.append_durable(&[number; 5000]).unwrap();
    }
    log.put_object("disk", b"a value").unwrap();
    let records = |storage: &MemoryStorage| {
        let items = dump(storage, Lsn(1)..Lsn(9)).unwrap();
        items.collect::<Vec<_>>()
    };
    let frame = records(&storage).into_iter().find_map(|item| {
        if let Item::Record {
            lsn: Lsn(3),
            offset,
            ..
        } = item
        {
            return Some(offset);
        }
        None
    });
    let frame = frame.unwrap();
    let cut = damaged_copy(&storage, &[(frame, frame + 5000)]);
    let inspection = inspect_quietly(&cut);
    assert!(matches!(inspection.refused, Some(OpenError::Corrupt(_))));
    let worst = unhealthy_parts(&inspection);
    let [(_, Health::Corrupt { range, .. })] = &worst[..] else {
        panic!("{worst:?}");
    };
    assert!(
        range.start <= frame && range.end > frame + 5000,
        "{range:?}"
    );
    assert!(matches!(
        records(&cut).last(),
        Some(Item::Damage { lsn: Lsn(3), resumed_at: None, range: gap, .. }) if gap == range
    ));
}

#[test]
fn damage_that_the_checkpoint_covers_degrades() {
    let storage = used_region();
    let log = inspect_quietly(&storage).log.unwrap();
    let sealed = log
        .segments
        .iter()
        .find(|segment| segment.role == Role::Sealed)
        .unwrap();
    let place = sealed.offset + 1000;
    let inspection = inspect_quietly(&damaged_copy(&storage, &[(place, place + 8)]));
    assert!(inspection.refused.is_none());
    let bad = unhealthy_parts(&inspection);
    assert!(
        matches!(&bad[..], [(_, Health::Degraded { .. })]),
        "{bad:?}"
    );
}

#[test]
fn a_damaged_object_is_named() {
    let storage = used_region();
    let log = inspect_quietly(&storage).log.unwrap();
    let object = log
        .contents
        .iter()
        .find(|content| content.is_object)
        .unwrap();
    let inspection = inspect_quietly(&damaged_copy(
        &storage,
        &[(object.offset, object.offset + 1)],
    ));
    let bad = unhealthy_parts(&inspection);
    assert!(
        matches!(&bad[..], [(name, Health::Corrupt { .. })] if name == "object disk"),
        "{bad:?}"
    );
}

/// Returns a copy of the region with its newest catalogue damaged.
fn without_the_newest_catalogue(storage: &MemoryStorage) -> MemoryStorage {
    let log = inspect_quietly(storage).log.unwrap();
    let newest = log.catalogues.iter().find(|it| it.newest).unwrap();
    damaged_copy(storage, &[(newest.offset, newest.offset + 16)])
}

fn contents_that_are_good(inspection: &Inspection) -> Vec<String> {
    let contents = inspection.log.iter().flat_map(|log| &log.contents);
    let good = contents.filter(|content| content.health.is_good());
    good.map(|content| content.name.clone()).collect()
}

#[test]
fn possibly_stale_object_is_degraded_and_not_extracted() {
    let storage = used_region();
    claim(&storage, 3).put_object("disk", b"another").unwrap();
    let taken = extract(&*storage, ContentSelector::Object("disk"))
        .unwrap()
        .unwrap();
    assert_eq!(taken.1, b"another");
    let lost = without_the_newest_catalogue(&storage);
    let inspection = inspect_quietly(&lost);
    assert!(matches!(inspection.refused, Some(OpenError::Corrupt(_))));
    assert_eq!(contents_that_are_good(&inspection), ["checkpoint"]);
    let bad = unhealthy_parts(&inspection);
    let has_part = |part: &str, corrupt| {
        let mut parts = bad.iter();
        parts.any(|(name, health)| name.starts_with(part) && health.is_corrupt() == corrupt)
    };
    assert!(
        has_part("object disk", false) && has_part("catalogue", true),
        "{bad:?}"
    );
    let error = extract(&lost, ContentSelector::Object("disk"))
        .unwrap_err()
        .to_string();
    assert!(error.contains("may be older"), "{error}");
    // The lost catalogue did not change the checkpoint.
    let (upto, _) = extract(&lost, ContentSelector::Checkpoint)
        .unwrap()
        .unwrap();
    assert_eq!(upto, Lsn(15));
}

#[test]
fn possibly_stale_checkpoint_is_not_extracted() {
    let storage = new_region();
    let log = claim(&storage, 1);
    log.put_object("disk", b"an object").unwrap();
    log.append_durable(b"a record").unwrap();
    log.checkpoint(Lsn(1), b"a state").unwrap();
    let lost = without_the_newest_catalogue(&storage);
    let inspection = inspect_quietly(&lost);
    assert!(inspection.refused.is_none(), "the log makes good for it");
    let error = extract(&lost, ContentSelector::Checkpoint)
        .unwrap_err()
        .to_string();
    assert!(error.contains("may be older"), "{error}");
    let taken = extract(&lost, ContentSelector::Object("disk"))
        .unwrap()
        .unwrap();
    assert_eq!(taken.1, b"an object");
}

/// A later epoch may have changed everything.
#[test]
fn extract_fails_when_superblocks_were_lost() {
    let storage = used_region();
    claim(&storage, 3).put_object("disk", b"another").unwrap();
    let superblocks = inspect_quietly(&storage).superblocks;
    let of_epoch_3 = superblocks.iter().filter(|copy| copy.slot == 3);
    let places: Vec<_> = of_epoch_3
        .map(|copy| (copy.offset + 100, copy.offset + 101))
        .collect();
    let lost = damaged_copy(&storage, &places);
    assert_eq!(
        contents_that_are_good(&inspect_quietly(&lost)),
        ["checkpoint"]
    );
    for which in [ContentSelector::Checkpoint, ContentSelector::Object("disk")] {
        let error = extract(&lost, which).unwrap_err().to_string();
        assert!(error.contains("superblocks were lost"), "{error}");
    }
}

#[test]
fn any_segment_of_a_lost_epoch_refuses_the_log() {
    let storage = new_region();
    claim(&storage, 1).append_durable(b"a record").unwrap();
    let mut image = storage.image();
    let log = claim(&storage, 2);
    for number in 1..=10_u8 {
        log.append_durable(&[number; 20_000]).unwrap();
    }
    // Of the second epoch, only the last segment remains.
    let segments = inspect_quietly(&storage).log.unwrap().segments;
    let last = segments.iter().max_by_key(|one| one.generation).unwrap();
    let [start, end] = [last.offset, last.offset + last.bytes].map(|at| at.try_into().unwrap());
    image[start..end].copy_from_slice(&storage.image()[start..end]);

    let inspection = inspect_quietly(&MemoryStorage::from_image(image, 4096));
    assert!(matches!(inspection.refused, Some(OpenError::Corrupt(_))));
    let parts = unhealthy_parts(&inspection);
    let [(name, Health::Corrupt { why, .. })] = &parts[..] else {
        panic!("{parts:?}");
    };
    assert_eq!(*name, format!("segment {}", last.index));
    assert!(why.contains("superblocks were lost"), "{why}");
}

#[derive(Default)]
struct Records(Vec<(Lsn, Vec<u8>)>);

impl Replay for Records {
    fn checkpoint(&mut self, _upto: Lsn, _state: &[u8]) {}
    fn record(&mut self, entry: Entry<'_>) {
        self.0.push((entry.lsn, entry.bytes.to_vec()));
    }
}

#[test]
fn dump_includes_replayed_and_checkpointed_records() {
    let storage = used_region();
    let mut replayed = Records::default();
    let _log = open(Arc::clone(&storage), &mut replayed).unwrap();
    let items: Vec<Item> = dump(&storage, Lsn(0)..Lsn(u64::MAX)).unwrap().collect();
    let dumped: Vec<_> = items
        .iter()
        .filter_map(|item| match item {
            Item::Record { lsn, bytes, .. } => Some((*lsn, bytes.clone())),
            Item::EpochStart { .. } | Item::Seal { .. } | Item::Damage { .. } => None,
        })
        .collect();
    assert_eq!(dumped.len(), 30);
    assert_eq!(dumped[15..], replayed.0);
    let epochs: Vec<_> = items
        .iter()
        .filter_map(|item| match item {
            Item::EpochStart { started, .. } => Some((started.epoch.0, started.cut.0)),
            Item::Record { .. } | Item::Seal { .. } | Item::Damage { .. } => None,
        })
        .collect();
    assert_eq!(epochs, [(1, 1), (2, 21)]);
    let some: Vec<Item> = dump(&storage, Lsn(19)..Lsn(23)).unwrap().collect();
    assert_eq!(some.len(), 5, "four records and an epoch: {some:?}");
}

#[test]
fn dump_continues_past_damage() {
    let storage = used_region();
    let log = inspect_quietly(&storage).log.unwrap();
    let sealed = log
        .segments
        .iter()
        .find(|segment| segment.role == Role::Sealed)
        .unwrap();
    let place = sealed.offset + 1000;
    let bad = damaged_copy(&storage, &[(place, place + 8)]);
    let items: Vec<Item> = dump(&bad, Lsn(0)..Lsn(u64::MAX)).unwrap().collect();
    let damage: Vec<_> = items
        .iter()
        .filter(|item| matches!(item, Item::Damage { .. }))
        .collect();
    assert_eq!(damage.len(), 1);
    assert!(matches!(
        items.last(),
        Some(Item::Record { lsn: Lsn(30), .. })
    ));
}

#[test]
fn progress_ends_at_its_total() {
    let mut reported = Vec::new();
    let _described = inspect(&used_region(), &mut |done, total| {
        reported.push((done, total));
    });
    assert!(reported.windows(2).all(|pair| pair[0].0 <= pair[1].0));
    let (done, total) = reported.last().unwrap();
    assert_eq!(done, total);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn any_image_has_a_description(
        flips in proptest::collection::vec((0..REGION_BYTES, any::<u8>()), 1..40),
        cut in 0..=REGION_BYTES / 4096,
    ) {
        let mut image = used_region().image();
        for (at, with) in flips {
            image[at] ^= with;
        }
        image.truncate(cut * 4096);
        let storage = MemoryStorage::from_image(image, 4096);
        let inspection = inspect_quietly(&storage);
        let opened = open(storage_ref(&storage), &mut ()).is_ok();
        prop_assert_eq!(inspection.refused.is_none(), opened);
        // In a log that opens, only objects may be corrupt.
        if opened {
            for part in inspection.parts() {
                prop_assert!(!part.health.is_corrupt() || part.name.starts_with("object"), "{:?}", part);
            }
        } else {
            prop_assert!(!inspection.is_good());
        }
        if let Ok(items) = dump(&storage, Lsn(0)..Lsn(u64::MAX)) {
            let _all = items.count();
        }
    }
}

fn storage_ref(storage: &MemoryStorage) -> MemoryStorage {
    MemoryStorage::from_image(storage.image(), 4096)
}
