//! The timer table, which has one row for each part.

use super::wait::Conditions;
use super::{Part, Topics, Wait};
use crate::base::{Context, EventSender};
use quorum_core::Instant;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Wake, Waker};

/// Knows which parts have work, and when the next one will.
pub(crate) struct TimerTable {
    rows: Vec<Row>,
    /// One bit for each row that has been woken since [`Self::collect`].
    woken: Arc<AtomicU64>,
    inbox: EventSender<()>,
}

struct Row {
    waker: Waker,
    waits: Conditions,
    ran_at: Instant,
    has_work: bool,
    changed: Topics,
}

impl Row {
    /// Returns when the part may handle the work that it has.
    fn resumes_at(&self) -> Option<Instant> {
        self.has_work.then(|| self.ran_at + self.waits.pause)
    }
}

impl TimerTable {
    /// Creates an empty table. It sends to `inbox` when another thread has woken a part.
    pub(crate) fn new(inbox: EventSender<()>) -> Self {
        Self {
            rows: Vec::new(),
            woken: Arc::default(),
            inbox,
        }
    }

    /// Gives a part its row, and schedules its first run.
    pub(crate) fn add<P>(&mut self, part: P) -> Scheduled<P> {
        let row = self.rows.len();
        assert!(row < u64::BITS as usize, "each row needs a bit");
        let flag = Arc::new(Flag {
            woken: Arc::clone(&self.woken),
            row,
            inbox: self.inbox.clone(),
        });
        self.rows.push(Row {
            waker: Waker::from(Arc::clone(&flag)),
            waits: Conditions::default(),
            ran_at: Instant::ZERO,
            has_work: true,
            changed: Topics::ALL,
        });
        Scheduled { part, flag }
    }

    /// Gives work to the parts that were woken, and to those that wait for a topic in `changed`.
    fn collect(&mut self, changed: Topics) {
        if changed == Topics::NONE && self.woken.load(Ordering::Relaxed) == 0 {
            return;
        }
        let woken = self.woken.swap(0, Ordering::AcqRel);
        for (index, row) in self.rows.iter_mut().enumerate() {
            row.changed |= row.waits.topics.common_with(changed);
            row.has_work |= woken & (1 << index) != 0 || row.changed != Topics::NONE;
        }
    }

    /// Returns when the thread must wake, given the topics that have `changed`. That may be in the past.
    pub(crate) fn next_deadline(&mut self, changed: Topics) -> Option<Instant> {
        self.earliest(changed, |waits| waits.deadline)
    }

    /// Like [`Self::next_deadline`], but returns from when a part may run if the thread is awake.
    pub(crate) fn next_due(&mut self, changed: Topics) -> Option<Instant> {
        self.earliest(changed, |waits| waits.due)
    }

    fn earliest(
        &mut self,
        changed: Topics,
        timer: impl Fn(&Conditions) -> Option<Instant>,
    ) -> Option<Instant> {
        self.collect(changed);
        let rows = self.rows.iter();
        let times = rows.flat_map(|row| row.resumes_at().into_iter().chain(timer(&row.waits)));
        times.min()
    }

    /// Runs a part if it has work at the time `at`.
    pub(crate) fn run<P: Part>(
        &mut self,
        at: Instant,
        cx: &mut Context,
        part: &mut Scheduled<P>,
        uses: P::Uses<'_>,
    ) {
        self.collect(std::mem::take(&mut cx.changed));
        self.run_with(at, part, |part, wait| part.handle(cx, uses, wait));
    }

    fn run_with<P>(
        &mut self,
        at: Instant,
        part: &mut Scheduled<P>,
        handle: impl FnOnce(&mut P, &mut Wait<'_>),
    ) -> bool {
        let row = &mut self.rows[part.flag.row];
        let mut times = row.resumes_at().into_iter().chain(row.waits.due);
        if !times.any(|time| time <= at) {
            return false;
        }
        let mut wait = Wait {
            began: at,
            changed: std::mem::take(&mut row.changed),
            waker: &row.waker,
            next: Conditions::default(),
        };
        handle(&mut part.part, &mut wait);
        (row.waits, row.ran_at, row.has_work) = (wait.next, at, false);
        true
    }
}

/// Marks one row as woken.
struct Flag {
    woken: Arc<AtomicU64>,
    row: usize,
    inbox: EventSender<()>,
}

impl Flag {
    /// Returns whether the row was not marked before.
    fn raise(&self) -> bool {
        let bit = 1 << self.row;
        self.woken.fetch_or(bit, Ordering::AcqRel) & bit == 0
    }
}

impl Wake for Flag {
    fn wake(self: Arc<Self>) {
        if self.raise() {
            let _ended = self.inbox.send(());
        }
    }
}

/// A part with its row. Borrowing the part mutably schedules a run, so no caller can change it and
/// forget to wake it.
pub(crate) struct Scheduled<P> {
    part: P,
    flag: Arc<Flag>,
}

impl<P> Scheduled<P> {
    /// Schedules a run.
    pub(crate) fn wake(&mut self) {
        self.flag.raise();
    }

    /// Borrows the part for a call that gives it no work, or that announces the work as a topic.
    pub(crate) const fn without_waking(&mut self) -> &mut P {
        &mut self.part
    }

    pub(crate) fn into_inner(self) -> P {
        self.part
    }
}

impl<P> Deref for Scheduled<P> {
    type Target = P;

    fn deref(&self) -> &P {
        &self.part
    }
}

impl<P> DerefMut for Scheduled<P> {
    fn deref_mut(&mut self) -> &mut P {
        self.wake();
        &mut self.part
    }
}

#[cfg(test)]
mod tests;
