//! Times reservation changes on a disk that nothing uses. An array stores each change durably, so
//! the time of a read says little about the commands of a takeover.
//!
//! Invariants:
//! * only temporary keys are registered, nothing is reserved, and no block is written;
//! * a disk with a registration or a reservation is left alone, because an owner would take the key
//!   for an intruder's;
//! * removing the key restores the APTPL setting.

use super::admission::{TEMPORARY_KEY_PREFIX, unused_key_with_prefix};
use crate::host::now;
use scsi::disk::Path;
use scsi::procedures::{is_rejected_request, read_capabilities, read_state, send};
use scsi::reservation::{Answer, Key, RegisterOptions, Support, Verb};
use std::slice;
use std::time::Duration;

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
    let first = unused_key_with_prefix(TEMPORARY_KEY_PREFIX, &state);
    let keys = [first, Key::new(first.get() ^ 1)?];
    let mut register = |existing, new, aptpl| {
        let options = RegisterOptions {
            aptpl,
            ..RegisterOptions::default()
        };
        let verb = Verb::Register {
            existing,
            new,
            options,
        };
        send(path, 0, &verb, timeout)
    };
    let (mut samples, mut aptpl) = (Vec::new(), can.aptpl_capable != Support::No);
    let (mut registered, mut in_doubt) = (None, None);
    while samples.len() < SAMPLES {
        let (new, began) = (Some(keys[samples.len() % 2]), now());
        let answer = register(registered, new, aptpl);
        let took = now().saturating_since(began);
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
