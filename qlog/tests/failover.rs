//! Counts the disk commands that a new owner sends between taking the disk and making its first
//! record durable. Each command adds a round trip to every failover. A durable write counts as a
//! write and a flush, whatever the disk advertises. The new owner has read ahead while waiting for
//! the disk.
#![expect(clippy::unwrap_used, clippy::print_stdout, reason = "tests")]

use qlog::maintenance::MarkWatch;
use qlog::storage::MemoryStorage;
use qlog::{
    Claim, Cluster, Entry, Fencing, Format, Log, Lsn, Owner, Proof, Replay, Storage, create, open,
    prefetch_checkpoint,
};
use std::io;
use std::sync::{Arc, Mutex};

const REGION_BYTES: usize = 16 << 20;
const CHECKPOINT_BYTES: usize = 1 << 20;

/// A storage that records every command.
struct Disk {
    medium: MemoryStorage,
    commands: Mutex<Vec<String>>,
    remembered: Mutex<Vec<(u64, Vec<u8>)>>,
}

impl Disk {
    fn record_command(&self, what: &str, offset: u64, bytes: usize) {
        let command = format!("{what} {bytes} bytes at {offset}");
        self.commands.lock().unwrap().push(command);
    }
}

impl Storage for Disk {
    fn region_bytes(&self) -> u64 {
        self.medium.region_bytes()
    }
    fn block_bytes(&self) -> u32 {
        self.medium.block_bytes()
    }
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        let whole = |bytes: u64| bytes.is_multiple_of(4096);
        assert!(whole(offset) && whole(buffer.len() as u64), "whole blocks");
        self.record_command("read", offset, buffer.len());
        self.medium.read_at(offset, buffer)
    }
    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.record_command("write", offset, bytes.len());
        self.medium.write_at(offset, bytes)
    }
    fn flush(&self) -> io::Result<()> {
        self.record_command("flush", 0, 0);
        self.medium.flush()
    }
    fn remember(&self, read: Vec<(u64, Vec<u8>)>) {
        *self.remembered.lock().unwrap() = read;
    }
    fn recall(&self, offset: u64, buffer: &mut [u8]) -> bool {
        let remembered = self.remembered.lock().unwrap();
        let same = |(at, bytes): &&(u64, Vec<u8>)| *at == offset && bytes.len() == buffer.len();
        let Some((_, bytes)) = remembered.iter().find(same) else {
            return false;
        };
        buffer.copy_from_slice(bytes);
        true
    }
}

/// A proof of disk ownership that is always valid, as on a disk that fences all other writers.
struct AlwaysValidProof;

impl Proof for AlwaysValidProof {
    fn check(&self) -> Result<(), String> {
        Ok(())
    }
}

#[derive(Default)]
struct ReplayedData {
    checkpoint: Vec<u8>,
    records: Vec<Vec<u8>>,
}

impl Replay for ReplayedData {
    fn checkpoint(&mut self, _: Lsn, state: &[u8]) {
        self.checkpoint = state.to_vec();
    }
    fn record(&mut self, entry: Entry<'_>) {
        self.records.push(entry.bytes.to_vec());
    }
}

fn open_and_claim(disk: &Arc<Disk>, node: u32) -> (ReplayedData, Log<Arc<Disk>>) {
    let mut seen = ReplayedData::default();
    let claim = Claim::new(
        Owner { node, key: 7 },
        Fencing::Proved(Arc::new(AlwaysValidProof)),
    );
    let found = open(Arc::clone(disk), &mut seen).unwrap();
    (seen, found.claim(claim).unwrap())
}

fn store_checkpoint(log: &Log<Arc<Disk>>, byte: u8) {
    let covered = log.append_durable(b"covered").unwrap();
    log.checkpoint(covered, &vec![byte; CHECKPOINT_BYTES])
        .unwrap();
}

/// Builds a typical quorum log with `owners` successive owners. The last owner stores a checkpoint
/// and a few records. Returns the disk and the last owner's handle.
fn log_after_owners(owners: u8) -> (Arc<Disk>, Log<Arc<Disk>>) {
    let disk = Arc::new(Disk {
        medium: MemoryStorage::new(REGION_BYTES, 4096),
        commands: Mutex::default(),
        remembered: Mutex::default(),
    });
    let format = Format::for_region(REGION_BYTES as u64, 4096).unwrap();
    create(&disk, format, Cluster::default(), &mut |_| {}).unwrap();
    for node in 1..owners {
        store_checkpoint(&open_and_claim(&disk, node.into()).1, node);
    }
    let (_, last) = open_and_claim(&disk, owners.into());
    store_checkpoint(&last, owners);
    for _ in 0..3 {
        last.append_durable(&[5; 300]).unwrap();
    }
    (disk, last)
}

/// Returns the commands that the next owner sends until its first record is durable.
fn takeover_commands(disk: &Arc<Disk>, checkpoint: u8) -> Vec<String> {
    disk.commands.lock().unwrap().clear();
    let (seen, log) = open_and_claim(disk, 99);
    log.append_durable(b"the first").unwrap();
    let commands = disk.commands.lock().unwrap().clone();
    assert_eq!(seen.checkpoint, vec![checkpoint; CHECKPOINT_BYTES]);
    assert_eq!(seen.records, vec![vec![5; 300]; 3]);
    let (seen, _) = open_and_claim(disk, 100);
    assert_eq!(seen.records.last().unwrap(), b"the first");
    commands
}

/// At any ring position, a takeover needs at most seven reads or writes, three flushes, and one
/// block of each segment's head. The first flush is for the previous owner's cached writes, the
/// second for the claim and the third for the first record.
#[test]
fn next_owner_writes_within_ten_commands_and_the_heads() {
    for owners in 3..=11 {
        for end in ["killed under a write", "killed when idle", "parked"] {
            let (disk, last) = log_after_owners(owners);
            prefetch_checkpoint(&disk).unwrap();
            match end {
                "parked" => drop(last.park().unwrap()),
                "killed when idle" => last.seal().unwrap(),
                _ => {}
            }
            let layout = *last.layout();
            drop(last);
            let mut commands = takeover_commands(&disk, owners);
            for index in 0..layout.format().segments {
                let head = format!("read 4096 bytes at {}", layout.segment(index));
                if let Some(at) = commands.iter().position(|command| *command == head) {
                    commands.remove(at);
                }
            }
            println!(
                "{owners} owners, the last {end}: {} commands",
                commands.len()
            );
            let flushes = commands
                .iter()
                .filter(|what| what.starts_with("flush"))
                .count();
            let may_flush = if end == "killed under a write" { 3 } else { 2 };
            assert!(
                flushes <= may_flush,
                "{owners} owners, {end}: {commands:#?}"
            );
            let others = commands.len() - flushes;
            assert!(others <= 7, "{owners} owners, {end}: {commands:#?}");
        }
    }
}

#[test]
fn only_a_log_that_was_not_closed_is_searched_beyond_its_end() {
    let largest_read = |is_parked: bool| {
        let (disk, _) = log_after_owners(1);
        prefetch_checkpoint(&disk).unwrap();
        let (_, last) = open_and_claim(&disk, 2);
        if is_parked {
            last.park().unwrap();
        }
        let commands = takeover_commands(&disk, 1);
        let reads = commands.iter().filter_map(|it| it.strip_prefix("read "));
        let sizes = reads.map(|read| read.split(' ').next().unwrap().parse::<u64>().unwrap());
        sizes.max().unwrap()
    };
    let format = Format::for_region(REGION_BYTES as u64, 4096).unwrap();
    assert!(largest_read(false) >= format.segment_bytes);
    // The superblocks at one end of the region take 32 KiB.
    assert_eq!(largest_read(true), 32 << 10);
}

/// A stale cached checkpoint must not be mistaken for the newest.
#[test]
fn a_checkpoint_that_was_stored_after_the_look_ahead_is_read() {
    let (disk, last) = log_after_owners(3);
    prefetch_checkpoint(&disk).unwrap();
    for byte in 20..24 {
        store_checkpoint(&last, byte);
    }
    for _ in 0..3 {
        last.append_durable(&[5; 300]).unwrap();
    }
    drop(last);
    takeover_commands(&disk, 23);
}

#[test]
fn repeated_look_ahead_reads_the_checkpoint_once() {
    let (disk, _last) = log_after_owners(3);
    prefetch_checkpoint(&disk).unwrap();
    disk.commands.lock().unwrap().clear();
    prefetch_checkpoint(&disk).unwrap();
    let commands = disk.commands.lock().unwrap();
    assert_eq!(commands.len(), 2, "the superblocks: {commands:#?}");
}

/// Returns the commands since the last call, without their offsets.
fn take_commands(disk: &Disk) -> Vec<String> {
    let commands = std::mem::take(&mut *disk.commands.lock().unwrap());
    let shorten = |command: &String| command.split(" bytes").next().unwrap().to_owned();
    commands.iter().map(shorten).collect()
}

#[test]
fn a_mark_is_written_with_three_commands_and_read_with_one() {
    let (disk, log) = log_after_owners(2);
    let mut watch = MarkWatch::default();
    assert_eq!(watch.read(&disk), None);
    take_commands(&disk);
    let mark = log.park().unwrap();
    assert_eq!(
        take_commands(&disk),
        ["write 4096", "write 4096", "flush 0"]
    );
    assert_eq!(watch.read(&disk), Some(mark));
    assert_eq!(take_commands(&disk), ["read 32768"]);
}

#[test]
fn a_poll_reads_one_block_and_finds_the_mark_at_once() {
    for checkpoints in 0..3 {
        let (disk, log) = log_after_owners(1 + checkpoints);
        let mut watch = MarkWatch::default();
        assert_eq!((watch.poll(&disk), watch.take_change()), (None, true));
        take_commands(&disk);
        assert_eq!((watch.poll(&disk), watch.take_change()), (None, false));
        assert_eq!(take_commands(&disk), ["read 4096"]);
        for byte in 0..checkpoints {
            store_checkpoint(&log, byte);
        }
        let mark = log.park().unwrap();
        assert_eq!(watch.poll(&disk), Some(mark));
    }
}

#[test]
fn a_watch_follows_epochs_and_ignores_a_superseded_mark() {
    for is_damaged in [false, true] {
        let (disk, log) = log_after_owners(1);
        let mut watch = MarkWatch::default();
        watch.read(&disk);
        log.park().unwrap();
        let (_, log) = open_and_claim(&disk, 1);
        if is_damaged {
            let offset = log.layout().superblock(log.epoch().0, 0, 1);
            disk.write_at(offset, &[0x55; 8192]).unwrap();
        }
        assert_eq!(watch.poll(&disk), None);
        let mark = open_and_claim(&disk, 2).1.park().unwrap();
        assert_eq!((0..10).find_map(|_| watch.poll(&disk)), Some(mark));
    }
}
