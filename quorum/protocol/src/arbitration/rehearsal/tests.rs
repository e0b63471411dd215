//! Tests of a waiting node's evidence. The simulator tests the owner's changes.

use super::{
    Cause, EVIDENCE_LIFETIME, FAILURES_TO_CONFIRM, Finding, INTERVAL, Instant, Mode, Outcome,
    RETRY_INTERVAL, Reason, Rehearsal, Step,
};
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
