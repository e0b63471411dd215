//! The arbitration clock, CLOCK_BOOTTIME.
//!
//! CLOCK_BOOTTIME cannot be set and keeps running during suspend. A proof of disk ownership
//! therefore expires even while the host sleeps. This does not help if a hypervisor stops the clock
//! along with the guest. In that case only the disk's reservation fences the old owner.

use nix::time::ClockId;
use quorum_protocol::Instant;
use std::time::Duration;

/// Returns the current time on CLOCK_BOOTTIME, the clock of every proof of ownership and of
/// all notices.
///
/// # Panics
/// Panics if the kernel lacks CLOCK_BOOTTIME (Linux before 2.6.39).
#[must_use]
pub fn now() -> Instant {
    #[expect(
        clippy::expect_used,
        reason = "a kernel without this clock cannot arbitrate"
    )]
    let spec = ClockId::CLOCK_BOOTTIME
        .now()
        .expect("CLOCK_BOOTTIME is available since Linux 2.6.39");
    Instant::since_zero(Duration::from(spec))
}

#[cfg(test)]
mod tests {
    use super::now;

    #[test]
    fn clock_is_monotonic() {
        let first = now();
        assert!(now() >= first);
    }
}
