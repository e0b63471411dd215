//! Sends notifications to the service manager (sd_notify). Reports readiness when this node becomes
//! the disk's owner, and pings the watchdog on reservation checks. Also sets a status line, and
//! extends the timeout while the process stops.
//!
//! Without a service manager, all calls are no-ops. Failures to notify are ignored.

use sd_notify::NotifyState;
use std::time::Duration;

/// The service manager, if there is one.
pub(super) struct ServiceManager {
    watchdog: bool,
}

impl ServiceManager {
    /// Detects the service manager that started this process.
    pub(super) fn from_env() -> Self {
        Self {
            watchdog: sd_notify::watchdog_enabled().is_some(),
        }
    }

    /// Reports readiness: this node owns the disk and may start work that the disk cannot fence.
    pub(super) fn notify_ready(&self) {
        notify(&[NotifyState::Ready]);
    }

    /// Sets the text that `systemctl status` shows.
    pub(super) fn set_status(&self, words: &str) {
        notify(&[NotifyState::Status(words)]);
    }

    /// Pings the watchdog after a clean round.
    pub(super) fn ping_watchdog(&self) {
        if self.watchdog {
            notify(&[NotifyState::Watchdog]);
        }
    }

    /// Reports that the process is stopping, which may take up to `at_most`.
    pub(super) fn notify_stopping(&self, at_most: Duration) {
        let micros = u32::try_from(at_most.as_micros()).unwrap_or(u32::MAX);
        notify(&[
            NotifyState::Stopping,
            NotifyState::ExtendTimeoutUsec(micros),
        ]);
    }
}

fn notify(state: &[NotifyState<'_>]) {
    let _best_effort = sd_notify::notify(state);
}
