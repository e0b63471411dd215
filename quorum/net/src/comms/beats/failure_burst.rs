//! Postpones the redials of quiet links that fail together.
//!
//! Many links fail at once when a switch fails, a rack loses power, or a host is overloaded. A dial
//! helps in none of these cases: a session outlasts an outage, and a node that boots dials by itself.
//! The handshakes would only compete with the heartbeats that must renew the leases.

use std::time::{Duration, Instant};

/// Number of links in a burst that are dialled at once.
const PROMPT_DIALS: u32 = 2;

/// How much longer each further link waits.
const DELAY_STEP: Duration = Duration::from_secs(2);

const DELAY_MAX: Duration = Duration::from_secs(60);

/// Failures this long after the first one begin a new burst.
const BURST_DURATION: Duration = Duration::from_secs(3);

#[derive(Debug, Default)]
pub(super) struct FailureBurst {
    began: Option<Instant>,
    failures: u32,
}

impl FailureBurst {
    /// Records that a link has failed. Returns how long its first dial must wait, if at all.
    pub(super) fn record(&mut self, now: Instant) -> Option<Duration> {
        if self.began.is_none_or(|began| now >= began + BURST_DURATION) {
            (self.began, self.failures) = (Some(now), 0);
        }
        self.failures = self.failures.saturating_add(1);
        let steps = self.failures.saturating_sub(PROMPT_DIALS);
        (steps > 0).then(|| (DELAY_STEP * steps).min(DELAY_MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::{BURST_DURATION, DELAY_MAX, FailureBurst, Instant};

    #[test]
    fn only_the_first_links_of_each_burst_are_dialled_at_once() {
        let (mut burst, now) = (FailureBurst::default(), Instant::now());
        let delays = [(); 63].map(|()| burst.record(now).map(|delay| delay.as_secs()));
        assert_eq!(delays[..4], [None, None, Some(2), Some(4)]);
        assert_eq!(delays[62], Some(DELAY_MAX.as_secs()));
        assert_eq!(burst.record(now + BURST_DURATION), None);
    }
}
