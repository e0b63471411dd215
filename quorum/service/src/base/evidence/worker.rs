//! Threads for checks that may block.

use super::{Evidence, Probes};
use crate::base::schedule::Wait;
use quorum_arbiter::process::threads;
use quorum_core::conditions::Probe;
use std::io;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::task::Waker;
use std::time::Duration;

/// A job, and who is woken for its result.
type Job<T> = (Box<dyn FnOnce() -> T + Send>, Option<Waker>);

/// A thread that runs jobs in order. Once this is dropped, it exits after the last of them.
pub(crate) struct Worker<T> {
    jobs: Sender<Job<T>>,
    results: Receiver<T>,
}

impl<T: Send + 'static> Worker<T> {
    pub(crate) fn start(name: &str) -> io::Result<Self> {
        let ((jobs, inbox), (outbox, results)) = (channel::<Job<T>>(), channel());
        threads::spawn(name, move || {
            for (job, waker) in inbox {
                let _abandoned = outbox.send(job());
                waker.into_iter().for_each(Waker::wake);
            }
        })?;
        Ok(Self { jobs, results })
    }

    pub(crate) fn submit(&self, job: impl FnOnce() -> T + Send + 'static) {
        let _ended = self.jobs.send((Box::new(job), None));
    }

    pub(crate) fn result(&self) -> Option<T> {
        self.results.try_recv().ok()
    }

    pub(crate) fn result_within(&self, timeout: Duration) -> Option<T> {
        self.results.recv_timeout(timeout).ok()
    }
}

/// Runs one check at a time for the node's thread, and expects its result. The thread has the name
/// of the probe, and starts with the first check.
pub(crate) struct ProbeThread<T> {
    worker: Option<Worker<T>>,
    awaited: Option<Evidence>,
}

impl<T> Default for ProbeThread<T> {
    fn default() -> Self {
        Self {
            worker: None,
            awaited: None,
        }
    }
}

impl<T: Send + 'static> ProbeThread<T> {
    /// Begins a check unless one is running. Its result wakes the part. If the host denies a thread,
    /// the result is expected all the same, and the next call tries again.
    pub(crate) fn begin(
        &mut self,
        probes: &Probes,
        wait: &Wait<'_>,
        probe: Probe,
        target: Option<&str>,
        check: impl FnOnce() -> T + Send + 'static,
    ) {
        if self.is_running() {
            return;
        }
        self.awaited
            .get_or_insert_with(|| probes.expect(probe, target));
        self.worker = self
            .worker
            .take()
            .or_else(|| Worker::start(probe.name()).ok());
        if let Some(worker) = &self.worker {
            let _ended = worker
                .jobs
                .send((Box::new(check), Some(wait.waker().clone())));
        }
    }

    pub(crate) const fn is_running(&self) -> bool {
        self.worker.is_some() && self.awaited.is_some()
    }

    pub(crate) fn take_result(&mut self) -> Option<T> {
        let result = self.worker.as_ref()?.result()?;
        self.awaited = None;
        Some(result)
    }
}
