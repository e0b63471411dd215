use super::{Plan, Session, rehearse};
use crate::host::now;
use crate::lun::internal::TRANSFER_BYTES_MAX;
use crate::test_dir::TestDir;
use quorum_protocol::arbitration::internal::rehearsal::{
    Cause, FAILURES_TO_CONFIRM, Outcome, Reason, Rehearsal,
};
use quorum_protocol::arbitration::{Mode, NodeNumber};
use quorum_protocol::times::{Profile, Times};
use scsi::device::{Completion, Data, Device, DeviceError, ResetError};
use scsi::disk::{Disk, Options};
use scsi::reservation::{Answer, Key, RegisterOptions, ReservationType, ResetScope, Verb};
use scsi::wire::cdb::Cdb;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(60);

const PLAN: Plan = Plan {
    times: Times {
        command_bound: TIMEOUT,
        ..Profile::Default.times(Mode::Persistent)
    },
    node: Some(NodeNumber(2)),
    transfer_bound: TIMEOUT,
    bytes_max: TRANSFER_BYTES_MAX,
};

fn open(dir: &TestDir, nexus: &str) -> Disk {
    let name = format!("emu:{}/disk?nexus={nexus}", dir.path().display());
    scsi::disk::open(&name, &Options::default()).unwrap()
}

/// Creates a disk that the nexus `a` holds.
fn held_disk(name: &str) -> TestDir {
    let dir = TestDir::new(name);
    let (key, kind) = (Key::new(7).unwrap(), ReservationType::WriteExclusive);
    let register = Verb::Register {
        existing: None,
        new: Some(key),
        options: RegisterOptions::default(),
    };
    let mut disk = open(&dir, "a");
    for verb in [Verb::ReadState, register, Verb::Reserve { key, kind }] {
        let answer = disk.paths[0].reservations.perform(&verb, TIMEOUT).answer;
        assert!(matches!(answer, Answer::Done(_)), "{answer}");
    }
    dir
}

/// Returns the outcome of each step, after enough passes to confirm a failure.
fn outcomes(disk: &mut Disk, session: Session) -> Vec<Outcome> {
    let mut rehearsal = Rehearsal::new(Mode::Persistent);
    for _ in 0..FAILURES_TO_CONFIRM {
        assert_eq!(rehearse(&mut rehearsal, disk, &PLAN), session);
    }
    let findings = rehearsal.findings(now()).into_iter();
    findings.map(|finding| finding.outcome).collect()
}

#[test]
fn standby_proves_every_step_and_changes_nothing() {
    let dir = held_disk("rehearsal-sound");
    let mut disk = open(&dir, "b");
    let state = |disk: &mut Disk| scsi::internal::read_state(&mut disk.paths, TIMEOUT).unwrap();
    let before = state(&mut disk);
    let outcomes = outcomes(&mut disk, Session::Usable);
    let is_proven = |outcome: &&Outcome| matches!(outcome, Outcome::Proven { .. });
    assert_eq!(outcomes.iter().filter(is_proven).count(), 4, "{outcomes:?}");
    assert_eq!(state(&mut disk), before);
}

#[test]
fn shared_nexus_fails_but_an_open_disk_proves_nothing() {
    let last = |dir| outcomes(&mut open(&dir, "a"), Session::Usable).pop();
    let shared = Outcome::Failed(Cause::SharedNexus);
    assert_eq!(last(held_disk("rehearsal-shared")), Some(shared));
    let open = Outcome::Unproven(Reason::NotHeld);
    assert_eq!(last(TestDir::new("rehearsal-open")), Some(open));
}

/// Loses the transfers in one direction that have at least this many bytes.
struct BlackHole {
    device: Box<dyn Device>,
    is_inbound: bool,
    bytes: usize,
}

impl Device for BlackHole {
    fn execute(
        &mut self,
        cdb: &Cdb,
        data: Data<'_>,
        bound: Duration,
    ) -> Result<Completion, DeviceError> {
        let is_lost = match &data {
            Data::None => false,
            Data::In(buffer) => self.is_inbound && buffer.len() >= self.bytes,
            Data::Out(bytes) => !self.is_inbound && bytes.len() >= self.bytes,
        };
        if is_lost {
            return Err(DeviceError::TimedOut);
        }
        self.device.execute(cdb, data, bound)
    }

    fn reset(&mut self, _: ResetScope, _: bool, _: Duration) -> Result<(), ResetError> {
        panic!("a rehearsal resets the disk");
    }
}

#[test]
fn lost_transfer_of_any_length_in_either_direction_fails() {
    let dir = held_disk("rehearsal-lost");
    for (is_inbound, steps) in [(true, 2), (false, 3)] {
        for bytes in [16 << 10, TRANSFER_BYTES_MAX] {
            let mut disk = open(&dir, "b");
            let device = disk.paths[0].device.take().unwrap();
            disk.paths[0].device = Some(Box::new(BlackHole {
                device,
                is_inbound,
                bytes,
            }));
            let outcomes = outcomes(&mut disk, Session::Wedged);
            let lost = Outcome::Failed(Cause::LargeTransfers { bytes });
            assert_eq!((outcomes.len(), outcomes.last()), (steps, Some(&lost)));
        }
    }
}
