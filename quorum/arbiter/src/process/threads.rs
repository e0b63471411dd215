//! Starts threads so that a lack of them fails only one operation.
//!
//! `std::thread::spawn` and `Scope::spawn` panic instead, which aborts a service or a monitor.

use std::io;
use std::sync::mpsc::{RecvTimeoutError, SyncSender, sync_channel};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread::{Builder, JoinHandle, scope};
use std::time::Duration;

/// Starts a thread.
///
/// # Errors
/// Fails if the system denies it.
pub fn spawn<T: Send + 'static>(
    name: &str,
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<JoinHandle<T>> {
    let started = Builder::new().name(name.into()).spawn(work);
    started.map_err(|why| io::Error::new(why.kind(), format!("cannot start a thread: {why}")))
}

/// Runs `work` on a new thread, which has none of the caller's thread-local state.
///
/// # Errors
/// Fails if the system denies the thread.
pub fn run_and_wait<T: Send>(name: &str, work: impl FnOnce() -> T + Send) -> io::Result<T> {
    scope(|scope| {
        let thread = Builder::new().name(name.into()).spawn_scoped(scope, work)?;
        let result = thread.join();
        Ok(result.unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
    })
}

/// Runs `work`, while another thread calls `tick` after each `interval`.
///
/// # Panics
/// Panics if the system denies that thread.
pub fn ticking<T>(interval: Duration, tick: impl Fn() + Send, work: impl FnOnce() -> T) -> T {
    scope(|scope| {
        let (_is_working, done) = sync_channel::<()>(0);
        scope.spawn(move || {
            while done.recv_timeout(interval) == Err(RecvTimeoutError::Timeout) {
                tick();
            }
        });
        work()
    })
}

/// Applies `work` to all items concurrently. An item that gets no thread uses the caller's.
pub fn map_concurrently<I: Sync, T: Send>(items: &[I], work: impl Fn(&I) -> T + Sync) -> Vec<T> {
    let work = &work;
    scope(|scope| {
        let threads: Vec<_> = items
            .iter()
            .map(|item| (item, Builder::new().spawn_scoped(scope, move || work(item))))
            .collect();
        let results = threads.into_iter().map(|(item, thread)| match thread {
            Ok(thread) => thread
                .join()
                .unwrap_or_else(|panic| std::panic::resume_unwind(panic)),
            Err(_) => work(item),
        });
        results.collect()
    })
}

/// Locks `mutex`, also after a panic of its last holder.
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

type Job = Box<dyn FnOnce() + Send>;

/// A thread that waits for one job. Reserve it before a step that is hard to undo, such as starting
/// the process that the thread will wait for. If dropped unused, the thread exits.
#[derive(Debug)]
pub struct ReservedThread(SyncSender<Job>);

impl ReservedThread {
    /// Starts the thread.
    ///
    /// # Errors
    /// Fails if the system denies it.
    pub fn new(name: &str) -> io::Result<Self> {
        let (sender, jobs) = sync_channel::<Job>(1);
        let wait = move || jobs.into_iter().for_each(|job| job());
        Builder::new().name(name.into()).spawn(wait)?;
        Ok(Self(sender))
    }

    /// Runs `job` on the thread, and discards its result.
    pub fn run<T>(self, job: impl FnOnce() -> T + Send + 'static) {
        let _cannot_fail = self.0.send(Box::new(move || drop(job())));
    }
}
