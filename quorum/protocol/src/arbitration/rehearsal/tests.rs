//! Tests of a waiting node's evidence, and of an owner's timer. The simulator tests its commands.

use super::super::{CommandId, Event, PathId};
use super::{
    CHANGE_GAP, CHANGE_INTERVAL, Cause, ChangeTimer, EVIDENCE_LIFETIME, FAILURES_TO_CONFIRM,
    Finding, INTERVAL, Instant, Mode, Outcome, RETRY_INTERVAL, Reason, Rehearsal, Step, Verdict,
};
use crate::times::Profile;
use scsi::reservation::{Answer, Refusal, RegisterOptions, Reply, Uncertainty, Unsent, Verb};
use scsi::wire::sense::Sense;
use std::time::Duration;

const GOOD: Outcome = Outcome::Proven {
    took: Duration::ZERO,
};
const LOST: Cause = Cause::LargeTransfers { bytes: 16 << 10 };

/// Records a pass when it is due, and returns that time.
fn pass(rehearsal: &mut Rehearsal, paths: &[(Step, Outcome)]) -> Instant {
    let findings = paths
        .iter()
        .zip(0..)
        .map(|((step, outcome), path)| Finding {
            path: format!("p{path}"),
            step: *step,
            outcome: outcome.clone(),
        });
    let now = rehearsal.due_at().unwrap();
    rehearsal.record(now, findings.collect());
    now
}

fn confirmed(paths: &[(Step, Outcome)]) -> (Rehearsal, Instant) {
    let mut rehearsal = Rehearsal::new(Mode::Persistent);
    let times = Vec::from_iter((0..FAILURES_TO_CONFIRM).map(|_| pass(&mut rehearsal, paths)));
    (rehearsal, times[times.len() - 1])
}

#[test]
fn only_consecutive_failures_count_and_one_success_clears_them() {
    let mut rehearsal = Rehearsal::new(Mode::Persistent);
    for (is_good, is_failed, next) in [
        (false, false, RETRY_INTERVAL),
        (false, false, RETRY_INTERVAL),
        (true, false, INTERVAL),
        (false, false, RETRY_INTERVAL),
        (false, false, RETRY_INTERVAL),
        (false, true, INTERVAL),
        (true, false, INTERVAL),
    ] {
        let outcome = if is_good { GOOD } else { Outcome::Failed(LOST) };
        let now = pass(&mut rehearsal, &[(Step::Read, outcome)]);
        assert_eq!(rehearsal.obstacle(now).is_some(), is_failed);
        assert_eq!(rehearsal.due_at(), Some(now + next));
    }
}

#[test]
fn evidence_expires() {
    for outcome in [GOOD, Outcome::Failed(LOST)] {
        let (rehearsal, now) = confirmed(&[(Step::Read, outcome.clone())]);
        assert_eq!(rehearsal.findings(now)[0].outcome, outcome);
        let later = rehearsal.findings(now + EVIDENCE_LIFETIME);
        assert_eq!(later[0].outcome, Outcome::Unproven(Reason::NoEvidence));
    }
}

#[test]
fn one_working_path_is_enough_unless_a_nexus_is_shared() {
    let standby = || Cause::NotReady("standby".into());
    for (cause, other, failures, obstacle) in [
        (LOST, GOOD, 1, None),
        (standby(), GOOD, 0, None),
        (LOST, Outcome::Failed(standby()), 2, Some(LOST)),
        (Cause::SharedNexus, GOOD, 1, Some(Cause::SharedNexus)),
    ] {
        let paths = [(Step::Read, Outcome::Failed(cause)), (Step::Read, other)];
        let (rehearsal, now) = confirmed(&paths);
        assert_eq!(rehearsal.failures(now).len(), failures, "{paths:?}");
        assert_eq!(rehearsal.obstacle(now).map(|it| it.cause), obstacle);
    }
}

#[test]
fn path_that_is_gone_is_forgotten() {
    let (mut rehearsal, _) = confirmed(&[(Step::Read, GOOD), (Step::Read, Outcome::Failed(LOST))]);
    let now = pass(&mut rehearsal, &[(Step::Read, GOOD)]);
    assert_eq!(rehearsal.failures(now), []);
}

#[test]
fn each_step_is_rehearsed_or_listed_as_unproven() {
    for (mode, timed) in [(Mode::Persistent, Some(Step::Change)), (Mode::Spc2, None)] {
        let mut steps = Rehearsal::new(mode).stand_ins().to_vec();
        steps.extend(timed);
        steps.extend(Rehearsal::unrehearsed(mode).iter().map(|(step, _)| *step));
        assert_eq!(steps, Step::ALL);
    }
    assert_eq!(Rehearsal::new(Mode::Spc2).due_at(), None);
}

#[test]
fn missing_reservation_fails_only_on_a_held_disk_and_after_the_time_of_a_retake() {
    let open = [(Step::Nexus, Outcome::Unproven(Reason::NotHeld))];
    let mut times = Profile::Default.times(Mode::Persistent);
    times.self_stop = INTERVAL;
    for is_held in [false, true] {
        let mut rehearsal = Rehearsal::new(Mode::Persistent);
        rehearsal.expect_holder(is_held, &times);
        // The second loss of the reservation has as much time as the first.
        for _ in 0..2 {
            let began = pass(&mut rehearsal, &[(Step::Nexus, GOOD)]) + INTERVAL;
            let retaken_by = began + times.self_stop + times.takeover_at_most(0);
            for _ in 0..30 {
                let now = pass(&mut rehearsal, &open);
                let cause = (is_held && now >= retaken_by).then_some(Cause::NoReservation);
                assert_eq!(rehearsal.obstacle(now).map(|it| it.cause), cause);
            }
        }
    }
}

const BOUND: Duration = Duration::from_millis(100);
const DONE: Answer = Answer::Done(Reply::Good);
const TIMED_OUT: Answer = Answer::OutcomeUnknown(Uncertainty::TimedOut);

fn read(timer: &mut ChangeTimer, now: Instant, path: u16, answer: &Answer) {
    timer.on_sent(PathId(path), CommandId(1), &Verb::ReadState);
    timer.on_answer(now, CommandId(1), now, answer);
}

/// Plays a successful read on path 0, and a change after it.
fn change(timer: &mut ChangeTimer, now: Instant, is_timed: bool, answer: &Answer) {
    read(timer, now, 0, &DONE);
    let register = Verb::Register {
        existing: None,
        new: None,
        options: RegisterOptions::default(),
    };
    timer.on_sent(PathId(0), CommandId(2), &register);
    if is_timed {
        assert!(timer.is_due(now));
        timer.on_rehearsal_sent(now, CommandId(2));
    }
    timer.on_answer(now, CommandId(2), now, answer);
}

#[test]
fn three_refusals_of_a_timed_change_fail() {
    let sense = Sense::INTERNAL_TARGET_FAILURE;
    for is_timed in [false, true] {
        let mut timer = ChangeTimer::new(Mode::Persistent, BOUND, true);
        let (mut now, refused) = (Instant::ZERO, Answer::Refused(Refusal::Sense(sense)));
        let unknown = Outcome::Unproven(Reason::NoEvidence);
        for _ in 0..FAILURES_TO_CONFIRM {
            assert_eq!(timer.evidence().outcome(now), unknown);
            now = now + CHANGE_GAP;
            change(&mut timer, now, is_timed, &refused);
        }
        let failed = Outcome::Failed(Cause::Refused(format!("REGISTER returns {sense}")));
        let expected = if is_timed { failed } else { unknown };
        assert_eq!(timer.evidence().outcome(now), expected);
    }
}

#[test]
fn no_change_is_timed_while_one_is_stuck() {
    let mut timer = ChangeTimer::new(Mode::Persistent, BOUND, true);
    change(&mut timer, Instant::ZERO, true, &TIMED_OUT);
    let later = Instant::ZERO + INTERVAL;
    read(&mut timer, later, 0, &Answer::NotSent(Unsent::Busy));
    read(&mut timer, later, 1, &DONE);
    timer.request();
    assert!(!timer.is_due(later));
    assert!(timer.is_due(Instant::ZERO + CHANGE_INTERVAL));
    read(&mut timer, later, 0, &DONE);
    assert!(timer.is_due(later));
}

#[test]
fn timed_change_that_costs_a_round_fails_at_once_and_is_the_last() {
    let mut timer = ChangeTimer::new(Mode::Persistent, BOUND, true);
    let (why, age) = (String::new(), BOUND);
    let failed = Event::RoundFailed { why, age };
    timer.on_event(&failed);
    change(&mut timer, Instant::ZERO, true, &TIMED_OUT);
    assert!(timer.evidence().is_confirming());
    timer.on_event(&failed);
    read(&mut timer, Instant::ZERO, 0, &DONE);
    timer.request();
    let slow = Outcome::Failed(Cause::SlowChanges { bound: BOUND });
    let later = Instant::ZERO + CHANGE_INTERVAL * 10;
    for now in [Instant::ZERO, later] {
        assert_eq!(timer.evidence().outcome(now), slow);
        assert!(!timer.is_due(now));
    }
    change(&mut timer, later, false, &DONE);
    assert_eq!(timer.evidence().outcome(later), GOOD);
}

#[test]
fn verdict_is_unknown_until_each_step_is_rehearsed_and_after_its_evidence_expires() {
    let mut timer = ChangeTimer::new(Mode::Persistent, BOUND, false);
    let (rehearsed, now) = confirmed(&[(Step::Read, GOOD), (Step::Read, Outcome::Failed(LOST))]);
    assert_eq!(Verdict::of(now, &timer.evidence(), None), Verdict::Unknown);
    change(&mut timer, now, false, &DONE);
    let verdict = |now, transfers| Verdict::of(now, &timer.evidence(), transfers);
    assert_eq!(verdict(now, None), Verdict::Ready);
    let untried = Rehearsal::new(Mode::Persistent);
    assert_eq!(verdict(now, Some(&untried)), Verdict::Unknown);
    assert_eq!(verdict(now, Some(&rehearsed)), Verdict::Ready);
    let later = now + EVIDENCE_LIFETIME;
    assert_eq!(verdict(later, Some(&rehearsed)), Verdict::Unknown);
    let (lost, now) = confirmed(&[(Step::Read, Outcome::Failed(LOST))]);
    assert!(matches!(verdict(now, Some(&lost)), Verdict::WouldFail(it) if it.cause == LOST));
}

#[test]
fn verdict_fails_while_no_path_responds_but_not_in_a_short_pause() {
    let mut timer = ChangeTimer::new(Mode::Persistent, BOUND, false);
    change(&mut timer, Instant::ZERO, false, &DONE);
    for _ in 0..FAILURES_TO_CONFIRM {
        read(&mut timer, Instant::ZERO, 0, &TIMED_OUT);
    }
    let verdict = |timer: &ChangeTimer, now| Verdict::of(now, &timer.evidence(), None);
    assert_eq!(
        verdict(&timer, Instant::ZERO + RETRY_INTERVAL),
        Verdict::Ready
    );
    let later = Instant::ZERO + RETRY_INTERVAL * 2;
    assert!(matches!(verdict(&timer, later), Verdict::WouldFail(it) if it.step == Step::ReadState));
    read(&mut timer, later, 1, &DONE);
    assert_eq!(verdict(&timer, later), Verdict::Ready);
}
