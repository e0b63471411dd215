//! How a node has taken the disk, and which barrier follows from that.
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
use scsi::reservation::{Capabilities, Verb};

/// How a node obtained the reservation.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) enum TakeMethod {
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
    pub(super) const fn of(take: &Verb) -> Self {
        if let Verb::Preempt { abort, .. } = take {
            Self::preempting(*abort)
        } else {
            Self::Reserved
        }
    }

    /// Returns the method of a PREEMPT, with or without an abort.
    #[must_use]
    pub(super) const fn preempting(abort: bool) -> Self {
        if abort {
            Self::Aborted
        } else {
            Self::Preempted
        }
    }

    /// Returns the barrier on a disk that cannot be reset, or `None` if the win must be abandoned.
    #[must_use]
    pub(super) const fn barrier_without_reset(self, can: &Capabilities) -> Option<BarrierKind> {
        match self {
            Self::Aborted if can.host_registration => Some(BarrierKind::Nvme),
            Self::Aborted => Some(BarrierKind::Abort),
            Self::Preempted => None,
            Self::Reserved | Self::FoundHolding => Some(BarrierKind::SettleOnly),
        }
    }
}
