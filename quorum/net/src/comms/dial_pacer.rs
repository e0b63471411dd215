//! Spaces out the dials of one endpoint in a large cluster.
//!
//! When many nodes start together, each needs a handshake with every other. All at once, these
//! would delay heartbeats, time out, and be repeated without end. The pause between two dials
//! therefore follows the duration of the last handshake, which grows when either end is busy.

use std::time::{Duration, Instant};

/// About this many handshakes are in progress in a cluster whose nodes all have dials waiting.
const HANDSHAKES_PER_CLUSTER: u32 = 8;

const PAUSE_MIN: Duration = Duration::from_millis(5);
const PAUSE_MAX: Duration = Duration::from_millis(500);

#[derive(Debug, Default)]
pub(super) struct DialPacer {
    last_dial: Option<Instant>,
    pause: Duration,
}

impl DialPacer {
    /// Allows one dial, or returns how long the caller must wait.
    pub(super) fn try_dial(&mut self, now: Instant) -> Result<(), Duration> {
        let due = self.last_dial.map(|last| last + self.pause.max(PAUSE_MIN));
        if let Some(due) = due.filter(|due| *due > now) {
            return Err(due - now);
        }
        // Dials of nodes that are off never complete, so an old measurement must fade.
        (self.last_dial, self.pause) = (Some(now), self.pause * 3 / 4);
        Ok(())
    }

    /// Records how long a successful dial took, on a node with this many peers.
    pub(super) fn on_connected(&mut self, took: Duration, peers: usize) {
        let peers = u32::try_from(peers).unwrap_or(u32::MAX);
        let pause = took.saturating_mul(peers) / HANDSHAKES_PER_CLUSTER;
        self.pause = self.pause.max(pause).min(PAUSE_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::{DialPacer, Duration, Instant};

    #[test]
    fn slow_handshakes_lengthen_the_pause_and_unanswered_dials_shorten_it() {
        let (mut pacer, mut now) = (DialPacer::default(), Instant::now());
        let pauses = [None, Some(1), Some(20), Some(900), None, None].map(|took| {
            assert_eq!(pacer.try_dial(now), Ok(()));
            if let Some(took) = took {
                pacer.on_connected(Duration::from_millis(took), 64);
            }
            let pause = pacer.try_dial(now).unwrap_err();
            now += pause;
            pause.as_millis()
        });
        assert_eq!(pauses, [5, 8, 160, 500, 375, 281]);
    }
}
