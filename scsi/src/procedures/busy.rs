//! Repeats a command while the disk is busy or in transition, as the kernel does for ordinary I/O.
//!
//! [`super::transient`] has the rules. This module waits between the tries.

#![expect(clippy::disallowed_methods, reason = "a busy disk needs real time")]

use super::transient::{Transient, Tries};
use crate::reservation::{Answer, Exchange, Verb};
use crate::reservations::Reservations;
use std::time::{Duration, Instant};

/// Calls `send` with the remaining time until its result is final. `may_repeat` is asked
/// immediately before each further try.
pub fn repeat<T>(
    timeout: Duration,
    mut send: impl FnMut(Duration) -> T,
    was_busy: impl Fn(&T) -> bool,
    may_repeat: impl Fn() -> bool,
) -> T {
    let (began, mut left, mut tries) = (Instant::now(), timeout, Tries::within(timeout));
    loop {
        let result = send(left);
        if !was_busy(&result) {
            return result;
        }
        std::thread::sleep(tries.next_pause());
        let is_allowed = may_repeat();
        match tries.time_left(began.elapsed()) {
            Some(time) if is_allowed => left = time,
            Some(_) | None => return result,
        }
    }
}

/// Performs a reservation operation under the rules of [`repeat`], and keeps all attentions. It
/// waits for a transition only on a disk's only path, so that it delays no other.
pub fn perform(
    path: &mut dyn Reservations,
    verb: &Verb,
    timeout: Duration,
    is_only_path: bool,
    may_repeat: impl Fn() -> bool,
) -> Exchange {
    let mut attentions = Vec::new();
    let send = |left| {
        let exchange = path.perform(verb, left);
        attentions.extend(exchange.attentions);
        exchange.answer
    };
    let was_busy = |answer: &Answer| {
        Transient::of(verb, answer).is_some_and(|why| why.is_awaited(is_only_path))
    };
    let answer = repeat(timeout, send, was_busy, may_repeat);
    Exchange { answer, attentions }
}

/// Calls `send`, which moves to the next path after each failure, once for each of `paths` or until
/// `is_final` accepts the answer. If a path was in transition, it begins again within `timeout`.
pub fn on_any_path(
    paths: usize,
    verb: &Verb,
    timeout: Duration,
    mut send: impl FnMut() -> Answer,
    is_final: impl Fn(&Answer) -> bool,
) -> Answer {
    let sweep = |_| {
        let (mut left, mut has_transition) = (paths, false);
        loop {
            let answer = send();
            let is_transition = Transient::of(verb, &answer) == Some(Transient::Transition);
            has_transition |= is_transition;
            if !is_transition && is_final(&answer) {
                return (answer, false);
            }
            if left <= 1 {
                return (answer, has_transition);
            }
            left -= 1;
        }
    };
    repeat(timeout, sweep, |(_, is_due)| *is_due, || true).0
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::device::DeviceError;
    use crate::device::scripted::{ScriptedDevice, ScriptedReply};
    use crate::reservation::{Refusal, Reply};
    use crate::reservations::OverDevice;
    use crate::wire::sense::Sense;
    use crate::wire::status::Status;

    #[test]
    fn only_a_busy_command_is_repeated_and_only_while_that_is_allowed() {
        for (timeout_s, is_allowed, expected) in [(60, true, 3), (60, false, 1), (0, true, 1)] {
            let device = ScriptedDevice::new([
                ScriptedReply::Status(Status::BUSY),
                ScriptedReply::Status(Status::TASK_SET_FULL),
                ScriptedReply::Error(DeviceError::TimedOut),
            ]);
            let (sent, mut path) = (device.command_counter(), OverDevice::new(device));
            let timeout = Duration::from_secs(timeout_s);
            let _fails = perform(&mut path, &Verb::Spc2Reserve, timeout, false, || is_allowed);
            assert_eq!(*sent.lock().unwrap(), expected);
        }
    }

    const TIMEOUT: Duration = Duration::from_secs(60);

    #[test]
    fn a_transition_is_awaited_on_the_only_path_and_an_aborted_change_is_not_repeated() {
        for (verb, is_only_path, expected) in [
            (Verb::TestUnitReady, true, 4),
            (Verb::Spc2Reserve, true, 3),
            (Verb::TestUnitReady, false, 1),
        ] {
            let device = ScriptedDevice::new([
                ScriptedReply::Sense(0x02, 0x04, 0x0a),
                ScriptedReply::Sense(0x02, 0x04, 0x01),
                ScriptedReply::Sense(0x0b, 0x44, 0x00),
                ScriptedReply::Good(Vec::new()),
            ]);
            let (sent, mut path) = (device.command_counter(), OverDevice::new(device));
            let _any_answer = perform(&mut path, &verb, TIMEOUT, is_only_path, || true);
            assert_eq!(*sent.lock().unwrap(), expected, "{verb:?}");
        }
    }

    #[test]
    fn paths_are_tried_in_turn_for_as_long_as_one_is_in_transition() {
        let not_ready = |ascq| Answer::Refused(Refusal::Sense(Sense::new(0x02, 0x04, ascq)));
        let (changing, standby, good) =
            (not_ready(0x0a), not_ready(0x0b), Answer::Done(Reply::Good));
        for (script, expected) in [
            ([&changing, &standby, &good], &good),
            ([&standby, &standby, &good], &standby),
        ] {
            let mut answers = script.into_iter().cloned();
            let (send, is_final) = (
                || answers.next().unwrap(),
                |answer: &Answer| *answer == good,
            );
            let answer = on_any_path(2, &Verb::ReadState, TIMEOUT, send, is_final);
            assert_eq!(&answer, expected);
        }
    }
}
