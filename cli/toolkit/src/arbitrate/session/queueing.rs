//! Turns multipath's queueing off at a loss, and on again when the writes are gone.

use super::{Message, Session};
use quorum_arbiter::setup::within;
use quorum_arbiter::site::queueing;
use std::time::Duration;

/// How long the end of an attempt waits for multipathd.
const RESTORE_TIMEOUT: Duration = Duration::from_secs(3);

impl Session<'_> {
    /// Fails the writes that are queued for the lost disk, on a separate thread.
    pub(super) fn fail_queued_writes(&mut self) {
        let site = self.site.clone();
        let disable = move || {
            Message::Queueing(queueing::disable(&site).map_err(|why| {
                format!(
                    "cannot fail the writes that multipath has queued ({why}); keep the disk \
                     reserved until this host's paths have returned"
                )
            }))
        };
        (self.unqueueing).get_or_insert_with(|| self.inbox.spawn(disable));
    }

    /// Restores the queueing that an earlier attempt had to leave off, on a separate thread.
    pub(super) fn restore_earlier_queueing(&self) {
        let site = self.site.clone();
        (self.inbox).spawn(move || Message::Queueing(queueing::restore(&site)));
    }

    /// Restores the queueing at the end of an attempt.
    pub(super) fn restore_queueing(&mut self) {
        let (site, unqueueing) = (self.site.clone(), self.unqueueing.take());
        let restore = move || {
            let _has_reported = unqueueing.map(std::thread::JoinHandle::join);
            queueing::restore(&site)
        };
        if let Some(Err(why)) = within(RESTORE_TIMEOUT, restore) {
            self.print_remark(&why);
        }
    }
}
