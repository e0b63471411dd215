//! The texts for a change request that is waiting, has timed out or has failed.

use quorum_api::admin::{Outcome, Problem};
use quorum_api::exit::Exit;
use quorum_core::completion::{AbandonedChangeOutcome, Stage};
use quorum_core::node::Answer;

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
        Stage::Stability | _ => "the result to remain stable",
    }
}

pub(super) fn timeout_error(stage: &Stage, fate: AbandonedChangeOutcome) -> Problem {
    let waits_for = describe_wait(stage);
    let (outcome, message, next) = match fate {
        AbandonedChangeOutcome::Committed => (
            Outcome::Done,
            format!("the change is committed to the log, but is still waiting for {waits_for}"),
            "qctl status   (shows the result)",
        ),
        AbandonedChangeOutcome::Late => (
            Outcome::Unknown,
            format!(
                "timed out waiting for {waits_for}; the change is queued and will be applied when that happens"
            ),
            "qctl events   (reports the result); to undo the change, request the opposite change on the same node",
        ),
        AbandonedChangeOutcome::Abandoned | _ => (
            Outcome::Unknown,
            format!("timed out waiting for {waits_for}"),
            "qctl status   (shows the result)",
        ),
    };
    Problem {
        code: EXIT_TIMED_OUT,
        outcome,
        message,
        next: next.to_owned(),
    }
}

/// Converts an unsuccessful answer into an error.
pub(super) fn answer_error(answer: Answer) -> Problem {
    match answer {
        Answer::Refused { refusal } => Problem::new(refusal.code, refusal.text, ""),
        Answer::TooOld => Problem {
            code: EXIT_OUTCOME_UNKNOWN,
            outcome: Outcome::Unknown,
            message: "it is no longer known whether the change was applied".into(),
            next: "check qctl status, then repeat the command if needed".into(),
        },
        Answer::Unknown { why } => Problem {
            code: EXIT_OUTCOME_UNKNOWN,
            outcome: Outcome::Unknown,
            message: why,
            next: "qctl status".into(),
        },
        Answer::Done { .. } => Problem::new(0, "done", ""),
    }
}
