//! Carries the results of a part's threads back to the part.

use super::Wait;
use quorum_arbiter::process::threads::lock;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, Weak};
use std::task::Waker;

/// A queue of results. It can be read only with a [`Wait`], so a result that arrives later always
/// wakes its reader.
pub(crate) struct Results<T>(Arc<Mutex<Queue<T>>>);

struct Queue<T> {
    results: VecDeque<T>,
    reader: Option<Waker>,
}

impl<T> Default for Results<T> {
    fn default() -> Self {
        Self(Arc::new(Mutex::new(Queue {
            results: VecDeque::new(),
            reader: None,
        })))
    }
}

impl<T> Results<T> {
    pub(crate) fn sender(&self) -> ResultSender<T> {
        ResultSender(Arc::downgrade(&self.0))
    }

    /// Removes all results, and returns them oldest first.
    pub(crate) fn take(&self, wait: &Wait<'_>) -> VecDeque<T> {
        let mut queue = lock(&self.0);
        queue.reader.get_or_insert_with(|| wait.waker().clone());
        std::mem::take(&mut queue.results)
    }

    /// Removes all results, and returns the newest.
    pub(crate) fn take_last(&self, wait: &Wait<'_>) -> Option<T> {
        self.take(wait).pop_back()
    }
}

/// A thread's end of a [`Results`].
pub(crate) struct ResultSender<T>(Weak<Mutex<Queue<T>>>);

impl<T> ResultSender<T> {
    /// Queues a result, or drops it if the reader is gone.
    pub(crate) fn send(&self, result: T) {
        let Some(queue) = self.0.upgrade() else {
            return;
        };
        let mut queue = lock(&queue);
        queue.results.push_back(result);
        let reader = queue.reader.clone();
        // The woken thread would otherwise wait for this lock.
        drop(queue);
        reader.into_iter().for_each(Waker::wake);
    }

    pub(crate) fn has_reader(&self) -> bool {
        self.0.strong_count() > 0
    }
}
