//! Times reservation changes on a disk that nothing uses. An array stores each change durably, so
//! the time of a read says little about the commands of a takeover.
//!
//! Invariants:
//! * only temporary keys are registered, nothing is reserved, and no block is written;
//! * a disk with a registration or a reservation is left alone, because an owner would take the key
//!   for an intruder's;
//! * removing the key restores the APTPL setting.

#![expect(clippy::disallowed_methods, reason = "it measures real time")]

use super::{is_rejected_request, read_capabilities, read_state, send, temporary_key};
use crate::disk::Path;
use crate::reservation::{Answer, Key, Support, Verb};
use std::slice;
use std::time::{Duration, Instant};

/// Number of changes that are timed on each path. Their median counts, so one stall does not.
const SAMPLES: usize = 5;

/// Returns the typical time of a reservation change on the slowest path. A change that gets no
/// response within `timeout` counts with that time. Returns `None` if the disk is in use, or if no
/// path accepts a key.
pub fn measure(paths: &mut [Path], timeout: Duration) -> Option<Duration> {
    let paths = paths.iter_mut().map(slice::from_mut);
    paths.filter_map(|path| time_path(path, timeout)).max()
}

/// Times the only path in `path`.
fn time_path(path: &mut [Path], timeout: Duration) -> Option<Duration> {
    let can = read_capabilities(path, timeout).ok()?;
    let state = read_state(path, timeout).ok()?;
    if !state.registrations.is_empty() || state.reservation.is_some() {
        return None;
    }
    // A disk need not store a change that changes nothing, so two keys alternate.
    let first = temporary_key::unused_key(&state);
    let keys = [first, Key::new(first.get() ^ 1)?];
    let mut register =
        |existing, new, aptpl| send(path, 0, &Verb::register(existing, new, aptpl), timeout);
    let (mut samples, mut aptpl) = (Vec::new(), can.aptpl_capable != Support::No);
    let (mut registered, mut in_doubt) = (None, None);
    while samples.len() < SAMPLES {
        let (new, began) = (Some(keys[samples.len() % 2]), Instant::now());
        let answer = register(registered, new, aptpl);
        let took = began.elapsed();
        if matches!(answer, Answer::Done(_)) {
            registered = new;
            samples.push(took);
        } else if aptpl && is_rejected_request(&answer) {
            aptpl = false;
        } else {
            in_doubt = new.filter(|_| matches!(answer, Answer::OutcomeUnknown(_)));
            samples.extend((took >= timeout).then_some(took));
            break;
        }
    }
    for key in [registered, in_doubt].into_iter().flatten() {
        // If this fails too, `disk check --cleanup` removes the key.
        let _best_effort = register(Some(key), None, can.aptpl_active == Support::Yes);
    }
    samples.sort_unstable();
    samples.get(samples.len() / 2).copied()
}
