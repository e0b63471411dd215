//! What a part waits for until its next run.

use super::Topics;
use quorum_core::Instant;
use std::task::Waker;
use std::time::Duration;

/// How late a periodic check may run. This exceeds the usual heartbeat interval, so such a check
/// needs no wake-up of its own.
const SLACK: Duration = Duration::from_millis(150);

/// The conditions under which a part runs again.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Conditions {
    pub(super) topics: Topics,
    /// From this time on, the part runs whenever the thread is awake.
    pub(super) due: Option<Instant>,
    /// When the thread must wake for the part.
    pub(super) deadline: Option<Instant>,
    /// How long after its last run the part ignores everything but its deadlines.
    pub(super) pause: Duration,
}

/// Collects the conditions during one run of a part.
pub(crate) struct Wait<'a> {
    pub(super) began: Instant,
    pub(super) changed: Topics,
    pub(super) waker: &'a Waker,
    pub(super) next: Conditions,
}

impl Wait<'_> {
    /// Returns whether one of `topics` has changed since the last run, which had waited for it.
    /// In the first run, everything has.
    pub(crate) fn has_changed(&self, topics: Topics) -> bool {
        self.changed.common_with(topics) != Topics::NONE
    }

    /// Runs the part again when one of `topics` changes.
    pub(crate) fn on(&mut self, topics: Topics) {
        self.next.topics |= topics;
    }

    /// Runs the part again at each of `times` that is still to come.
    pub(crate) fn until(&mut self, times: impl IntoIterator<Item = Instant>) {
        for time in times {
            self.add(time, Duration::ZERO);
        }
    }

    /// Returns whether `time` has come. If not, the part runs again at that time.
    pub(crate) fn has_passed(&mut self, time: Instant) -> bool {
        self.add(time, Duration::ZERO);
        time <= self.began
    }

    /// Like [`Self::has_passed`], for a periodic check that may be a little late.
    pub(crate) fn has_roughly_passed(&mut self, time: Instant) -> bool {
        self.add(time, SLACK);
        time <= self.began
    }

    /// Returns whether a periodic check is due, and then moves `next` on by `interval`.
    pub(crate) fn is_due(&mut self, next: &mut Instant, interval: Duration) -> bool {
        let is_due = *next <= self.began;
        if is_due {
            *next = self.began + interval;
        }
        self.add(*next, SLACK);
        is_due
    }

    /// Lets changes and events accumulate for `pause` before the next run. This bounds the cost of a
    /// part that visits every node or group.
    pub(crate) const fn at_most_every(&mut self, pause: Duration) {
        self.next.pause = pause;
    }

    /// Returns a waker that makes the part run again. Any thread may use it, at any later time.
    pub(crate) const fn waker(&self) -> &Waker {
        self.waker
    }

    fn add(&mut self, time: Instant, slack: Duration) {
        if time > self.began {
            let Conditions { due, deadline, .. } = &mut self.next;
            *due = Some(due.map_or(time, |due| due.min(time)));
            *deadline = Some(deadline.map_or(time + slack, |at| at.min(time + slack)));
        }
    }
}
