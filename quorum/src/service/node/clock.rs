//! The time, as a node is told it.

use crate::host::now;
use quorum_core::node::Now;
use quorum_core::placement::Clock;
use std::sync::atomic::{AtomicU64, Ordering};

/// Both clocks, read now.
pub(super) fn clock() -> Now {
    let wall = time::OffsetDateTime::now_utc();
    Now {
        at: now(),
        clock: Clock {
            wall_ms: u64::try_from(wall.unix_timestamp_nanos() / 1_000_000).unwrap_or(0),
            minute: minute_of_day(wall),
        },
    }
}

/// By the time zone of this host; one without lives by UTC. The zone is asked once a minute: that takes longer than a clock.
fn minute_of_day(wall: time::OffsetDateTime) -> u16 {
    /// The minute since 1970, and behind it in 16 bits that of the day.
    static LAST: AtomicU64 = AtomicU64::new(u64::MAX);
    let minute = u64::try_from(wall.unix_timestamp() / 60).unwrap_or(0);
    let last = LAST.load(Ordering::Relaxed);
    if last >> 16 == minute {
        return u16::try_from(last & 0xffff).unwrap_or(0);
    }
    let offset = time::UtcOffset::local_offset_at(wall).unwrap_or(time::UtcOffset::UTC);
    let local = wall.to_offset(offset);
    let of_day = u16::from(local.hour()) * 60 + u16::from(local.minute());
    LAST.store(minute << 16 | u64::from(of_day), Ordering::Relaxed);
    of_day
}
