//! Runs a blocking step for each path on its own thread, so that no path waits for another.

#![expect(
    clippy::disallowed_methods,
    reason = "paths are opened on threads, in real time"
)]

use super::{OpenError, Wait};
use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::sync::{Arc, Weak};
use std::thread;
use std::time::{Duration, Instant};

/// How long a slow path may delay a caller that has another path.
pub(crate) const STRAGGLER_WAIT: Duration = Duration::from_millis(100);

/// Lets a step find out whether its [`Attempt`] still exists.
#[cfg_attr(
    not(feature = "initiator"),
    expect(dead_code, reason = "only a login can be cancelled")
)]
pub(crate) struct Interest(Weak<()>);

#[cfg(feature = "initiator")]
impl Interest {
    pub(crate) fn remains(&self) -> bool {
        self.0.strong_count() > 0
    }
}

/// A step that is running or has finished. Dropping it abandons the step without waiting.
#[derive(Debug)]
pub(crate) struct Attempt<T> {
    name: String,
    receiver: Receiver<Result<T, OpenError>>,
    result: Option<Result<T, OpenError>>,
    _interest: Arc<()>,
}

impl<T: Send + 'static> Attempt<T> {
    /// Starts a step for the path `name`.
    pub(crate) fn start(
        name: &str,
        step: impl FnOnce(&Interest) -> Result<T, OpenError> + Send + 'static,
    ) -> Self {
        let ((sender, receiver), interest) = (sync_channel(1), Arc::new(()));
        let (weak, caller) = (Interest(Arc::downgrade(&interest)), thread::current());
        let run = move || {
            drop(sender.send(step(&weak)));
            caller.unpark();
        };
        // Without a thread the channel closes, which `wait_until` reports.
        drop(thread::Builder::new().name("disk-path".into()).spawn(run));
        Self {
            name: name.to_owned(),
            receiver,
            result: None,
            _interest: interest,
        }
    }

    /// Returns the result, or the attempt itself if it is still running at the deadline.
    pub(crate) fn finish(mut self, deadline: Instant) -> Progress<T> {
        self.wait_until(deadline);
        match self.result.take() {
            Some(result) => Progress::Done(result),
            None => Progress::Running(self),
        }
    }

    /// Returns whether the step has already ended with an error.
    #[cfg(feature = "initiator")]
    pub(crate) fn has_failed(&mut self) -> bool {
        self.wait_until(Instant::now());
        matches!(self.result, Some(Err(_)))
    }

    fn wait_until(&mut self, deadline: Instant) {
        if self.result.is_some() {
            return;
        }
        let left = deadline.saturating_duration_since(Instant::now());
        self.result = match self.receiver.recv_timeout(left) {
            Ok(result) => Some(result),
            Err(RecvTimeoutError::Timeout) => None,
            Err(RecvTimeoutError::Disconnected) => Some(Err(OpenError::CannotOpen {
                name: self.name.clone(),
                why: "the path's thread did not start, or has died".to_owned(),
            })),
        };
    }
}

/// The state of an attempt after a wait.
pub(crate) enum Progress<T> {
    Done(Result<T, OpenError>),
    Running(Attempt<T>),
}

/// Waits up to `bound` for attempts that this thread has started. `wait` says when the wait ends
/// after the first result that `suffices`.
pub(crate) fn gather<T: Send + 'static>(
    mut attempts: Vec<Attempt<T>>,
    bound: Duration,
    wait: Wait,
    suffices: impl Fn(&T) -> bool,
) -> Vec<Progress<T>> {
    let mut deadline = Instant::now() + bound;
    let grace = match wait {
        Wait::AllPaths => bound,
        Wait::OnePath => STRAGGLER_WAIT,
        #[cfg(feature = "initiator")]
        Wait::AnyPath => Duration::ZERO,
    };
    loop {
        let now = Instant::now();
        for attempt in &mut attempts {
            attempt.wait_until(now);
            if matches!(&attempt.result, Some(Ok(it)) if suffices(it)) {
                deadline = deadline.min(now + grace);
            }
        }
        if now >= deadline || attempts.iter().all(|one| one.result.is_some()) {
            return attempts.into_iter().map(|one| one.finish(now)).collect();
        }
        thread::park_timeout(deadline - now);
    }
}

/// Returns the error for a path that has not opened within `waited`.
pub(crate) fn timeout_error(name: &str, waited: Duration) -> OpenError {
    OpenError::TimedOut {
        name: name.to_owned(),
        bound_ms: u64::try_from(waited.as_millis()).unwrap_or(u64::MAX),
    }
}
