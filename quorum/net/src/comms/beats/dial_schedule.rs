//! Decides when an unresponsive link is dialled again.

use std::time::{Duration, Instant};

/// Interval at which an unresponsive link is redialled.
pub(super) const DIAL_INTERVAL: Duration = Duration::from_millis(250);

/// The dial interval after [`SLOW_DIAL_AFTER`] without a response, when the machine is probably
/// off.
const SLOW_DIAL_INTERVAL: Duration = Duration::from_secs(1);

const SLOW_DIAL_AFTER: Duration = Duration::from_secs(10);

/// Longest dial interval of a link on which nothing is sent. A node that boots dials by itself.
const UNUSED_DIAL_INTERVAL_MAX: Duration = Duration::from_secs(30);

/// How quickly a node repeats its dials.
#[derive(Clone, Copy, Debug)]
pub(super) enum Pace {
    /// Each link is dialled at the full rate.
    Full,
    /// This many broken links share the rate of two, and unused links back off. Otherwise the
    /// handshakes of a large cluster could be abandoned faster than they complete.
    SharedBy(u32),
}

/// The dial history of one link.
#[derive(Debug, Default)]
pub(super) struct DialSchedule {
    /// When the current series of unanswered dials began.
    first: Option<Instant>,
    last: Option<Instant>,
    paused_until: Option<Instant>,
    /// When the first dial is due, if the link failed [with others](super::failure_burst).
    pub(super) postponed_until: Option<Instant>,
    /// Whether a datagram was addressed to the node since the last dial.
    pub(super) is_wanted: bool,
}

impl DialSchedule {
    pub(super) fn is_due(&self, now: Instant, pace: Pace) -> bool {
        if let Some(until) = self.paused_until.or(self.postponed_until) {
            return now >= until;
        }
        let Some(last) = self.last else { return true };
        let failing_for = last.saturating_duration_since(self.first.unwrap_or(last));
        let mut interval = if failing_for >= SLOW_DIAL_AFTER {
            SLOW_DIAL_INTERVAL
        } else {
            DIAL_INTERVAL
        };
        if let Pace::SharedBy(links) = pace {
            interval = interval.max(DIAL_INTERVAL * links / 2);
            if !self.is_wanted {
                interval = interval.max(failing_for.min(UNUSED_DIAL_INTERVAL_MAX));
            }
        }
        now >= last + interval
    }

    pub(super) fn on_dialled(&mut self, now: Instant) {
        *self = Self {
            first: self.first.or(Some(now)),
            last: Some(now),
            ..Self::default()
        };
    }

    pub(super) const fn on_working(&mut self) {
        (self.first, self.postponed_until) = (None, None);
    }

    /// Suspends dialling until `until`.
    pub(super) const fn pause(&mut self, until: Instant) {
        self.paused_until = Some(until);
    }
}

#[cfg(test)]
mod tests {
    use super::{DIAL_INTERVAL, DialSchedule, Instant, Pace};

    #[test]
    fn a_refusal_or_a_recovery_overrides_a_postponement() {
        let now = Instant::now();
        let postponed = || DialSchedule {
            postponed_until: Some(now + DIAL_INTERVAL),
            ..DialSchedule::default()
        };
        assert!(!postponed().is_due(now, Pace::Full));
        assert!(postponed().is_due(now + DIAL_INTERVAL, Pace::Full));
        let (mut refused, mut recovered) = (postponed(), postponed());
        refused.pause(now);
        recovered.on_working();
        assert!(refused.is_due(now, Pace::Full) && recovered.is_due(now, Pace::Full));
    }

    #[test]
    fn broken_links_share_the_dial_rate_and_unused_ones_back_off() {
        let dials_in_a_minute = |pace, is_wanted| {
            let (mut schedule, start, mut dials) = (DialSchedule::default(), Instant::now(), 0);
            for now in (0..240).map(|step| start + DIAL_INTERVAL * step) {
                schedule.is_wanted = is_wanted;
                if schedule.is_due(now, pace) {
                    schedule.on_dialled(now);
                    dials += 1;
                }
            }
            dials
        };
        assert_eq!(dials_in_a_minute(Pace::Full, false), 90);
        assert_eq!(dials_in_a_minute(Pace::SharedBy(1), true), 90);
        assert_eq!(dials_in_a_minute(Pace::SharedBy(16), true), 30);
        assert_eq!(dials_in_a_minute(Pace::SharedBy(1), false), 9);
    }
}
