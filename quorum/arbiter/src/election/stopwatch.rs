//! Times a thread's calls of the program's code, so that another thread can see that one hangs.
//!
//! A closure, or `apply` of a new record, may take the health timeout. Every other call works on
//! what was acknowledged, and must be able to complete however slow it is. Its limit therefore
//! grows with the slowest such call that this node has seen return.

use super::{Error, ErrorKind, State, StateError, lock};
use crate::arbiter::now;
use quorum_protocol::Instant;
use std::cell::OnceCell;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The least time for one call. A busy host can delay any thread for less.
const TIMEOUT_MIN: Duration = Duration::from_secs(1);

thread_local! {
    /// This thread's stopwatch. `State::restore` has no receiver that could carry it.
    static ATTACHED: OnceCell<Arc<Stopwatch>> = const { OnceCell::new() };
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Call {
    Closure,
    /// `apply` of a record that is not in the log yet.
    Commit,
    /// `apply` of a stored record, `restore` or `default`.
    Replay,
    Snapshot,
}

impl Call {
    pub(super) fn hangs(self) -> Error {
        let what = match self {
            Self::Closure => "a closure has not returned within the health timeout",
            Self::Commit => "`State::apply` has not returned within the health timeout",
            Self::Replay => "`State::apply` or `restore` has not returned from a replay in time",
            Self::Snapshot => "`State::snapshot` has not returned in time",
        };
        Error::new(ErrorKind::Host, what).advise("correct it, or raise the health timeout")
    }

    const fn has_fixed_limit(self) -> bool {
        matches!(self, Self::Closure | Self::Commit)
    }
}

pub(super) struct Stopwatch {
    timeout: Option<Duration>,
    /// The longest call without a fixed limit, on any thread of this node.
    slowest: Arc<Mutex<Duration>>,
    running: Mutex<Option<(Call, Instant)>>,
    /// What a call of `apply` counts as.
    apply: Mutex<Call>,
}

impl Stopwatch {
    pub(super) fn new(timeout: Option<Duration>) -> Arc<Self> {
        Self::sharing(timeout, Arc::default())
    }

    /// Returns a stopwatch for another thread of the same node.
    pub(super) fn sibling(&self) -> Arc<Self> {
        Self::sharing(self.timeout, Arc::clone(&self.slowest))
    }

    fn sharing(timeout: Option<Duration>, slowest: Arc<Mutex<Duration>>) -> Arc<Self> {
        Arc::new(Self {
            timeout,
            slowest,
            running: Mutex::default(),
            apply: Mutex::new(Call::Replay),
        })
    }

    /// Times the calling thread from now on, unless there is no timeout.
    pub(super) fn attach(self: &Arc<Self>) {
        if self.timeout.is_some() {
            ATTACHED.with(|attached| {
                attached.get_or_init(|| Arc::clone(self));
            });
        }
    }

    pub(super) fn count_apply_as(&self, call: Call) {
        *lock(&self.apply) = call;
    }

    pub(super) fn is_running(&self) -> bool {
        lock(&self.running).is_some()
    }

    /// Returns the running call if it has outlasted its limit.
    pub(super) fn overdue(&self) -> Option<Call> {
        let (call, began) = (*lock(&self.running))?;
        let mut limit = self.timeout?.max(TIMEOUT_MIN);
        if !call.has_fixed_limit() {
            limit = limit.saturating_add(2 * *lock(&self.slowest));
        }
        (now().saturating_since(began) > limit).then_some(call)
    }
}

/// Runs the program's code on the calling thread's stopwatch, if it has one.
pub(super) fn time<T>(call: Call, code: impl FnOnce() -> T) -> T {
    time_as(|_| call, code)
}

fn time_as<T>(call: impl FnOnce(&Stopwatch) -> Call, code: impl FnOnce() -> T) -> T {
    ATTACHED.with(|attached| {
        let _lap = attached.get().map(|stopwatch| {
            let call = call(stopwatch);
            let outer = lock(&stopwatch.running).replace((call, now()));
            let outer = outer.map(|(call, _)| call);
            Lap { stopwatch, outer }
        });
        code()
    })
}

/// Stops the stopwatch when a call returns or panics.
struct Lap<'a> {
    stopwatch: &'a Stopwatch,
    /// The call around this one, whose time then begins again.
    outer: Option<Call>,
}

impl Drop for Lap<'_> {
    fn drop(&mut self) {
        let outer = self.outer.map(|call| (call, now()));
        let ended = std::mem::replace(&mut *lock(&self.stopwatch.running), outer);
        if let Some((_, began)) = ended.filter(|(call, _)| !call.has_fixed_limit()) {
            let mut slowest = lock(&self.stopwatch.slowest);
            *slowest = now().saturating_since(began).max(*slowest);
        }
    }
}

/// The program's state, each call of which is timed.
pub(super) struct Timed<S>(pub(super) S);

impl<S: State> Default for Timed<S> {
    fn default() -> Self {
        Self(time(Call::Replay, S::default))
    }
}

impl<S: State> State for Timed<S> {
    const REJECTS_WITHOUT_CHANGE: bool = S::REJECTS_WITHOUT_CHANGE;

    fn apply(&mut self, record: &[u8]) -> Result<(), StateError> {
        time_as(|it| *lock(&it.apply), || self.0.apply(record))
    }

    fn snapshot(&self) -> Vec<u8> {
        time(Call::Snapshot, || self.0.snapshot())
    }

    fn restore(snapshot: &[u8]) -> Result<Self, StateError> {
        time(Call::Replay, || S::restore(snapshot)).map(Self)
    }
}
