//! The destructive part of a disk check. It tests the reservation rules on the disk with one or two
//! nexuses, of which the second may be on another machine ([`pair`]).
//!
//! Invariants:
//! * A write stores exactly the bytes that were read.
//! * Only test keys ([`keys`]) are used, and none remains afterwards, however the trial ends.
//! * The reservation type and the barrier are those that an arbiter chooses ([`choice`]).
//! * A point that this run cannot test is *not proven*, never passed.

mod block_device;
pub mod blocks;
mod host;
mod io_outcome;
pub mod key_lists;
pub mod pair;
mod point;

pub use host::{Host, LocalHost, Request, Response, Status};
pub use io_outcome::IoOutcome;
pub use point::{Answer, Point};

use crate::disk::NewPaths;
use crate::procedures::admission::{
    Defect, PathFindings, find_blind_path, rejects_abort, test_paths,
};
use crate::procedures::choice::{self, Nexuses};
use crate::procedures::{change_time, temporary_key};
use crate::reservation::{
    AttentionKind, Capabilities, Key, PersistentState, Registration, ReservationType, Support,
    Verb, format_key_list,
};
use crate::session::{CommandError, DiskSession, PathAttention, keys};
use pair::Pair;
use std::time::Duration;

/// The tests of persistent reservations in execution order, as (name, requirement, whether a second
/// nexus is needed).
const PERSISTENT_TESTS: [(&str, &str, bool); 16] = [
    (
        "register",
        "REGISTER adds a key that can be read back",
        false,
    ),
    (
        "aptpl-active",
        "REGISTER with APTPL activates APTPL (PTPL_A)",
        false,
    ),
    (
        "reserve",
        "RESERVE creates a reservation that can be read back",
        false,
    ),
    (
        "holder-writes",
        "the holder can write, flush and read back its data",
        false,
    ),
    (
        "stranger-refused",
        "a nexus that is not registered cannot write",
        true,
    ),
    (
        "stranger-reads",
        "under Write Exclusive an unregistered nexus can read",
        true,
    ),
    (
        "second-registers",
        "a second nexus can register while the disk is reserved",
        true,
    ),
    (
        "registrant-refused",
        "under Write Exclusive a registrant other than the holder cannot write",
        true,
    ),
    (
        "registrants-only",
        "under Registrants Only a registrant can write",
        true,
    ),
    (
        "reset-keeps",
        "a LUN reset keeps registrations and reservation",
        false,
    ),
    (
        "preempt-removes",
        "PREEMPT by the holder removes another registrant's key",
        true,
    ),
    (
        "preempt-takes",
        "PREEMPT of the holder takes over its reservation",
        true,
    ),
    (
        "preempted-refused",
        "the preempted nexus cannot write",
        true,
    ),
    (
        "old-key-refused",
        "REGISTER with the preempted key is refused",
        true,
    ),
    (
        "abort-takes",
        "PREEMPT AND ABORT takes the reservation back within the time limit",
        true,
    ),
    (
        "unregister",
        "REGISTER with key 0 removes the key, as confirmed by a read-back",
        false,
    ),
];

/// The tests of SPC-2 reservations, as (name, requirement, whether a second nexus is needed).
const SPC2_TESTS: [(&str, &str, bool); 4] = [
    ("spc2-reserve", "RESERVE returns GOOD", false),
    ("spc2-excludes", "the other nexus is shut out", true),
    (
        "spc2-reset-opens",
        "a LUN reset clears the reservation",
        true,
    ),
    ("spc2-release", "RELEASE returns GOOD", false),
];

/// Explains why a test between two sessions of one initiator is inconclusive, and what to do
/// instead.
const SAME_INITIATOR_NOTE: &str = "both sessions use this host's initiator name, and some targets treat them as one \
    nexus; on the target, allow this host's initiator name with the suffix `:check`, \
    or specify another path with --second";

/// Returns whether the named test needs two nexuses.
fn needs_two_nexuses(name: &str) -> bool {
    let mut rules = PERSISTENT_TESTS.iter().chain(&SPC2_TESTS);
    rules.any(|(known, _, needs_two)| *known == name && *needs_two)
}

/// The nexus that performs a step.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Side {
    /// The nexus of the disk named on the command line.
    First,
    /// The second nexus.
    Second,
}

/// The other side of a trial.
pub struct SecondSide<'a> {
    /// The host of the second nexus.
    pub host: &'a mut dyn Host,
    /// The indices of the paths on which this side must be refused.
    pub paths: Vec<usize>,
    /// Whether the host is another machine. `paths` then has all of its paths.
    pub is_remote: bool,
    /// Whether both nexuses are sessions of one initiator. Separate hosts never share an initiator,
    /// so a failed test between such sessions is inconclusive.
    pub one_initiator: bool,
}

/// The results of a trial.
pub struct Findings {
    /// The result of each test, except those in `pair`.
    pub points: Vec<Point>,
    /// The unit attentions of both sides.
    pub attentions: Vec<PathAttention>,
    /// The reservation types under which a write was tried.
    pub types: Vec<ReservationType>,
    /// The tests between two machines, which precede the others.
    pub pair: Option<pair::Record>,
    /// The typical time of a reservation change, if one could be timed.
    pub change_time: Option<Duration>,
}

/// The state of the destructive tests while they run: the nexuses, the test block and the results.
pub struct Trial<'a> {
    first: LocalHost<'a>,
    second: Option<SecondSide<'a>>,
    is_interrupted: &'a dyn Fn() -> bool,
    capabilities: Capabilities,
    abort: bool,
    points: Vec<Point>,
    types: Vec<ReservationType>,
    /// The test whose failure ended the trial.
    halted_by: Option<&'static str>,
    /// The error, if the disk's state could not be read between tests.
    read_error: Option<String>,
    /// The unit attentions observed so far.
    attentions: Vec<PathAttention>,
}

/// Signals that a test failed or could not run. The remaining tests are skipped, because they would
/// prove nothing.
struct Halt;

impl<'a> Trial<'a> {
    /// Prepares a trial on a disk that has no keys. `abort` allows PREEMPT AND ABORT.
    pub fn new(
        first: LocalHost<'a>,
        second: Option<SecondSide<'a>>,
        is_interrupted: &'a dyn Fn() -> bool,
        can: Capabilities,
        abort: bool,
    ) -> Self {
        Self {
            first,
            second,
            halted_by: None,
            is_interrupted,
            capabilities: can,
            abort,
            points: Vec::new(),
            types: Vec::new(),
            read_error: None,
            attentions: Vec::new(),
        }
    }

    /// Runs all tests, cleans up, and verifies that the disk is unchanged.
    pub fn run(mut self) -> Findings {
        let (mut pair, mut change_time) = (None, None);
        if self.capabilities.persistent == Support::Yes {
            pair = self.test_between_machines();
            // If a failure halted the tests, it is already recorded in the results.
            let _halted: Result<(), Halt> = self.run_persistent_tests();
            self.mark_untested(&PERSISTENT_TESTS);
            // If the tests above halted early, they may have left keys that would distort the SPC-2
            // tests.
            let _left: Vec<String> = self.remove_keys();
            change_time = self.time_changes();
        }
        if self.capabilities.spc2 == Support::Unknown && !(self.is_interrupted)() {
            self.capabilities.spc2 = match self.send_command(Side::First, Verb::Spc2Reserve) {
                Status::Unsupported(_) => Support::No,
                Status::Done | Status::Conflict(_) | Status::Failed(_) => Support::Yes,
            };
        }
        if self.capabilities.spc2 == Support::Yes {
            let _halted: Result<(), Halt> = self.run_spc2_tests();
            self.mark_untested(&SPC2_TESTS);
        }
        self.verify_unchanged();
        self.types.sort_unstable();
        self.types.dedup();
        Findings {
            points: self.points,
            attentions: self.attentions,
            types: self.types,
            pair,
            change_time,
        }
    }

    fn time_changes(&mut self) -> Option<Duration> {
        if (self.is_interrupted)() {
            return None;
        }
        let session = &mut *self.first.session;
        let (working, timeout) = (session.working_paths(), session.timeout());
        change_time::measure(&mut session.disk.paths[working], timeout)
    }

    /// Runs the two-machine tests on every path. These tests run first, because they prove that
    /// both machines see the same disk. Without that proof, the later tests do not use the second
    /// machine.
    fn test_between_machines(&mut self) -> Option<pair::Record> {
        let (aptpl, abort) = (self.uses_aptpl(), self.uses_abort());
        let second = self.second.as_mut().filter(|second| second.is_remote)?;
        // The disk has no keys yet, so the new test keys only have to differ from each other.
        let mut taken = PersistentState::default();
        let keys = std::array::from_fn(|_| {
            let key = temporary_key::unused_key(&taken);
            taken.registrations.push(Registration {
                key,
                nexus: None,
                holder: None,
                all_target_ports: false,
            });
            key
        });
        let pair = Pair {
            paths: [self.first.session.working_paths().len(), second.paths.len()],
            hosts: [&mut self.first, &mut *second.host],
            keys,
            aptpl,
            abort,
            is_interrupted: self.is_interrupted,
            attentions: &mut self.attentions,
        };
        let record = pair.run();
        if record.same_disk == Some(Ok(())) {
            self.types.push(pair::RESERVATION_TYPE);
        } else {
            self.second = None;
        }
        // Ignore errors here. The final verification reports any leftover keys.
        let _left: Vec<String> = self.remove_keys();
        Some(record)
    }

    fn uses_aptpl(&self) -> bool {
        self.capabilities.aptpl_capable == Support::Yes
    }

    fn uses_abort(&self) -> bool {
        choice::tries_abort(&self.capabilities, self.abort)
    }

    /// Returns whether APTPL was active before the tests. The last REGISTER restores this setting.
    fn had_aptpl(&self) -> bool {
        self.capabilities.aptpl_active == Support::Yes
    }

    fn run_persistent_tests(&mut self) -> Result<(), Halt> {
        use Side::{First, Second};
        let key = temporary_key::unused_key(&self.state()?);
        let aptpl = self.uses_aptpl();
        let mut found = self.test_admission(key)?;
        self.expect_success("register", First, Verb::register(None, Some(key), aptpl))?;
        let state = self.state()?;
        let registered = state.has_key(key);
        self.points.extend(key_lists::compare(self.first.session));
        self.record_result("register", registered, "the key was missing on read-back")?;
        self.record_aptpl_active(&found);
        let chosen = self.arbiters_type(&state, key);
        self.expect_success("reserve", First, Verb::Reserve { key, kind: chosen })?;
        let held = self.key_holds_reservation(key, chosen)?;
        let timeout = self.first.session.timeout();
        let paths = &mut self.first.session.disk.paths;
        let is_held = |state: &PersistentState| state.is_held_by(key);
        if let Some(defect) = find_blind_path(paths, is_held, &mut found.untested, timeout) {
            return self.record_result("reserve", false, &format!("the disk {defect}"));
        }
        self.record_result("reserve", held, "the reservation was missing on read-back")?;
        self.types.push(chosen);
        self.test_write("holder-writes", First, true)?;
        let other = if self.second.is_some() {
            self.test_stranger_refused()?;
            self.test_read("stranger-reads");
            let other = temporary_key::unused_key(&self.state()?);
            let verb = Verb::register(None, Some(other), aptpl);
            self.expect_success("second-registers", Second, verb)?;
            let registered = self.state()?.has_key(other);
            self.record_result(
                "second-registers",
                registered,
                "the key was missing on read-back",
            )?;
            self.test_registrant_writes(key, chosen)?;
            Some(other)
        } else {
            None
        };
        let kind = self.state()?.reservation.map_or(chosen, |held| held.kind);
        self.test_reset(key, kind)?;
        if let Some(other) = other {
            let other = self.test_key_removal(key, other, kind)?;
            self.test_preemption(key, other, kind)?;
            if self.abort {
                self.test_takeover(other, chosen)?;
            }
        }
        self.test_unregister()
    }

    /// Returns the type that an arbiter on this host would reserve. `state` shows its `key`.
    fn arbiters_type(&self, state: &PersistentState, key: Key) -> ReservationType {
        let own = state.registrations.iter().filter(|one| one.key == key);
        let disk = &self.first.session.disk;
        let nexuses = Nexuses {
            paths: disk.paths.len(),
            registered: own.count(),
            may_grow: NewPaths::watch(disk).is_some(),
        };
        choice::reservation_type(&self.capabilities, nexuses)
    }

    /// Tests the registered second nexus's write under both types that arbiters use, because
    /// another host may have another number of paths. `key` holds the disk with the type `held`.
    fn test_registrant_writes(&mut self, key: Key, mut held: ReservationType) -> Result<(), Halt> {
        use ReservationType::{WriteExclusive, WriteExclusiveRegistrantsOnly};
        for (name, kind, allowed) in [
            ("registrant-refused", WriteExclusive, false),
            ("registrants-only", WriteExclusiveRegistrantsOnly, true),
        ] {
            if kind != held {
                if !choice::has_type(&self.capabilities, kind) {
                    continue;
                }
                self.expect_success(name, Side::First, Verb::Release { key, kind: held })?;
                self.expect_success(name, Side::First, Verb::Reserve { key, kind })?;
                self.types.push(kind);
                held = kind;
            }
            self.test_write(name, Side::Second, allowed)?;
        }
        Ok(())
    }

    /// Tests that PREEMPT removes a registrant's key, which is how an owner removes every
    /// challenger. A faulty target may return GOOD but keep the key. The challenger would then find
    /// its key still registered and take the disk from a healthy owner. Returns the second nexus's
    /// new key.
    fn test_key_removal(
        &mut self,
        key: Key,
        other: Key,
        kind: ReservationType,
    ) -> Result<Key, Halt> {
        const NAME: &str = "preempt-removes";
        let verb = preempt(key, other, kind, false);
        self.expect_success(NAME, Side::First, verb)?;
        let removed = !self.state()?.has_key(other);
        let why = "PREEMPT returned GOOD, but the key is still registered, so no owner could defend this disk";
        self.record_result(NAME, removed, why)?;
        let again = temporary_key::unused_key(&self.state()?);
        let aptpl = self.uses_aptpl();
        self.expect_success(
            "preempt-takes",
            Side::Second,
            Verb::register(None, Some(again), aptpl),
        )?;
        Ok(again)
    }

    /// Tests that the second nexus can take the disk with PREEMPT, which locks the first out.
    fn test_preemption(&mut self, key: Key, other: Key, kind: ReservationType) -> Result<(), Halt> {
        use Side::{First, Second};
        let verb = preempt(other, key, kind, false);
        self.expect_success("preempt-takes", Second, verb)?;
        let took = self.key_holds_reservation(other, kind)? && !self.state()?.has_key(key);
        self.record_result(
            "preempt-takes",
            took,
            "the second nexus does not hold the reservation",
        )?;
        self.test_write("preempted-refused", First, false)?;
        let old = Verb::register(Some(key), Some(key), self.uses_aptpl());
        let refused = matches!(self.send_command(First, old), Status::Conflict(_));
        self.record_result(
            "old-key-refused",
            refused,
            "REGISTER with the old key was not refused",
        )
    }

    /// Tests that the first nexus can take the disk from `victim` as an arbiter would, with a
    /// barrier against the victim's queued writes.
    fn test_takeover(&mut self, victim: Key, kind: ReservationType) -> Result<(), Halt> {
        const NAME: &str = "abort-takes";
        let key = temporary_key::unused_key(&self.state()?);
        let register = Verb::register(None, Some(key), self.uses_aptpl());
        self.expect_success(NAME, Side::First, register)?;
        let take = |abort| preempt(key, victim, kind, abort);
        let aborted = (self.uses_abort()).then(|| self.send_command(Side::First, take(true)));
        let needs_reset = match aborted {
            Some(Status::Done) => false,
            None | Some(Status::Unsupported(_)) => {
                self.expect_success(NAME, Side::First, take(false))?;
                true
            }
            Some(Status::Conflict(why) | Status::Failed(why)) => {
                return self.record_result(NAME, false, &why);
            }
        };
        if needs_reset {
            let status = self.send_command(Side::First, Verb::LUN_RESET);
            if status != Status::Done {
                return self.fail_for_no_barrier(NAME, &status);
            }
        }
        let took = self.key_holds_reservation(key, kind)? && !self.state()?.has_key(victim);
        if took && needs_reset {
            let why = "the disk lacks it; qctl uses PREEMPT and a LUN reset instead, which worked";
            self.add_point(NAME, Answer::NotProven, Some(why.to_owned()));
            return Ok(());
        }
        self.record_result(NAME, took, "the first nexus does not hold the reservation")
    }

    /// Fails a test on a disk that needs a LUN reset as its barrier. `reset` is the reset's outcome.
    fn fail_for_no_barrier(&mut self, name: &'static str, reset: &Status) -> Result<(), Halt> {
        let why = format!(
            "without PREEMPT AND ABORT or a LUN reset, nothing ends a deposed owner's writes: {}",
            reset.describe()
        );
        self.halted_by = Some(name);
        self.add_point(name, Answer::Failed, Some(why));
        Err(Halt)
    }

    fn test_unregister(&mut self) -> Result<(), Halt> {
        let aptpl = self.had_aptpl();
        for side in [Side::First, Side::Second] {
            if side == Side::First || self.second.is_some() {
                let status = self.send_request(side, &Request::Unregister { aptpl });
                if status != Status::Done {
                    return self.record_result("unregister", false, &status.describe());
                }
            }
        }
        let left = keys::test_keys(&self.state()?);
        self.record_result("unregister", left.is_empty(), "a key is still registered")
    }

    /// Tests that a LUN reset keeps the reservation. A disk whose reset fails is unfit only if an
    /// arbiter would have no other barrier.
    fn test_reset(&mut self, key: Key, kind: ReservationType) -> Result<(), Halt> {
        const NAME: &str = "reset-keeps";
        let status = self.send_command(Side::First, Verb::LUN_RESET);
        let may_abort = self.capabilities.preempt_and_abort != Support::No;
        if matches!(status, Status::Unsupported(_)) && may_abort {
            return Ok(());
        }
        // A reset that has failed may still have taken effect.
        let kept = self.key_holds_reservation(key, kind)?;
        if status == Status::Done || !kept {
            return self.record_result(NAME, kept, "the reservation is gone");
        }
        if !self.uses_abort() {
            return self.fail_for_no_barrier(NAME, &status);
        }
        let why = format!(
            "the disk cannot be reset, so a takeover relies on PREEMPT AND ABORT: {}",
            status.describe()
        );
        self.add_point(NAME, Answer::NotProven, Some(why));
        Ok(())
    }

    fn run_spc2_tests(&mut self) -> Result<(), Halt> {
        use Side::{First, Second};
        self.expect_success("spc2-reserve", First, Verb::Spc2Reserve)?;
        self.record_result("spc2-reserve", true, "")?;
        if self.second.is_some() {
            let shut = |status: Status| matches!(status, Status::Conflict(_));
            let excluded = shut(self.send_command(Second, Verb::TestUnitReady))
                && shut(self.send_request(Second, &Request::Read));
            self.record_result(
                "spc2-excludes",
                excluded,
                "the disk accepts RESERVE, but admits the other nexus",
            )?;
            if self.send_command(Second, Verb::LUN_RESET) == Status::Done {
                let open = !shut(self.send_command(Second, Verb::TestUnitReady));
                self.record_result(
                    "spc2-reset-opens",
                    open,
                    "the other nexus is still shut out",
                )?;
            }
        }
        self.expect_success("spc2-release", First, Verb::Spc2Release)?;
        self.record_result("spc2-release", true, "")
    }

    /// Reads the keys and the block again to verify that no test key remains and the block is
    /// unchanged.
    fn verify_unchanged(&mut self) {
        let claim = "no test keys remain, and the data is unchanged";
        let mut errors = Vec::new();
        if self.capabilities.spc2 == Support::Yes {
            let _best_effort = self.first.session.perform(0, &Verb::Spc2Release);
        }
        if self.capabilities.persistent == Support::Yes {
            errors.extend(self.remove_keys());
        }
        let lba = self.first.lba;
        match blocks::read(self.first.session, 0, lba, 1, &mut self.attentions) {
            Ok(bytes) if bytes == self.first.original => {}
            Ok(_) => errors.push(format!("block {lba} has changed")),
            Err(outcome) => errors.push(outcome.describe()),
        }
        let answer = if errors.is_empty() {
            Answer::Passed
        } else {
            Answer::Failed
        };
        let mut point = Point::new("as-before", claim, answer);
        if !errors.is_empty() {
            point = point.because(format!(
                "{}; to remove leftover test keys, run `qctl disk check --cleanup`",
                errors.join("; ")
            ));
        }
        self.points.push(point);
    }

    /// Removes all test keys from both nexuses, and returns any errors.
    fn remove_keys(&mut self) -> Vec<String> {
        let mut errors = Vec::new();
        let aptpl = self.had_aptpl();
        if self.second.is_some() {
            let status = self.send_request(Side::Second, &Request::Unregister { aptpl });
            errors.extend((status != Status::Done).then(|| status.describe()));
        }
        match keys::clean_up(self.first.session, aptpl) {
            Ok(left) if left.is_empty() => {}
            Ok(left) => errors.push(format!("remaining keys: {}", format_key_list(&left))),
            Err(error) => errors.push(error.to_string()),
        }
        errors
    }

    /// Runs the test that every new quorum disk must pass.
    fn test_admission(&mut self, key: Key) -> Result<PathFindings, Halt> {
        if (self.is_interrupted)() {
            return Err(Halt);
        }
        let session = &mut *self.first.session;
        let timeout = session.timeout();
        let found = test_paths(&mut session.disk.paths, &self.capabilities, key, timeout);
        self.points.extend(paths_point(session, &found));
        // With a second nexus, a real takeover shows this.
        let (paths, can) = (&mut session.disk.paths, &mut self.capabilities);
        if self.abort && self.second.is_none() && rejects_abort(paths, can, key, timeout) {
            can.preempt_and_abort = Support::No;
        }
        Ok(found)
    }

    fn record_aptpl_active(&mut self, found: &PathFindings) {
        let is_tested = found.untested.len() < self.first.session.disk.paths.len();
        let why = match self.capabilities.aptpl_capable {
            Support::No => return,
            Support::Yes => "PTPL_A reads 0",
            Support::Unknown => "the disk does not report PTPL_A, so it needs --accept-no-aptpl",
        };
        if found.defects.contains(&Defect::NoAptpl) {
            self.add_point("aptpl-active", Answer::Failed, Some(why.to_owned()));
        } else if is_tested && found.defects.is_empty() {
            self.add_point("aptpl-active", Answer::Passed, None);
        }
    }

    /// Tests that the unregistered second side cannot write through any of its paths.
    fn test_stranger_refused(&mut self) -> Result<(), Halt> {
        const NAME: &str = "stranger-refused";
        let paths = self.second.as_ref().map(|second| second.paths.clone());
        let paths = paths.filter(|paths| !paths.is_empty()).ok_or(Halt)?;
        for path in paths {
            let status = self.send_request(Side::Second, &Request::Write { path });
            if !matches!(status, Status::Conflict(_)) {
                let why = format!("on path {}, {}", path + 1, status.describe());
                return self.record_result(NAME, false, &why);
            }
        }
        self.record_result(NAME, true, "")
    }

    /// Tests that rewriting the test block succeeds if `allowed`, and otherwise fails with a
    /// reservation conflict.
    fn test_write(&mut self, name: &'static str, side: Side, allowed: bool) -> Result<(), Halt> {
        let status = self.send_request(side, &Request::Write { path: 0 });
        let holds = if allowed {
            status == Status::Done
        } else {
            matches!(status, Status::Conflict(_))
        };
        self.record_result(name, holds, &status.describe())
    }

    /// Tests that the second nexus can read. A target that refuses is overly strict, but not
    /// unsafe.
    fn test_read(&mut self, name: &'static str) {
        let status = self.send_request(Side::Second, &Request::Read);
        if status == Status::Done {
            self.add_point(name, Answer::Passed, None);
        } else {
            self.add_point(name, Answer::Failed, Some(status.describe()));
        }
    }

    /// Sends `command`, and fails the test `name` unless it succeeds.
    fn expect_success(
        &mut self,
        name: &'static str,
        side: Side,
        command: Verb,
    ) -> Result<(), Halt> {
        if (self.is_interrupted)() {
            return Err(Halt);
        }
        match self.send_command(side, command) {
            Status::Done => Ok(()),
            Status::Conflict(why) | Status::Unsupported(why) | Status::Failed(why) => {
                self.record_result(name, false, &why)
            }
        }
    }

    fn send_command(&mut self, side: Side, command: Verb) -> Status {
        self.send_request(side, &Request::Send(command))
    }

    fn send_request(&mut self, side: Side, request: &Request) -> Status {
        let response = match (side, &mut self.second) {
            (Side::First, _) => self.first.ask(request),
            (Side::Second, Some(second)) => second.host.ask(request),
            (Side::Second, None) => unreachable!("only called when there is a second nexus"),
        };
        response.into_status(&mut self.attentions)
    }

    fn state(&mut self) -> Result<PersistentState, Halt> {
        match self.first.session.read() {
            Ok(mut reading) => {
                self.attentions.append(&mut reading.attentions);
                Ok(reading.state)
            }
            Err(error) => {
                self.read_error = Some(error.to_string());
                Err(Halt)
            }
        }
    }

    fn key_holds_reservation(&mut self, key: Key, kind: ReservationType) -> Result<bool, Halt> {
        let state = self.state()?;
        Ok(state.is_held_by(key) && state.reservation.is_some_and(|held| held.kind == kind))
    }

    /// Records a test result. After a failure, the remaining tests do not run.
    fn record_result(&mut self, name: &'static str, holds: bool, why: &str) -> Result<(), Halt> {
        if holds {
            self.add_point(name, Answer::Passed, None);
            return Ok(());
        }
        self.halted_by = Some(name);
        let one_initiator = self
            .second
            .as_ref()
            .is_some_and(|second| second.one_initiator);
        if one_initiator && needs_two_nexuses(name) {
            let why = format!("{why}, but {SAME_INITIATOR_NOTE}");
            self.add_point(name, Answer::NotProven, Some(why));
        } else {
            self.add_point(name, Answer::Failed, Some(why.to_owned()));
        }
        Err(Halt)
    }

    fn add_point(&mut self, name: &'static str, answer: Answer, why: Option<String>) {
        let claim = PERSISTENT_TESTS
            .iter()
            .chain(&SPC2_TESTS)
            .find_map(|(known, claim, _)| (*known == name).then_some(*claim));
        let Some(claim) = claim else {
            unreachable!("{name} is in the table")
        };
        let mut point = Point::new(name, claim, answer);
        point.why = why;
        self.points.push(point);
    }

    /// Records a test as not proven if it was not reached or its prerequisites are missing.
    fn mark_untested(&mut self, table: &[(&'static str, &'static str, bool)]) {
        for (name, claim, needs_two) in table {
            if self.points.iter().any(|point| point.name == *name) {
                continue;
            }
            let why = if *needs_two && self.second.is_none() {
                "requires a second nexus: --second DISK, or --with HOST".to_owned()
            } else if *name == "abort-takes" && !self.abort {
                "skipped because of --no-abort".to_owned()
            } else if (self.is_interrupted)() {
                "interrupted".to_owned()
            } else if let Some(why) = &self.read_error {
                why.clone()
            } else if let Some(rule) = self.halted_by {
                format!("skipped after {rule}")
            } else {
                "not supported by this disk or transport".to_owned()
            };
            let point = Point::new(name, claim, Answer::NotProven).because(why);
            self.points.push(point);
        }
        self.note_missing_attention();
    }

    /// Adds a note to the report if the preempted nexus got no unit attention. That is unusual, but
    /// safety never depends on unit attentions.
    fn note_missing_attention(&mut self) {
        let preempted = self
            .points
            .iter()
            .any(|point| point.name == "preempt-takes" && point.answer == Answer::Passed);
        let notified =
            self.attentions
                .iter()
                .any(|observed| match observed.attention.kind() {
                    AttentionKind::RegistrationsPreempted
                    | AttentionKind::ReservationsPreempted => true,
                    AttentionKind::PowerOn
                    | AttentionKind::Reset
                    | AttentionKind::NexusLoss
                    | AttentionKind::ReservationsReleased
                    | AttentionKind::CommandsCleared
                    | AttentionKind::Other => false,
                });
        if preempted
            && !notified
            && let Some(point) = self
                .points
                .iter_mut()
                .find(|point| point.name == "preempt-takes")
        {
            point.why = Some(
                "the preempted nexus received no unit attention (another process may have consumed it)".to_owned(),
            );
        }
    }
}

const fn preempt(key: Key, victim: Key, kind: ReservationType, abort: bool) -> Verb {
    Verb::Preempt {
        key,
        victim: Some(victim),
        kind,
        abort,
    }
}

/// Returns whether all paths share their registrations. A sound single path has no such point.
fn paths_point(session: &DiskSession, found: &PathFindings) -> Option<Point> {
    let claim = "a key that is registered through any path is read back through every path";
    let point = |answer| Point::new("paths-agree", claim, answer);
    if let Some(defect) = found.defects.iter().find(|one| **one != Defect::NoAptpl) {
        return Some(point(Answer::Failed).because(format!("the disk {defect}")));
    }
    if let Some(path) = found.untested.first() {
        return Some(point(Answer::NotProven).because(path.to_string()));
    }
    if let Some(remark) = session.disk.unopened_paths.first() {
        return Some(point(Answer::NotProven).because(remark));
    }
    (session.disk.paths.len() > 1).then(|| point(Answer::Passed))
}

/// Leaves a registration and a reservation with APTPL on the disk. A later check looks for them
/// after a power cycle.
pub fn leave_power_cycle_mark(session: &mut DiskSession) -> Result<Key, CommandError> {
    let state = session.read()?.state;
    let mark = temporary_key::unused_marker_key(&state);
    session.send(0, &Verb::register(None, Some(mark), true))?;
    let kind = ReservationType::WriteExclusive;
    session.send(0, &Verb::Reserve { key: mark, kind })?;
    Ok(mark)
}
