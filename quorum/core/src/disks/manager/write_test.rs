//! Schedules the test writes on one disk. An idle owner would otherwise notice that it cannot write
//! only when a failover needs the log.

use super::context::Context;
use super::io::{LogJob, Slot};
use crate::Instant;
use std::time::Duration;

const TEST_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(super) struct WriteTest {
    due: Option<Instant>,
    /// The ticket of the log handle that was last tested.
    tested: u64,
    /// The result of the last test, or `Some(false)` if any write has failed since.
    has_passed: Option<bool>,
}

impl WriteTest {
    /// Tests the log handle with this ticket, if a test is due.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>, slot: Slot, ticket: u64) {
        if !cx.node.has_started_epoch() {
            return;
        }
        let next = cx.at() + TEST_INTERVAL;
        let is_awaited = ticket != self.tested && cx.node.awaits_write_test();
        if is_awaited || cx.at() >= *self.due.get_or_insert(next) {
            (self.due, self.tested) = (Some(next), ticket);
            cx.queue_log_job(slot, LogJob::TestWrite);
        }
    }

    pub(super) const fn on_passed(&mut self) {
        self.has_passed = Some(true);
    }

    /// Records a failed write of any kind. The first one is followed by a test as soon as possible.
    pub(super) fn on_failed(&mut self) {
        if self.has_passed.replace(false) != Some(false) {
            self.due = Some(Instant::ZERO);
        }
    }

    pub(super) fn has_passed(&self) -> bool {
        self.has_passed == Some(true)
    }

    pub(super) fn has_failed(&self) -> bool {
        self.has_passed == Some(false)
    }
}
