//! Checks that an idle connection can still carry a change.
//!
//! Keep-alives are small, so they pass a port that drops large packets. The sender therefore writes
//! padding to a stream of its own every few seconds, and waits until all of it is acknowledged. An
//! earlier version allows no such stream, so it is not checked.

use super::probe::PROBE_INTERVAL;
use crate::comms::host::CloseReason;
use std::time::Duration;

/// As large as the packets of a handshake, which therefore fails on the same paths.
const PADDING: [u8; 1200] = [0; 1200];

/// How long the padding may stay unacknowledged, in seconds.
const TIMEOUT_SECONDS: u32 = 5;

/// Closes the connection when it stops carrying large packets. Returns only then.
pub(super) async fn close_when_dropped(connection: &quinn::Connection) {
    loop {
        tokio::time::sleep(PROBE_INTERVAL).await;
        match is_padding_acknowledged(connection).await {
            Some(true) => {}
            Some(false) => return connection.close(CloseReason::LargePacketsDropped.code(), b""),
            None => std::future::pending().await,
        }
    }
}

/// Returns `None` if the connection has closed.
async fn is_padding_acknowledged(connection: &quinn::Connection) -> Option<bool> {
    let mut stream = connection.open_uni().await.ok()?;
    stream.write_all(&PADDING).await.ok()?;
    stream.finish().ok()?;
    // With several waits, a stall of this node cannot use up the whole timeout.
    for _ in 0..TIMEOUT_SECONDS {
        if let Ok(ended) = tokio::time::timeout(Duration::from_secs(1), stream.stopped()).await {
            return ended.ok().map(|_| true);
        }
    }
    Some(false)
}

/// Returns whether the peer has closed the connection because its padding did not arrive.
pub(super) fn were_dropped(why: &quinn::ConnectionError) -> bool {
    let code = CloseReason::LargePacketsDropped.code();
    matches!(why, quinn::ConnectionError::ApplicationClosed(close) if close.error_code == code)
}

/// Reads the peer's padding until the connection closes.
pub(super) async fn discard_padding(connection: quinn::Connection) {
    while let Ok(mut stream) = connection.accept_uni().await {
        // A stream that is dropped before its end would look acknowledged to the sender.
        drop(stream.read_to_end(PADDING.len()).await);
    }
}
