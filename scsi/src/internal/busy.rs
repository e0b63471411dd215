//! Repeats a command that the disk was too busy to execute, as the kernel does for ordinary I/O.
//!
//! [`super::transient`] has the rules. This module waits between the tries.

#![expect(clippy::disallowed_methods, reason = "a busy disk needs real time")]

pub use super::transient::is_busy;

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

/// Performs a reservation operation under the rules of [`repeat`], and keeps all attentions.
pub fn perform(
    path: &mut dyn Reservations,
    verb: &Verb,
    timeout: Duration,
    may_repeat: impl Fn() -> bool,
) -> Exchange {
    let mut attentions = Vec::new();
    let send = |left| {
        let exchange = path.perform(verb, left);
        attentions.extend(exchange.attentions);
        exchange.answer
    };
    let was_busy = |answer: &Answer| Transient::of(verb, answer) == Some(Transient::Busy);
    let answer = repeat(timeout, send, was_busy, may_repeat);
    Exchange { answer, attentions }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::device::DeviceError;
    use crate::device::scripted::{ScriptedDevice, ScriptedReply};
    use crate::reservations::OverDevice;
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
            let _fails = perform(&mut path, &Verb::Spc2Reserve, timeout, || is_allowed);
            assert_eq!(*sent.lock().unwrap(), expected);
        }
    }
}
