//! Threads with an async runtime, each of which serves many connections.

use std::io;
use std::thread::JoinHandle;

/// The stack size of a runtime thread. A handshake needs the most stack, less than a quarter of
/// this.
const STACK_BYTES: usize = 1024 * 1024;

/// Runs one future to completion on its own thread.
pub fn thread<F>(
    name: &str,
    body: impl FnOnce() -> F + Send + 'static,
) -> io::Result<JoinHandle<()>>
where
    F: Future<Output = ()>,
{
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_io()
        .enable_time()
        .build()?;
    let run = move || {
        runtime.block_on(async { body().await });
        // Remaining blocking tasks exit once they find that their receiver is gone.
        runtime.shutdown_background();
    };
    std::thread::Builder::new()
        .name(name.to_owned())
        .stack_size(STACK_BYTES)
        .spawn(run)
}
