//! Gets a command past the unit attentions that are queued for its nexus.
//!
//! A command that returns a unit attention was not executed, and has removed that attention from
//! the queue (SAM-5 5.14). An owner's writes must not pass through here, because an attention may
//! tell it that its reservation is gone.

use super::{Completion, DeviceError};

/// Maximum number of unit attentions that one command drains. A nexus queues one for each kind of
/// event, and there are few kinds.
pub const ATTENTIONS_MAX: usize = 8;

/// Calls `send` until its result is no unit attention, and returns that result. If the disk keeps
/// raising attentions, it returns the last one. `is_attention` sees every result.
pub fn drain<T>(mut send: impl FnMut() -> T, mut is_attention: impl FnMut(&T) -> bool) -> T {
    let mut drained = 0;
    loop {
        let result = send();
        if !is_attention(&result) || drained == ATTENTIONS_MAX {
            return result;
        }
        drained += 1;
    }
}

/// Like [`drain`], for a command that a [`Device`](super::Device) executes.
///
/// # Errors
/// The first error of `send`.
pub fn drain_command(
    send: impl FnMut() -> Result<Completion, DeviceError>,
) -> Result<Completion, DeviceError> {
    drain(send, |sent| {
        sent.as_ref().is_ok_and(|done| done.attention().is_some())
    })
}

#[cfg(test)]
mod tests {
    use super::{ATTENTIONS_MAX, drain};

    #[test]
    fn a_full_queue_is_drained_and_an_endless_one_is_given_up() {
        for (queued, expected) in [
            (0, 0),
            (ATTENTIONS_MAX, ATTENTIONS_MAX),
            (99, ATTENTIONS_MAX),
        ] {
            let mut tries = 0..;
            let last = drain(|| tries.next().unwrap(), |sent| *sent < queued);
            assert_eq!(last, expected);
        }
    }
}
