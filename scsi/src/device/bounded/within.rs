//! Runs a single operation, such as opening a device, with a timeout, on a thread that can be
//! abandoned.

use super::worker::{StartError, spawn};
use std::sync::mpsc::{RecvTimeoutError, sync_channel};
use std::time::Duration;

/// Runs `make` with a timeout. A result that arrives too late is dropped on the thread that
/// produced it.
///
/// # Errors
/// [`StartError`]: the error from `make`, or that `make` did not return in time.
pub fn within<T: Send + 'static, E: Send + 'static>(
    name: &str,
    bound: Duration,
    make: impl FnOnce() -> Result<T, E> + Send + 'static,
) -> Result<T, StartError<E>> {
    let (made, is_made) = sync_channel(1);
    spawn(name, move || drop(made.send(make())))?;
    match is_made.recv_timeout(bound) {
        Ok(made) => made.map_err(StartError::Open),
        Err(RecvTimeoutError::Timeout) => Err(StartError::TimedOut),
        Err(RecvTimeoutError::Disconnected) => {
            Err(StartError::NoThread("the thread died".to_owned()))
        }
    }
}
