//! The requests that wait for the election. The session's loop polls each when it is woken, so
//! they need no thread of their own.

use super::protocol::Id;
use std::collections::{BTreeMap, VecDeque};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Wake, Waker};

/// The most requests that may wait without a time limit. It is far below the socket's limit of
/// outstanding requests, so that they can never keep a `resign` from being read.
pub(super) const WAITS_MAX: usize = 64;

/// The number under which the ordered requests are woken. Other requests count from 1.
const ORDERED: u64 = 0;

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
    /// The leader's reads and writes. Only the first is polled, so no reply overtakes another.
    ordered: VecDeque<Work>,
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
            ordered: VecDeque::new(),
            started: 0,
            wake: Arc::new(wake),
        }
    }

    /// Returns a waker that makes the loop run once more. A needless poll of a request is harmless.
    pub(super) fn loop_waker(&self) -> Waker {
        self.waker(ORDERED)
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

    /// Starts a request that the election has accepted already, and that completes by the end of
    /// the term. It replies after all earlier ones of its kind.
    pub(super) fn start_in_order(&mut self, work: Work) {
        self.ordered.push_back(work);
        self.poll(ORDERED);
    }

    pub(super) fn poll(&mut self, number: u64) {
        let waker = self.waker(number);
        let mut context = Context::from_waker(&waker);
        let mut is_done = |work: &mut Work| work.as_mut().poll(&mut context).is_ready();
        if number == ORDERED {
            while self.ordered.pop_front_if(&mut is_done).is_some() {}
        } else if self
            .running
            .get_mut(&number)
            .is_some_and(|it| is_done(&mut it.0))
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

#[cfg(test)]
mod tests {
    use super::{ORDERED, Tasks};
    use std::cell::{Cell, RefCell};
    use std::rc::Rc;
    use std::task::Poll;

    #[test]
    fn a_request_that_is_done_at_once_waits_for_the_reply_before_it() {
        let (mut tasks, replies) = (Tasks::new(|_| ()), Rc::new(RefCell::new(Vec::new())));
        let done = [false, true].map(|is_done| Rc::new(Cell::new(is_done)));
        for (number, is_done) in done.clone().into_iter().enumerate() {
            let replies = Rc::clone(&replies);
            tasks.start_in_order(Box::pin(std::future::poll_fn(move |_| {
                if !is_done.get() {
                    return Poll::Pending;
                }
                replies.borrow_mut().push(number);
                Poll::Ready(())
            })));
        }
        assert!(replies.borrow().is_empty());
        done[0].set(true);
        tasks.poll(ORDERED);
        assert_eq!(*replies.borrow(), [0, 1]);
    }
}
