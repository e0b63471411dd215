//! What an election's times mean for its program.

use quorum_protocol::times::{Times, longest_pause, longest_takeover};
use std::time::Duration;

/// The consequences of an election's times.
///
/// ```
/// # use quorum_arbiter as quorum;
/// use quorum::election::Election;
/// use std::time::Duration;
///
/// let builder = Election::builder("/dev/mapper/quorum", "jobs", 1).profile_named("medium");
/// let timing = builder.timing()?;
/// assert_eq!(timing.longest_pause, Duration::from_millis(1450));
/// assert_eq!(timing.stop_time, Duration::from_secs(1));
/// # Ok::<(), quorum::election::Error>(())
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Timing {
    /// The longest pause of the disk that a term always survives. A slow disk or a late host
    /// shortens it by the time that its commands take.
    pub longest_pause: Duration,
    /// How soon after [`Leader::lost`](super::Leader::lost) the program must have stopped all work
    /// that the disk cannot fence.
    pub stop_time: Duration,
    /// The time within which a dead leader is replaced, in an election of up to five nodes. The new
    /// leader's replay of the log may add to it.
    pub takeover: Duration,
}

impl Timing {
    pub(super) fn of(times: &Times) -> Self {
        Self {
            longest_pause: longest_pause(times),
            stop_time: times.stop_time,
            takeover: longest_takeover(times),
        }
    }
}
