//! A thread that is started ahead of its jobs, so that a hand-over does not wait for its creation.

use std::sync::mpsc::{SyncSender, TrySendError, sync_channel};
use std::thread;

type Job = Box<dyn FnOnce() + Send>;

/// A handle to the thread, which exits when the last handle is dropped.
#[derive(Clone)]
pub(super) struct StandbyThread(SyncSender<Job>);

impl StandbyThread {
    pub(super) fn start() -> Self {
        // Without capacity, the channel accepts a job only while the thread is waiting for one.
        let (sender, jobs) = sync_channel::<Job>(0);
        thread::spawn(move || jobs.into_iter().for_each(|job| job()));
        Self(sender)
    }

    /// Runs `job` in the background. It gets a new thread if this one is busy, so it never waits
    /// for a job that hangs.
    pub(super) fn run(&self, job: impl FnOnce() + Send + 'static) {
        if let Err(TrySendError::Full(job) | TrySendError::Disconnected(job)) =
            self.0.try_send(Box::new(job))
        {
            thread::spawn(job);
        }
    }
}
