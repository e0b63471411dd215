//! Sends reservation operations on a disk whose paths may be down or on standby.

use super::busy;
use super::transient::sense_of;
use crate::device::attentions;
use crate::disk::Path;
use crate::reservation::{Answer, Capabilities, PersistentState, Reply, Unsent, Verb};
use crate::wire::sense::key;
use std::time::Duration;

/// Returns whether the response indicates a failure of this path only. An ALUA port that is not
/// active reports "not ready, not accessible" (SPC-4 5.15.2.4.4).
#[must_use]
pub fn is_path_failure(answer: &Answer) -> bool {
    matches!(answer, Answer::NotSent(_) | Answer::OutcomeUnknown(_))
        || sense_of(answer).is_some_and(|sense| {
            sense.key == key::NOT_READY && sense.asc == 0x04 && (0x0a..=0x0c).contains(&sense.ascq)
        })
}

/// Returns whether the disk lacks the operation or one of its options. Any ILLEGAL REQUEST counts,
/// because disks differ in the additional sense code.
#[must_use]
pub fn is_rejected_request(answer: &Answer) -> bool {
    matches!(answer, Answer::Unsupported)
        || sense_of(answer).is_some_and(|sense| sense.key == key::ILLEGAL_REQUEST)
}

/// Reads the reservation state through the first path that works.
///
/// # Errors
/// The disk's refusal, or the failure of the last path.
pub fn read_state(paths: &mut [Path], timeout: Duration) -> Result<PersistentState, Answer> {
    Route::new(paths, timeout).state()
}

/// Reads the capabilities through the first path that works.
///
/// # Errors
/// The disk's refusal, or the failure of the last path.
pub fn read_capabilities(paths: &mut [Path], timeout: Duration) -> Result<Capabilities, Answer> {
    match Route::new(paths, timeout).read(&Verb::ReadCapabilities)? {
        Reply::Capabilities(capabilities) => Ok(capabilities),
        other @ (Reply::Good | Reply::State(_)) => Err(Answer::Done(other)),
    }
}

/// Sends an operation on the path at `index`, and repeats it after a unit attention, which means
/// that it was not executed.
pub fn send(paths: &mut [Path], index: usize, verb: &Verb, timeout: Duration) -> Answer {
    let is_only_path = paths.len() == 1;
    send_if(&mut paths[index], is_only_path, verb, timeout, &|| Ok(()))
}

/// Is asked immediately before each try of a command, and says why that must not be sent.
pub type Permit<'a> = &'a dyn Fn() -> Result<(), Unsent>;

/// Like [`send`], but only for as long as `permit` agrees.
pub fn send_if(
    path: &mut Path,
    is_only_path: bool,
    verb: &Verb,
    timeout: Duration,
    permit: Permit<'_>,
) -> Answer {
    let path = &mut path.reservations;
    let perform = || match permit() {
        Ok(()) => busy::perform(path, verb, timeout, is_only_path, || permit().is_ok()).answer,
        Err(why) => Answer::NotSent(why),
    };
    attentions::drain(perform, |answer| matches!(answer, Answer::Attention(_)))
}

/// A disk's paths, of which one is used until an operation fails on it.
pub(super) struct Route<'a> {
    paths: &'a mut [Path],
    current: usize,
    timeout: Duration,
}

impl<'a> Route<'a> {
    pub(super) const fn new(paths: &'a mut [Path], timeout: Duration) -> Self {
        Self {
            paths,
            current: 0,
            timeout,
        }
    }

    /// Sends an operation on the current path. After any failure the next path is used, because
    /// even a conflict may only mean that this path is not registered.
    pub(super) fn send(&mut self, verb: &Verb) -> Answer {
        if self.paths.is_empty() {
            return Answer::NotSent(Unsent::NoPath("the disk has no path".to_owned()));
        }
        let answer = send(self.paths, self.current, verb, self.timeout);
        if !matches!(answer, Answer::Done(_)) {
            self.current = (self.current + 1) % self.paths.len();
        }
        answer
    }

    /// Tries an operation on each path in turn, for as long as `try_next` accepts the failure.
    pub(super) fn send_on_any(
        &mut self,
        verb: &Verb,
        try_next: fn(&Answer) -> bool,
    ) -> Result<Reply, Answer> {
        let (paths, timeout) = (self.paths.len(), self.timeout);
        let is_final = |answer: &Answer| matches!(answer, Answer::Done(_)) || !try_next(answer);
        let answer = busy::on_any_path(paths, verb, timeout, || self.send(verb), is_final);
        if let Answer::Done(reply) = answer {
            return Ok(reply);
        }
        Err(answer)
    }

    pub(super) fn put_current_first(self) {
        self.paths.rotate_left(self.current);
    }

    pub(super) fn state(&mut self) -> Result<PersistentState, Answer> {
        match self.read(&Verb::ReadState)? {
            Reply::State(state) => Ok(state),
            other @ (Reply::Good | Reply::Capabilities(_)) => Err(Answer::Done(other)),
        }
    }

    fn read(&mut self, verb: &Verb) -> Result<Reply, Answer> {
        self.send_on_any(verb, is_path_failure)
    }
}
