//! Fences a key: removes its registrations, and ends the commands that the disk has already
//! accepted from them.
//!
//! ```text
//!   read ─► reserve if free ─► PREEMPT AND ABORT ─► read back
//!                                   └─ missing ─► LUN reset ─► PREEMPT ─► LUN reset ─► read back
//! ```
//!
//! The first reset only proves that resets work. Without it, a disk that can abort nothing would
//! lose the victim's key, and the next attempt would see nothing left to fence.
//!
//! Invariants:
//! * success is reported only after the state has been read back;
//! * the disk is reserved before the abort, because a free disk accepts new writes from any nexus;
//! * a command with an unknown outcome confirms no abort, even if the key is gone afterwards;
//! * a caller that finds its own key missing sends nothing more.

use super::sending::{Route, is_rejected_request};
use crate::disk::{Identity, Path};
use crate::reservation::{Answer, Key, PersistentState, ReservationType, Support, Verb};
use std::time::Duration;

/// Maximum number of changes for each path: RESERVE, both forms of PREEMPT, and one repetition.
const CHANGES_PER_PATH_MAX: usize = 4;

/// The fencing of one key by another.
#[derive(Clone, Copy, Debug)]
pub struct Fencing {
    /// The caller's key, which must be registered on at least one of its paths.
    pub key: Key,
    /// The key to remove.
    pub victim: Key,
    /// The type to reserve if the disk is free or the victim holds it.
    pub kind: ReservationType,
}

/// What ended the victim's commands.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fenced {
    /// PREEMPT AND ABORT.
    Aborted,
    /// A LUN reset after the key was removed.
    Reset,
    /// The key was already gone from a disk that has PREEMPT AND ABORT.
    Earlier,
}

/// Why a key is not known to be fenced.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum FenceError {
    /// No path returned the state.
    #[error("the reservation state cannot be read ({0})")]
    Unreadable(Answer),
    /// The caller's key is not registered.
    #[error("this node was itself fenced in the meantime")]
    CallerFenced,
    /// The victim is still registered, or the disk is still free.
    #[error("{verb} had no effect ({answer})")]
    NoEffect {
        /// The name of the last change.
        verb: &'static str,
        /// The response to it.
        answer: Answer,
    },
    /// The victim's queued writes may still complete. Contains the response to the reset.
    #[error("the disk confirmed neither PREEMPT AND ABORT nor a LUN reset ({0})")]
    NotAborted(Answer),
}

impl Fencing {
    /// Fences the victim through any path that works. `timeout` applies to each command.
    ///
    /// The victim is preempted even if its key is gone, because an earlier attempt may have ended
    /// between PREEMPT and the reset.
    ///
    /// # Errors
    /// [`FenceError`]. The victim may then still write.
    pub fn run(self, paths: &mut [Path], timeout: Duration) -> Result<Fenced, FenceError> {
        let Self { key, victim, kind } = self;
        let lacks_abort =
            |path: &Path| path.reservations.capabilities().preempt_and_abort == Support::No;
        let mut abort = !paths.iter().any(lacks_abort);
        let mut changes_left = CHANGES_PER_PATH_MAX * paths.len();
        let mut route = Route::new(paths, timeout);
        let mut state = self.read_back(&mut route)?;
        let (mut resets_work, mut unanswered) = (false, false);
        loop {
            let is_reserved = state.reservation.is_some();
            let verb = if is_reserved {
                Verb::Preempt {
                    key,
                    victim: Some(victim),
                    kind,
                    abort,
                }
            } else {
                Verb::Reserve { key, kind }
            };
            if !abort && !resets_work && state.has_key(victim) {
                reset(&mut route).map_err(FenceError::NotAborted)?;
                resets_work = true;
            }
            let answer = route.send(&verb);
            state = self.read_back(&mut route)?;
            if is_reserved {
                abort &= !is_rejected_request(&answer);
                unanswered |= matches!(answer, Answer::OutcomeUnknown(_));
            }
            if is_reserved && self.excludes_victim(&state) {
                if abort && matches!(answer, Answer::Done(_)) {
                    return Ok(Fenced::Aborted);
                }
                if abort && !unanswered && matches!(answer, Answer::Conflict { .. }) {
                    return Ok(Fenced::Earlier);
                }
                reset(&mut route).map_err(FenceError::NotAborted)?;
                state = self.read_back(&mut route)?;
                if self.excludes_victim(&state) {
                    return Ok(Fenced::Reset);
                }
            }
            changes_left -= 1;
            if changes_left == 0 {
                let verb = verb.name();
                return Err(FenceError::NoEffect { verb, answer });
            }
        }
    }

    fn read_back(self, route: &mut Route<'_>) -> Result<PersistentState, FenceError> {
        let state = route.state().map_err(FenceError::Unreadable)?;
        if !state.has_key(self.key) {
            return Err(FenceError::CallerFenced);
        }
        Ok(state)
    }

    fn excludes_victim(self, state: &PersistentState) -> bool {
        state.reservation.is_some() && !state.has_key(self.victim)
    }
}

/// Ends the queued commands of all nexuses with a LUN reset, through any path that works.
///
/// # Errors
/// The response on the last path.
pub fn reset_unit(paths: &mut [Path], timeout: Duration) -> Result<(), Answer> {
    reset(&mut Route::new(paths, timeout))
}

/// Recognises Linux's target by its vendor or its IEEE company ID. Appliances change the former.
#[must_use]
pub fn is_lio(identity: &Identity) -> bool {
    let has_company_id = |wwid: &String| wwid.starts_with("naa.6001405");
    identity.vendor.as_deref() == Some("LIO-ORG") || identity.wwid.iter().any(has_company_id)
}

fn reset(route: &mut Route<'_>) -> Result<(), Answer> {
    route.send_on_any(&Verb::LUN_RESET, |_| true).map(drop)
}
