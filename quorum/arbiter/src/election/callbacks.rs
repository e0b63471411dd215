//! Keeps the program's code from stopping an election: by a panic or a deadlock.

use super::stopwatch::{Call, time};
use super::{Error, ErrorKind};
use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicU64, Ordering};

thread_local! {
    /// The election whose closure this thread is running.
    static RUNNING: Cell<Option<Callbacks>> = const { Cell::new(None) };
}

/// Identifies the closures of one election.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Callbacks(u64);

impl Callbacks {
    pub(super) fn new() -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        Self(NEXT.fetch_add(1, Ordering::Relaxed))
    }

    /// Runs the program's code, and turns a panic into an error of this kind.
    pub(super) fn run<T>(self, kind: ErrorKind, code: impl FnOnce() -> T) -> Result<T, Error> {
        let outer = RUNNING.replace(Some(self));
        let result = catch_unwind(AssertUnwindSafe(code));
        RUNNING.set(outer);
        result.map_err(|_| {
            Error::new(kind, "the program's callback panicked").advise("see its error output")
        })
    }

    /// Like [`Self::run`], for a closure, which the thread's stopwatch times.
    pub(super) fn run_closure<T>(
        self,
        kind: ErrorKind,
        code: impl FnOnce() -> T,
    ) -> Result<T, Error> {
        time(Call::Closure, || self.run(kind, code))
    }

    pub(super) fn is_running(self) -> bool {
        RUNNING.get() == Some(self)
    }
}
