//! The current time, in the form that the node's state machine takes.

use quorum_arbiter::host::now;
use quorum_core::node::Now;
use quorum_core::placement::Clock;
use std::sync::atomic::{AtomicU64, Ordering};

/// Reads the monotonic clock and the wall clock.
pub(crate) fn clock() -> Now {
    let wall = time::OffsetDateTime::now_utc();
    Now {
        at: now(),
        clock: Clock {
            wall_ms: u64::try_from(wall.unix_timestamp_nanos() / 1_000_000).unwrap_or(0),
            minute: minute_of_day(wall),
        },
    }
}

/// Returns the minute of the day in the host's time zone, or in UTC if the host has no time zone.
/// Looks up the zone only once a minute, because the lookup is slower than reading a clock.
fn minute_of_day(wall: time::OffsetDateTime) -> u16 {
    /// The cached result: minutes since 1970 in the upper bits, the minute of the day in the low
    /// 16.
    static CACHED_MINUTE: AtomicU64 = AtomicU64::new(u64::MAX);
    let minute = u64::try_from(wall.unix_timestamp() / 60).unwrap_or(0);
    let last = CACHED_MINUTE.load(Ordering::Relaxed);
    if last >> 16 == minute {
        return u16::try_from(last & 0xffff).unwrap_or(0);
    }
    let offset = time::UtcOffset::local_offset_at(wall).unwrap_or(time::UtcOffset::UTC);
    let local = wall.to_offset(offset);
    let of_day = u16::from(local.hour()) * 60 + u16::from(local.minute());
    CACHED_MINUTE.store(minute << 16 | u64::from(of_day), Ordering::Relaxed);
    of_day
}
