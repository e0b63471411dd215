//! The orders and queries that only this project's drivers need.

use super::{Arbiter, Ownership};
use quorum_protocol::arbitration::rehearsal::ChangeEvidence;
use std::sync::atomic::Ordering;

impl Arbiter {
    /// Stops an arbiter that outlasts pauses, without releasing the disk. Never blocks.
    pub fn end_term(&self) {
        self.requests.end_term.store(true, Ordering::Release);
        self.alarm.ring();
    }

    /// Returns what the arbiter knows about the time of a reservation change.
    #[must_use]
    pub fn change_evidence(&self) -> ChangeEvidence {
        self.changes.evidence()
    }

    /// Makes an owner that rehearses changes time one after its next clean round. Never blocks.
    pub fn time_change(&self) {
        self.requests.time_change.store(true, Ordering::Release);
    }

    /// Lets a later [`Arbiter::release`] open the disk despite
    /// [`super::ContendOptions::keeps_disk_closed`].
    pub fn allow_opening(&self) {
        self.requests.may_open.store(true, Ordering::Release);
    }

    /// Lets a later [`Arbiter::release`] leave a stop mark, so that the next node starts its work
    /// at once. Everything that this node did as the owner must have ended.
    pub fn allow_stop_mark(&self) {
        self.requests.may_mark.store(true, Ordering::Release);
    }

    /// Makes a later [`Arbiter::release`] or [`Arbiter::park`] keep all nodes but `node` out, until
    /// that has taken the disk or has had time to. It has no effect under SCSI-2.
    pub fn name_successor(&self, node: u8) {
        self.requests.successor.store(node, Ordering::Release);
    }

    /// Returns whether the arbiter has stopped with its reservation in place, because of
    /// [`super::ContendOptions::keeps_disk_closed`]. Its last notice is then a release that is not
    /// confirmed.
    #[must_use]
    pub fn has_kept_disk_closed(&self) -> bool {
        self.has_kept_closed.load(Ordering::Acquire)
    }
}

impl Ownership {
    /// Ends a term as a lost one, because its reservation has turned out to exclude nobody.
    pub fn forfeit(&self) {
        self.update(|state, _| state.forfeit());
    }

    /// Returns whether this term could resume after a pause of the disk that began now. It cannot
    /// while a REGISTER that was never answered could make a rival's term invisible.
    #[must_use]
    pub fn can_outlast_pause(&self) -> bool {
        self.state().can_outlast_pause
    }
}
