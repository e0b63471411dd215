//! What SIGINT and SIGTERM do to a verb that changes a disk.
//!
//! * Before a change is sent they end the program as they always do.
//! * While a change is under way the first one is noted and the verb finishes its read-back; the second
//!   ends the program at once with 112, outcome unknown.
//! * A stream or a hold ends at the first one, in order.
//! * What is being made is taken away again ([`Undoing`]).
//!
//! The signals are blocked in every thread and taken by one thread of their own, so nothing here runs in
//! a signal handler. [`Interrupts::catch`] must therefore come before any other thread.

use crate::exit::{Exit, Failure, Outcome};
use crate::output;
use nix::sys::signal::{SigSet, Signal};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// What the next signal does.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
enum State {
    /// It ends the program.
    #[default]
    Idle,
    /// It is only noted.
    Armed,
    /// One was noted.
    Noted,
}

/// A wait looks at its clock so often: while the host is suspended only that goes on.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);

/// The signals of this program from now on.
pub(crate) struct Interrupts(Arc<Shared>);

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    noted: Condvar,
}

impl Shared {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Interrupts {
    /// Takes SIGINT and SIGTERM from now on. Comes before any other thread of the program.
    pub(crate) fn catch(json: bool) -> Self {
        Self::of(SigSet::from_iter([Signal::SIGINT, Signal::SIGTERM]), json)
    }

    /// Like [`Self::catch`], and takes SIGHUP too, unless it is ignored, as under `nohup`.
    pub(crate) fn catch_with_hangup(json: bool) -> Self {
        let mut signals = SigSet::from_iter([Signal::SIGINT, Signal::SIGTERM]);
        if is_ignored(Signal::SIGHUP) == Some(false) {
            signals.add(Signal::SIGHUP);
        }
        Self::of(signals, json)
    }

    fn of(signals: SigSet, json: bool) -> Self {
        let shared = Arc::new(Shared::default());
        if signals.thread_block().is_ok() {
            let seen = Arc::clone(&shared);
            std::thread::spawn(move || take(&signals, &seen, json));
        }
        Self(shared)
    }

    /// From now on the first signal is only noted.
    pub(crate) fn arm(&self) {
        *self.0.state() = State::Armed;
    }

    /// From now on a signal ends the program again. Returns whether one came since [`Self::arm`].
    pub(crate) fn disarm(&self) -> bool {
        std::mem::take(&mut *self.0.state()) == State::Noted
    }

    /// Has a signal come since [`Self::arm`]?
    pub(crate) fn came(&self) -> bool {
        *self.0.state() == State::Noted
    }

    /// Waits that long, or until a signal comes.
    pub(crate) fn wait(&self, span: Duration) {
        let end = crate::clock::since_boot() + span;
        let mut state = self.0.state();
        while *state != State::Noted {
            let left = end.saturating_sub(crate::clock::since_boot());
            if left.is_zero() {
                return;
            }
            let waited = self.0.noted.wait_timeout(state, left.min(LOOK_INTERVAL));
            state = waited.unwrap_or_else(PoisonError::into_inner).0;
        }
    }
}

/// What a signal undoes, in a verb that makes something: it says what is left, and the program ends.
type Undo = Box<dyn FnOnce() -> String + Send>;

/// The signals of a verb that makes something which is of no use until it is finished.
pub(crate) struct Undoing(Arc<Mutex<Option<Undo>>>);

impl Undoing {
    /// Takes SIGINT and SIGTERM from now on. Comes before any other thread of the program.
    pub(crate) fn catch(json: bool) -> Self {
        let undo = Arc::new(Mutex::new(None::<Undo>));
        let signals = SigSet::from_iter([Signal::SIGINT, Signal::SIGTERM]);
        if signals.thread_block().is_ok() {
            let undo = Arc::clone(&undo);
            std::thread::spawn(move || {
                let Ok(signal) = signals.wait() else { return };
                let status = 128 + signal as u8;
                // Held to the end: what is being made is not finished meanwhile.
                let mut undo = undo.lock().unwrap_or_else(PoisonError::into_inner);
                if let Some(undo) = undo.take() {
                    let left = undo();
                    let failure = Failure::new(
                        Exit::Command(status),
                        format!("interrupted: {left}"),
                        "run the same command again",
                    );
                    output::last_words(json, &failure);
                }
                std::process::exit(i32::from(status));
            });
        }
        Self(undo)
    }

    /// From now on a signal does this first.
    pub(crate) fn begin(&self, undo: impl FnOnce() -> String + Send + 'static) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(Box::new(undo));
    }

    /// It is finished, and stays.
    pub(crate) fn finished(&self) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = None;
    }
}

/// Whether this process ignores the signal. Once it is blocked, it is delivered even then.
fn is_ignored(signal: Signal) -> Option<bool> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let mask = status
        .lines()
        .find_map(|line| line.strip_prefix("SigIgn:"))?;
    let mask = u128::from_str_radix(mask.trim(), 16).ok()?;
    Some(mask & (1 << (signal as u8 - 1)) != 0)
}

fn take(signals: &SigSet, shared: &Shared, json: bool) {
    loop {
        let Ok(signal) = signals.wait() else { return };
        let mut state = shared.state();
        match *state {
            State::Idle => std::process::exit(128 + signal as i32),
            State::Armed => {
                *state = State::Noted;
                shared.noted.notify_all();
            }
            // A terminal that closes may send it twice: through the shell and through the kernel.
            State::Noted if signal == Signal::SIGHUP => {}
            State::Noted => {
                let failure = Failure::new(
                    Exit::Unknown,
                    "interrupted twice, before the change could be read back",
                    "`qctl disk show` tells what is true now",
                )
                .outcome(Outcome::Unknown);
                output::last_words(json, &failure);
                std::process::exit(i32::from(Exit::Unknown.code()));
            }
        }
    }
}
