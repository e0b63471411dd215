//! The requests that wait for the election. The session's loop polls each when it is woken, so
//! they need no thread of their own.

use super::protocol::Id;
use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Wake, Waker};

/// The most requests that may wait without a time limit. It is far below the socket's limit of
/// outstanding requests, so that they can never keep a `resign` from being read.
pub(super) const WAITS_MAX: usize = 64;

pub(super) type Work = Pin<Box<dyn Future<Output = ()>>>;

/// How long a request may take.
#[derive(PartialEq, Eq)]
pub(super) enum Span {
    /// It completes by the end of the term.
    Bounded,
    /// It waits without a limit, unless its `id` is cancelled.
    Open(Option<Id>),
}

pub(super) struct Tasks {
    running: BTreeMap<u64, (Work, Span)>,
    started: u64,
    wake: Arc<dyn Fn(u64) + Send + Sync>,
}

struct TaskWaker(u64, Arc<dyn Fn(u64) + Send + Sync>);

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        (self.1)(self.0);
    }
}

impl Tasks {
    /// `wake` must make the loop call [`Self::poll`] with its argument.
    pub(super) fn new(wake: impl Fn(u64) + Send + Sync + 'static) -> Self {
        Self {
            running: BTreeMap::new(),
            started: 0,
            wake: Arc::new(wake),
        }
    }

    /// Returns a waker that only makes the loop run once more.
    pub(super) fn loop_waker(&self) -> Waker {
        self.waker(0)
    }

    pub(super) fn has_room_to_wait(&self) -> bool {
        let open = self.running.values().filter(|it| it.1 != Span::Bounded);
        open.count() < WAITS_MAX
    }

    pub(super) fn start(&mut self, span: Span, work: Work) {
        self.started += 1;
        self.running.insert(self.started, (work, span));
        self.poll(self.started);
    }

    pub(super) fn poll(&mut self, number: u64) {
        let waker = self.waker(number);
        if let Some((work, _)) = self.running.get_mut(&number)
            && work
                .as_mut()
                .poll(&mut Context::from_waker(&waker))
                .is_ready()
        {
            self.running.remove(&number);
        }
    }

    pub(super) fn cancel(&mut self, id: Id) {
        let target = Span::Open(Some(id));
        self.running.retain(|_, (_, span)| *span != target);
    }

    fn waker(&self, number: u64) -> Waker {
        Arc::new(TaskWaker(number, Arc::clone(&self.wake))).into()
    }
}
