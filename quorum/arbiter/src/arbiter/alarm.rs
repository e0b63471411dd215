//! Blocks one thread until a deadline on CLOCK_BOOTTIME, or until another thread wakes it.
//!
//! A channel's `recv_timeout` uses CLOCK_MONOTONIC, which stops during suspend, so a deadline would
//! be late by the time spent suspended. An absolute timerfd on CLOCK_BOOTTIME avoids that.
//!
//! Invariants:
//! * A wake-up is never lost: it increments an eventfd that the next wait sees.
//! * Waking never blocks.

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::eventfd::{EfdFlags, EventFd};
use nix::sys::time::TimeSpec;
use nix::sys::timerfd::{ClockId, Expiration, TimerFd, TimerFlags, TimerSetTimeFlags};
use quorum_protocol::Instant;
use std::os::fd::AsFd;
use std::time::Duration;

/// A suspend-aware timer that other threads can interrupt.
#[derive(Debug)]
pub(crate) struct Alarm {
    timer: TimerFd,
    wakeup: EventFd,
}

impl Alarm {
    /// Creates an alarm with no pending wake-up.
    ///
    /// # Errors
    /// Fails if the process or the system is out of file descriptors.
    pub(crate) fn new() -> std::io::Result<Self> {
        let timer = TimerFd::new(
            ClockId::CLOCK_BOOTTIME,
            TimerFlags::TFD_CLOEXEC | TimerFlags::TFD_NONBLOCK,
        )?;
        let bell =
            EventFd::from_value_and_flags(0, EfdFlags::EFD_CLOEXEC | EfdFlags::EFD_NONBLOCK)?;
        Ok(Self {
            timer,
            wakeup: bell,
        })
    }

    /// Wakes the waiting thread, or makes its next wait return at once.
    pub(crate) fn ring(&self) {
        // EAGAIN means that the counter is full, so a wake-up is already pending.
        let _already_rung = self.wakeup.write(1);
    }

    /// Blocks until `until` (forever if `None`) or until woken. May return early, so the caller
    /// must check the clock.
    pub(crate) fn wait(&self, until: Option<Instant>) {
        match until {
            // A time of zero would disarm the timerfd, so use one nanosecond instead.
            Some(until) => self.set(until.elapsed_since_zero().max(Duration::from_nanos(1))),
            None => self.unset(),
        }
        let mut waited_for = [
            PollFd::new(self.timer.as_fd(), PollFlags::POLLIN),
            PollFd::new(self.wakeup.as_fd(), PollFlags::POLLIN),
        ];
        // EINTR is harmless, because early returns are allowed.
        let _woken = poll(&mut waited_for, PollTimeout::NONE);
        let _rings = self.wakeup.read();
    }

    fn set(&self, at: Duration) {
        let set = self.timer.set(
            Expiration::OneShot(TimeSpec::from_duration(at)),
            TimerSetTimeFlags::TFD_TIMER_ABSTIME,
        );
        assert_eq!(set, Ok(()), "a valid absolute time is always accepted");
    }

    fn unset(&self) {
        let unset: Result<(), Errno> = self.timer.unset();
        assert_eq!(unset, Ok(()), "a timer can always be disarmed");
    }
}

#[cfg(test)]
mod tests {
    use super::Alarm;
    use crate::host::now;
    use std::time::Duration;

    #[test]
    fn a_ring_before_the_wait_is_not_lost() {
        let alarm = Alarm::new().unwrap();
        alarm.ring();
        alarm.wait(None);
    }

    #[test]
    fn wait_returns_for_past_and_near_deadlines() {
        let alarm = Alarm::new().unwrap();
        alarm.wait(Some(quorum_protocol::Instant::ZERO));
        let until = now() + Duration::from_millis(5);
        while now() < until {
            alarm.wait(Some(until));
        }
    }
}
