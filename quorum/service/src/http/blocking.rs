//! Runs blocking work for asynchronous tasks.

use quorum_arbiter::process::threads;
use std::io;

/// Runs `work` on a new thread. Tokio's `spawn_blocking` would panic if no thread can be started.
pub(super) async fn run<T: Send + 'static>(
    name: &'static str,
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<T> {
    let (sender, result) = tokio::sync::oneshot::channel();
    threads::spawn(name, move || drop(sender.send(work())))?;
    result.await.map_err(io::Error::other)
}
