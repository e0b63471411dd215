//! Regression tests, each a small scenario. The fixes are in this crate's commit history.

use super::history::{History, Owner, SCALED_DOWN_FORMAT, Verdict, error_text};
use super::oracle::{Oracle, RecoveredData, Tolerance};
use super::tape::{Op, ScriptedDisk, ScriptedOutcome};
use super::world::claim_of;
use qlog::{ClaimError, Format, Guard, Guards, Lsn, Note, OpenError, WriteError};
use std::sync::Arc;

const ALL_GUARDS_ON: Guards = Guards::ALL_ON;

/// The first 448 bytes of a block hold frames, so the segment header, the first frame and more fit
/// in one block.
const LARGER_BLOCKS: Format = Format {
    block_bytes: 512,
    segment_bytes: 4096,
    chunk_bytes: 512,
    ..SCALED_DOWN_FORMAT
};

fn append(history: &mut History, log: &Owner, record: &[u8]) -> Verdict {
    history
        .append(log, record)
        .map_err(|error| error_text(&error))
}

/// Appends the record or, if the log is full, writes a checkpoint to free space.
fn append_if_there_is_room(history: &mut History, log: &Owner, record: &[u8]) -> Verdict {
    match history.append(log, record) {
        Err(WriteError::Full { .. }) => {
            let upto = history.oracle.submitted();
            history
                .checkpoint(log, upto, 16)
                .map_err(|e| error_text(&e))
        }
        other => other.map_err(|e| error_text(&e)),
    }
}

fn fail_flushes_after_a_superblock(history: &History) {
    let (ends, mut superblock_written) = (history.layout, false);
    history.disk.set_script(move |op| match op {
        Op::Write { offset, .. } => {
            superblock_written |= (*offset as u64) < ends.scratch();
            ScriptedOutcome::Do
        }
        Op::Flush if superblock_written => ScriptedOutcome::Fail,
        Op::Flush => ScriptedOutcome::Do,
    });
}

/// A record is only in the disk's cache, because its owner was killed during the flush. The next
/// owner reads the record and stores the record's end position in a superblock. Then power fails,
/// and only the superblock survives.
#[test]
fn claim_flushes_recovered_records_before_its_superblock() -> Verdict {
    let mut history = History::new(ALL_GUARDS_ON);
    let killed = history.open_and_claim(1)?;
    append(&mut history, &killed, b"acknowledged")?;
    history.disk.set_script(|op| match op {
        Op::Write { .. } => ScriptedOutcome::Do,
        Op::Flush => ScriptedOutcome::Fail,
    });
    let unknown = append(&mut history, &killed, b"in the cache");
    assert!(unknown.is_err(), "it was killed");
    fail_flushes_after_a_superblock(&history);
    let (found, opened) = history.open()?;
    assert_eq!(found.records.len(), 2, "it is read");
    assert!(opened.claim(claim_of(2, 9)).is_err(), "the power goes");
    let (mut image, pending) = history.disk.power_cut_state();
    for (offset, bytes) in pending {
        if history.is_superblock(offset) {
            image[offset..][..bytes.len()].copy_from_slice(&bytes);
        }
    }
    history.disk = ScriptedDisk::new(image, 256);
    history.check_recovers()
}

/// Runs an owner that commits a record. Then a torn write completes what is left of an earlier,
/// interrupted claim with these writes.
fn recovers_after_revival(mut history: History, claim: &[(usize, Vec<u8>)]) -> Verdict {
    let before = history.disk.op_count();
    let log = history.open_and_claim(4)?;
    append(&mut history, &log, b"acknowledged later")?;
    let since = history.disk.writes_since(before);
    for (offset, bytes) in claim {
        if history.is_superblock(*offset) && since.iter().all(|(other, _)| other != offset) {
            history.disk.write_unrecorded(*offset, bytes);
        }
    }
    history.check_recovers()
}

/// A claim follows a superblock that is only in the disk's cache, and a power cut takes both. The
/// next claim of that epoch has a lower number, and goes to the other bank.
#[test]
fn revived_claim_with_a_higher_number_yields_to_the_one_that_was_used() -> Verdict {
    let mut history = History::new(ALL_GUARDS_ON);
    let first = history.open_and_claim(1)?;
    append(&mut history, &first, b"acknowledged")?;
    let after_cut = history.fork();
    (history.put(&first, "object", b"lost")).map_err(|error| error_text(&error))?;
    let before = history.disk.op_count();
    let _interrupted = history.open_and_claim(2)?;
    recovers_after_revival(after_cut, &history.disk.writes_since(before))
}

/// Two owners in a row die before their claims are flushed. If a power cut could take the first
/// claim, the second would be an epoch ahead of the next owner.
#[test]
fn claim_flushes_an_unused_claim_before_its_superblock() -> Verdict {
    let mut history = History::new(ALL_GUARDS_ON);
    let first = history.open_and_claim(1)?;
    append(&mut history, &first, b"acknowledged")?;
    let mut before = 0;
    for node in [2, 3] {
        fail_flushes_after_a_superblock(&history);
        before = history.disk.op_count();
        assert!(history.open_and_claim(node).is_err(), "it is killed");
    }
    let last_claim = history.disk.writes_since(before);
    history.disk = ScriptedDisk::new(history.disk.power_cut_state().0, 256);
    recovers_after_revival(history, &last_claim)
}

/// When a block is rewritten in the segment itself (its home location), the block's last frame may
/// have started in the previous block.
#[test]
fn a_record_that_ends_in_a_torn_block_is_read_from_its_shadow() -> Verdict {
    let mut history = History::new(ALL_GUARDS_ON);
    let log = history.open_and_claim(1)?;
    append(&mut history, &log, &[1; 300])?; // From block 1 into block 2,
    append(&mut history, &log, &[2; 8])?; // which is now in a shadow slot,
    let torn = history.fork();
    append(&mut history, &log, &[3; 300])?; // and is rewritten at home.
    let last = history.last_write();
    assert_eq!(last.start % 256, 0, "whole blocks");
    torn.disk.garble(last);
    torn.check_recovers()
}

#[test]
fn a_head_in_a_torn_block_is_read_from_its_shadow() -> Verdict {
    let mut history = History::of(LARGER_BLOCKS, ALL_GUARDS_ON);
    let log = history.open_and_claim(1)?;
    append(&mut history, &log, &[1; 8])?; // Written with the segment header.
    append(&mut history, &log, &[1; 8])?; // Follows both, in a shadow slot.
    let torn = history.fork();
    append(&mut history, &log, &[2; 600])?;
    let (_, bytes) = history.disk.writes_since(0).pop().expect("it was written");
    assert!(bytes.starts_with(b"QSEG"), "the head is written again");
    torn.disk.garble(history.last_write());
    torn.check_recovers()?;
    let (found, _) = torn.open()?;
    let is_header_note = |note: &Note| matches!(note, Note::SegmentHead { .. });
    assert!(!found.notes.iter().any(is_header_note), "it is there");
    Ok(())
}

/// If a segment's header is lost, its frames prove that the segment was started.
#[test]
fn segment_with_lost_header_is_detected() -> Verdict {
    let mut history = History::new(ALL_GUARDS_ON);
    let log = history.open_and_claim(1)?;
    let mut begun = 0;
    for number in 1..=4 {
        append(&mut history, &log, &[number; 700])?;
        let (offset, bytes) = history.disk.writes_since(0).pop().expect("a record");
        if bytes.starts_with(b"QSEG") {
            begun = offset;
        }
    }
    history.disk.garble(begun..begun + 128);
    history.check_recovers()?; // The header is reconstructed.
    history.disk.garble(begun + 128..begun + 192);
    history.check_refuses() // The first frame is damaged too, but not the second.
}

/// An in-flight write of the previous owner may arrive at any time during the next epoch.
#[test]
fn a_late_write_hits_nothing_of_the_next_epoch_at_any_time() -> Verdict {
    let mut late = Vec::new();
    for refused in 0..11 {
        let mut history = History::new(ALL_GUARDS_ON);
        let older = history.open_and_claim(1)?;
        let mut count = 0;
        history.disk.set_script(move |op| {
            count += u32::from(matches!(op, Op::Write { .. }));
            if count > refused {
                ScriptedOutcome::Fail
            } else {
                ScriptedOutcome::Do
            }
        });
        let mut work = || -> Result<(), WriteError> {
            for number in 1..=3 {
                history.append(&older, &[number; 700])?;
            }
            history.put(&older, "disk", b"a value")?;
            history.checkpoint(&older, 3, 16)
        };
        let ended = work().is_err();
        history.disk.clear_script();
        assert!(ended, "the disk refuses write {refused}");
        let (offset, bytes) = history
            .disk
            .writes_since(0)
            .pop()
            .expect("what was refused");
        late.push(history.is_frame(offset));
        let newer = history.open_and_claim(2)?;
        for number in 0..30_u8 {
            append_if_there_is_room(&mut history, &newer, &[number; 700])?;
            if number % 10 == 5 {
                history
                    .put(&newer, "name", &[number; 100])
                    .map_err(|e| error_text(&e))?;
            }
            let hit = history.fork();
            hit.disk.write_unrecorded(offset, &bytes);
            hit.check_recovers()
                .map_err(|why| format!("write {refused}, after {number}: {why}"))?;
        }
    }
    assert!(
        late.contains(&true) && late.contains(&false),
        "of each kind"
    );
    Ok(())
}

/// There are five segments. One holds a retained record, two may still receive writes from the
/// previous owner, and one is left over. The fifth is the current owner's first segment, which is
/// still empty. The bug: the owner moved on without writing to that segment, and the ring wrapped
/// around to it while the superblock still referenced it.
#[test]
fn owner_does_not_leave_an_empty_first_segment() -> Verdict {
    let five = Format {
        segments: 5,
        ..SCALED_DOWN_FORMAT
    };
    let mut history = History::of(five, ALL_GUARDS_ON);
    let log = history.open_and_claim(1)?;
    append(&mut history, &log, b"covered")?;
    append(&mut history, &log, b"kept")?;
    let _idle = history.open_and_claim(2)?;
    let log = history.open_and_claim(3)?;
    history
        .checkpoint(&log, 1, 16)
        .map_err(|e| error_text(&e))?; // Appends may now roll over.
    loop {
        match history.append(&log, &[1; 700]) {
            Err(WriteError::Full { .. }) => return Ok(()),
            other => other.map_err(|e| error_text(&e))?,
        }
        history.check_recovers()?;
    }
}

/// Appends `record` just before the next superblock write, as a concurrent thread would.
fn append_during_next_superblock_write(history: &mut History, log: &Arc<Owner>, record: &[u8]) {
    let (layout, weak_log) = (history.layout, Arc::downgrade(log));
    let (mut due, copy) = (true, record.to_vec());
    history.disk.set_script(move |op| {
        let is_superblock_write =
            matches!(op, Op::Write { offset, .. } if (*offset as u64) < layout.scratch());
        if is_superblock_write && std::mem::take(&mut due) {
            let log = weak_log.upgrade().expect("it writes");
            log.append_durable(&copy).expect("it has room");
        }
        ScriptedOutcome::Do
    });
    history.oracle.submit(log.position().next, record);
}

/// The owner moves on from a segment while it is writing a superblock that references that segment.
/// The bug: the owner considered the segment free and reused it. When a block of the segment was
/// then torn, recovery did not search the segment's shadow slots.
#[test]
fn segment_referenced_by_a_superblock_is_not_reused() -> Verdict {
    let five = Format {
        segments: 5,
        ..LARGER_BLOCKS
    };
    let mut history = History::of(five, ALL_GUARDS_ON);
    let before = history.open_and_claim(1)?;
    append(&mut history, &before, b"covered")?;
    drop(before);
    let log = Arc::new(history.open_and_claim(2)?);
    append(&mut history, &log, b"in shadow 0")?;
    append(&mut history, &log, b"in shadow 1")?;
    history
        .checkpoint(&log, 3, 16)
        .map_err(|e| error_text(&e))?;
    append_during_next_superblock_write(&mut history, &log, &[0; 300]);
    history
        .checkpoint(&log, 3, 16)
        .map_err(|e| error_text(&e))?;
    history.oracle.acknowledge(Lsn(4));
    let mut begun = 0;
    for size in [100, 8].into_iter().cycle() {
        let torn = history.fork();
        match history.append(&log, &vec![7; size]) {
            Err(WriteError::Full { .. }) => break,
            other => other.map_err(|e| error_text(&e))?,
        }
        let (_, bytes) = history.disk.writes_since(0).pop().expect("a record");
        begun += u32::from(bytes.starts_with(b"QSEG"));
        let (found, _) = history.open()?;
        history.oracle.validate(&found, Tolerance::Nothing)?;
        assert_eq!(found.notes, [], "nothing is missed");
        let last = history.last_write();
        torn.disk
            .write_unrecorded(last.start, &history.disk.image()[last.clone()]);
        torn.disk.garble(last);
        torn.check_recovers()?;
    }
    assert!(begun > 0, "the ring is gone through");
    Ok(())
}

/// During a superblock write, the owner picks its next segment among the segments that were free
/// before the write. A reader of the new superblock may consider different segments free. The
/// owner's write to its new segment arrives late, so the next epoch must avoid that segment.
#[test]
fn next_epoch_avoids_segment_started_during_superblock_write() -> Verdict {
    let mut begun = 0;
    for (segments, past) in (5..=7).flat_map(|segments| (0..64).map(move |past| (segments, past))) {
        let mut history = History::of(
            Format {
                segments,
                ..SCALED_DOWN_FORMAT
            },
            ALL_GUARDS_ON,
        );
        let older = Arc::new(owner_with_predecessors(&mut history, past)?);
        let upto = history.oracle.submitted();
        let before = (history.disk.image(), history.disk.op_count());
        append_during_next_superblock_write(&mut history, &older, &[9; 700]);
        history
            .checkpoint(&older, upto, 16)
            .map_err(|e| error_text(&e))?;
        history.disk.clear_script();
        let writes = history.disk.writes_since(before.1).into_iter();
        let mut frames = writes.filter(|(_, bytes)| bytes.starts_with(b"QSEG"));
        let Some((offset, bytes)) = frames.next() else {
            continue; // There was no segment to spare.
        };
        begun += 1;
        drop(older);
        history
            .disk
            .write_unrecorded(offset, &before.0[offset..][..bytes.len()]);
        let newer = history.open_and_claim(9)?;
        for number in 0..12 {
            append_if_there_is_room(&mut history, &newer, &[number; 700])?;
            let hit = history.fork();
            hit.disk.write_unrecorded(offset, &bytes);
            hit.check_recovers()
                .map_err(|why| format!("past {past} of {segments}, after {number}: {why}"))?;
        }
    }
    assert!(begun > 50, "{begun}");
    Ok(())
}

/// Runs three owners. For each owner, the bits of `past` select whether it leaves a retained record
/// and whether it writes a checkpoint.
fn owner_with_predecessors(history: &mut History, past: u32) -> Result<Owner, String> {
    let mut log = history.open_and_claim(1)?;
    for node in 0..3 {
        if past & (1 << node) != 0 {
            append_if_there_is_room(history, &log, &[1; 40])?;
        }
        if past & (8 << node) != 0 {
            let upto = history.oracle.submitted();
            history
                .checkpoint(&log, upto, 16)
                .map_err(|e| error_text(&e))?;
        }
        log = history.open_and_claim(node + 2)?;
    }
    append_if_there_is_room(history, &log, &[2; 40])?;
    let upto = history.oracle.submitted();
    history
        .checkpoint(&log, upto, 16)
        .map_err(|e| error_text(&e))?;
    Ok(log)
}

#[test]
fn no_segment_is_begun_for_a_seal() -> Verdict {
    for size in (0..700).step_by(24) {
        let mut history = History::new(ALL_GUARDS_ON);
        let log = history.open_and_claim(1)?;
        for number in 0..20_u8 {
            match history.append(&log, &vec![number; size]) {
                Err(WriteError::Full { .. }) => break,
                other => other.map_err(|e| error_text(&e))?,
            }
            log.seal().map_err(|e| error_text(&e))?;
        }
        history.check_recovers()?;
        let begun = history.disk.writes_since(0);
        let mut begun = begun.iter().filter(|(_, bytes)| bytes.starts_with(b"QSEG"));
        // Check the kind of the first frame, which follows the 128-byte header. Kind 2 is a seal.
        assert!(begun.all(|(_, bytes)| bytes[128 + 14] != 2));
    }
    Ok(())
}

/// An owner was interrupted while claiming the log. The next owner did not see that attempt, and
/// claims the same epoch with the same superblock number.
#[test]
fn used_superblock_wins_over_another_of_the_same_epoch() -> Verdict {
    let mut history = History::new(ALL_GUARDS_ON);
    let log = history.open_and_claim(1)?;
    append(&mut history, &log, b"acknowledged")?;
    let mut short = history.fork();
    let (_, opened) = short.open()?;
    let unused = opened.claim(claim_of(2, 22)).map_err(|e| e.to_string())?;
    let claim_writes = short.disk.writes_since(0);
    let mut late = claim_writes.iter();
    let (offset, bytes) = late
        .find(|(offset, _)| short.is_superblock(*offset))
        .expect("its first copy");
    let before = history.fork();
    let log = history.open_and_claim(3)?;
    append(&mut history, &log, b"of the one that counts")?;
    append(&mut history, &log, b"and another")?; // In a shadow slot.
    history.disk.write_unrecorded(*offset, bytes);
    history.check_recovers()?;
    // If neither owner started a segment, either superblock will do.
    let second = history.disk.writes_since(0);
    let mut copies = second
        .iter()
        .filter(|(offset, _)| history.is_superblock(*offset));
    let (other, second) = copies.next_back().expect("its second copy");
    before.disk.write_unrecorded(*offset, bytes);
    before.disk.write_unrecorded(*other, second);
    before.check_recovers()?;
    // If both owners started a segment, they wrote concurrently.
    append(&mut short, &unused, b"of the other")?;
    let first_frame = short.disk.writes_since(0).pop();
    let (head, first_frame) = first_frame.expect("its first segment");
    history.disk.write_unrecorded(head, &first_frame);
    match RecoveredData::open(Arc::clone(&history.disk), ALL_GUARDS_ON) {
        Err(_) => Ok(()),
        Ok(_) => Err("SERVED: two owners wrote concurrently".into()),
    }
}

/// Replaying the log brings an outdated checkpoint up to date, but there is no such remedy for an
/// outdated object.
#[test]
fn older_catalogue_is_used_only_if_no_object_changed() -> Verdict {
    let mut history = History::new(ALL_GUARDS_ON);
    let log = history.open_and_claim(1)?;
    history
        .put(&log, "disk", b"first")
        .map_err(|e| error_text(&e))?;
    append(&mut history, &log, b"a record")?;
    let newest = |history: &History, before: usize| {
        let mut writes = history.disk.writes_since(before).into_iter();
        let (offset, bytes) = writes
            .rfind(|(offset, _)| history.is_catalogue(*offset))
            .expect("one was written");
        offset..offset + bytes.len()
    };
    history
        .checkpoint(&log, 1, 16)
        .map_err(|e| error_text(&e))?;
    let damaged = history.fork();
    damaged.disk.garble(newest(&history, 0));
    damaged.check_recovers()?;
    history
        .put(&log, "disk", b"second")
        .map_err(|e| error_text(&e))?;
    history.disk.garble(newest(&history, 0));
    history.check_refuses()
}

#[test]
fn flipped_bit_in_catalogue_or_chunk_is_repaired() -> Verdict {
    let mut history = History::new(ALL_GUARDS_ON);
    let log = history.open_and_claim(1)?;
    append(&mut history, &log, b"a record")?;
    history
        .put(&log, "disk", &[7; 300])
        .map_err(|e| error_text(&e))?;
    history
        .checkpoint(&log, 1, 300)
        .map_err(|e| error_text(&e))?;
    let mut flipped = 0;
    for (offset, _) in history.disk.writes_since(0) {
        if history.is_chunk(offset) || history.is_catalogue(offset) {
            let damaged = history.fork();
            damaged.disk.flip(offset + 5, 6);
            damaged.check_recovers()?;
            flipped += 1;
        }
    }
    assert!(flipped > 4);
    Ok(())
}

/// A new owner finds no free segment only if the superblocks are older than the log, or if a
/// previous owner used every segment. This test covers the second case.
#[test]
fn claim_fails_without_a_free_segment() -> Verdict {
    let mut history = History::new(Guards::without(Guard::Reserve));
    let log = history.open_and_claim(1)?;
    while history.append(&log, &[1; 700]).is_ok() {}
    history.guards = ALL_GUARDS_ON;
    let (_, opened) = history.open()?;
    match opened.claim(claim_of(2, 9)) {
        Err(ClaimError::NoSegment { .. }) => Ok(()),
        other => Err(format!("{other:?}")),
    }
}

/// A new log is created in the region, and then a delayed superblock write from the old log arrives
/// with a higher epoch.
#[test]
fn late_superblock_of_a_previous_log_is_ignored() -> Verdict {
    let mut before = History::new(ALL_GUARDS_ON);
    for node in 1..=5 {
        let _log = before.open_and_claim(node)?;
    }
    let claims = before.disk.writes_since(0);
    for (offset, bytes) in claims {
        if !bytes.starts_with(b"QLOG-SB\0") {
            continue;
        }
        let mut history = before.fork();
        history.create();
        history.oracle = Oracle::default();
        let log = history.open_and_claim(1)?;
        append(&mut history, &log, b"acknowledged")?;
        history.disk.write_unrecorded(offset, &bytes);
        history.check_recovers()?;
        let (found, _) = history.open()?;
        let offset = offset as u64;
        assert_eq!(found.notes, [Note::SuperblockCopy { offset }]);
        let seen = qlog::inspect::inspect(&history.disk, &mut |_, _| {});
        let described = seen.superblocks.iter().find(|copy| copy.offset == offset);
        let health = format!("{:?}", described.map(|copy| &copy.health));
        assert!(health.contains("belongs to another log"), "{health}");
    }
    Ok(())
}

#[test]
fn tie_between_superblocks_of_two_logs_is_refused() -> Verdict {
    let mut before = History::new(ALL_GUARDS_ON);
    let _log = before.open_and_claim(1)?;
    let history = before.fork();
    history.create();
    let mut claims = before.disk.writes_since(0).into_iter();
    let copies = claims.rfind(|(offset, _)| *offset < 8 * 4096);
    let (offset, bytes) = copies.expect("the first copy of the claim");
    let two = history.fork();
    two.disk.write_unrecorded(offset, &bytes);
    two.check_recovers()?; // Two copies of the new log, one of the old.
    let second = offset + usize::try_from(two.layout.region_bytes()).expect("small") - 8 * 4096;
    two.disk
        .write_unrecorded(second, &before.disk.image()[second..][..4096]);
    match RecoveredData::open(Arc::clone(&two.disk), ALL_GUARDS_ON) {
        Err(OpenError::Region(_)) => Ok(()),
        other => Err(format!("{:?}", other.map(|(found, _)| found))),
    }
}

/// Power fails while a log is created over an existing one. The old log must be either intact or
/// gone.
#[test]
fn interrupted_create_leaves_the_old_log_intact_or_gone() -> Verdict {
    let mut before = History::new(ALL_GUARDS_ON);
    for node in 1..=3 {
        let log = before.open_and_claim(node)?;
        if node < 3 {
            append(&mut before, &log, &[7; 300])?;
        }
        before
            .put(&log, "disk", &[1; 20])
            .map_err(|e| error_text(&e))?;
        before
            .put(&log, "disk", &[2; 20])
            .map_err(|e| error_text(&e))?;
    }
    let (_, opened) = before.open()?;
    let id = opened.id();
    let again = before.fork();
    again.create();
    let writes = again.disk.writes_since(0);
    let (mut gone, mut kept) = (0, 0);
    let validate = |image: &[u8]| {
        let cut = History {
            disk: ScriptedDisk::new(image.to_vec(), 256),
            ..before.fork()
        };
        match RecoveredData::open(Arc::clone(&cut.disk), ALL_GUARDS_ON) {
            Ok((found, opened)) if opened.id() == id => {
                before.oracle.validate(&found, Tolerance::Nothing)?;
                Oracle::check_objects_intact(&found).map(|()| true)
            }
            Ok(_) | Err(_) => Ok::<_, String>(false),
        }
    };
    let mut image = before.disk.image();
    for (offset, bytes) in writes {
        for torn in (0..bytes.len()).step_by(4096) {
            for part in [0..torn, torn..bytes.len()] {
                let mut cut = image.clone();
                cut[offset..][part.clone()].copy_from_slice(&bytes[part]);
                let served = validate(&cut)?;
                kept += u32::from(served);
                gone += u32::from(!served);
            }
        }
        image[offset..][..bytes.len()].copy_from_slice(&bytes);
    }
    assert!(kept > 8 && gone > 8, "{kept} {gone}");
    Ok(())
}

/// A checkpoint of all records frees space for any ring size and any state left by previous owners.
#[test]
fn after_a_checkpoint_of_everything_a_full_log_takes_records_again() -> Verdict {
    for (segments, past) in (4..=7).flat_map(|segments| (0..64).map(move |past| (segments, past))) {
        let mut history = History::of(
            Format {
                segments,
                ..SCALED_DOWN_FORMAT
            },
            ALL_GUARDS_ON,
        );
        let log = owner_with_predecessors(&mut history, past)?;
        check_continues_when_full(&mut history, &log)
            .map_err(|why| format!("past {past} of {segments}: {why}"))?;
    }
    Ok(())
}

/// Three of the five segments are set aside for the previous owner's in-flight writes. Of the other
/// two, one is the current segment and one holds the records since the previous checkpoint.
#[test]
fn checkpoint_frees_space_despite_segments_set_aside() -> Verdict {
    let five = Format {
        segments: 5,
        ..SCALED_DOWN_FORMAT
    };
    let mut history = History::of(five, ALL_GUARDS_ON);
    let log = history.open_and_claim(1)?;
    append(&mut history, &log, b"a record")?;
    let _idle = history.open_and_claim(2)?;
    let log = history.open_and_claim(3)?;
    append(&mut history, &log, b"another")?;
    for _twice in 0..2 {
        history
            .checkpoint(&log, 2, 16)
            .map_err(|e| error_text(&e))?;
    }
    let log = history.open_and_claim(4)?;
    check_continues_when_full(&mut history, &log)
}

fn check_continues_when_full(history: &mut History, log: &Owner) -> Verdict {
    let mut full = 0;
    for number in 0..40 {
        match history.append(log, &[number; 700]) {
            Err(WriteError::Full { .. }) => full += 1,
            other => {
                other.map_err(|e| error_text(&e))?;
                continue;
            }
        }
        let upto = history.oracle.submitted();
        history
            .checkpoint(log, upto, 16)
            .map_err(|e| error_text(&e))?;
        history
            .append(log, &[number; 700])
            .map_err(|e| format!("record {number}: {}", error_text(&e)))?;
    }
    assert!(full > 0, "it was full");
    Ok(())
}

/// The owner hands the log over while a checkpoint is in progress. The checkpoint fails and poisons
/// the handle. The handle then writes nothing more, not even the hand-over record.
#[test]
fn log_poisoned_while_parking_is_not_parked() -> Verdict {
    let mut history = History::new(ALL_GUARDS_ON);
    let log = Arc::new(history.open_and_claim(1)?);
    append(&mut history, &log, b"a record")?;
    let (layout, weak_log) = (history.layout, Arc::downgrade(&log));
    let (park_sender, parked) = std::sync::mpsc::channel();
    history.disk.set_script(move |op| {
        let is_chunk = |offset: &usize| *offset as u64 >= layout.chunk(0);
        if !matches!(op, Op::Write { offset, .. } if is_chunk(offset)) {
            return ScriptedOutcome::Do;
        }
        let (log, sender) = (weak_log.upgrade().expect("it writes"), park_sender.clone());
        let parks = Arc::clone(&log);
        std::thread::spawn(move || sender.send(parks.park()));
        while log.seal() != Err(WriteError::Closed) {
            std::thread::yield_now();
        }
        ScriptedOutcome::Fail
    });
    let ended = log.checkpoint(Lsn(1), b"state").expect_err("it failed");
    let before = history.disk.op_count();
    let parked = parked.recv().expect("it ends");
    assert_eq!(parked, Err(ended));
    assert_eq!(history.disk.writes_since(before).len(), 0);
    assert_eq!(history.open()?.1.parked(), None);
    Ok(())
}
