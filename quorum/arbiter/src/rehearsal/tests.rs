use super::{Plan, Session, rehearse, run_pass};
use crate::host::now;
use crate::lun::TRANSFER_BYTES_MAX;
use crate::test_dir::TestDir;
use quorum_protocol::arbitration::rehearsal::{
    Cause, FAILURES_TO_CONFIRM, Outcome, Reason, Rehearsal, Step,
};
use quorum_protocol::arbitration::{Mode, NodeNumber};
use quorum_protocol::times::{Profile, Times};
use scsi::device::{Completion, Data, Device, DeviceError, ResetError};
use scsi::disk::{AccessMethod, Disk, Options};
use scsi::reservation::{Answer, Key, RegisterOptions, ReservationType, ResetScope, Verb};
use scsi::wire::cdb::{Cdb, opcode};
use scsi::wire::sense::Sense;
use scsi::wire::status::Status;
use std::sync::mpsc::channel;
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
    let state = |disk: &mut Disk| scsi::procedures::read_state(&mut disk.paths, TIMEOUT).unwrap();
    let before = state(&mut disk);
    let outcomes = outcomes(&mut disk, Session::Usable);
    let is_proven = |outcome: &&Outcome| matches!(outcome, Outcome::Proven { .. });
    assert_eq!(outcomes.iter().filter(is_proven).count(), 5, "{outcomes:?}");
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
    for (is_inbound, steps) in [(true, 2), (false, 4)] {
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

/// Answers the commands for which `reply` has a completion.
struct Intercepted<F> {
    device: Box<dyn Device>,
    reply: F,
}

impl<F: FnMut(u8, &mut Data<'_>) -> Option<Completion> + Send> Device for Intercepted<F> {
    fn execute(
        &mut self,
        cdb: &Cdb,
        mut data: Data<'_>,
        bound: Duration,
    ) -> Result<Completion, DeviceError> {
        let reply = (self.reply)(cdb.as_bytes()[0], &mut data);
        reply.map_or_else(|| self.device.execute(cdb, data, bound), Ok)
    }

    fn reset(&mut self, _: ResetScope, _: bool, _: Duration) -> Result<(), ResetError> {
        panic!("a rehearsal resets the disk");
    }
}

/// Returns the outcome of `step` after the reads. `reply` gets each command's operation code.
fn intercepted(
    mut disk: Disk,
    step: Step,
    reply: impl FnMut(u8, &mut Data<'_>) -> Option<Completion> + Send + 'static,
) -> Outcome {
    let device = disk.paths[0].device.take().unwrap();
    disk.paths[0].device = Some(Box::new(Intercepted { device, reply }));
    let (mut findings, _) = run_pass(&[Step::ReadState, Step::Read, step], &mut disk, &PLAN);
    assert_eq!(findings.len(), 3, "{findings:?}");
    findings.remove(2).outcome
}

const fn completion(status: Status, sense: Option<Sense>, transferred: usize) -> Completion {
    Completion {
        status,
        sense,
        transferred,
    }
}

#[test]
fn only_a_direct_transport_gets_data_and_only_what_the_disk_holds() {
    const STORED: u8 = 0x5a;
    let dir = held_disk("rehearsal-guest");
    for transport in ["iscsi", "fc", "virtio", "sas", "storvsc"] {
        let mut disk = open(&dir, "b");
        disk.paths[0].way = AccessMethod::SgIo;
        disk.identity.transport = Some(transport.to_owned());
        let (sender, sent) = channel();
        let outcome = intercepted(disk, Step::Write, move |code, data| {
            let bytes = match data {
                Data::In(buffer) if code == opcode::READ_10 => {
                    buffer.fill(STORED);
                    buffer.len()
                }
                Data::Out(bytes) => {
                    sender.send(bytes.iter().all(|it| *it == STORED)).unwrap();
                    bytes.len()
                }
                Data::In(_) | Data::None => return None,
            };
            Some(completion(Status::GOOD, None, bytes))
        });
        let is_direct = matches!(transport, "iscsi" | "fc");
        assert_eq!(matches!(outcome, Outcome::Proven { .. }), is_direct);
        assert_eq!(matches!(outcome, Outcome::Unproven(_)), !is_direct);
        let expected = if is_direct { vec![true; 3] } else { Vec::new() };
        assert_eq!(Vec::from_iter(sent.try_iter()), expected, "{transport}");
    }
}

#[test]
fn refused_mode_sense_proves_nothing() {
    let dir = held_disk("rehearsal-mode");
    let outcome = intercepted(open(&dir, "b"), Step::Writable, |code, _| {
        (code == opcode::MODE_SENSE_6).then_some(completion(Status::RESERVATION_CONFLICT, None, 0))
    });
    assert!(matches!(outcome, Outcome::Unproven(_)), "{outcome:?}");
}

#[test]
fn data_protect_from_either_write_probe_fails() {
    let dir = held_disk("rehearsal-protected");
    for refused in [opcode::WRITE_10, opcode::COMPARE_AND_WRITE] {
        let outcome = intercepted(open(&dir, "b"), Step::Nexus, move |code, _| {
            let sense = Some(Sense::WRITE_PROTECTED);
            let protected = completion(Status::CHECK_CONDITION, sense, 0);
            let admitted = (code == opcode::WRITE_10).then_some(completion(Status::GOOD, None, 0));
            (code == refused).then_some(protected).or(admitted)
        });
        assert_eq!(outcome, Outcome::Failed(Cause::WriteProtected));
    }
}
