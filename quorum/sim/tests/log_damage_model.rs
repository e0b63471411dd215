//! The rule for a successor that finds damage, on the real log: every set of damaged records in a
//! small history, against every replica that can exist beside it.
//!
//! ```text
//!   log            1.1 ─ 1.2 ─ 1.3 ─ 2.4 ─ 2.5 ─ seal
//!   lost history                 └── 1.4 ─ 1.5 ─ 1.6
//! ```

use qlog::storage::MemoryStorage;
use qlog::{Aligned, Claim, Cluster, Fencing, Format, Log, Lsn, Owner, Storage};
use quorum_core::database::{Database, Transaction, TransactionPayload};
use quorum_core::disks::encryption::NoKeys;
use quorum_core::disks::manager::{InitialState, LogClaim, Replayed};
use quorum_core::disks::{damage_in, restore};
use quorum_core::ids::{ClusterId, Epoch, NodeNumber, Position};
use quorum_core::wire::to_bytes;
use std::sync::Arc;

const SECTOR: usize = 512;
const LOGGED: [u64; 5] = [1, 1, 1, 2, 2];
const LOST: [u64; 6] = [1; 6];
const COMMON: usize = 3;

type Disk = Arc<MemoryStorage>;

/// Returns the byte that fills a whole sector of the record with this index, and of no other.
fn filler(index: usize) -> u8 {
    b"abcdefgh"[index]
}

/// Returns one record for each of `epochs`, and the state after them.
fn history(epochs: &[u64]) -> (Vec<Transaction>, Database) {
    let (mut records, mut state) = (Vec::new(), Database::new());
    for (index, epoch) in epochs.iter().copied().map(Epoch).enumerate() {
        let (previous, effects) = (state.position(), Vec::new());
        let record = Transaction {
            cluster: ClusterId([1; 16]),
            position: Position {
                epoch,
                place: previous.place + 1,
            },
            previous,
            at_ms: 0,
            owner: NodeNumber(1),
            who: String::new(),
            reason: char::from(filler(index)).to_string().repeat(2 * SECTOR),
            request: None,
            what: if epoch == previous.epoch {
                TransactionPayload::Change(effects)
            } else {
                TransactionPayload::Epoch {
                    mark: epoch.0,
                    effects,
                }
            },
        };
        state.follow(&record).expect("the next record");
        records.push(record);
    }
    (records, state)
}

fn unfenced() -> Claim {
    Claim::new(Owner::default(), Fencing::Unfenced)
}

fn claim(disk: &Disk) -> Log<Disk> {
    let log = qlog::open(Arc::clone(disk), &mut ()).expect("a log");
    log.claim(unfenced()).expect("a claim")
}

/// Writes the logged history, and returns the disk and the last owner's handle.
fn write_log(is_of_a_set: bool) -> (Disk, Log<Disk>) {
    let mut format = Format {
        block_bytes: 512,
        segments: 8,
        segment_bytes: 8 << 10,
        catalogue_bytes: 4 << 10,
        chunk_bytes: 1 << 10,
        chunks: 16,
        region_bytes: 0,
    };
    format.region_bytes = format.used_bytes().next_multiple_of(4096);
    let bytes = format.region_bytes.try_into().expect("a small region");
    let disk = Arc::new(MemoryStorage::new(bytes, 512));
    qlog::create(&disk, format, Cluster::default(), &mut |_| ()).expect("room");
    let mut log = claim(&disk);
    for record in history(&LOGGED).0 {
        let Epoch(epoch) = record.position.epoch;
        if epoch > log.epoch().0 {
            log = claim(&disk);
            if is_of_a_set {
                log.put_object("claimed-epoch", &epoch.to_be_bytes())
                    .expect("room");
            }
        }
        log.append_durable(&to_bytes(&record)).expect("room");
    }
    (disk, log)
}

/// Overwrites the sectors that begin with `contents`.
fn spoil(disk: &Disk, contents: &[u8]) {
    let (mut sector, mut is_found) = (Aligned::zeroed(SECTOR), false);
    for offset in (0..disk.region_bytes()).step_by(SECTOR) {
        disk.read_at(offset, &mut sector).expect("a sector");
        if sector.starts_with(contents) {
            sector.fill(0xdb);
            disk.write_at(offset, &sector).expect("a sector");
            is_found = true;
        }
    }
    assert!(is_found);
}

fn is_damaged(disk: &Disk) -> bool {
    let mut read = Replayed::default();
    let opened = qlog::open(Arc::clone(disk), &mut read);
    damage_in(&opened.map(|log| (log, read))).is_some()
}

/// Returns the digest of the state from which a successor with this replica would continue.
fn continued(disk: &Disk, replica: &[u64]) -> Option<u64> {
    let restored = restore(
        Arc::clone(disk),
        &LogClaim::default(),
        &history(replica).1,
        &NoKeys,
    );
    Some(
        restored
            .expect("the disk responds")?
            .1
            .into_database()?
            .digest(),
    )
}

#[test]
fn successor_continues_if_and_only_if_its_replica_has_every_hidden_record() {
    let whole = history(&LOGGED).1.digest();
    for is_of_a_set in [false, true] {
        for mask in 1..1_usize << LOGGED.len() {
            let (disk, log) = write_log(is_of_a_set);
            log.seal().unwrap();
            let hidden = Vec::from_iter((0..LOGGED.len()).filter(|index| mask >> index & 1 == 1));
            for index in &hidden {
                spoil(&disk, &[filler(*index); SECTOR]);
            }
            assert!(is_damaged(&disk), "{hidden:?}");
            for length in 0..=LOGGED.len() {
                let expected = hidden.iter().all(|index| *index < length).then_some(whole);
                assert_eq!(
                    continued(&disk, &LOGGED[..length]),
                    expected,
                    "{hidden:?}, {length}"
                );
            }
            // Such a replica cannot be taken back to the records that it shares with the log.
            for length in COMMON + 1..=LOST.len() {
                assert_eq!(
                    continued(&disk, &LOST[..length]),
                    None,
                    "{hidden:?}, {length}"
                );
            }
        }
    }
}

#[test]
fn torn_last_write_blocks_nothing_even_after_damage() {
    let (disk, _log) = write_log(false);
    spoil(&disk, &[filler(4); SECTOR]);
    assert!(!is_damaged(&disk));
    spoil(&disk, &[filler(1); SECTOR]);
    assert_eq!(
        continued(&disk, &LOGGED[..2]),
        Some(history(&LOGGED[..4]).1.digest())
    );
}

#[test]
fn lost_checkpoint_that_may_have_replaced_the_state_stops_a_successor() {
    let (disk, _log) = write_log(false);
    let (log, later) = (claim(&disk), history(&[1, 1, 1, 2, 2, 2]).1.to_bytes());
    log.checkpoint(Lsn(5), &later).unwrap();
    spoil(&disk, &later[..32]);
    spoil(&disk, &[filler(1); SECTOR]);
    assert_eq!(continued(&disk, &LOGGED), None);
}

#[test]
fn disk_that_has_lost_its_claimed_epoch_waits_for_an_intact_majority() {
    let (disk, _log) = write_log(true);
    spoil(&disk, &2_u64.to_be_bytes());
    assert!(is_damaged(&disk));
    assert_eq!(continued(&disk, &LOGGED), None);

    let committed = history(&[1, 1, 1, 2, 3]).1;
    let refill = LogClaim {
        brought: Some(InitialState {
            database: Box::new(committed.clone()),
            always: false,
        }),
        is_of_a_set: true,
        ..LogClaim::default()
    };
    let (log, _) = restore(Arc::clone(&disk), &refill, &committed, &NoKeys)
        .unwrap()
        .unwrap();
    log.claim(unfenced()).unwrap();
    let mut read = Replayed::default();
    let log = qlog::open(disk, &mut read).unwrap();
    let state = read.into_log_state(&log, &NoKeys).unwrap();
    assert_eq!(
        (state.database.digest(), state.claimed),
        (committed.digest(), Epoch(3))
    );
}
