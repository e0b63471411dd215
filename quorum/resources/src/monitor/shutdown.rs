//! Shuts down monitors whose service will not come back.

use super::{Client, ClientError, siblings};
use crate::unfenced::drain_all;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// Interval at which the remaining groups are polled.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Time within which killed processes exit.
const KILL_TIMEOUT: Duration = Duration::from_secs(10);

/// Stops all groups of the monitor at `socket` and of its [`siblings()`], including frozen groups.
/// Then stops the monitors themselves. Kills groups that outlast the grace period. A socket without
/// a listener is not an error.
///
/// # Errors
/// Returns [`ClientError::Silent`] if something is still left.
pub fn end_everything(socket: &Path, grace: Duration) -> Result<(), ClientError> {
    let sockets = siblings(socket);
    std::thread::scope(|scope| {
        // A process behind a closed gate cannot exit until its writes are discarded.
        let drain = scope.spawn(|| drain_all(socket, grace + KILL_TIMEOUT));
        let end = |socket: &PathBuf| {
            let socket = socket.clone();
            scope.spawn(move || shut_down_monitor(&socket, grace))
        };
        let ends: Vec<_> = sockets.iter().map(end).collect();
        // Wait for every monitor, even if one fails.
        let ended = ends
            .into_iter()
            .map(|end| end.join().unwrap_or(Err(ClientError::Silent)));
        ended.fold(Ok(()), Result::and)?;
        let is_drained = drain.join().unwrap_or(false);
        is_drained.then_some(()).ok_or(ClientError::Silent)
    })
}

fn shut_down_monitor(socket: &Path, grace: Duration) -> Result<(), ClientError> {
    let client = match Client::connect(socket, |_| ()) {
        Ok(client) => client,
        Err(ClientError::Unreachable(error)) if has_no_listener(&error) => return Ok(()),
        Err(why) => return Err(why),
    };
    let until = Instant::now() + grace + KILL_TIMEOUT;
    client.end_all(grace)?;
    while !matches!(client.list(), Err(ClientError::Unreachable(_))) {
        std::thread::sleep(POLL_INTERVAL);
        if Instant::now() >= until {
            return Err(ClientError::Silent);
        }
    }
    Ok(())
}

fn has_no_listener(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::NotFound | io::ErrorKind::ConnectionRefused
    )
}
