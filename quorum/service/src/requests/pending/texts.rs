//! The texts for a change request that is waiting, has timed out or has failed.

use quorum_api::admin::{Outcome, Problem};
use quorum_api::exit::Exit;
use quorum_core::Advice;
use quorum_core::Instant;
use quorum_core::completion::Stage;
use quorum_core::node::{Answer, Delivery, QUEUE_TIME_MAX};
use quorum_core::{Step, advice};

/// Exit code for a timeout.
const EXIT_TIMED_OUT: u8 = Exit::TimedOut.code();
/// Exit code for an unknown outcome.
const EXIT_OUTCOME_UNKNOWN: u8 = Exit::Unknown.code();

/// Returns a substitute reply for when this node can no longer receive the owner's real reply.
pub(super) fn substitute_for_lost_answer() -> Answer {
    let why = "this machine left the cluster before the response arrived; ask another node";
    Answer::Unknown { why: why.into() }
}

/// Describes a stage with a phrase that can follow the words "waits for".
pub(super) fn describe_wait(stage: &Stage) -> &str {
    match stage {
        Stage::Owner => "the owner of the quorum disk to respond",
        Stage::EveryNode => "every node to apply the change",
        Stage::Goal(condition) => condition,
        Stage::Stability => "the result to remain stable",
    }
}

pub(super) fn unfinished_error(stage: &Stage) -> Problem {
    let waits_for = describe_wait(stage);
    let message =
        format!("the change is committed to the log, but is still waiting for {waits_for}");
    timeout_error(
        Outcome::Done,
        message,
        advice!("{}   (shows the result)", Step::status()),
    )
}

pub(super) fn queued_error(delivery: Delivery) -> Problem {
    let message = format!(
        "timed out waiting for {}; the change is queued and will be applied if that happens \
         within {} minutes",
        describe_wait(&Stage::Owner),
        QUEUE_TIME_MAX.as_secs() / 60
    );
    let next = if delivery == Delivery::Unsent {
        advice!(
            "{}   (reports the result); to withdraw the change: {}",
            Step::events(),
            Step::cancel_queued()
        )
    } else {
        advice!(
            "{}   (reports the result); to undo the change, request the opposite change on the \
             same node",
            Step::events()
        )
    };
    timeout_error(Outcome::Unknown, message, next)
}

/// Returns the error for an unanswered change that this node will not send again.
pub(super) fn dropped_error(now: Instant, delivery: Delivery) -> Problem {
    const SENT: &str = "the change is not queued, but the owner may have accepted it";
    let (outcome, fate) = match delivery {
        Delivery::Unsent => (
            Outcome::None,
            "the change was not sent, and will not be applied".to_owned(),
        ),
        Delivery::OpenUntil(end) if now < end => {
            let left_s = end.saturating_since(now).as_secs() + 1;
            (
                Outcome::Unknown,
                format!("{SENT}, or may do so within {left_s} s"),
            )
        }
        Delivery::OpenUntil(_) => (Outcome::Unknown, format!("{SENT} already")),
        Delivery::Open => (Outcome::Unknown, format!("{SENT}, or may still receive it")),
    };
    let message = format!(
        "timed out waiting for {}; {fate}",
        describe_wait(&Stage::Owner)
    );
    let next = advice!(
        "run {} on a node that has an owner, and repeat the command there if needed",
        Step::status()
    );
    timeout_error(outcome, message, next)
}

fn timeout_error(outcome: Outcome, message: String, next: Advice) -> Problem {
    Problem::new(EXIT_TIMED_OUT, message, next).with_outcome(outcome)
}

/// Converts an unsuccessful answer into an error.
pub(super) fn answer_error(answer: Answer) -> Problem {
    match answer {
        Answer::Refused { refusal } => refusal.into(),
        Answer::TooOld => Problem::new(
            EXIT_OUTCOME_UNKNOWN,
            "it is no longer known whether the change was applied",
            advice!(
                "check {}, then repeat the command if needed",
                Step::status()
            ),
        )
        .with_outcome(Outcome::Unknown),
        Answer::Unknown { why } => {
            Problem::new(EXIT_OUTCOME_UNKNOWN, why, Step::status()).with_outcome(Outcome::Unknown)
        }
        Answer::Done { .. } => Problem::new(0, "done", ""),
    }
}
