//! Maps a command's completion to the outcome of an operation.
//!
//! | completion | `Answer` |
//! |---|---|
//! | GOOD, CONDITION MET | `Done` |
//! | RESERVATION CONFLICT | `Conflict`, without looking up the holder |
//! | CHECK CONDITION, Unit Attention | `Attention` (a read drains it instead) |
//! | CHECK CONDITION, 05/20/00 | `Unsupported` |
//! | CHECK CONDITION, 05/24/00 for an optional service action | `Unsupported` |
//! | a failure after which a change may have been made ([`outcome_of`]) | `OutcomeUnknown` |
//! | any other CHECK CONDITION; BUSY, TASK SET FULL, … | `Refused` |
//! | no status, not sent | `NotSent` |
//! | no status, sent | `OutcomeUnknown` |

use crate::device::{Completion, DeviceError, ResetError};
use crate::procedures::transient::{COMMUNICATION_FAILURE, outcome_of};
use crate::reservation::{Answer, Refusal, Reply, Uncertainty, Verb};
use crate::wire::sense::Sense;
use crate::wire::status::Status;

/// INVALID COMMAND OPERATION CODE.
pub(super) const INVALID_OPCODE: Sense = Sense::new(0x05, 0x20, 0x00);
/// INVALID FIELD IN CDB.
pub(super) const INVALID_FIELD_IN_CDB: Sense = Sense::new(0x05, 0x24, 0x00);

/// Maps a command's result to an `Answer`.
pub(super) fn answer_of(verb: &Verb, result: Result<Completion, DeviceError>) -> Answer {
    let completion = match result {
        Ok(completion) => completion,
        Err(error) => return error_answer(error),
    };
    match completion.status {
        Status::GOOD | Status::CONDITION_MET => Answer::Done(Reply::Good),
        Status::RESERVATION_CONFLICT => Answer::Conflict { holder: None },
        Status::CHECK_CONDITION => match completion.sense {
            None => Answer::Refused(Refusal::Status(Status::CHECK_CONDITION.0)),
            Some(sense) => sense_answer(verb, sense),
        },
        other => outcome_of(verb, Answer::Refused(Refusal::Status(other.0))),
    }
}

fn sense_answer(verb: &Verb, sense: Sense) -> Answer {
    if let Some(attention) = sense.attention() {
        return Answer::Attention(attention);
    }
    let unsupported = sense.is(INVALID_OPCODE)
        || sense.is(INVALID_FIELD_IN_CDB)
            && is_optional_action(verb)
            && concerns_service_action(&sense);
    if unsupported && !sense.deferred {
        Answer::Unsupported
    } else {
        outcome_of(verb, Answer::Refused(Refusal::Sense(sense)))
    }
}

/// Returns whether this service action is known to be missing on some disks that otherwise support
/// persistent reservations.
fn is_optional_action(verb: &Verb) -> bool {
    matches!(
        verb,
        Verb::Preempt { abort: true, .. } | Verb::Move { .. } | Verb::ReplaceLost { .. }
    )
}

/// Returns whether the field pointer is absent or points at SERVICE ACTION.
fn concerns_service_action(sense: &Sense) -> bool {
    sense
        .field
        .is_none_or(|field| field.in_cdb && field.byte == 1)
}

/// Converts an error for which the device returned no SCSI status to an `Answer`.
pub(super) fn error_answer(error: DeviceError) -> Answer {
    match error {
        DeviceError::NotSent(unsent) => Answer::NotSent(unsent),
        DeviceError::TimedOut => Answer::OutcomeUnknown(Uncertainty::TimedOut),
        DeviceError::Transport(why) => Answer::OutcomeUnknown(Uncertainty::Transport(why)),
    }
}

/// Maps the result of a reset or CLEAR TASK SET to an `Answer`.
pub(super) fn reset_answer(result: Result<(), ResetError>) -> Answer {
    match result {
        Ok(()) => Answer::Done(Reply::Good),
        Err(ResetError::Unsupported) => Answer::Unsupported,
        Err(ResetError::Refused(why)) => Answer::Refused(Refusal::Function(why)),
        // The reset may have partly taken effect.
        Err(ResetError::Failed(why)) => Answer::OutcomeUnknown(Uncertainty::Transport(why)),
        Err(ResetError::Device(error)) => error_answer(error),
    }
}

/// Returns a hint for the operator if the likely cause of a refusal is not obvious from the sense
/// data.
#[must_use]
pub fn hint(verb: &Verb, refusal: &Refusal) -> Option<&'static str> {
    let Refusal::Sense(sense) = refusal else {
        return None;
    };
    let wants_registration = matches!(
        verb,
        Verb::Reserve { .. } | Verb::Release { .. } | Verb::Clear { .. } | Verb::Preempt { .. }
    );
    let registers = matches!(
        verb,
        Verb::Register { .. } | Verb::RegisterIgnoringExisting { .. }
    );
    if wants_registration && sense.is(COMMUNICATION_FAILURE) {
        Some("LIO returns this error to an unregistered nexus: register first")
    } else if registers && (sense.asc == 0x24 || sense.asc == 0x26) {
        Some("the disk may lack APTPL, ALL_TG_PT or SPEC_I_PT: see `qctl disk pr capabilities`")
    } else if registers && sense.is(Sense::new(0x05, 0x55, 0x04)) {
        Some("the disk's table of registrations is full")
    } else if matches!(verb, Verb::Release { .. }) && sense.is(Sense::new(0x05, 0x26, 0x04)) {
        Some("the given type does not match the current reservation")
    } else {
        None
    }
}
