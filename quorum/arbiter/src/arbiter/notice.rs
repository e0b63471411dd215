//! A bounded queue of an arbiter's notices: the events from its state machine and from its driver.
//!
//! Invariants:
//! * Emitting never blocks the arbiter. If the queue is full, the oldest notices are dropped and
//!   counted.
//! * The final notice is the machine's [`Event::Stopped`], and it is never lost.

use super::serials::SerialNotice;
use super::stall::Stall;
use crate::host::now;
use quorum_protocol::Instant;
use quorum_protocol::arbitration::{Event, PathId};
use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// The queue's capacity. It holds the notices from about half an hour of reservation checks with
/// the default timings. No listener falls nearly that far behind.
const QUEUE_CAPACITY: usize = 4096;

/// An event with its timestamp.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Notice {
    /// The time of the event, on CLOCK_BOOTTIME.
    pub at: Instant,
    /// The event.
    pub what: ArbiterEvent,
}

/// An event reported by an arbiter.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ArbiterEvent {
    /// An event of the state machine.
    Arbitration(Event),
    /// An unusual condition occurred while allocating serial numbers for reservation keys.
    Serials(SerialNotice),
    /// The host denied a facility that helps the arbiter defend the disk on time. The arbiter
    /// continues without that facility.
    Unprivileged {
        /// The denied facility: "locked memory" or "real-time priority".
        what: &'static str,
        /// The reason, and the privilege or limit that is needed.
        why: String,
    },
    /// A response took longer than allowed, which means that the timings are too tight for this
    /// disk.
    Slow {
        /// The path that carried the command.
        path: PathId,
        /// The measured response time.
        took: Duration,
        /// The configured round-trip time plus this host's allowed scheduling delay.
        allowed: Duration,
    },
    /// A command has not returned within its timeout. Its path is unusable until the command
    /// returns.
    PathHung {
        /// The hung path.
        path: PathId,
        /// The name of the hung command.
        verb: &'static str,
    },
    /// A hung path's command has returned.
    PathBack {
        /// The recovered path.
        path: PathId,
        /// How long after its timeout the command returned.
        late_by: Duration,
    },
    /// This host stalled or its clock was set. If this node owns the disk, it proves ownership
    /// again before the next write.
    Stalled(Stall),
    /// The self-stop timer fenced the owner, without waiting for the state machine.
    SelfStopTimer {
        /// How late the timer fired.
        late_by: Duration,
    },
    /// The watchdog is armed.
    WatchdogArmed {
        /// The watchdog device.
        path: PathBuf,
        /// The timeout that was read back.
        timeout: Duration,
        /// Whether the watchdog cannot be disarmed (nowayout).
        no_way_out: bool,
    },
    /// A watchdog operation failed. If arming failed, the disk is released.
    WatchdogFailed {
        /// The watchdog device.
        path: PathBuf,
        /// The reason for the failure.
        why: String,
    },
    /// The watchdog is disarmed.
    WatchdogDisarmed,
    /// This many notices were dropped because the queue was full.
    Missed(u64),
}

/// The receiving end of the notice queue. Clones share the queue, and only one clone receives each
/// notice.
#[derive(Clone, Debug)]
pub struct Notices(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    queue: Mutex<Queue>,
    grown: Condvar,
}

#[derive(Debug, Default)]
struct Queue {
    notices: VecDeque<Notice>,
    missed: u64,
    without_rounds: bool,
    closed: bool,
}

impl Notices {
    pub(super) fn new() -> Self {
        Self(Arc::default())
    }

    /// Blocks until the next notice. Returns `None` once the arbiter has stopped and the queue is
    /// empty.
    #[must_use]
    pub fn next(&self) -> Option<Notice> {
        let mut queue = self.lock();
        loop {
            if queue.missed > 0 {
                let missed = std::mem::take(&mut queue.missed);
                return Some(Notice {
                    at: now(),
                    what: ArbiterEvent::Missed(missed),
                });
            }
            if let Some(notice) = queue.notices.pop_front() {
                return Some(notice);
            }
            if queue.closed {
                return None;
            }
            let waited = self.0.grown.wait(queue);
            queue = waited.unwrap_or_else(PoisonError::into_inner);
        }
    }

    /// Suppresses the notices of clean rounds, which normally arrive several times a second. Poll
    /// [`Ownership::last_proof`](super::Ownership::last_proof) for the same information.
    pub fn skip_round_events(&self) {
        self.lock().without_rounds = true;
    }

    pub(super) fn emit(&self, what: ArbiterEvent) {
        let mut queue = self.lock();
        if queue.without_rounds && matches!(what, ArbiterEvent::Arbitration(Event::Defended { .. }))
        {
            return;
        }
        if queue.notices.len() == QUEUE_CAPACITY {
            queue.notices.pop_front();
            queue.missed += 1;
        }
        queue.notices.push_back(Notice { at: now(), what });
        self.0.grown.notify_all();
    }

    pub(super) fn close(&self) {
        self.lock().closed = true;
        self.0.grown.notify_all();
    }

    fn lock(&self) -> MutexGuard<'_, Queue> {
        self.0.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Iterator for Notices {
    type Item = Notice;

    fn next(&mut self) -> Option<Notice> {
        Self::next(self)
    }
}

#[cfg(test)]
mod tests {
    use super::{ArbiterEvent, Notices, QUEUE_CAPACITY};

    #[test]
    fn the_oldest_notices_go_first_and_are_counted() {
        let notices = Notices::new();
        for _ in 0..QUEUE_CAPACITY + 3 {
            notices.emit(ArbiterEvent::WatchdogDisarmed);
        }
        notices.close();
        let received: Vec<ArbiterEvent> = notices.map(|n| n.what).collect();
        assert_eq!(received.len(), QUEUE_CAPACITY + 1);
        assert_eq!(received[0], ArbiterEvent::Missed(3));
    }
}
