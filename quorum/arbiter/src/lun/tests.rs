//! Tests of logs on a unit whose commands fail.

use super::Lun;
use super::path::LostWrite;
use crate::test_dir::TestDir;
use qlog::{Claim, Cluster, Fencing, Format, Lsn, Note, Owner, Storage};
use quorum_protocol::arbitration::PathId;
use scsi::device::fault;
use scsi::device::{Completion, Data, Device, DeviceError, ResetError};
use scsi::reservation::ResetScope;
use scsi::wire::cdb::{Cdb, Command};
use scsi::wire::sense::Sense;
use scsi::wire::status::Status;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use test_support::Scratch;

const TIMEOUT: Duration = Duration::from_secs(30);
const REGION_BYTES: u64 = 4 << 20;

/// A hook that is called with the byte range of each read. It may return a failure to replace the
/// unit's response.
type Fault = fn(Range<u64>) -> Option<Result<Sense, DeviceError>>;

struct FaultyDevice(Box<dyn Device>, Arc<AtomicBool>, Fault);

impl Device for FaultyDevice {
    fn execute(
        &mut self,
        cdb: &Cdb,
        data: Data<'_>,
        timeout: Duration,
    ) -> Result<Completion, DeviceError> {
        if let Ok(Command::Read { range, .. }) = Command::parse(cdb.as_bytes())
            && self.1.load(Ordering::Relaxed)
            && let Some(fault) =
                self.2(range.lba() * 512..(range.lba() + u64::from(range.blocks())) * 512)
        {
            return fault.map(|sense| Completion {
                status: Status::CHECK_CONDITION,
                sense: Some(sense),
                transferred: 0,
            });
        }
        self.0.execute(cdb, data, timeout)
    }

    fn reset(
        &mut self,
        scope: ResetScope,
        escalate: bool,
        timeout: Duration,
    ) -> Result<(), ResetError> {
        self.0.reset(scope, escalate, timeout)
    }
}

/// Writes a log with one record, then opens it as the owner with `fault` injected into the unit.
fn open_with(fault: Fault) -> Result<(Lsn, Vec<Note>), qlog::OpenError> {
    let directory = Scratch::dir();
    let name = format!("emu:{}?nexus=a", directory.join("disk").display());
    let unit = Box::new(scsi::emulated::open(&name, TIMEOUT).unwrap());
    let is_faulty = Arc::new(AtomicBool::new(false));
    let lun = Lun::open(
        Box::new(FaultyDevice(unit, Arc::clone(&is_faulty), fault)),
        TIMEOUT,
    );
    let lun = lun.unwrap().part(0..REGION_BYTES).unwrap();
    let format = Format::for_region(REGION_BYTES, 512).unwrap();
    qlog::create(&lun.unfenced(), format, Cluster::default(), &mut |_| {}).unwrap();
    let found = qlog::open(lun.unfenced(), &mut ()).unwrap();
    let log = found.claim(Claim::new(Owner::default(), Fencing::Unfenced));
    log.unwrap().append_durable(b"acknowledged").unwrap();
    is_faulty.store(true, Ordering::Relaxed);
    let found = qlog::open(lun.unfenced(), &mut ());
    found.map(|found| (found.next_lsn(), found.notes().to_vec()))
}

fn is_in_the_ring(bytes: &Range<u64>) -> bool {
    (32 << 10..REGION_BYTES / 2).contains(&bytes.start)
}

#[test]
fn a_busy_unit_is_read_in_smaller_pieces() {
    let busy: Fault =
        |bytes| (bytes.end - bytes.start > 64 << 10).then_some(Err(DeviceError::TimedOut));
    assert_eq!(open_with(busy).unwrap(), (Lsn(2), Vec::new()));
}

#[test]
fn a_unit_that_stops_answering_leaves_the_outcome_unknown() {
    let silent: Fault = |bytes| is_in_the_ring(&bytes).then_some(Err(DeviceError::TimedOut));
    let reset: Fault = |bytes| is_in_the_ring(&bytes).then_some(Ok(Sense::RESET_OCCURRED));
    for (name, fault) in [("silent", silent), ("reset", reset)] {
        let error = open_with(fault).unwrap_err();
        assert!(error.is_inconclusive(), "{name}: {error}");
    }
}

#[test]
fn an_owner_reads_around_a_medium_error() {
    let bad: Fault = |bytes| (bytes.start == 0).then_some(Ok(Sense::UNRECOVERED_READ_ERROR));
    let notes = vec![Note::SuperblockCopy { offset: 0 }];
    assert_eq!(open_with(bad).unwrap(), (Lsn(2), notes));
}

/// Opens an emulated unit with a fault schedule.
fn lun_with(dir: &TestDir, schedule: &str) -> Lun {
    Lun::open(unit_with(dir, "a", schedule), TIMEOUT).unwrap()
}

fn unit_with(dir: &TestDir, nexus: &str, schedule: &str) -> Box<dyn Device> {
    let name = format!("emu:{}?nexus={nexus}", dir.path().join("disk").display());
    let unit = scsi::emulated::open(&name, TIMEOUT).unwrap();
    let unit = fault::Fault::new(unit, schedule.parse().unwrap(), Box::new(|_| {}));
    Box::new(unit.unwrap())
}

#[test]
fn a_write_is_acknowledged_only_if_it_is_stored_and_repeated_only_if_it_was_not_executed() {
    const ALL: usize = 256 << 10;
    for (schedule, is_acknowledged, stored) in [
        ("at 1 WRITE: truncate 0", false, 0),
        ("at 1 WRITE: truncate 4096", false, 4096),
        ("at 1 WRITE: drop", false, 0),
        ("at 1 WRITE: timeout-without-effect", false, 0),
        ("at 1 WRITE: sense 01/0c/01", false, 0),
        ("WRITE: sense 05/24/00", false, 0),
        ("SYNC: drop", false, ALL),
        ("SYNC: sense 01/5d/00", true, ALL),
        (
            "first 3 WRITE: status 08; first 3 SYNC: status 28",
            true,
            ALL,
        ),
        ("LONG: sense 05/24/00", true, ALL),
        ("first 3 WRITE: sense 02/04/0a", true, ALL),
        ("first 3 WRITE: sense 02/04/01", true, ALL),
        ("at 1 WRITE: sense 02/04/0b", false, 0),
        ("at 1 WRITE: sense 0b/44/00", false, 0),
        ("at 1 SYNC: sense 0b/44/00", false, ALL),
        ("first 3 READ: sense 0b/44/00", true, ALL),
    ] {
        let dir = TestDir::new("lun-writes");
        let (lun, mut bytes) = (lun_with(&dir, schedule), vec![7; ALL]);
        let written = lun.unfenced().write_all_durable(&[(0, &bytes)]);
        lun.reader().read_at(0, &mut bytes).unwrap();
        let found = bytes.partition_point(|byte| *byte == 7);
        assert_eq!(
            (written.is_ok(), found),
            (is_acknowledged, stored),
            "{schedule}"
        );
    }
}

#[test]
fn only_an_attention_that_cannot_mean_a_lost_reservation_or_another_unit_is_repeated() {
    let harmless = ["2a/01", "2a/06", "38/07", "5d/00"];
    let others = [
        "28/00", "29/00", "29/03", "29/07", "2a/00", "2a/03", "2a/04", "2a/05", "2a/09", "2f/00",
        "3f/03", "3f/0e", "80/01",
    ];
    let write_and_read = |schedule: &str| {
        let dir = TestDir::new("lun-attentions");
        let (storage, mut stored) = (lun_with(&dir, schedule).unfenced(), [0; 512]);
        storage.write_all_durable(&[(0, &[7; 512])]).ok()?;
        storage.read_at(0, &mut stored).ok().map(|()| stored)
    };
    for command in ["WRITE", "SYNC", "READ"] {
        for code in harmless.iter().chain(&others) {
            let schedule = format!("first 2 {command}: sense 06/{code}");
            let expected = harmless.contains(code).then_some([7; 512]);
            assert_eq!(write_and_read(&schedule), expected, "{schedule}");
        }
    }
    let then_preempted = "at 1 WRITE: sense 06/2a/06; at 2 WRITE: sense 06/2a/05";
    for schedule in [then_preempted, "WRITE: sense 06/2a/06"] {
        assert_eq!(write_and_read(schedule), None, "{schedule}");
    }
}

#[test]
fn a_log_outlasts_a_transition_of_all_paths_and_avoids_one_that_stays_in_it() {
    const BRIEF: &str = "first 3 opcode 00: sense 02/04/0a; first 3 READ: sense 0b/44/00";
    const LASTING: &str = "opcode 00: sense 02/04/0a; READ: sense 02/04/0a; WRITE: sense 02/04/0a";
    for schedules in [[BRIEF, BRIEF], [LASTING, BRIEF]] {
        let dir = TestDir::new("lun-transition");
        let lun = lun_with(&dir, schedules[0]);
        let second = unit_with(&dir, "b", schedules[1]);
        lun.paths().add(PathId(1), "second".into(), second);
        let (storage, mut stored) = (lun.unfenced(), [0; 512]);
        storage.write_all_durable(&[(0, &[7; 512])]).unwrap();
        storage.read_at(0, &mut stored).unwrap();
        assert_eq!(stored, [7; 512], "{schedules:?}");
    }
}

#[test]
fn good_without_data_does_not_show_that_a_path_has_drained() {
    let dir = TestDir::new("lun-drained");
    let lun = lun_with(&dir, "WRITE: truncate 0; at 2 opcode 9e: truncate 0");
    lun.unfenced().write_at(0, &[7; 4096]).unwrap_err();
    let path = lun.paths().current();
    for expected in [LostWrite::Unreported, LostWrite::None] {
        path.probe(TIMEOUT).unwrap();
        assert_eq!(path.lost_write(), expected);
    }
}

#[test]
fn a_write_after_a_silence_waits_until_the_unit_is_identified() {
    for wwid in ["naa.1", "eui.1", "t10.vendor-1"] {
        let dir = TestDir::new("lun-silence");
        let mut lun = lun_with(&dir, "at 1 INQUIRY: timeout-without-effect");
        Arc::get_mut(&mut lun.shared).unwrap().wwid = Some(wwid.into());
        let (storage, mut stored) = (lun.unfenced(), [0; 512]);
        storage.write_at(0, &[1; 512]).unwrap();
        std::thread::sleep(super::identity::SILENCE_MAX);
        let error = storage.write_at(0, &[2; 512]).unwrap_err().to_string();
        assert!(error.contains("INQUIRY"), "{error}");
        lun.reader().read_at(0, &mut stored).unwrap();
        assert_eq!(stored, [1; 512]);
    }
}
