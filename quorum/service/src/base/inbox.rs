//! The queue of events for the node's thread.
//!
//! A thread that is woken often preempts the thread that woke it. With a plain channel, it would
//! handle one event of a burst at a time, and then wait for a lock that the preempted sender holds.
//! Here the sender queues all its events first, and holds no lock when it wakes the receiver.

use super::Event;
use std::panic::RefUnwindSafe;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, OnceLock};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

/// Creates an unbounded queue.
pub(crate) fn channel<T: Send + 'static>() -> (EventSender<T>, Inbox<T>) {
    let (sender, events) = mpsc::channel();
    let receiver = Arc::default();
    let sender = EventSender {
        push: Arc::new(move |event| sender.send(event).map_err(|_unsent| Closed)),
        receiver: Arc::clone(&receiver),
    };
    (sender, Inbox { events, receiver })
}

/// The service has exited.
#[derive(Debug)]
pub(crate) struct Closed;

/// Sends events to the node's thread. Never blocks.
pub(crate) struct EventSender<T = Event> {
    push: Arc<dyn Fn(T) -> Result<(), Closed> + Send + Sync + RefUnwindSafe>,
    receiver: Arc<OnceLock<Thread>>,
}

impl<T> Clone for EventSender<T> {
    fn clone(&self) -> Self {
        Self {
            push: Arc::clone(&self.push),
            receiver: Arc::clone(&self.receiver),
        }
    }
}

impl<T> std::fmt::Debug for EventSender<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("EventSender").finish_non_exhaustive()
    }
}

impl<T: 'static> EventSender<T> {
    /// Returns a sender to the same queue for one part, which then needs to know only its own type.
    pub(crate) fn wrapping<U: 'static>(&self, wrap: fn(U) -> T) -> EventSender<U> {
        let push = Arc::clone(&self.push);
        EventSender {
            push: Arc::new(move |event| push(wrap(event))),
            receiver: Arc::clone(&self.receiver),
        }
    }

    pub(crate) fn send(&self, event: T) -> Result<(), Closed> {
        self.send_all([event])
    }

    /// Queues the events in order, and wakes the node's thread once.
    pub(crate) fn send_all(&self, events: impl IntoIterator<Item = T>) -> Result<(), Closed> {
        for event in events {
            (self.push)(event)?;
        }
        if let Some(receiver) = self.receiver.get() {
            receiver.unpark();
        }
        Ok(())
    }
}

/// The receiving end, which must stay on the thread that first waits on it.
pub(crate) struct Inbox<T> {
    events: mpsc::Receiver<T>,
    receiver: Arc<OnceLock<Thread>>,
}

impl<T> Inbox<T> {
    /// Waits for the next event. The only error is a timeout, because the service keeps a sender.
    pub(crate) fn recv_timeout(&self, timeout: Duration) -> Result<T, RecvTimeoutError> {
        self.receiver.get_or_init(thread::current);
        let mut began = None;
        loop {
            if let Ok(event) = self.events.try_recv() {
                return Ok(event);
            }
            let now = Instant::now();
            let left = timeout.saturating_sub(now - *began.get_or_insert(now));
            if left.is_zero() {
                return Err(RecvTimeoutError::Timeout);
            }
            thread::park_timeout(left);
        }
    }
}
