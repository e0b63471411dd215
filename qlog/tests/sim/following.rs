//! A reader beside a writer. The writer's commands are recorded, and then land sector by sector,
//! even in the middle of a read. The reader must never be ahead of what a power cut would leave.

use super::rng::Rng;
use qlog::maintenance::{
    Follower, StateReplay, catch_up, confirm, format_store, open_store, read_store,
};
use qlog::{
    Claim, Epoch, Fencing, Format, Log, OpenError, Owner, State, StateError, Storage, StoreError,
};
use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard};

const REGION_BYTES: usize = 512 << 10;
const SECTOR_BYTES: usize = 2048;

/// The number of changes. Each record begins with the number that it expects.
#[derive(Default, Debug)]
struct Count(u64);

impl State for Count {
    fn apply(&mut self, record: &[u8]) -> Result<(), StateError> {
        assert_eq!(record[..8], self.snapshot());
        self.0 += 1;
        Ok(())
    }

    fn snapshot(&self) -> Vec<u8> {
        self.0.to_le_bytes().into()
    }

    fn restore(snapshot: &[u8]) -> Result<Self, StateError> {
        Ok(Self(u64::from_le_bytes(snapshot.try_into()?)))
    }
}

fn record(count: u64, padding: usize) -> Vec<u8> {
    [Count(count).snapshot(), vec![7; padding]].concat()
}

type Sector = (usize, Vec<u8>);

struct Medium {
    live: Vec<u8>,
    durable: Vec<u8>,
    unflushed: Vec<Sector>,
    /// The sectors that were written, with `None` for each flush.
    tape: VecDeque<Option<Sector>>,
    /// If set, reads let the tape land.
    rng: Option<Rng>,
    read_bytes: usize,
}

impl Medium {
    fn land(&mut self, steps: usize) {
        for step in self.tape.drain(..steps.min(self.tape.len())) {
            if let Some((at, bytes)) = step {
                self.live[at..][..SECTOR_BYTES].copy_from_slice(&bytes);
                self.unflushed.push((at, bytes));
                continue;
            }
            for (at, bytes) in self.unflushed.drain(..) {
                self.durable[at..][..SECTOR_BYTES].copy_from_slice(&bytes);
            }
        }
    }
}

struct Disk(Mutex<Medium>);

impl Disk {
    fn of(image: &[u8]) -> Arc<Self> {
        Arc::new(Self(Mutex::new(Medium {
            live: image.into(),
            durable: image.into(),
            unflushed: Vec::new(),
            tape: VecDeque::new(),
            rng: None,
            read_bytes: 0,
        })))
    }

    fn formatted() -> Arc<Self> {
        let disk = Self::of(&vec![0; REGION_BYTES]);
        format_store(
            &disk,
            Format::for_region(REGION_BYTES as u64, 4096).unwrap(),
        )
        .unwrap();
        Self::of(&disk.lock().live)
    }

    fn claim(self: &Arc<Self>) -> Log<Arc<Self>> {
        let found = qlog::open(Arc::clone(self), &mut ()).unwrap();
        found
            .claim(Claim::new(Owner::default(), Fencing::Unfenced))
            .unwrap()
    }

    fn lock(&self) -> MutexGuard<'_, Medium> {
        self.0.lock().unwrap()
    }
}

impl Storage for Disk {
    fn region_bytes(&self) -> u64 {
        self.lock().live.len() as u64
    }

    fn block_bytes(&self) -> u32 {
        4096
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        let mut medium = self.lock();
        medium.read_bytes += buffer.len();
        let places = (usize::try_from(offset).unwrap()..).step_by(SECTOR_BYTES);
        for (at, sector) in places.zip(buffer.chunks_mut(SECTOR_BYTES)) {
            if let Some(rng) = &mut medium.rng
                && rng.one_in(150)
            {
                let steps = rng.pick(&[1, 1, 2, 3, 7, 7, 20, 100]);
                medium.land(steps);
            }
            sector.copy_from_slice(&medium.live[at..][..SECTOR_BYTES]);
        }
        Ok(())
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let (mut medium, at) = (self.lock(), usize::try_from(offset).unwrap());
        medium.live[at..][..bytes.len()].copy_from_slice(bytes);
        let sectors = (at..)
            .step_by(SECTOR_BYTES)
            .zip(bytes.chunks(SECTOR_BYTES).map(Vec::from));
        medium.tape.extend(sectors.map(Some));
        Ok(())
    }

    fn flush(&self) -> io::Result<()> {
        self.lock().tape.push_back(None);
        Ok(())
    }
}

#[test]
fn a_reader_sees_neither_damage_nor_anything_that_a_power_cut_would_lose() {
    let first = test_support::seed_or(0);
    let seen: usize = (0..12).map(|n| follow(first.wrapping_add(n))).sum();
    assert!(seen > 300, "only {seen} states were seen");
}

/// Returns how many different states the reader saw.
fn follow(seed: u64) -> usize {
    let (written, mut rng, mut count) = (Disk::formatted(), Rng::new(seed), 0);
    let disk = Disk::of(&written.lock().live);
    for owner in (0..8).rev() {
        let mut store = open_store::<Count>(written.clone()).unwrap();
        for _ in 0..rng.below(60) {
            if rng.one_in(20) {
                store.replace(Count(count + 1)).unwrap();
            } else {
                store
                    .commit(&record(count, rng.pick(&[0, 90, 900, 3000, 20_000])))
                    .unwrap();
            }
            count += 1;
        }
        if owner > 0 && rng.one_in(2) {
            std::mem::forget(store);
        }
    }
    let mut reader = read_store::<Count>(disk.clone()).unwrap();
    disk.lock().tape = std::mem::take(&mut written.lock().tape);
    disk.lock().rng = Some(rng);
    let (mut last, mut states) = (0, 0);
    while !disk.lock().tape.is_empty() {
        disk.lock().land(1);
        match reader.read() {
            Ok(&Count(seen)) if seen != last => {
                let mut replay = StateReplay::<Count>::default();
                qlog::open(Disk::of(&disk.lock().durable), &mut replay).unwrap();
                let durable = replay.finish().unwrap().0;
                assert!(
                    last < seen && seen <= durable,
                    "seed {seed}: {last}, {seen}, {durable}"
                );
                (last, states) = (seen, states + 1);
            }
            Ok(_) => {}
            Err(StoreError::Read(error)) if error.is_inconclusive() => {}
            Err(error) => panic!("seed {seed}: {error}"),
        }
    }
    assert_eq!(reader.read().unwrap().0, count, "seed {seed}");
    states
}

#[test]
fn a_confirmed_record_is_seen_even_at_the_end_of_a_segment_and_an_idle_log_is_not_read_again() {
    // The second record of the last pair leaves no room for a seal.
    for paddings in [[0, 0], [16_000, 16_300]] {
        let disk = Disk::formatted();
        let log = disk.claim();
        let mut reader = read_store::<Count>(disk.clone()).unwrap();
        for (count, padding) in (0..).zip(paddings) {
            log.append_durable(&record(count, padding)).unwrap();
            assert_eq!(reader.read().unwrap().0, count);
        }
        log.seal().unwrap();
        reader.read().unwrap();
        assert_eq!(reader.is_behind(), paddings[0] > 0);
        confirm(&log).unwrap();
        assert_eq!(reader.read().unwrap().0, 2);
        disk.lock().read_bytes = 0;
        reader.read().unwrap();
        assert!(disk.lock().read_bytes <= 60 << 10);
    }
}

#[test]
fn lasting_damage_is_reported_to_a_reader() {
    let disk = Disk::formatted();
    let log = disk.claim();
    let mut reader = read_store::<Count>(disk.clone()).unwrap();
    log.append_durable(&record(0, 5000)).unwrap();
    confirm(&log).unwrap();
    let at = disk
        .lock()
        .live
        .chunks(4096)
        .position(|it| it.starts_with(b"QSEG"))
        .unwrap();
    disk.lock().live[at * 4096 + 1024..][..512].fill(0);
    assert!(matches!(
        reader.read(),
        Err(StoreError::Read(OpenError::Corrupt(_)))
    ));
}

#[test]
fn a_reader_that_keeps_up_reads_a_checkpoint_but_not_the_records_behind_it_again() {
    const LOG_BYTES: usize = 32 << 20;
    let disk = Disk::of(&vec![0; LOG_BYTES]);
    format_store(&disk, Format::for_region(LOG_BYTES as u64, 4096).unwrap()).unwrap();
    let mut store = open_store::<Count>(disk.clone()).unwrap();
    let mut reader = read_store::<Count>(disk.clone()).unwrap();
    // The ring has 16 MiB, and takes some 5 MiB between two checkpoints. Each replacement is a
    // change without a record.
    for count in 0..320 {
        if count % 150 == 149 {
            store.replace(Count(count + 1)).unwrap();
        } else {
            store.commit(&record(count, 100_000)).unwrap();
        }
        disk.lock().tape.clear();
        disk.lock().read_bytes = 0;
        assert!(reader.read().unwrap().0 >= count);
        let read_bytes = disk.lock().read_bytes;
        assert!(
            read_bytes < 2 << 20,
            "{read_bytes} bytes after change {count}"
        );
    }
}

#[test]
fn a_term_is_settled_only_when_its_late_write_can_no_longer_count() {
    for lands_before_the_claim in [true, false] {
        let disk = Disk::formatted();
        let old = disk.claim();
        old.append_durable(&record(0, 0)).unwrap();
        disk.lock().tape.clear();
        let before = disk.lock().live.clone();
        old.append_durable(&record(1, 0)).unwrap();
        let late = std::mem::take(&mut disk.lock().tape);
        disk.lock().live = before;
        let land = || {
            let mut medium = disk.lock();
            medium.tape = late.clone();
            medium.land(usize::MAX);
        };
        let (mut follower, mut state) = (Follower::default(), Count::default());
        let mut settled_count = || {
            follower.read(&disk).unwrap();
            catch_up(&mut follower, &mut state, &mut |_, _| {}).unwrap();
            (follower.settled_below() > Epoch(1)).then_some(state.0)
        };
        assert_eq!(settled_count(), None);
        if lands_before_the_claim {
            land();
        }
        assert_eq!(settled_count(), None);
        let new = disk.claim();
        assert_eq!(settled_count(), None, "a power cut may undo the claim");
        confirm(&new).unwrap();
        let outcome = 1 + u64::from(lands_before_the_claim);
        assert_eq!(settled_count(), Some(outcome));
        land();
        assert_eq!(settled_count(), Some(outcome));
        let mut replay = StateReplay::<Count>::default();
        qlog::open(disk.clone(), &mut replay).unwrap();
        assert_eq!(replay.finish().unwrap().0, outcome);
    }
}

#[test]
fn a_reader_restores_a_single_checkpoint_that_another_epoch_has_left() {
    let disk = Disk::formatted();
    let log = disk.claim();
    log.append_durable(&record(0, 0)).unwrap();
    let mut reader = read_store::<Count>(disk.clone()).unwrap();
    // The owner dies between the two checkpoints of a replacement.
    log.checkpoint(qlog::Lsn(1), &Count(7).snapshot()).unwrap();
    assert_eq!(reader.read().unwrap().0, 1);
    let log = disk.claim();
    assert_eq!(reader.read().unwrap().0, 1);
    log.append_durable(&record(7, 0)).unwrap();
    confirm(&log).unwrap();
    assert_eq!(reader.read().unwrap().0, 8);
}
