//! Chooses the reservation type and the barrier of a takeover.
//!
//! The arbiter and `qctl disk check` both call these functions, so the check tests what a takeover
//! sends.
//!
//! | LUN reset | the disk was taken by | barrier |
//! |---|---|---|
//! | works | any method | the reset |
//! | missing or failing | PREEMPT AND ABORT | the abort |
//! | missing or failing | PREEMPT | none: the win is abandoned |
//! | missing or failing | RESERVE, or it was already held | only the settle time |
//!
//! The last row requires a disk that has PREEMPT AND ABORT, so that the next takeover has a barrier
//! and the last one has had it.

use super::BarrierKind;
use scsi::procedures::admission::arbitration_type;
use scsi::reservation::{Answer, Capabilities, Refusal, ReservationType, Support, Verb};

/// Number of attempts after which a LUN reset is considered impossible.
const RESET_TRIES_MAX: u32 = 3;

/// The sense key of a target port or disk that is currently unavailable.
pub(super) const SENSE_KEY_NOT_READY: u8 = 2;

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
        || matches!(answer, Answer::Refused(Refusal::Sense(why)) if why.key != SENSE_KEY_NOT_READY)
}

/// Returns whether this answer to PREEMPT AND ABORT of an unused key shows that the disk has the
/// command. The standard's answer is a conflict, but any objection to the key itself will do.
pub(super) const fn knows_abort(answer: &Answer) -> bool {
    matches!(answer, Answer::Done(_) | Answer::Conflict { .. })
        || matches!(answer, Answer::Refused(Refusal::Sense(why)) if why.asc == ASC_BAD_PARAMETER)
}

/// How a node obtained the reservation.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum TakeMethod {
    /// PREEMPT AND ABORT of the holder.
    Aborted,
    /// PREEMPT of the holder.
    Preempted,
    /// RESERVE of a disk without a holder.
    Reserved,
    /// The node was already the holder, because it restarted or because the response to its PREEMPT
    /// or RESERVE was lost.
    FoundHolding,
}

impl TakeMethod {
    /// Classifies a take command.
    #[must_use]
    pub const fn of(take: &Verb) -> Self {
        if let Verb::Preempt { abort, .. } = take {
            Self::preempting(*abort)
        } else {
            Self::Reserved
        }
    }

    /// Returns the method of a PREEMPT, with or without an abort.
    #[must_use]
    pub const fn preempting(abort: bool) -> Self {
        if abort {
            Self::Aborted
        } else {
            Self::Preempted
        }
    }

    /// Returns the barrier on a disk that cannot be reset, or `None` if the win must be abandoned.
    #[must_use]
    pub const fn barrier_without_reset(self, can: &Capabilities) -> Option<BarrierKind> {
        match self {
            Self::Aborted if can.host_registration => Some(BarrierKind::Nvme),
            Self::Aborted => Some(BarrierKind::Abort),
            Self::Preempted => None,
            Self::Reserved | Self::FoundHolding => Some(BarrierKind::SettleOnly),
        }
    }
}

/// What follows an attempt to reset the LUN.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AfterReset {
    /// The reset is the barrier.
    Done,
    /// The reset is sent again.
    Again,
    /// The disk cannot be reset, so [`TakeMethod::barrier_without_reset`] applies.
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
