//! Throttles the reports of a persistent error, so that the same message is logged occasionally
//! rather than after every failed attempt.

use quorum_core::Instant;
use std::time::Duration;

/// Interval at which a persistent error is reported again.
const REPEAT_INTERVAL: Duration = Duration::from_secs(600);

/// The last reported message, and when to repeat it.
#[derive(Debug, Default)]
pub(crate) struct ReportThrottle(Option<(String, Instant)>);

impl ReportThrottle {
    /// Returns whether this message should be reported now.
    pub(crate) fn should_report(&mut self, at: Instant, what: &str) -> bool {
        let is_known =
            |(reported, again_at): &(String, Instant)| reported == what && at < *again_at;
        if self.0.as_ref().is_some_and(is_known) {
            return false;
        }
        self.0 = Some((what.to_owned(), at + REPEAT_INTERVAL));
        true
    }

    /// Records that the error has cleared.
    pub(crate) fn reset(&mut self) {
        self.0 = None;
    }
}

#[cfg(test)]
mod tests {
    use super::{REPEAT_INTERVAL, ReportThrottle};
    use quorum_core::Instant;
    use std::time::Duration;

    #[test]
    fn error_is_reported_when_new_and_again_after_the_interval() {
        let (mut throttle, at) = (
            ReportThrottle::default(),
            Instant::since_zero(REPEAT_INTERVAL),
        );
        let soon = at + Duration::from_millis(100);
        assert!(throttle.should_report(at, "refused"));
        assert!(!throttle.should_report(soon, "refused"));
        assert!(throttle.should_report(soon, "no such device"));
        assert!(!throttle.should_report(at + REPEAT_INTERVAL, "no such device"));
        assert!(throttle.should_report(soon + REPEAT_INTERVAL, "no such device"));
        throttle.reset();
        assert!(throttle.should_report(soon + REPEAT_INTERVAL, "no such device"));
    }
}
