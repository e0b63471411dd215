//! Tests two paths to an array that maps another unit at their LUN.

use super::*;
use crate::device::{Data, Device, ResetError};
use crate::disk::paths::path_from_device;
use crate::disk::{AccessMethod, Options, Path};
use crate::logical_unit::{Behaviour, Config, LogicalUnit, MemoryMedia, Nexus};
use crate::reservation::{Answer, Reply, ReservationType, ResetScope, Verb};
use crate::wire::cdb::{Access, BlockRange, Cdb, Command, opcode};
use crate::wire::sense::Sense;
use crate::wire::transport_id::TransportId;

const TIMEOUT: Duration = Duration::from_secs(30);
const KIND: ReservationType = ReservationType::WriteExclusive;

struct Array {
    unit: LogicalUnit,
    /// The outcome of the next command.
    fault: Option<Result<Sense, DeviceError>>,
    errors: u64,
    opcodes: Vec<u8>,
}

#[derive(Clone)]
struct Port(Arc<Mutex<Array>>, u8);

impl Device for Port {
    fn execute(
        &mut self,
        cdb: &Cdb,
        data: Data<'_>,
        _: Duration,
    ) -> Result<Completion, DeviceError> {
        let mut array = lock(&self.0);
        array.opcodes.push(cdb.as_bytes()[0]);
        let done = if let Some(fault) = array.fault.take() {
            let (status, sense) = (Status::CHECK_CONDITION, Some(fault?));
            Completion {
                status,
                sense,
                transferred: 0,
            }
        } else {
            let nexus = Nexus::new(TransportId::Sas([self.1; 8]), 1);
            let out = if let Data::Out(bytes) = data {
                bytes
            } else {
                &[]
            };
            array
                .unit
                .execute(&nexus, cdb, out, &mut MemoryMedia::default())
                .deliver(data)
        };
        array.errors += u64::from(done.status != Status::GOOD);
        Ok(done)
    }

    fn reset(&mut self, scope: ResetScope, _: bool, _: Duration) -> Result<(), ResetError> {
        lock(&self.0).unit.reset(scope);
        Ok(())
    }
}

fn config(serial: &str) -> Config {
    Config {
        serial: serial.to_owned(),
        ..Config::default()
    }
}

/// Returns an array and two paths, of which the first holds the unit.
fn connect(config: Config) -> (Arc<Mutex<Array>>, [Path; 2]) {
    let wwid = format!("naa.{:016x}", config.naa());
    let unit = LogicalUnit::new(config);
    let array = Arc::new(Mutex::new(Array {
        unit,
        fault: None,
        errors: 0,
        opcodes: Vec::new(),
    }));
    let mut paths = [1, 2].map(|number| {
        let (port, counted) = (Port(Arc::clone(&array), number), Arc::clone(&array));
        let check = SameUnit::new(
            "sdx",
            &wwid,
            &wwid,
            Some(Box::new(move || lock(&counted).errors)),
        );
        let observer = Some(Arc::clone(&check));
        let open = move || Ok(SameUnit::guard(Some(&check), port.clone()));
        let path = path_from_device(
            "sdx",
            AccessMethod::SgIo,
            (None, Vec::new()),
            &Options::default(),
            open,
        );
        SameUnit::observe(observer, path.unwrap())
    });
    let reserve = Verb::Reserve {
        key: Key::new(1).unwrap(),
        kind: KIND,
    };
    perform_all(&mut paths[0], &[Verb::ReadState, register(1), reserve]);
    for path in [1, 0, 1] {
        perform_all(&mut paths[path], &[Verb::ReadState]);
    }
    lock(&array).opcodes.clear();
    (array, paths)
}

fn register(key: u64) -> Verb {
    Verb::register(None, Key::new(key), false)
}

fn perform_all(path: &mut Path, verbs: &[Verb]) {
    for verb in verbs {
        let answer = path.reservations.perform(verb, TIMEOUT).answer;
        assert!(matches!(answer, Answer::Done(_)), "{verb:?}: {answer}");
    }
}

fn write(path: &mut Path) -> Result<Completion, DeviceError> {
    let (range, access) = (BlockRange::new(0, 1), Access::default());
    let cdb = Command::Write { range, access }.cdb();
    path.device
        .as_mut()
        .unwrap()
        .execute(&cdb, Data::Out(&[0; 512]), TIMEOUT)
}

fn replace(array: &Mutex<Array>) -> LogicalUnit {
    std::mem::replace(&mut lock(array).unit, LogicalUnit::new(config("other")))
}

fn assert_left_alone(array: &Mutex<Array>, paths: &mut [Path]) {
    lock(array).opcodes.clear();
    let reset = Verb::LUN_RESET;
    for path in paths {
        let error = write(path).unwrap_err().to_string();
        assert!(
            error.contains(&format!("{:x} instead of", config("other").naa())),
            "{error}"
        );
        for verb in [&register(3), &Verb::Spc2Reserve, &reset] {
            let answer = path.reservations.perform(verb, TIMEOUT).answer;
            assert!(matches!(answer, Answer::NotSent(_)), "{verb:?}: {answer}");
        }
    }
    assert!(
        lock(array)
            .opcodes
            .iter()
            .all(|sent| *sent == opcode::INQUIRY)
    );
}

#[test]
fn a_replacement_is_found_after_an_attention_or_a_failure() {
    for fault in [
        Ok(Sense::RESET_OCCURRED),
        Ok(Sense::NEXUS_LOSS_OCCURRED),
        Ok(Sense::new(key::UNIT_ATTENTION, 0x3f, 0x0e)),
        Ok(Sense::LOGICAL_UNIT_NOT_SUPPORTED),
        Err(DeviceError::TimedOut),
    ] {
        let (array, mut paths) = connect(config("attention"));
        let original = replace(&array);
        lock(&array).fault = Some(fault);
        let _meets_the_fault = write(&mut paths[0]);
        assert_left_alone(&array, &mut paths);
        lock(&array).unit = original;
        assert_eq!(write(&mut paths[0]).unwrap().status, Status::GOOD);
    }
}

#[test]
fn a_replacement_is_found_if_another_program_took_the_attention() {
    let (array, mut paths) = connect(config("taken"));
    replace(&array);
    lock(&array).errors += 1;
    assert_left_alone(&array, &mut paths);
}

#[test]
fn a_vanished_reservation_puts_the_other_paths_in_doubt() {
    let (array, mut paths) = connect(config("vanished"));
    replace(&array);
    let answer = paths[1]
        .reservations
        .perform(&Verb::ReadState, TIMEOUT)
        .answer;
    assert!(matches!(answer, Answer::NotSent(_)), "{answer}");
    assert_left_alone(&array, &mut paths);
}

#[test]
fn a_reservation_that_vanishes_from_the_right_unit_is_reported() {
    let (array, [mut path, _]) = connect(config("forgetful"));
    lock(&array).unit = LogicalUnit::new(config("forgetful"));
    let answer = path.reservations.perform(&Verb::ReadState, TIMEOUT).answer;
    assert!(
        matches!(&answer, Answer::Done(Reply::State(state)) if state.reservation.is_none()),
        "{answer}"
    );
}

#[test]
fn a_failed_query_confirms_nothing() {
    let (array, mut paths) = connect(config("failed"));
    doubt_identity(&format!("naa.{:016x}", config("failed").naa()));
    for fault in [Ok(Sense::INVALID_FIELD_IN_CDB), Err(DeviceError::TimedOut)] {
        lock(&array).fault = Some(fault);
        assert!(matches!(write(&mut paths[0]), Err(DeviceError::NotSent(_))));
    }
    assert_eq!(lock(&array).opcodes, [opcode::INQUIRY; 2]);
}

#[test]
fn a_hand_over_needs_no_query() {
    for behaviour in [Behaviour::Standard, Behaviour::Lio, Behaviour::Tgt] {
        let (array, [_, mut path]) = connect(Config {
            behaviour,
            ..config(&behaviour.to_string())
        });
        let (key, victim) = (Key::new(2).unwrap(), Key::new(1));
        let preempt = Verb::Preempt {
            key,
            victim,
            kind: KIND,
            abort: false,
        };
        let reset = Verb::LUN_RESET;
        perform_all(&mut path, &[register(2), preempt, reset, Verb::ReadState]);
        assert_eq!(write(&mut path).unwrap().status, Status::GOOD);
        assert!(
            !lock(&array).opcodes.contains(&opcode::INQUIRY),
            "{behaviour}"
        );
    }
}
