//! A timeout for polling other processes that one stall of the host cannot use up.
//!
//! While the host is stunned, or the kernel holds its cgroup lock, those processes make no
//! progress either. A plain deadline would report them as stuck on evidence from before the stall.

use quorum_core::Instant;
use std::time::Duration;

/// The fewest polls before a timeout expires.
const POLLS_MIN: u32 = 5;

pub(super) struct PollTimeout {
    left: Duration,
    /// The most time that is counted between two polls.
    step_max: Duration,
    polled_at: Instant,
}

impl PollTimeout {
    pub(super) fn new(timeout: Duration, now: Instant) -> Self {
        Self {
            left: timeout,
            step_max: timeout / POLLS_MIN,
            polled_at: now,
        }
    }

    /// Counts an unsuccessful poll, and returns whether to give up.
    pub(super) fn expires(&mut self, now: Instant) -> bool {
        let step = now.saturating_since(self.polled_at).min(self.step_max);
        self.left = self.left.saturating_sub(step);
        self.polled_at = now;
        self.left.is_zero()
    }
}

#[cfg(test)]
mod tests {
    use super::{Duration, Instant, PollTimeout};

    fn expiry_ms(mut polls_ms: impl Iterator<Item = u64>) -> Option<u64> {
        let mut timeout = PollTimeout::new(Duration::from_millis(250), Instant::ZERO);
        polls_ms.find(|ms| timeout.expires(Instant::ZERO + Duration::from_millis(*ms)))
    }

    #[test]
    fn a_stall_uses_up_only_a_part_of_the_timeout() {
        assert_eq!(expiry_ms(1..9000), Some(250));
        assert_eq!(expiry_ms(3000..9000), Some(3200));
        assert_eq!(expiry_ms((100..9000).step_by(100)), Some(500));
    }
}
