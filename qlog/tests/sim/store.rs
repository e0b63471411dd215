//! A `Store` on the simulated disk. Each process meets one fault, and the next must find the last
//! acknowledged state, or the one that was being written.

use super::disk::{Disk, InjectedFault};
use super::rng::Rng;
use qlog::maintenance::{format_store, open_store};
use qlog::{Format, State, StateError, StoreError};
use std::sync::Arc;

const REGION_BYTES: usize = 512 << 10;
const FAULTS: [InjectedFault; 5] = [
    InjectedFault::Cut,
    InjectedFault::Kill,
    InjectedFault::WriteError,
    InjectedFault::FlushError,
    InjectedFault::NoSpace,
];

/// A hash of the sizes of all records, in order.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
struct Digest(u64);

impl State for Digest {
    fn apply(&mut self, record: &[u8]) -> Result<(), StateError> {
        self.0 = Rng::new(self.0 ^ record.len() as u64).next();
        Ok(())
    }

    fn snapshot(&self) -> Vec<u8> {
        self.0.to_le_bytes().into()
    }

    fn restore(snapshot: &[u8]) -> Result<Self, StateError> {
        Ok(Self(u64::from_le_bytes(snapshot.try_into()?)))
    }
}

#[test]
fn a_store_keeps_what_it_acknowledged_and_never_fills_up() {
    let first = test_support::seed_or(0);
    let changes: usize = (0..16).map(|n| run(first.wrapping_add(n))).sum();
    assert!(changes > 500, "only {changes} changes");
}

#[test]
fn a_failed_write_fails_the_opening_or_stops_the_store() {
    let (mut claims, mut writes) = (0, 0);
    for at in 1..12 {
        let disk = Disk::new(vec![0; REGION_BYTES], 512, 4096, at);
        let format = Format::for_region(REGION_BYTES as u64, 4096).unwrap();
        format_store(&disk.port(0, None), format).unwrap();
        let port = disk.port(1, Some((at, InjectedFault::WriteError)));
        match open_store::<Digest>(Arc::new(port)) {
            Ok(mut store) => {
                let error = (0..20).find_map(|_| store.commit(b"a").err());
                assert!(matches!(error, Some(StoreError::Write(_))), "{error:?}");
                assert!(matches!(store.state(), Err(StoreError::Stopped)));
                assert!(matches!(store.usage(), Err(StoreError::Stopped)));
                assert!(matches!(store.commit(b"b"), Err(StoreError::Stopped)));
                assert!(matches!(store.replace(Digest(1)), Err(StoreError::Stopped)));
                writes += 1;
            }
            Err(error) => {
                assert!(matches!(error, StoreError::Claim(_)), "{error}");
                claims += 1;
            }
        }
        open_store::<Digest>(Arc::new(disk.port(2, None))).unwrap();
    }
    assert!(claims > 0 && writes > 0, "{claims}, {writes}");
}

/// Returns the number of acknowledged changes.
fn run(seed: u64) -> usize {
    let mut rng = Rng::new(seed);
    let disk = Disk::new(vec![0; REGION_BYTES], 512, 4096, seed);
    let format = Format::for_region(REGION_BYTES as u64, 4096).unwrap();
    let largest = format.layout().unwrap().max_record_bytes() as usize;
    format_store(&disk.port(0, None), format).unwrap();
    let (mut acknowledged, mut submitted) = (Digest::default(), Digest::default());
    let mut changes = 0;
    for process in 1..=40 {
        if disk.lock().is_off() {
            disk.power_on();
        }
        let lifetime = rng.pick(&[15, 100]);
        let fault = (1 + rng.below(lifetime) as u64, rng.pick(&FAULTS));
        let mut work = || -> Result<(), StoreError> {
            let mut store = open_store::<Digest>(Arc::new(disk.port(process, Some(fault))))?;
            let found = *store.state()?;
            assert!([acknowledged, submitted].contains(&found), "seed {seed}");
            (acknowledged, submitted) = (found, found);
            for _ in 0..rng.below(60) {
                let result = if rng.one_in(30) {
                    submitted = Digest(rng.next());
                    store.replace(submitted)
                } else {
                    let sizes = [rng.below(100), rng.below(largest), largest];
                    let record = vec![1; rng.pick(&sizes)];
                    submitted.apply(&record).unwrap();
                    store.commit(&record).map(drop)
                };
                if result.is_ok() {
                    (acknowledged, changes) = (submitted, changes + 1);
                }
                let seen = store.state().ok();
                assert!(seen.is_none_or(|seen| *seen == acknowledged), "seed {seed}");
                result?;
            }
            Ok(())
        };
        if let Err(error) = work() {
            assert!(disk.lock().struck, "seed {seed}: {error}");
        }
    }
    changes
}
