//! The work that waits for a term's writer.
//!
//! Invariant: no caller waits after the term has been given up, even if the writer hangs.

use super::pending::{self, Pending, Promise};
use super::stopwatch::Stopwatch;
use super::{Error, ErrorKind, lock};
use crate::arbiter::Ownership;
use crate::hand_over::Successor;
use qlog::maintenance::Ending;
use std::collections::VecDeque;
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::Duration;

/// Maximum number of waiting requests.
const REQUESTS_MAX: usize = 4096;

/// The limits of the requests that share one write. A single record may be larger.
const BATCH_REQUESTS_MAX: usize = 128;
const BATCH_BYTES_MAX: usize = 8192;

/// An upper bound on the bytes that the log adds to a record.
const RECORD_OVERHEAD_BYTES: usize = 16;

/// Delivers a request's result, unless the request has been interrupted.
pub(super) type Reply = Box<dyn FnOnce()>;

/// Computes a result from the state, and from the position at which followers will have it.
type Evaluate<S> = Box<dyn FnOnce(Result<(&S, u64), Error>) -> Reply + Send>;

/// Reports the end of the term to a caller, unless it has its result already.
type Interrupt = Box<dyn FnOnce() + Send>;

pub(super) enum Work {
    Read,
    Commit(Vec<u8>),
    Checkpoint,
}

impl Work {
    pub(super) fn take_record(&mut self) -> Option<Vec<u8>> {
        match self {
            Self::Commit(record) => Some(std::mem::take(record)),
            Self::Read | Self::Checkpoint => None,
        }
    }
}

pub(super) struct Request<S> {
    pub(super) work: Work,
    pub(super) evaluate: Evaluate<S>,
}

impl<S> Request<S> {
    pub(super) fn fail(self, error: Error) {
        (self.evaluate)(Err(error))();
    }
}

/// The writer's next task.
pub(super) enum Task {
    Claim(Ownership),
    Park(Ending, Successor),
    Exit,
    /// Serves this many requests. Their records, if any, need as much room as one of `bytes`.
    Serve {
        count: usize,
        bytes: Option<usize>,
    },
    /// Serves one request for a checkpoint.
    Checkpoint,
    Idle,
    /// Reports that the last request before a resignation is complete.
    Drained,
}

pub(super) struct Queue<S> {
    inner: Mutex<Inner<S>>,
    grown: Condvar,
    /// Times the writer's calls of the program's code.
    pub(super) stopwatch: Arc<Stopwatch>,
}

struct Inner<S> {
    /// The tasks from the term's thread, which come before all requests.
    tasks: VecDeque<Task>,
    requests: VecDeque<(Request<S>, Interrupt)>,
    /// For the requests that the writer has begun, and not completed.
    begun: Vec<Interrupt>,
    /// Whether the leader resigns, and so accepts no further request.
    is_closed: bool,
    is_drained: bool,
    ended: Option<Error>,
    end_watchers: Vec<Promise<Error>>,
}

impl<S> Queue<S> {
    pub(super) fn new(stopwatch: Arc<Stopwatch>) -> Self {
        Self {
            inner: Mutex::new(Inner {
                tasks: VecDeque::new(),
                requests: VecDeque::new(),
                begun: Vec::new(),
                is_closed: false,
                is_drained: false,
                ended: None,
                end_watchers: Vec::new(),
            }),
            grown: Condvar::new(),
            stopwatch,
        }
    }

    pub(super) fn push_task(&self, task: Task) {
        lock(&self.inner).tasks.push_back(task);
        self.grown.notify_one();
    }

    pub(super) fn push_request(&self, request: Request<S>, interrupt: Interrupt) {
        let mut inner = lock(&self.inner);
        let refusal = match &inner.ended {
            Some(why) => Error::not_leader_since(why),
            None if inner.is_closed => Error::not_leader("it has resigned"),
            None if inner.requests.len() >= REQUESTS_MAX => {
                let why = format!("{REQUESTS_MAX} requests are waiting");
                Error::new(ErrorKind::Busy, why).advise("try again when some have completed")
            }
            None => {
                inner.requests.push_back((request, interrupt));
                return self.grown.notify_one();
            }
        };
        drop(inner);
        request.fail(refusal);
    }

    /// Refuses further requests. [`Task::Drained`] follows those that wait.
    pub(super) fn close(&self) {
        lock(&self.inner).is_closed = true;
        self.grown.notify_one();
    }

    pub(super) fn request_count(&self) -> usize {
        lock(&self.inner).requests.len()
    }

    /// Waits for a task. Returns [`Task::Idle`] if there is none within `idle`.
    pub(super) fn next_task(&self, can_serve: bool, idle: Duration) -> Task {
        let has_work = |it: &Inner<S>| {
            let drains = it.is_closed && !it.is_drained && it.ended.is_none();
            !it.tasks.is_empty() || can_serve && (drains || !it.requests.is_empty())
        };
        let waited = self
            .grown
            .wait_timeout_while(lock(&self.inner), idle, |it| !has_work(it));
        let (mut inner, _) = waited.unwrap_or_else(PoisonError::into_inner);
        if !has_work(&inner) {
            return Task::Idle;
        }
        inner
            .tasks
            .pop_front()
            .unwrap_or_else(|| inner.next_batch())
    }

    pub(super) fn pop_request(&self) -> Option<Request<S>> {
        let mut inner = lock(&self.inner);
        let (request, interrupt) = inner.requests.pop_front()?;
        inner.begun.push(interrupt);
        Some(request)
    }

    /// Ends the requests that the writer has begun. Those without a reply fail as interrupted.
    pub(super) fn finish_begun(&self) {
        let begun = std::mem::take(&mut lock(&self.inner).begun);
        begun.into_iter().for_each(|interrupt| interrupt());
    }

    /// Fails all waiting and future requests. The first reason is kept.
    pub(super) fn end(&self, why: Error) {
        let mut inner = lock(&self.inner);
        let why = inner.ended.get_or_insert(why).clone();
        let requests = std::mem::take(&mut inner.requests);
        let watchers = std::mem::take(&mut inner.end_watchers);
        drop(inner);
        for watcher in watchers {
            watcher.fulfil(why.clone());
        }
        for (request, _interrupt) in requests {
            request.fail(Error::not_leader_since(&why));
        }
    }

    pub(super) fn ended(&self) -> Option<Error> {
        lock(&self.inner).ended.clone()
    }

    pub(super) fn watch_end(&self) -> Pending<Error> {
        let (promise, pending) = pending::pair(Error::thread_failed());
        let mut inner = lock(&self.inner);
        inner.end_watchers.retain(|watcher| !watcher.is_abandoned());
        match &inner.ended {
            Some(why) => promise.fulfil(why.clone()),
            None => inner.end_watchers.push(promise),
        }
        pending
    }
}

impl<S> Inner<S> {
    fn next_batch(&mut self) -> Task {
        if self.requests.is_empty() {
            self.is_drained = true;
            return Task::Drained;
        }
        let (mut count, mut bytes) = (0, None);
        for (request, _) in self.requests.iter().take(BATCH_REQUESTS_MAX) {
            match &request.work {
                Work::Read => {}
                Work::Commit(record) => {
                    let total = record.len() + bytes.map_or(0, |sum| sum + RECORD_OVERHEAD_BYTES);
                    if count > 0 && total > BATCH_BYTES_MAX {
                        break;
                    }
                    bytes = Some(total);
                }
                Work::Checkpoint if count == 0 => return Task::Checkpoint,
                Work::Checkpoint => break,
            }
            count += 1;
        }
        Task::Serve { count, bytes }
    }
}
