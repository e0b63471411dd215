//! An owner verifies and repairs its log, and a successor replaces a damaged one.

#![expect(clippy::unwrap_used, reason = "helpers of tests")]

use qlog::maintenance::{Damage, Part, Replacement, Verdict, Verifier, repair, survey};
use qlog::storage::MemoryStorage;
use qlog::{Claim, Cluster, Entry, Fencing, Format, Log, Lsn, OpenError, Owner, Replay, Storage};
use std::io::{self, ErrorKind};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

const SECTOR: usize = 512;
const RECORDS: u64 = 24;

struct Disk(MemoryStorage, Mutex<Faults>);

#[derive(Default)]
struct Faults {
    /// An offset whose reads fail until it is written.
    unreadable: Option<(u64, ErrorKind)>,
    writes_left: Option<u32>,
    largest_read: usize,
}

impl Disk {
    fn faults(&self) -> MutexGuard<'_, Faults> {
        self.1.lock().unwrap()
    }

    fn spoil(&self, at: usize) {
        self.0
            .alter(|image| image[at / SECTOR * SECTOR..][..SECTOR].fill(0xdb));
    }

    fn spoil_record(&self, lsn: u64) {
        let (image, record) = (self.0.image(), record(lsn));
        self.spoil(
            image
                .windows(record.len())
                .rposition(|it| it == record)
                .unwrap(),
        );
    }
}

impl Storage for Disk {
    fn region_bytes(&self) -> u64 {
        self.0.region_bytes()
    }

    fn block_bytes(&self) -> u32 {
        self.0.block_bytes()
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        let mut faults = self.faults();
        faults.largest_read = faults.largest_read.max(buffer.len());
        match faults.unreadable {
            Some((at, kind)) if (offset..offset + buffer.len() as u64).contains(&at) => {
                Err(kind.into())
            }
            Some(_) | None => self.0.read_at(offset, buffer),
        }
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let (mut faults, range) = (self.faults(), offset..offset + bytes.len() as u64);
        if let Some(left) = &mut faults.writes_left {
            *left = left.checked_sub(1).ok_or(ErrorKind::NotConnected)?;
        }
        faults.unreadable.take_if(|(at, _)| range.contains(at));
        self.0.write_at(offset, bytes)
    }

    fn flush(&self) -> io::Result<()> {
        Ok(())
    }
}

/// All records, joined.
#[derive(Default)]
pub(crate) struct Contents(pub(crate) Vec<u8>);

impl Replay for Contents {
    fn checkpoint(&mut self, _upto: Lsn, state: &[u8]) {
        self.0 = state.to_vec();
    }

    fn record(&mut self, entry: Entry<'_>) {
        self.0.extend(entry.bytes);
    }
}

fn record(lsn: u64) -> Vec<u8> {
    format!("<{lsn:02}>")
        .repeat(if lsn % 3 == 1 { 150 } else { 10 })
        .into()
}

fn state(upto: u64) -> Vec<u8> {
    (1..=upto).flat_map(record).collect()
}

fn read(disk: &Arc<Disk>) -> Result<Vec<u8>, OpenError> {
    let mut contents = Contents::default();
    qlog::open(Arc::clone(disk), &mut contents)?;
    Ok(contents.0)
}

fn unfenced() -> Claim {
    Claim::new(Owner::default(), Fencing::Unfenced)
}

fn claim(disk: &Arc<Disk>) -> Log<Arc<Disk>> {
    qlog::open(Arc::clone(disk), &mut ())
        .unwrap()
        .claim(unfenced())
        .unwrap()
}

/// Writes a checkpoint and the records of two epochs.
fn written(segments: u32, segment_bytes: u64) -> (Arc<Disk>, Log<Arc<Disk>>) {
    let mut format = Format {
        block_bytes: 512,
        segments,
        segment_bytes,
        catalogue_bytes: 4 << 10,
        chunk_bytes: 2 << 10,
        chunks: 16,
        region_bytes: 0,
    };
    format.region_bytes = format.used_bytes().next_multiple_of(4096);
    let memory = MemoryStorage::new(format.region_bytes.try_into().unwrap(), 512);
    let disk = Arc::new(Disk(memory, Mutex::default()));
    qlog::create(&disk, format, Cluster::default(), &mut |_| ()).unwrap();
    let mut log = claim(&disk);
    for lsn in 1..=RECORDS {
        log.append_durable(&record(lsn)).unwrap();
        match lsn {
            4 => log.checkpoint(Lsn(lsn), &state(lsn)).unwrap(),
            10 => log = claim(&disk),
            _ => {}
        }
    }
    log.seal().unwrap();
    (disk, log)
}

fn small() -> (Arc<Disk>, Log<Arc<Disk>>) {
    written(8, 4 << 10)
}

/// Runs a verifier on a virtual clock until its next verdict, and returns that with its time.
fn next_verdict(
    verifier: &mut Verifier,
    log: &Log<Arc<Disk>>,
) -> Result<(Verdict, Duration), OpenError> {
    loop {
        let now = verifier.due();
        if let Some(verdict) = verifier.step(log, || now)? {
            return Ok((verdict, now));
        }
    }
}

fn find_damage(log: &Log<Arc<Disk>>) -> Option<Damage> {
    match next_verdict(&mut Verifier::new(log), log).unwrap().0 {
        Verdict::Intact => None,
        Verdict::Damaged(damage) => Some(damage),
        Verdict::Superseded(rival) => panic!("{rival}"),
    }
}

/// Calls `check` for each used sector of a small log, once with rot and once with a medium error.
fn for_each_bad_sector(mut check: impl FnMut(&Arc<Disk>, Log<Arc<Disk>>, usize)) {
    let image = small().0.0.image();
    let is_used = |at: &usize| image[*at..][..SECTOR] != [0; SECTOR];
    for at in (0..image.len()).step_by(SECTOR).filter(is_used) {
        let (disk, log) = small();
        disk.spoil(at);
        check(&disk, log, at);
        let (disk, log) = small();
        disk.faults().unreadable = Some((at as u64, ErrorKind::InvalidData));
        check(&disk, log, at);
    }
}

fn replace(disk: &Arc<Disk>) -> Option<Log<Arc<Disk>>> {
    let found = survey(Arc::clone(disk), &mut ()).unwrap();
    assert_eq!(found.end().unwrap().last, Lsn(RECORDS));
    let replacement = Replacement {
        checkpoint: state(RECORDS),
        objects: Vec::new(),
    };
    found.replace_with(replacement).claim(unfenced()).ok()
}

#[test]
fn owner_repairs_any_sector_that_a_takeover_needs() {
    let mut parts = Vec::new();
    for_each_bad_sector(|disk, log, at| {
        if let Some(damage) = find_damage(&log) {
            repair(&log, &damage, Some((Lsn(RECORDS), &state(RECORDS)))).unwrap();
            parts.push(damage.part);
        }
        assert_eq!(read(disk).unwrap(), state(RECORDS), "{at}");
        assert_eq!(find_damage(&log), None, "{at}");
    });
    assert!(parts.iter().any(|part| matches!(part, Part::Frame(_))));
    for part in [Part::Superblock, Part::Catalogue, Part::Checkpoint] {
        assert!(parts.contains(&part), "{part:?}");
    }
}

#[test]
fn successor_finds_the_end_behind_any_sector_and_continues() {
    for_each_bad_sector(|disk, _dead_owner, at| {
        replace(disk)
            .unwrap()
            .append_durable(&record(RECORDS + 1))
            .unwrap();
        assert_eq!(read(disk).unwrap(), state(RECORDS + 1), "{at}");
    });
}

#[test]
fn interrupted_replacement_leaves_the_damaged_log_or_the_new_one() {
    for writes in 0.. {
        let (disk, _) = small();
        disk.spoil_record(13);
        disk.faults().writes_left = Some(writes);
        let is_complete = replace(&disk).is_some();
        disk.faults().writes_left = None;
        if read(&disk).is_err() {
            replace(&disk).unwrap();
        }
        assert_eq!(read(&disk).unwrap(), state(RECORDS), "{writes}");
        if is_complete {
            return;
        }
    }
}

#[test]
fn lost_write_is_found_within_seconds_and_old_damage_within_a_minute() {
    for (is_new, limit_s) in [(true, 2), (false, 60)] {
        let (disk, log) = small();
        let mut verifier = Verifier::new(&log);
        let (_, began) = next_verdict(&mut verifier, &log).unwrap();
        if is_new {
            let before = disk.0.image();
            log.append_durable(b"never reaches the medium").unwrap();
            disk.0.alter(|image| image.copy_from_slice(&before));
        } else {
            disk.spoil_record(7);
        }
        let (verdict, at) = next_verdict(&mut verifier, &log).unwrap();
        assert_ne!(verdict, Verdict::Intact);
        assert!(at - began <= Duration::from_secs(limit_s));
    }
}

#[test]
fn failing_path_is_not_damage() {
    let (disk, log) = small();
    disk.faults().unreadable = Some((log.layout().catalogue(2), ErrorKind::HostUnreachable));
    let verdict = next_verdict(&mut Verifier::new(&log), &log);
    assert!(verdict.unwrap_err().is_inconclusive());
}

#[test]
fn neither_a_successor_nor_another_log_is_repaired() {
    for is_replaced in [false, true] {
        let (disk, log) = small();
        if is_replaced {
            disk.0
                .alter(|image| image.copy_from_slice(&small().0.0.image()));
        } else {
            disk.spoil_record(13);
        }
        let damage = find_damage(&log).unwrap();
        if !is_replaced {
            replace(&disk).unwrap();
        }
        let before = disk.0.image();
        repair(&log, &damage, Some((Lsn(RECORDS), &state(RECORDS)))).unwrap_err();
        assert!(disk.0.image() == before);
    }
}

#[test]
fn unreadable_block_far_behind_the_end_is_found_in_small_reads_and_rewritten() {
    let (disk, log) = written(6, 1536 << 10);
    let is_needed = |index| {
        let at = log.layout().segment(index) + (1500 << 10);
        disk.faults().unreadable = Some((at, ErrorKind::InvalidData));
        read(&disk).is_err()
    };
    assert!((0..6).any(is_needed));
    let end = survey(Arc::clone(&disk), &mut ()).unwrap().end();
    assert_eq!(end.unwrap().last, Lsn(RECORDS));
    disk.faults().largest_read = 0;
    let damage = find_damage(&log).unwrap();
    assert!(disk.faults().largest_read <= 256 << 10);
    repair(&log, &damage, None).unwrap();
    assert_eq!(read(&disk).unwrap(), state(RECORDS));
}
