//! Notices that a message is not acknowledged, long before its connection times out.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::Notify;

/// Shortest wait for an acknowledgement. On a LAN, QUIC resends a packet several times within it.
const WAIT_MIN: Duration = Duration::from_millis(120);

/// The wait on a slow link, in round trips.
const WAIT_ROUND_TRIPS: u32 = 4;

/// Watches the writes to one connection.
pub(super) struct StallWatch {
    connection: quinn::Connection,
    /// The number of acknowledgements that had arrived before the last write.
    acks_at_write: AtomicU64,
    written: Notify,
}

impl StallWatch {
    pub(super) fn new(connection: quinn::Connection) -> Self {
        Self {
            connection,
            acks_at_write: AtomicU64::new(0),
            written: Notify::new(),
        }
    }

    /// Must be called before each write.
    pub(super) fn on_write(&self) {
        self.acks_at_write.store(self.acks(), Ordering::Relaxed);
        self.written.notify_one();
    }

    /// Waits until no acknowledgement has followed a write in time. Returns a test of whether that
    /// is still so.
    pub(super) async fn until_stalled(&self) -> impl Fn() -> bool {
        loop {
            self.written.notified().await;
            let before = self.acks_at_write.load(Ordering::Relaxed);
            tokio::time::sleep(WAIT_MIN.max(self.connection.rtt() * WAIT_ROUND_TRIPS)).await;
            let is_stalled = move || self.acks() == before;
            if is_stalled() {
                return is_stalled;
            }
        }
    }

    fn acks(&self) -> u64 {
        self.connection.stats().frame_rx.acks
    }
}
