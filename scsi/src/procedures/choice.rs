//! Chooses the reservation type and the commands of a takeover.
//!
//! The arbiter and `qctl disk check` both call these functions, so the check tests what a takeover
//! sends.

use super::admission::arbitration_type;
use crate::reservation::{Answer, Capabilities, Refusal, ReservationType, Support};
use crate::wire::sense::key;

/// Number of attempts after which a LUN reset is considered impossible.
const RESET_TRIES_MAX: u32 = 3;

/// The additional sense code INVALID FIELD IN PARAMETER LIST.
const ASC_BAD_PARAMETER: u8 = 0x26;

/// What a host knows about its nexuses.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Nexuses {
    /// Number of paths that the host sees.
    pub paths: usize,
    /// Number of registrations with the host's key. A hypervisor may register paths that its guest
    /// does not see.
    pub registered: usize,
    /// Whether paths may be added later.
    pub may_grow: bool,
}

/// Returns the reservation type to use. If the host has one nexus, only the holder may write. If it
/// has several, all of them must be able to write.
#[must_use]
pub fn reservation_type(can: &Capabilities, nexuses: Nexuses) -> ReservationType {
    let grows = nexuses.may_grow && has_type(can, ReservationType::WriteExclusiveRegistrantsOnly);
    let least = if grows { 2 } else { 1 };
    let count = nexuses.paths.max(nexuses.registered).max(least);
    arbitration_type(can, count)
}

/// Returns whether the disk may have this type. A disk need not list its types.
#[must_use]
pub fn has_type(can: &Capabilities, kind: ReservationType) -> bool {
    can.types.is_none_or(|types| types.contains(kind))
}

/// Returns whether to try PREEMPT AND ABORT before a plain PREEMPT.
#[must_use]
pub fn tries_abort(can: &Capabilities, is_allowed: bool) -> bool {
    is_allowed && can.preempt_and_abort != Support::No
}

/// Returns whether this answer to PREEMPT AND ABORT means that the disk lacks the command. A port
/// that is not ready says nothing about that.
#[must_use]
pub const fn refuses_abort(answer: &Answer) -> bool {
    matches!(answer, Answer::Unsupported)
        || matches!(answer, Answer::Refused(Refusal::Sense(why)) if why.key != key::NOT_READY)
}

/// Returns whether this answer to PREEMPT AND ABORT of an unused key shows that the disk has the
/// command. The standard's answer is a conflict, but any objection to the key itself will do.
#[must_use]
pub const fn knows_abort(answer: &Answer) -> bool {
    matches!(answer, Answer::Done(_) | Answer::Conflict { .. })
        || matches!(answer, Answer::Refused(Refusal::Sense(why)) if why.asc == ASC_BAD_PARAMETER)
}

/// What follows an attempt to reset the LUN.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AfterReset {
    /// The reset is the barrier.
    Done,
    /// The reset is sent again.
    Again,
    /// The disk cannot be reset, so the takeover needs another barrier.
    FallBack,
}

impl AfterReset {
    /// Classifies the answer to the latest of `tries` attempts.
    #[must_use]
    pub const fn of(answer: &Answer, tries: u32) -> Self {
        match answer {
            Answer::Done(_) => Self::Done,
            Answer::Unsupported => Self::FallBack,
            _ if tries >= RESET_TRIES_MAX => Self::FallBack,
            Answer::Attention(_)
            | Answer::Conflict { .. }
            | Answer::Refused(_)
            | Answer::OutcomeUnknown(_)
            | Answer::NotSent(_) => Self::Again,
        }
    }
}
