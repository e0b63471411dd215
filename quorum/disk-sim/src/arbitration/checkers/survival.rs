//! Checks that a service survives every pause of the disk that the manual promises it survives.
//!
//! The promise holds for a pause that comes alone, after the world has been calm for a challenge.
//! Any other fault before the service has had time to recover voids it.

use super::NodeNo;
use quorum_protocol::Instant;
use quorum_protocol::times::Times;
use scsi::procedures::transient::PAUSE_MAX;
use std::time::Duration;

/// The checker for survived pauses.
#[derive(Default, Debug)]
pub(crate) struct Survival {
    /// When the last fault ends.
    calm_since: Instant,
    promise: Option<Promise>,
}

/// A service that must be running when the promise is due.
#[derive(Debug)]
pub(crate) struct Promise {
    pub(crate) service: (NodeNo, u64),
    pub(crate) due: Instant,
    /// Whether the documented limit of `--freeze-for` applies: no path may be able to show that the
    /// owner's key has never left the disk.
    pub(crate) may_lack_guarantor: bool,
    /// The pause, for the report.
    pub(crate) pause: String,
}

/// Returns the longest pause that a service survives without being frozen. The manual gives the
/// self-stop age less one defend interval, which a late timer and slow commands shorten.
///
/// A pause may begin at the end of a round, and another must follow it. Each removes the keys of
/// all other `nodes`, and may first meet a unit attention.
pub(crate) fn longest_plain_pause(times: &Times, nodes: u32, round_trip: Duration) -> Duration {
    let rounds = round_trip * (nodes + 2) * 2;
    let between_tries = PAUSE_MAX.min(times.command_bound / 8);
    let lost = times.defend_interval + times.lateness + between_tries + rounds;
    times.self_stop.saturating_sub(lost)
}

/// Returns how soon after a pause a frozen service must run again. A hung command times out, and
/// the next round tests the key and removes the challengers. Then the log is claimed.
pub(crate) fn recovery_time(times: &Times) -> Duration {
    times.command_bound + times.defend_interval * 2 + times.lateness + times.round_trip * 12
}

impl Survival {
    /// Records a fault that lasts until `until`.
    pub(crate) fn on_fault(&mut self, until: Instant) {
        self.calm_since = self.calm_since.max(until);
        self.promise = None;
    }

    pub(crate) const fn calm_since(&self) -> Instant {
        self.calm_since
    }

    pub(crate) fn promise(&mut self, promise: Promise) {
        self.promise = Some(promise);
    }

    /// Removes and returns the promise, if it is due.
    pub(crate) fn take_due(&mut self, now: Instant) -> Option<Promise> {
        self.promise.take_if(|promise| promise.due <= now)
    }
}

impl Promise {
    /// Checks the service that is running when the promise is due.
    pub(crate) fn check(&self, running: Option<(NodeNo, u64)>) -> Result<(), String> {
        if running == Some(self.service) {
            return Ok(());
        }
        let (node, pause) = (self.service.0, &self.pause);
        Err(format!("the service of n{node} has not survived {pause}"))
    }
}
