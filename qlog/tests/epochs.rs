//! No epoch is given out twice, whatever has happened to the superblocks.
#![expect(clippy::unwrap_used, reason = "helpers of tests")]

use qlog::inspect::inspect;
use qlog::maintenance::{Verdict, Verifier, claim_above, recreate};
use qlog::storage::MemoryStorage;
use qlog::{Claim, Cluster, Epoch, Fencing, Format, Log, OpenError, Owner, Recovered};
use std::sync::Arc;
use std::time::Duration;

type Region = Arc<MemoryStorage>;

fn format() -> Format {
    Format::for_region(1 << 20, 4096).unwrap()
}

fn new_log() -> Region {
    let region = Arc::new(MemoryStorage::new(1 << 20, 4096));
    qlog::create(&region, format(), Cluster::default(), &mut |_| {}).unwrap();
    region
}

fn open(region: &Region) -> Recovered<Region> {
    qlog::open(Arc::clone(region), &mut ()).unwrap()
}

fn claim(found: Recovered<Region>) -> Log<Region> {
    (found.claim(Claim::new(Owner::default(), Fencing::Unfenced))).unwrap()
}

fn fill(region: &Region, offset: u64, byte: u8) {
    region.alter(|image| image[usize::try_from(offset).unwrap()..][..4096].fill(byte));
}

/// Overwrites all superblocks in the slot of `epoch`.
fn overwrite(region: &Region, epoch: Epoch, byte: u8) {
    let copies = inspect(region, &mut |_, _| {}).superblocks;
    for copy in copies.iter().filter(|copy| copy.slot == epoch.0 % 4) {
        fill(region, copy.offset, byte);
    }
}

/// Returns when a verifier finds another owner, on a virtual clock.
fn time_until_superseded(log: &Log<Region>) -> Option<Duration> {
    let mut verifier = Verifier::new(log);
    while verifier.due() < Duration::from_secs(60) {
        let now = verifier.due();
        if let Some(Verdict::Superseded(_)) = verifier.step(log, || now).unwrap() {
            return Some(now);
        }
    }
    None
}

#[test]
fn overwritten_superblocks_are_damage_and_their_epochs_are_skipped() {
    for lost in 1..=3 {
        let region = new_log();
        claim(open(&region)).append_durable(b"kept").unwrap();
        let epochs: Vec<_> = (0..lost).map(|_| claim(open(&region)).epoch()).collect();
        for epoch in epochs.iter().rev() {
            overwrite(&region, *epoch, 0xdb);
        }
        assert!(!inspect(&region, &mut |_, _| {}).is_good());
        let log = claim(open(&region));
        assert!(epochs.iter().all(|epoch| log.epoch() > *epoch), "{lost}");
        assert_eq!(log.append_durable(b"next").unwrap().0, 2);
        assert_eq!(open(&region).epoch(), log.epoch());
    }
}

#[test]
fn salvage_skips_an_epoch_whose_superblocks_were_overwritten() {
    let (region, copy) = (new_log(), new_log());
    claim(open(&region));
    let lost = [claim(open(&region)).epoch(), claim(open(&region)).epoch()];
    overwrite(&region, lost[1], 1);
    overwrite(&region, lost[0], 1);
    qlog::salvage(&region, Arc::clone(&copy), format(), &mut |_| {}).unwrap();
    assert!(inspect(&copy, &mut |_, _| {}).log.unwrap().epoch > lost[1]);
}

#[test]
fn noise_alone_is_no_log() {
    let region = MemoryStorage::from_image(vec![0xdb; 1 << 20], 4096);
    assert!(matches!(qlog::peek(&region), Err(OpenError::NotALog)));
}

#[test]
fn open_finds_an_epoch_that_has_lost_its_superblocks_and_its_first_head() {
    let region = new_log();
    claim(open(&region)).close().unwrap();
    let log = claim(open(&region));
    let record = vec![7; 12 << 10];
    while log.append_durable(&record).is_ok() {}
    let segments = inspect(&region, &mut |_, _| {}).log.unwrap().segments;
    let own = segments.iter().filter(|it| it.epoch == Some(log.epoch()));
    let first = own.min_by_key(|it| it.generation).unwrap();
    fill(&region, first.offset, 0);
    overwrite(&region, log.epoch(), 0);
    let opened = qlog::open(region, &mut ());
    assert!(matches!(opened, Err(OpenError::Corrupt(_))), "{opened:?}");
}

#[test]
fn epochs_rise_through_new_logs_in_the_same_place_and_above_a_known_one() {
    let region = new_log();
    let mut last = Epoch(0);
    for unclaimed_logs in 1..=3 {
        for _ in 0..unclaimed_logs {
            recreate(&region, format(), Cluster::default(), &mut |_| {}).unwrap();
        }
        let epoch = claim(open(&region)).epoch();
        assert!(epoch > last);
        last = epoch;
    }
    let mut found = open(&region);
    assert!(!claim_above(&mut found, last));
    assert!(claim_above(&mut found, Epoch(100)));
    assert!(claim(found).epoch() > Epoch(100));
}

#[test]
fn owner_notices_a_later_claim_within_a_second_and_writes_no_more() {
    for floor in [0, 50] {
        let region = new_log();
        let first = claim(open(&region));
        assert_eq!(time_until_superseded(&first), None);
        let mut found = open(&region);
        claim_above(&mut found, Epoch(floor));
        let second = claim(found);
        assert_eq!(time_until_superseded(&first), Some(Duration::from_secs(1)));
        assert!(first.append_durable(b"void").is_err());
        assert_eq!(time_until_superseded(&second), None);
    }
}

#[test]
fn owner_notices_a_claim_of_its_own_epoch() {
    let region = new_log();
    let (one, other) = (open(&region), open(&region));
    let (first, second) = (claim(one), claim(other));
    assert!(time_until_superseded(&first).is_some());
    assert_eq!(time_until_superseded(&second), None);
}
