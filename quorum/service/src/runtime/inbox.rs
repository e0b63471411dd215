//! The queue of events for the node's thread.
//!
//! A thread that is woken often preempts the thread that woke it. With a plain channel, it would
//! handle one event of a burst at a time, and then wait for a lock that the preempted sender holds.
//! Here the sender queues all its events first, and holds no lock when it wakes the receiver.

use super::Event;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, OnceLock};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

/// Creates an unbounded queue.
pub(super) fn channel() -> (EventSender, Inbox) {
    let (sender, events) = mpsc::channel();
    let receiver = Arc::default();
    let sender = EventSender {
        events: sender,
        receiver: Arc::clone(&receiver),
    };
    (sender, Inbox { events, receiver })
}

/// The service has exited.
#[derive(Debug)]
pub(crate) struct Closed;

/// Sends events to the node's thread. Never blocks.
#[derive(Clone, Debug)]
pub(crate) struct EventSender {
    events: mpsc::Sender<Event>,
    receiver: Arc<OnceLock<Thread>>,
}

impl EventSender {
    pub(crate) fn send(&self, event: Event) -> Result<(), Closed> {
        self.send_all([event])
    }

    /// Queues the events in order, and wakes the node's thread once.
    pub(crate) fn send_all(&self, events: impl IntoIterator<Item = Event>) -> Result<(), Closed> {
        for event in events {
            self.events.send(event).map_err(|_unsent| Closed)?;
        }
        if let Some(receiver) = self.receiver.get() {
            receiver.unpark();
        }
        Ok(())
    }
}

/// The receiving end, which must stay on the thread that first waits on it.
pub(crate) struct Inbox {
    events: mpsc::Receiver<Event>,
    receiver: Arc<OnceLock<Thread>>,
}

impl Inbox {
    /// Waits for the next event. The only error is a timeout, because the service keeps a sender.
    pub(crate) fn recv_timeout(&self, timeout: Duration) -> Result<Event, RecvTimeoutError> {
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
