//! Chooses the transfer size of each command. Performs no I/O.
//!
//! A long transfer over a slow link exceeds its own timeout, and delays the arbitration commands
//! queued behind it. Each transfer is therefore compared with the fastest one, and the size adapts
//! to the extra time. High latency alone does not reduce the size.
//!
//! A transfer cannot be recalled: after its timeout, its data still occupies the link. So the size
//! starts small, and doubles only once the link has carried the previous one in time.

use std::time::Duration;

/// Smaller commands would spend all their time on round trips.
const BYTES_MIN: usize = 16 << 10;

/// The size with which a link of unknown speed is tried.
const FIRST_BYTES: usize = 32 << 10;

/// A size that has timed out is tried again only after this many commands.
const COOLDOWN_COMMANDS: u32 = 256;

/// The transfer size for one direction of one unit. All sizes are powers of two.
#[derive(Clone, Copy, Debug)]
pub(super) struct TransferSizer {
    bytes: usize,
    bytes_min: usize,
    bytes_max: usize,
    /// The timeout of an arbitration command.
    timeout: Duration,
    fastest: Duration,
    /// The size of the shortest transfer so far.
    shortest_bytes: usize,
    /// The most recent size to time out, and how many more commands must avoid that size.
    avoided: (usize, u32),
}

impl TransferSizer {
    pub(super) fn new(bytes_max: usize, block: usize, timeout: Duration) -> Self {
        Self {
            bytes: bytes_max.max(block),
            bytes_min: BYTES_MIN.max(block),
            bytes_max,
            timeout,
            fastest: Duration::MAX,
            shortest_bytes: usize::MAX,
            avoided: (0, 0),
        }
    }

    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Forgets how fast the link has been.
    pub(super) fn restart(&mut self) {
        self.bytes = self.bytes.min(FIRST_BYTES.max(self.bytes_min));
    }

    pub(super) const fn set_timeout(&mut self, timeout: Duration) {
        self.timeout = timeout;
    }

    /// Records that a command transferred `moved` bytes in `time`.
    pub(super) fn record_transfer(&mut self, moved: usize, time: Duration) {
        self.fastest = self.fastest.min(time);
        let excess = time - self.fastest;
        self.avoided.1 = self.avoided.1.saturating_sub(1);
        self.shortest_bytes = self.shortest_bytes.min(moved);
        // Only a shorter transfer tells latency from a lack of bandwidth.
        let is_explained = self.shortest_bytes < moved || time * 2 <= self.timeout;
        let may_grow = is_explained && (self.avoided.1 == 0 || self.bytes * 2 < self.avoided.0);
        if excess > self.timeout / 2 {
            self.shrink(moved, 2);
        } else if excess < self.timeout / 4 && moved == self.bytes && may_grow {
            self.bytes = (self.bytes * 2).min(self.bytes_max);
        }
    }

    /// Records that a command of `asked` bytes timed out. Returns whether the next one is smaller.
    pub(super) fn shrink_after_timeout(&mut self, asked: usize) -> bool {
        let is_smaller = self.shrink(asked, 4);
        if is_smaller {
            self.avoided = (asked, COOLDOWN_COMMANDS);
        }
        is_smaller
    }

    /// Records that a command of `asked` bytes was refused, perhaps as too large. Returns whether
    /// the size limit was lowered. `always_taken` is the lowest possible limit.
    pub(super) fn shrink_after_refusal(&mut self, asked: usize, always_taken: usize) -> bool {
        if asked <= always_taken {
            return false;
        }
        let by = if asked > 1 << 20 { 4 } else { 2 };
        self.bytes_max = (asked.next_power_of_two() / by).max(always_taken);
        self.bytes = self.bytes.min(self.bytes_max);
        true
    }

    fn shrink(&mut self, size: usize, by: usize) -> bool {
        // A small command that was slow says nothing about the bandwidth.
        if size <= self.bytes_min {
            return false;
        }
        let smaller = (size.next_power_of_two() / by).max(self.bytes_min);
        self.bytes = self.bytes.min(smaller);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_millis(155);

    /// Returns the size in KiB after many commands over a link with this round trip and rate.
    fn settled_size_kib(round_trip_ms: u64, megabits: u64) -> usize {
        let mut pace = TransferSizer::new(4 << 20, 512, TIMEOUT);
        let time = |bytes: usize| {
            Duration::from_millis(round_trip_ms)
                + Duration::from_micros(bytes as u64 * 8 / megabits)
        };
        pace.record_transfer(4096, time(4096));
        for _ in 0..20 {
            match pace.bytes() {
                bytes if time(bytes) > TIMEOUT => drop(pace.shrink_after_timeout(bytes)),
                bytes => pace.record_transfer(bytes, time(bytes)),
            }
        }
        pace.bytes() >> 10
    }

    #[test]
    fn size_depends_on_bandwidth_and_not_on_latency() {
        assert_eq!(settled_size_kib(0, 10_000), 4096);
        assert_eq!(settled_size_kib(100, 10_000), 4096);
        assert_eq!(settled_size_kib(50, 10), 64);
        assert_eq!(settled_size_kib(50, 2), 16);
    }

    #[test]
    fn after_a_restart_no_transfer_outlasts_a_command() {
        for megabits in [2, 4, 10, 100, 1000] {
            let mut pace = TransferSizer::new(4 << 20, 512, TIMEOUT);
            pace.restart();
            for _ in 0..20 {
                let time = Duration::from_micros(pace.bytes() as u64 * 8 / megabits);
                assert!(time <= TIMEOUT, "{} at {megabits} Mbit/s", pace.bytes());
                pace.record_transfer(pace.bytes(), time);
            }
        }
    }

    #[test]
    fn size_recovers_up_to_the_limit_of_the_unit() {
        let mut pace = TransferSizer::new(4 << 20, 512, TIMEOUT);
        assert!(pace.shrink_after_refusal(4 << 20, 256 << 10));
        while pace.shrink_after_timeout(pace.bytes()) {}
        assert_eq!(pace.bytes(), BYTES_MIN);
        for (commands, bytes) in [(20, 32 << 10), (COOLDOWN_COMMANDS, 1 << 20)] {
            for _ in 0..commands {
                pace.record_transfer(pace.bytes(), Duration::ZERO);
            }
            assert_eq!(pace.bytes(), bytes);
        }
    }
}
