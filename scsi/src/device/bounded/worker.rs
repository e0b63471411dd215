//! A thread that owns a value and performs jobs on it, one at a time.

use crate::device::Companion;
use std::any::Any;
use std::convert::Infallible;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, TryRecvError, sync_channel};
use std::thread::{self, Thread};
use std::time::Duration;
use thiserror::Error;

/// A message to the worker thread.
enum ToWorker<T, R> {
    /// Run this job, and send its result.
    Job(Box<dyn FnOnce(&mut T) -> R + Send>, SyncSender<R>),
    /// Run this per-thread hook, and keep the value that it returns until the thread exits.
    Accompany(Companion),
}

/// Queue capacity: one job, plus the per-thread hooks (`Companion`) that arrived while the previous
/// job was running.
const QUEUED_MAX: usize = 4;

/// The stack is small, because a device's thread does little more than call an ioctl.
const STACK_BYTES: usize = 256 * 1024;

/// Why a worker could not be started.
#[derive(Debug, Error)]
pub enum StartError<E> {
    /// Opening failed.
    #[error(transparent)]
    Open(E),
    /// Opening timed out, and its thread has been abandoned.
    #[error("timed out opening the device")]
    TimedOut,
    /// No thread could be spawned.
    #[error("cannot start a thread: {0}")]
    NoThread(String),
}

/// The outcome of a call.
#[derive(Debug)]
pub(super) enum CallOutcome<R> {
    /// The job finished in time.
    Replied(R),
    /// The job timed out, and its reply is outstanding.
    TimedOut,
    /// The job was not started, because an earlier reply is still outstanding.
    Busy,
    /// The thread has died, so the job was not started or will never finish.
    Gone,
}

/// Starts a thread.
pub(crate) fn spawn<E>(
    name: &str,
    run: impl FnOnce() + Send + 'static,
) -> Result<Thread, StartError<E>> {
    // Linux limits thread names to fifteen bytes, and the end of a path is the more informative
    // part.
    let tail = name.rsplit('/').next().unwrap_or(name);
    // A NUL cannot be part of a thread's name.
    let tail = tail.replace('\0', "?");
    thread::Builder::new()
        .name(format!("disk {tail}"))
        .stack_size(STACK_BYTES)
        .spawn(run)
        .map(|handle| handle.thread().clone())
        .map_err(|error| StartError::NoThread(error.to_string()))
}

/// Wakes the worker thread after an order has been queued, or the queue has been closed.
///
/// A channel wakes its receiver while it holds a lock. A real-time worker would preempt the sender
/// at that point, and then block on the same lock.
#[derive(Debug)]
struct Waker(Thread);

impl Waker {
    fn wake(&self) {
        self.0.unpark();
    }
}

impl Drop for Waker {
    fn drop(&mut self) {
        self.wake();
    }
}

/// The caller's handle to a thread that owns a `T`.
#[derive(Debug)]
pub(super) struct Worker<T, R> {
    orders: SyncSender<ToWorker<T, R>>,
    /// Declared after `orders`, so that the queue is closed before the last wake-up.
    waker: Waker,
    outstanding: Option<Receiver<R>>,
    late: Option<R>,
}

impl<T: Send + 'static, R: Send + 'static> Worker<T, R> {
    /// Starts a thread that owns the value.
    pub(super) fn start(name: &str, mut value: T) -> Result<Self, StartError<Infallible>> {
        let (orders, inbox) = sync_channel(QUEUED_MAX);
        let thread = spawn(name, move || {
            let companions = serve(&mut value, &inbox);
            // Drop the companions last. A companion may hold a lock, which must not be released
            // until the device is closed.
            drop(value);
            drop(companions);
        })?;
        Ok(Self {
            orders,
            waker: Waker(thread),
            outstanding: None,
            late: None,
        })
    }

    /// Runs the job on the thread, and waits for it at most `bound`.
    pub(super) fn call(
        &mut self,
        bound: Duration,
        job: impl FnOnce(&mut T) -> R + Send + 'static,
    ) -> CallOutcome<R> {
        if self.has_outstanding() {
            return CallOutcome::Busy;
        }
        let (reply, replies) = sync_channel(1);
        // This does not block: no job is running, so the thread is draining its queue.
        if self
            .orders
            .send(ToWorker::Job(Box::new(job), reply))
            .is_err()
        {
            return CallOutcome::Gone;
        }
        self.waker.wake();
        match replies.recv_timeout(bound) {
            Ok(reply) => CallOutcome::Replied(reply),
            Err(RecvTimeoutError::Timeout) => {
                self.outstanding = Some(replies);
                CallOutcome::TimedOut
            }
            Err(RecvTimeoutError::Disconnected) => CallOutcome::Gone,
        }
    }

    /// Adds a hook that the worker thread runs before its next job. Never blocks.
    pub(super) fn add_companion(&self, with: Companion) {
        // A failed send is harmless. Either the thread is stuck and its queue is full, or it has
        // exited. In both cases it needs no more companions.
        let _full_or_gone = self.orders.try_send(ToWorker::Accompany(with));
        self.waker.wake();
    }

    /// Returns whether a reply is still outstanding. If the reply has arrived in the meantime, it
    /// is stored as a late reply.
    pub(super) fn has_outstanding(&mut self) -> bool {
        let Some(outstanding) = self.outstanding.take() else {
            return false;
        };
        match outstanding.try_recv() {
            Ok(late) => self.late = Some(late),
            Err(TryRecvError::Empty) => self.outstanding = Some(outstanding),
            // The thread has died, which the next call will detect.
            Err(TryRecvError::Disconnected) => {}
        }
        self.outstanding.is_some()
    }

    /// Takes the reply that arrived after its call had timed out, if there is one.
    pub(super) fn take_late_reply(&mut self) -> Option<R> {
        self.late.take()
    }
}

/// Runs jobs until the worker is dropped. Returns the values that the thread's `Companion` hooks
/// created.
fn serve<T, R>(value: &mut T, inbox: &Receiver<ToWorker<T, R>>) -> Vec<Box<dyn Any>> {
    let mut companions = Vec::new();
    loop {
        match inbox.try_recv() {
            Err(TryRecvError::Empty) => thread::park(),
            Err(TryRecvError::Disconnected) => break,
            Ok(ToWorker::Accompany(make)) => companions.push(make()),
            Ok(ToWorker::Job(job, reply)) => {
                let done = job(value);
                if reply.send(done).is_err() {
                    // The worker was dropped, so no more jobs will come.
                    break;
                }
            }
        }
    }
    companions
}
