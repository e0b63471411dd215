//! Tests fencing and admission on emulated disks with several paths.

#![expect(clippy::unwrap_used, reason = "a failed helper fails the test")]

use scsi::disk::{Options, Path};
use scsi::procedures::admission::{Defect, PathFindings, rejects_abort, test_paths};
use scsi::procedures::fence::{FenceError, Fenced, Fencing};
use scsi::procedures::{read_capabilities, read_state};
use scsi::reservation::{
    Answer, Capabilities, Exchange, Key, Refusal, Reply, ReservationType, Uncertainty, Verb,
};
use scsi::reservations::Reservations;
use scsi::wire::sense::Sense;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use test_support::Scratch;

const TIMEOUT: Duration = Duration::from_secs(30);
const TIMED_OUT: Answer = Answer::OutcomeUnknown(Uncertainty::TimedOut);
const FENCING: Fencing = Fencing {
    key: Key::new(0xa).unwrap(),
    victim: Key::new(0xb).unwrap(),
    kind: ReservationType::WriteExclusiveRegistrantsOnly,
};

/// Returns the response to an operation. The second argument performs it on the disk.
type Fault = fn(&Verb, &mut dyn FnMut() -> Answer) -> Answer;

const SOUND: Fault = |_, perform| perform();
const DEAD: Fault = |_, _| TIMED_OUT;

struct Faulty {
    inner: Box<dyn Reservations>,
    fault: Fault,
    changes: Arc<Mutex<Vec<&'static str>>>,
}

impl Reservations for Faulty {
    fn capabilities(&self) -> Capabilities {
        self.inner.capabilities()
    }

    fn perform(&mut self, verb: &Verb, bound: Duration) -> Exchange {
        let answer = (self.fault)(verb, &mut || self.inner.perform(verb, bound).answer);
        if !verb.is_read() && !matches!(answer, Answer::Attention(_)) {
            self.changes.lock().unwrap().push(verb.name());
        }
        answer.into()
    }
}

struct Unit {
    file: Scratch,
    behaviour: &'static str,
    changes: Arc<Mutex<Vec<&'static str>>>,
}

impl Unit {
    fn new(behaviour: &'static str) -> Self {
        Self {
            file: Scratch::vacant(),
            behaviour,
            changes: Arc::default(),
        }
    }

    /// Creates a free disk on which `a` and its victim `b` are registered.
    fn registered(behaviour: &'static str) -> Self {
        let unit = Self::new(behaviour);
        for (nexus, key) in [("a", FENCING.key), ("b", FENCING.victim)] {
            let verb = Verb::register(None, Some(key), false);
            let mut path = unit.path(nexus, SOUND).reservations;
            let _drained = path.perform(&Verb::TestUnitReady, TIMEOUT);
            let answer = path.perform(&verb, TIMEOUT).answer;
            assert_eq!(answer, Answer::Done(Reply::Good));
        }
        unit.take_changes();
        unit
    }

    fn path(&self, nexus: &str, fault: Fault) -> Path {
        let (file, behaviour) = (self.file.display(), self.behaviour);
        let name = format!("emu:{file}?nexus={nexus}&behaviour={behaviour}&size=1M");
        let mut disk = scsi::disk::open(&name, &Options::default()).unwrap();
        let mut path = disk.paths.remove(0);
        path.name = nexus.to_owned();
        path.reservations = Box::new(Faulty {
            inner: path.reservations,
            fault,
            changes: Arc::clone(&self.changes),
        });
        path
    }

    fn fence(&self, fault: Fault) -> Result<Fenced, FenceError> {
        FENCING.run(&mut [self.path("a", fault)], TIMEOUT)
    }

    fn take_changes(&self) -> String {
        std::mem::take(&mut *self.changes.lock().unwrap()).join(", ")
    }

    fn keys(&self) -> Vec<Key> {
        let state = read_state(&mut [self.path("eye", SOUND)], TIMEOUT).unwrap();
        state.registrations.iter().map(|entry| entry.key).collect()
    }

    fn admit(&self, paths: &mut [Path]) -> PathFindings {
        let can = read_capabilities(paths, TIMEOUT).unwrap();
        let findings = test_paths(paths, &can, FENCING.key, TIMEOUT);
        assert_eq!(self.keys(), []);
        findings
    }
}

#[test]
fn fencing_reserves_before_it_aborts_and_sends_no_reset() {
    let unit = Unit::registered("standard");
    assert_eq!(unit.fence(SOUND), Ok(Fenced::Aborted));
    assert_eq!(unit.take_changes(), "PR RESERVE, PR PREEMPT AND ABORT");
    assert_eq!(unit.fence(SOUND), Ok(Fenced::Earlier));
    assert_eq!(unit.keys(), [FENCING.key]);
}

#[test]
fn fencing_falls_back_to_a_reset_and_repeats_it_for_a_removed_key() {
    let unit = Unit::registered("tgt");
    assert_eq!(unit.fence(SOUND), Ok(Fenced::Reset));
    assert!(unit.take_changes().ends_with("PR PREEMPT, LUN RESET"));
    assert_eq!(unit.keys(), [FENCING.key]);
    assert_eq!(unit.fence(SOUND), Ok(Fenced::Reset));
}

#[test]
fn fencing_without_abort_and_reset_fails_and_leaves_the_key() {
    let unit = Unit::registered("tgt");
    let fenced = unit.fence(|verb, perform| {
        let is_reset = matches!(verb, Verb::Reset { .. });
        if is_reset { TIMED_OUT } else { perform() }
    });
    assert_eq!(fenced, Err(FenceError::NotAborted(TIMED_OUT)));
    assert!(unit.keys().contains(&FENCING.victim));
}

#[test]
fn an_unanswered_abort_needs_a_reset() {
    let fenced = Unit::registered("standard").fence(|verb, perform| {
        let answer = perform();
        let is_lost = matches!(verb, Verb::Preempt { .. });
        if is_lost { TIMED_OUT } else { answer }
    });
    assert_eq!(fenced, Ok(Fenced::Reset));
}

#[test]
fn fencing_does_not_trust_a_good_status() {
    let fenced = Unit::registered("standard").fence(|verb, perform| {
        if matches!(verb, Verb::Preempt { .. }) {
            return Answer::Done(Reply::Good);
        }
        perform()
    });
    assert!(matches!(fenced, Err(FenceError::NoEffect { .. })));
}

#[test]
fn fencing_skips_dead_and_unregistered_paths() {
    let unit = Unit::registered("standard");
    let paths = [("x", DEAD), ("y", SOUND), ("a", SOUND)];
    let mut paths = paths.map(|(nexus, fault)| unit.path(nexus, fault));
    assert_eq!(FENCING.run(&mut paths, TIMEOUT), Ok(Fenced::Aborted));
}

#[test]
fn admission_tests_standby_ports_and_names_dead_paths() {
    let unit = Unit::new("lio");
    let standby: Fault = |verb, perform| {
        if *verb == Verb::TestUnitReady {
            return Answer::Refused(Refusal::Sense(Sense::new(0x02, 0x04, 0x0b)));
        }
        perform()
    };
    let paths = [("x", DEAD), ("y", standby), ("z", SOUND)];
    let findings = unit.admit(&mut paths.map(|(nexus, fault)| unit.path(nexus, fault)));
    assert_eq!(findings.defects, []);
    let untested: Vec<_> = findings.untested.iter().map(|path| &path.name).collect();
    assert_eq!(untested, ["x"]);
    assert_eq!(unit.take_changes(), ["PR REGISTER"; 4].join(", "));
}

#[test]
fn admission_finds_separate_reservations() {
    let [one, other] = ["standard"; 2].map(Unit::new);
    let findings = one.admit(&mut [one.path("x", SOUND), other.path("y", SOUND)]);
    let (changed, blind) = ("x".to_owned(), "y".to_owned());
    let separate = Defect::SeparateReservations { changed, blind };
    assert_eq!(findings.defects, [separate]);
}

#[test]
fn admission_finds_aptpl_that_is_declared_but_refused() {
    let unit = Unit::new("standard");
    let path = unit.path("a", |verb, perform| {
        if matches!(verb, Verb::Register { options, .. } if options.aptpl) {
            return Answer::Refused(Refusal::Sense(Sense::new(0x05, 0x26, 0x00)));
        }
        perform()
    });
    assert_eq!(unit.admit(&mut [path]).defects, [Defect::NoAptpl]);
}

#[test]
fn admission_finds_a_missing_abort_that_is_not_declared() {
    fn refusing_abort(verb: &Verb, perform: &mut dyn FnMut() -> Answer, how: Refusal) -> Answer {
        if matches!(verb, Verb::Preempt { abort: true, .. }) {
            return Answer::Refused(how);
        }
        perform()
    }
    let as_scsi: Fault =
        |verb, perform| refusing_abort(verb, perform, Refusal::Sense(Sense::INVALID_FIELD_IN_LIST));
    let as_nvme: Fault = |verb, perform| refusing_abort(verb, perform, Refusal::Nvme(0x002));
    for (behaviour, fault, expected) in [
        ("standard", SOUND, false),
        ("lio", SOUND, false),
        ("tgt", SOUND, true),
        ("standard", as_scsi, true),
        ("standard", as_nvme, true),
    ] {
        let unit = Unit::new(behaviour);
        let paths = &mut [unit.path("x", DEAD), unit.path("y", fault)];
        let can = read_capabilities(paths, TIMEOUT).unwrap();
        assert_eq!(rejects_abort(paths, &can, FENCING.key, TIMEOUT), expected);
        assert_eq!(unit.keys(), []);
    }
}
