//! Decides which answers of a disk are transient, and when a command is tried again.
//!
//! This module reads no clock, so that an arbiter's core, the simulator and [`super::busy`] share
//! one rule.
//!
//! | answer | a read | a command that changes something |
//! |---|---|---|
//! | BUSY, TASK SET FULL, NVMe's Command Interrupted | repeated | repeated |
//! | NOT READY, 04/01 (becoming ready) or 04/0A (ALUA transition) | repeated | repeated |
//! | ABORTED COMMAND | repeated | unknown outcome |
//!
//! Invariant: all tries end within the command's timeout, so to the caller they are one slow
//! command. An unknown outcome, a unit attention and a conflict are never repeated.

use crate::device::Completion;
use crate::reservation::{Answer, Refusal, Uncertainty, Verb};
use crate::wire::sense::{Sense, key};
use crate::wire::status::Status;
use std::time::Duration;

/// The first pause between two tries.
const PAUSE_MIN: Duration = Duration::from_millis(1);

/// The longest pause between two tries.
pub const PAUSE_MAX: Duration = Duration::from_millis(32);

/// The NVMe status Command Interrupted.
const NVME_INTERRUPTED: u16 = 0x021;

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
        match refusal {
            Refusal::Status(status) => is_busy(Status(*status)).then_some(Self::Busy),
            Refusal::Nvme(status) => (*status == NVME_INTERRUPTED).then_some(Self::Busy),
            Refusal::Sense(sense) => Self::of_sense(sense, verb.is_read()),
            Refusal::Function(_) | Refusal::Malformed(_) => None,
        }
    }

    /// Classifies the completion of a command. `is_read` is whether that changes nothing. A
    /// deferred error is never transient, because it reports the failure of an earlier command.
    #[must_use]
    pub fn of_completion(done: &Completion, is_read: bool) -> Option<Self> {
        if done.status != Status::CHECK_CONDITION {
            return is_busy(done.status).then_some(Self::Busy);
        }
        Self::of_sense(&done.sense.filter(|sense| !sense.deferred)?, is_read)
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

/// Turns ABORTED COMMAND for a change into an unknown outcome, because a disk may abort a command
/// that it has partly executed. Any other answer is returned as it is.
pub fn outcome_of(verb: &Verb, answer: Answer) -> Answer {
    if let Answer::Refused(Refusal::Sense(sense)) = &answer
        && sense.key == key::ABORTED_COMMAND
        && !verb.is_read()
    {
        let (key, asc, ascq) = (sense.key, sense.asc, sense.ascq);
        let why = format!("the disk aborted the command (sense {key:x}/{asc:02x}/{ascq:02x})");
        return Answer::OutcomeUnknown(Uncertainty::Transport(why));
    }
    answer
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

    #[test]
    fn aborted_command_repeats_a_read_and_leaves_a_change_in_doubt() {
        let aborted = Answer::Refused(Refusal::Sense(Sense::new(key::ABORTED_COMMAND, 0x47, 3)));
        let (read, change) = (Verb::ReadState, Verb::Spc2Reserve);
        assert_eq!(Transient::of(&read, &aborted), Some(Transient::Transition));
        assert_eq!(Transient::of(&change, &aborted), None);
        assert_eq!(outcome_of(&read, aborted.clone()), aborted);
        assert!(matches!(
            outcome_of(&change, aborted),
            Answer::OutcomeUnknown(_)
        ));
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
