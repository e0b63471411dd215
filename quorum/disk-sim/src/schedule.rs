//! A world's queue of future events.

use quorum_protocol::Instant;
use std::cmp::{Ordering, Reverse};
use std::collections::BinaryHeap;

/// A queue of events ordered by time. Simultaneous events keep their insertion order, so the same
/// seed gives the same run.
#[derive(Clone, Debug)]
pub struct Schedule<T> {
    queue: BinaryHeap<Reverse<Entry<T>>>,
    count: u64,
}

#[derive(Clone, Debug)]
struct Entry<T> {
    at: Instant,
    number: u64,
    event: T,
}

impl<T> Default for Schedule<T> {
    fn default() -> Self {
        Self {
            queue: BinaryHeap::new(),
            count: 0,
        }
    }
}

impl<T> Schedule<T> {
    /// Schedules an event for time `at`.
    pub fn put(&mut self, at: Instant, what: T) {
        self.count += 1;
        let number = self.count;
        self.queue.push(Reverse(Entry {
            at,
            number,
            event: what,
        }));
    }

    /// Returns all pending events, in arbitrary order.
    pub fn iter(&self) -> impl Iterator<Item = &T> {
        self.queue.iter().map(|Reverse(entry)| &entry.event)
    }

    /// Returns the time of the next event.
    #[must_use]
    pub fn next_at(&self) -> Option<Instant> {
        self.queue.peek().map(|Reverse(entry)| entry.at)
    }

    /// Removes and returns the next event.
    pub fn take(&mut self) -> Option<T> {
        self.queue.pop().map(|Reverse(entry)| entry.event)
    }
}

impl<T> PartialEq for Entry<T> {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl<T> Eq for Entry<T> {}

impl<T> PartialOrd for Entry<T> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<T> Ord for Entry<T> {
    fn cmp(&self, other: &Self) -> Ordering {
        (self.at, self.number).cmp(&(other.at, other.number))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn simultaneous_events_keep_their_insertion_order() {
        let at = |ms| Instant::since_zero(Duration::from_millis(ms));
        let mut schedule = Schedule::default();
        for (ms, what) in [(5, 'c'), (3, 'a'), (5, 'd'), (3, 'b')] {
            schedule.put(at(ms), what);
        }
        assert_eq!(schedule.next_at(), Some(at(3)));
        let order: String = std::iter::from_fn(|| schedule.take()).collect();
        assert_eq!(order, "abcd");
        assert_eq!(schedule.next_at(), None);
    }
}
