//! A node's simulated clock, with its own drift and offset. It can stop while global simulation
//! time (world time) continues, as when a hypervisor suspends a guest.

use quorum_protocol::Instant;
use std::time::Duration;

/// A node's clock, as a function of global simulation time.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Clock {
    /// The drift in parts per million. Positive values run fast.
    rate_ppm: i32,
    /// The reading at world time zero.
    offset: Duration,
    /// Total time spent stopped.
    stopped_for: Duration,
    /// The global simulation time at which the clock stopped, or `None` while it runs.
    stopped_at: Option<Instant>,
}

impl Clock {
    /// Creates a clock that runs fast by `rate_ppm` (slow if negative) and reads `offset` at world
    /// time zero.
    #[must_use]
    pub const fn new(rate_ppm: i32, offset: Duration) -> Self {
        Self {
            rate_ppm,
            offset,
            stopped_for: Duration::ZERO,
            stopped_at: None,
        }
    }

    /// Converts world time to local time.
    #[must_use]
    pub fn to_local_time(&self, world: Instant) -> Instant {
        let until = self.stopped_at.unwrap_or(world).min(world);
        let ran = until.elapsed_since_zero().saturating_sub(self.stopped_for);
        Instant::since_zero(self.offset + self.apply_drift(ran))
    }

    /// Returns the earliest global simulation time at which the clock reads `shown`, assuming that
    /// the clock does not stop again.
    #[must_use]
    pub fn to_world_time(&self, shown: Instant) -> Instant {
        let ran = shown.elapsed_since_zero().saturating_sub(self.offset);
        if self.rate_ppm == 0 {
            return Instant::since_zero(ran + self.stopped_for);
        }
        let parts = 1_000_000 + i128::from(self.rate_ppm);
        let nanos = (ran.as_nanos().cast_signed() * 1_000_000).div_euclid(parts);
        let mut world = Duration::from_nanos(u64::try_from(nanos).unwrap_or(0));
        while self.apply_drift(world) < ran {
            world += Duration::from_nanos(1);
        }
        Instant::since_zero(world + self.stopped_for)
    }

    /// Stops the clock.
    pub fn stop(&mut self, world: Instant) {
        self.stopped_at.get_or_insert(world);
    }

    /// Resumes the clock.
    pub fn go_on(&mut self, world: Instant) {
        if let Some(since) = self.stopped_at.take() {
            self.stopped_for += world.saturating_since(since);
        }
    }

    /// Returns whether the clock is running.
    #[must_use]
    pub const fn runs(&self) -> bool {
        self.stopped_at.is_none()
    }

    /// Returns whether the clock has never stopped.
    pub const fn has_always_run(&self) -> bool {
        self.runs() && self.stopped_for.is_zero()
    }

    fn apply_drift(&self, span: Duration) -> Duration {
        if self.rate_ppm == 0 {
            return span;
        }
        let nanos = span.as_nanos().cast_signed();
        let nanos = nanos + nanos * i128::from(self.rate_ppm) / 1_000_000;
        Duration::from_nanos(u64::try_from(nanos).unwrap_or(0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn at(millis: u64) -> Instant {
        Instant::since_zero(Duration::from_millis(millis))
    }

    #[test]
    fn drifting_clock_never_fires_a_deadline_early() {
        for rate in [-10_000, -1, 0, 3, 5_000] {
            let clock = Clock::new(rate, Duration::from_secs(5));
            for millis in [0, 1, 999, 123_457] {
                let deadline =
                    Instant::since_zero(Duration::from_secs(5) + Duration::from_millis(millis));
                let when = clock.to_world_time(deadline);
                assert!(clock.to_local_time(when) >= deadline);
                let before = when - Duration::from_nanos(2);
                assert!(millis == 0 || clock.to_local_time(before) < deadline);
            }
        }
        let fast = Clock::new(10_000, Duration::ZERO);
        assert_eq!(fast.to_local_time(at(1000)), at(1010));
    }

    #[test]
    fn stopped_clock_resumes_from_its_last_reading() {
        let mut clock = Clock::new(0, Duration::ZERO);
        clock.stop(at(100));
        assert_eq!(clock.to_local_time(at(700)), at(100));
        clock.go_on(at(700));
        assert_eq!(clock.to_local_time(at(750)), at(150));
        assert_eq!(clock.to_world_time(at(150)), at(750));
    }
}
