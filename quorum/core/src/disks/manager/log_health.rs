//! Tracks what is known about damage to one disk's log, and decides when the owner repairs it.
//!
//! ```text
//!   damaged ──a clean round sent afterwards──► repair ──a pass without damage──► intact
//! ```
//!
//! A successor's writes look like damage, so only the new round shows that a repair is in order.

use super::context::Context;
use super::io::{LogJob, LogUpdate, Slot};
use crate::Instant;
use crate::disks::LogFault;
use crate::membership::Role;
use std::time::Duration;

/// The bounds of the pause between two remedies, which doubles while the damage remains.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_mins(1);

/// How long an open log may go without a complete pass before that is reported.
const UNVERIFIED_MAX: Duration = Duration::from_mins(5);

#[derive(Debug, Default)]
pub(super) struct LogHealth {
    damage: Option<LogFault>,
    /// When the open log reported damage for which no repair has been ordered yet.
    found_at: Option<Instant>,
    /// When the log was last read completely.
    verified_at: Instant,
    next_remedy_at: Instant,
    pause: Duration,
}

impl LogHealth {
    /// Notes any update of the current log handle.
    pub(super) fn on_update(&mut self, cx: &mut Context<'_>, update: &LogUpdate) {
        if let LogUpdate::Opened { .. } | LogUpdate::Verified = update {
            self.reset(cx);
            self.verified_at = cx.at();
        } else if let LogUpdate::Damaged(what) = update {
            self.damage = Some(LogFault::Damaged(what.clone()));
            self.found_at.get_or_insert(cx.at());
        } else if let LogUpdate::Unrecoverable(what) = update {
            self.on_refused_claim(cx, LogFault::Unrecoverable(what.clone()));
        } else if *update == LogUpdate::LacksKey {
            self.on_refused_claim(cx, LogFault::LacksKey);
        }
    }

    fn on_refused_claim(&mut self, cx: &mut Context<'_>, fault: LogFault) {
        (self.damage, self.found_at) = (Some(fault), None);
        if cx.at() >= self.next_remedy_at && cx.node.request_newer_replicas() {
            self.back_off(cx.at());
        }
    }

    /// Orders a repair if one is due. The log must have been sent every record of the replica.
    pub(super) fn repair_if_due(&mut self, cx: &mut Context<'_>, slot: Slot, proof: Instant) {
        let is_proved = self.found_at.is_some_and(|found_at| proof > found_at);
        if is_proved && cx.node.has_started_epoch() && cx.at() >= self.next_remedy_at {
            self.back_off(cx.at());
            self.found_at = None;
            let replica = Box::new(cx.node.replica().database().clone());
            cx.queue_log_job(slot, LogJob::Repair(replica));
        }
    }

    fn back_off(&mut self, now: Instant) {
        self.pause = (self.pause * 2).clamp(PAUSE_MIN, PAUSE_MAX);
        self.next_remedy_at = now + self.pause;
    }

    fn reset(&mut self, cx: &mut Context<'_>) {
        if let Some(LogFault::Unrecoverable(_) | LogFault::LacksKey) = std::mem::take(self).damage {
            cx.node.forget_refused_claims();
        }
    }

    /// Forgets the damage once another node is the owner, which reports it from then on.
    pub(super) fn forget_as_member(&mut self, cx: &mut Context<'_>) {
        if self.is_damaged() && matches!(cx.node.role(cx.at()), Role::Member { .. }) {
            self.reset(cx);
        }
    }

    pub(super) const fn is_damaged(&self) -> bool {
        self.damage.is_some()
    }

    pub(super) fn fault(&self, now: Instant, is_open: bool) -> Option<LogFault> {
        let is_overdue = is_open && now > self.verified_at + UNVERIFIED_MAX;
        (self.damage.clone()).or(is_overdue.then_some(LogFault::Unverified))
    }
}
