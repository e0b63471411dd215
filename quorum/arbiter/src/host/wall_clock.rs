//! The time of day, as a log's history stores it. No decision depends on it.

use crate::host::now;
use quorum_protocol::Instant;

/// Returns the host's clock at a recent instant, in milliseconds since 1970.
#[must_use]
pub fn wall_ms_at(at: Instant) -> u64 {
    let wall = std::time::UNIX_EPOCH.elapsed().unwrap_or_default();
    let wall = wall.saturating_sub(now().saturating_since(at));
    u64::try_from(wall.as_millis()).unwrap_or(u64::MAX)
}
