//! Sends notifications to the service manager (sd_notify). Reports readiness when this node becomes
//! the disk's owner, and pings the watchdog while the main loop runs. Also sets a status line, and
//! extends the timeout while the process stops.
//!
//! Without a service manager, all calls are no-ops. Failures to notify are ignored.

use quorum_arbiter::process::threads::ticking;
use sd_notify::NotifyState;
use std::time::Duration;

/// The service manager, if there is one.
pub(super) struct ServiceManager {
    watchdog: Option<Duration>,
}

impl ServiceManager {
    /// Detects the service manager that started this process.
    pub(super) fn from_env() -> Self {
        Self {
            watchdog: sd_notify::watchdog_enabled(),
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

    /// Returns the longest time between two pings. The disk's times may be far longer.
    pub(super) fn ping_interval(&self) -> Duration {
        self.watchdog.map_or(Duration::MAX, |timeout| timeout / 4)
    }

    /// Pings the watchdog during `work`, which must have time limits of its own.
    pub(super) fn pinging<T>(&self, work: impl FnOnce() -> T) -> T {
        if self.watchdog.is_none() {
            return work();
        }
        ticking(self.ping_interval(), || self.ping_watchdog(), work)
    }

    /// Pings the watchdog.
    pub(super) fn ping_watchdog(&self) {
        if self.watchdog.is_some() {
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
