//! Detects stalls of this host and their causes, so that a stall is not mistaken for a dead peer.
//! Compares three clocks, and measures how late timers fire.
//!
//! * If CLOCK_BOOTTIME advanced and CLOCK_MONOTONIC did not, the host was suspended.
//! * If the thread woke late, or did not run between two wake-ups, it was starved or stopped.
//! * If CLOCK_REALTIME moved relative to the other two, the clock was set. This may be the only
//!   trace of a virtual machine that was paused along with its clocks.
//!
//! After any stall, the arbiter proves disk ownership again before the next write
//! ([`super::Ownership::check_before_write`]).
//!
//! Stall detection never decides ownership. Only the deadlines on CLOCK_BOOTTIME do.

use crate::host::now;
use nix::time::ClockId;
use quorum_protocol::Instant;
use std::time::Duration;

/// Smallest difference between the clocks that counts as a suspend. Smaller differences arise
/// because the clocks are read one after another.
const SUSPEND_MIN: Duration = Duration::from_millis(5);

/// Smallest jump that counts as setting the clock. Slewing, at 0.05 %, stays below this between any
/// two checks.
const CLOCK_JUMP_MIN: Duration = Duration::from_millis(100);

/// A host stall or a change of the wall clock.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Stall {
    /// The host was suspended.
    Suspended {
        /// The time spent suspended.
        span: Duration,
    },
    /// A timer fired late, or the thread was not scheduled.
    Late {
        /// The delay.
        by: Duration,
    },
    /// The wall clock was set.
    ClockSet {
        /// The size of the jump.
        by: Duration,
        /// Whether the clock was set forward.
        forward: bool,
    },
}

/// The clocks, read at one moment.
#[derive(Clone, Copy, Debug)]
struct Clocks {
    boot: Instant,
    monotonic: Duration,
    wall: Duration,
}

impl Clocks {
    fn read() -> Self {
        let read = |clock: ClockId| clock.now().map(Duration::from).unwrap_or_default();
        Self {
            boot: now(),
            monotonic: read(ClockId::CLOCK_MONOTONIC),
            wall: read(ClockId::CLOCK_REALTIME),
        }
    }
}

/// A stall detector, polled in each iteration of its thread.
#[derive(Debug)]
pub(super) struct StallWatch {
    /// The allowed timer lateness.
    lateness: Duration,
    seen: Clocks,
}

impl StallWatch {
    pub(super) fn new(lateness: Duration) -> Self {
        Self {
            lateness,
            seen: Clocks::read(),
        }
    }

    /// Returns the stalls since the last check. `due` is when the thread intended to wake, or
    /// `None` if it did not intend to sleep.
    pub(super) fn check(&mut self, due: Option<Instant>) -> impl Iterator<Item = Stall> + use<> {
        let at = Clocks::read();
        let before = std::mem::replace(&mut self.seen, at);
        stalls_between(before, at, due, self.lateness)
            .into_iter()
            .flatten()
    }
}

fn stalls_between(
    before: Clocks,
    at: Clocks,
    due: Option<Instant>,
    lateness: Duration,
) -> [Option<Stall>; 3] {
    let span = at.boot.saturating_since(before.boot);
    let ran = at.monotonic.saturating_sub(before.monotonic);
    let slept = span.saturating_sub(ran);
    let suspended = (slept >= SUSPEND_MIN).then_some(Stall::Suspended { span: slept });
    // Exclude the time in suspend, which is reported separately.
    let late = at
        .boot
        .saturating_since(due.unwrap_or(before.boot).max(before.boot))
        .saturating_sub(slept);
    let late = (late > lateness).then_some(Stall::Late { by: late });
    let expected = before.wall + span;
    let (by, forward) = if at.wall >= expected {
        (at.wall - expected, true)
    } else {
        (expected - at.wall, false)
    };
    let set = (by >= CLOCK_JUMP_MIN).then_some(Stall::ClockSet { by, forward });
    [suspended, late, set]
}

#[cfg(test)]
mod tests {
    use super::{Clocks, Stall, StallWatch, stalls_between};
    use quorum_protocol::Instant;
    use std::time::Duration;

    const LATENESS: Duration = Duration::from_millis(50);

    const fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    fn clocks(boot: u64, monotonic: u64, wall: u64) -> Clocks {
        Clocks {
            boot: Instant::since_zero(ms(boot)),
            monotonic: ms(monotonic),
            wall: ms(wall),
        }
    }

    fn detected_stalls(at: Clocks, due: Option<u64>) -> Vec<Stall> {
        let due = due.map(|due| Instant::since_zero(ms(due)));
        let found = stalls_between(clocks(1000, 900, 5000), at, due, LATENESS);
        found.into_iter().flatten().collect()
    }

    #[test]
    fn a_wake_up_in_time_is_no_stall() {
        assert_eq!(detected_stalls(clocks(1300, 1200, 5300), Some(1290)), []);
        // The thread is woken early by a response.
        assert_eq!(detected_stalls(clocks(1100, 1000, 5100), Some(1290)), []);
        assert_eq!(detected_stalls(clocks(1001, 901, 5001), None), []);
    }

    #[test]
    fn late_timer_suspend_and_clock_jump_are_distinguished() {
        let late = Stall::Late { by: ms(210) };
        assert_eq!(
            detected_stalls(clocks(1500, 1400, 5500), Some(1290)),
            [late]
        );
        assert_eq!(
            detected_stalls(clocks(4300, 1200, 8300), Some(1290)),
            [Stall::Suspended { span: ms(3000) }]
        );
        for (wall, forward) in [(6300, true), (4300, false)] {
            let set = Stall::ClockSet {
                by: ms(1000),
                forward,
            };
            assert_eq!(detected_stalls(clocks(1300, 1200, wall), Some(1290)), [set]);
        }
    }

    #[test]
    fn delay_without_a_sleep_is_a_stall() {
        let late = Stall::Late { by: ms(300) };
        assert_eq!(detected_stalls(clocks(1300, 1200, 5300), None), [late]);
        // A deadline that passed before the previous check was already reported by that check.
        assert_eq!(detected_stalls(clocks(1010, 910, 5010), Some(400)), []);
    }

    #[test]
    fn new_detector_reports_no_lateness() {
        let mut watch = StallWatch::new(Duration::from_secs(3600));
        let stalls: Vec<Stall> = watch.check(None).collect();
        assert!(
            !stalls
                .iter()
                .any(|stall| matches!(stall, Stall::Late { .. }))
        );
    }
}
