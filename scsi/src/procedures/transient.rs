//! Decides which answers of a disk are transient, and when a command is tried again.
//!
//! This module reads no clock, so that an arbiter's core, the simulator and [`super::busy`] share
//! one rule.
//!
//! | answer | a read | a command that changes something |
//! |---|---|---|
//! | BUSY, TASK SET FULL | repeated | repeated |
//! | NOT READY, 04/01 (becoming ready) or 04/0A (ALUA transition) | repeated | repeated |
//! | ABORTED COMMAND, TASK ABORTED | repeated | unknown outcome |
//!
//! An NVMe status counts as its SCSI equivalent. [`outcome_of`] lists the further failures with
//! which known targets end a change that they have made.
//!
//! Invariant: all tries end within the command's timeout, so to the caller they are one slow
//! command. An unknown outcome, a unit attention and a conflict are never repeated.

use crate::device::Completion;
use crate::reservation::{Answer, Refusal, Uncertainty, Verb};
use crate::wire::nvme::NvmeStatus;
use crate::wire::sense::{Sense, key};
use crate::wire::status::Status;
use std::time::Duration;

/// The first pause between two tries.
const PAUSE_MIN: Duration = Duration::from_millis(1);

/// The longest pause between two tries.
pub const PAUSE_MAX: Duration = Duration::from_millis(32);

/// LOGICAL UNIT COMMUNICATION FAILURE.
pub(crate) const COMMUNICATION_FAILURE: Sense = Sense::new(key::NOT_READY, 0x08, 0x00);

/// LOGICAL UNIT IS IN PROCESS OF BECOMING READY.
pub const BECOMING_READY: Sense = Sense::new(key::NOT_READY, 0x04, 0x01);

/// LOGICAL UNIT NOT ACCESSIBLE, ASYMMETRIC ACCESS STATE TRANSITION.
pub const ALUA_TRANSITION: Sense = Sense::new(key::NOT_READY, 0x04, 0x0a);

/// Why a command may succeed if it is sent again soon.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Transient {
    /// The unit is busy, on whichever path.
    Busy,
    /// The controller behind this path is changing its state. Another path may work meanwhile.
    Transition,
}

impl Transient {
    /// Classifies the answer to `verb`.
    #[must_use]
    pub fn of(verb: &Verb, answer: &Answer) -> Option<Self> {
        let Answer::Refused(refusal) = answer else {
            return None;
        };
        let (status, sense) = in_scsi_terms(refusal)?;
        Self::of_status(status, sense, verb.is_read())
    }

    /// Classifies the completion of a command. `is_read` is whether that changes nothing. A
    /// deferred error is never transient, because it reports the failure of an earlier command.
    #[must_use]
    pub fn of_completion(done: &Completion, is_read: bool) -> Option<Self> {
        let sense = done.sense.filter(|sense| !sense.deferred);
        Self::of_status(done.status, sense, is_read)
    }

    fn of_status(status: Status, sense: Option<Sense>, is_read: bool) -> Option<Self> {
        match status {
            Status::CHECK_CONDITION => Self::of_sense(&sense?, is_read),
            // A target with TAS reports another host's reset like this.
            Status::TASK_ABORTED => is_read.then_some(Self::Transition),
            _ => is_busy(status).then_some(Self::Busy),
        }
    }

    /// Returns whether to try again on the same path, given whether no other could be used.
    #[must_use]
    pub fn is_awaited(self, is_only_path: bool) -> bool {
        self == Self::Busy || is_only_path
    }

    /// Classifies the sense data of a command. `is_read` is whether that changes nothing.
    #[must_use]
    pub fn of_sense(sense: &Sense, is_read: bool) -> Option<Self> {
        let is_transient = sense.is(BECOMING_READY)
            || sense.is(ALUA_TRANSITION)
            || is_read && sense.key == key::ABORTED_COMMAND;
        is_transient.then_some(Self::Transition)
    }
}

/// Returns whether the status means "not executed, try again" (SAM-5 5.3.1).
#[must_use]
pub const fn is_busy(status: Status) -> bool {
    matches!(status, Status::BUSY | Status::TASK_SET_FULL)
}

/// Returns the sense data of a refusal, or what a SCSI disk would report in place of an NVMe
/// status.
#[must_use]
pub fn sense_of(answer: &Answer) -> Option<Sense> {
    let Answer::Refused(refusal) = answer else {
        return None;
    };
    in_scsi_terms(refusal)?.1
}

fn in_scsi_terms(refusal: &Refusal) -> Option<(Status, Option<Sense>)> {
    match refusal {
        Refusal::Sense(sense) => Some((Status::CHECK_CONDITION, Some(*sense))),
        Refusal::Status(status) => Some((Status(*status), None)),
        Refusal::Nvme(status) => NvmeStatus(*status).scsi_failure(),
        Refusal::Function(_) | Refusal::Malformed(_) => None,
    }
}

/// Turns the failure of a change into an unknown outcome if the disk may have made the change
/// nevertheless. Any other answer is returned as it is.
pub fn outcome_of(verb: &Verb, answer: Answer) -> Answer {
    if let Answer::Refused(refusal) = &answer
        && !verb.is_read()
        && let Some(why) = doubt(verb, refusal)
    {
        return Answer::OutcomeUnknown(Uncertainty::Transport(why));
    }
    answer
}

/// Explains why a change that has failed like this may have taken effect.
fn doubt(verb: &Verb, refusal: &Refusal) -> Option<String> {
    let registers = matches!(
        verb,
        Verb::Register { .. } | Verb::RegisterIgnoringExisting { .. }
    );
    match refusal {
        Refusal::Sense(sense) if sense.key == key::ABORTED_COMMAND => Some(format!(
            "the disk aborted the command (sense {:x}/{:02x}/{:02x})",
            sense.key, sense.asc, sense.ascq
        )),
        Refusal::Sense(sense) if registers && sense.is(COMMUNICATION_FAILURE) => Some(
            "sense 2/08/00, which LIO returns if it cannot write its file for APTPL; on the \
             target, check that pr/ exists in /etc/target or /var/target, and has room"
                .to_owned(),
        ),
        Refusal::Status(status) if Status(*status) == Status::TASK_ABORTED => {
            Some("the disk aborted the command (TASK ABORTED)".to_owned())
        }
        Refusal::Nvme(status) if NvmeStatus(*status).may_follow_a_change() => {
            Some(NvmeStatus(*status).to_string())
        }
        Refusal::Sense(_)
        | Refusal::Status(_)
        | Refusal::Nvme(_)
        | Refusal::Function(_)
        | Refusal::Malformed(_) => None,
    }
}

/// The pace of one command's tries.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Tries {
    timeout: Duration,
    pause: Duration,
}

impl Tries {
    /// Begins the tries of a command that has this timeout.
    #[must_use]
    pub const fn within(timeout: Duration) -> Self {
        Self {
            timeout,
            pause: PAUSE_MIN,
        }
    }

    /// Returns how long to wait before the next try.
    pub fn next_pause(&mut self) -> Duration {
        let pause = self.pause.min(self.timeout / 8);
        self.pause = (self.pause * 2).min(PAUSE_MAX);
        pause
    }

    /// Returns the timeout of a try that begins `elapsed` after the first, or `None` if it is too
    /// late. A try with little time would turn a certain refusal into an unknown outcome.
    #[must_use]
    pub fn time_left(&self, elapsed: Duration) -> Option<Duration> {
        let left = self.timeout.saturating_sub(elapsed);
        (left > self.timeout / 3).then_some(left)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_in_doubt(verb: &Verb, refusal: Refusal) -> bool {
        let outcome = outcome_of(verb, Answer::Refused(refusal));
        matches!(outcome, Answer::OutcomeUnknown(_))
    }

    #[test]
    fn an_abort_repeats_a_read_and_leaves_a_change_in_doubt() {
        for refusal in [
            Refusal::Sense(Sense::new(key::ABORTED_COMMAND, 0x47, 3)),
            Refusal::Status(Status::TASK_ABORTED.0),
            Refusal::Nvme(NvmeStatus::ABORT_REQUESTED.0),
        ] {
            let (read, change) = (Verb::ReadState, Verb::Spc2Reserve);
            let aborted = Answer::Refused(refusal.clone());
            assert_eq!(Transient::of(&read, &aborted), Some(Transient::Transition));
            assert_eq!(Transient::of(&change, &aborted), None);
            assert_eq!(outcome_of(&read, aborted.clone()), aborted);
            assert!(is_in_doubt(&change, refusal));
        }
    }

    #[test]
    fn a_change_that_the_target_could_not_store_is_in_doubt() {
        let register = Verb::RegisterIgnoringExisting {
            new: None,
            options: crate::reservation::RegisterOptions::default(),
        };
        let of_lio = Refusal::Sense(COMMUNICATION_FAILURE);
        assert!(is_in_doubt(&register, of_lio.clone()));
        assert!(!is_in_doubt(&Verb::Spc2Reserve, of_lio));
        assert!(is_in_doubt(&register, Refusal::Nvme(0x006)));
    }

    #[test]
    fn only_a_port_that_is_changing_its_state_is_waited_for() {
        for (ascq, is_transient) in [(0x01, true), (0x0a, true), (0x0b, false), (0x0c, false)] {
            let answer = Answer::Refused(Refusal::Sense(Sense::new(key::NOT_READY, 0x04, ascq)));
            let found = Transient::of(&Verb::Spc2Reserve, &answer);
            assert_eq!(found.is_some(), is_transient, "04/{ascq:02x}");
        }
    }
}
