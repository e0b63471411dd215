//! SIGINT and SIGTERM handling for commands that change a disk.
//!
//! * Before a change is sent, a signal terminates the program as usual.
//! * During a change, the first signal is recorded and the command finishes its read-back. A second
//!   signal exits immediately with 112 (outcome unknown).
//! * A stream or a hold stops cleanly at the first signal.
//! * A partly created object is removed ([`UndoOnSignal`]).
//!
//! Every thread blocks the signals, and a dedicated thread receives them, so no code here runs in a
//! signal handler. Call [`Interrupts::catch`] before starting any other thread, so that all threads
//! inherit the signal mask.

use super::exit::{Exit, Failure, Outcome};
use super::output;
use nix::sys::signal::{SigSet, Signal};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// How the next signal is handled.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
enum State {
    /// A signal terminates the program.
    #[default]
    Idle,
    /// A signal is only recorded.
    Armed,
    /// A signal has been recorded.
    Received,
}

/// How often a wait checks the boot clock. Unlike the wait's own timer, the boot clock advances
/// while the host is suspended.
const CLOCK_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A handle to the program's signal handling.
pub struct Interrupts(Arc<Shared>);

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    received: Condvar,
}

impl Shared {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Interrupts {
    /// Starts handling SIGINT and SIGTERM. Must be called before any other thread starts.
    pub fn catch(json: bool) -> Self {
        Self::catch_signals(SigSet::from_iter([Signal::SIGINT, Signal::SIGTERM]), json)
    }

    /// Like [`Self::catch`], but also handles SIGHUP unless it is ignored, as under `nohup`.
    pub fn catch_with_hangup(json: bool) -> Self {
        Self::catch_signals(signals_with_hangup(), json)
    }

    fn catch_signals(signals: SigSet, json: bool) -> Self {
        let shared = Arc::new(Shared::default());
        if signals.thread_block().is_ok() {
            let seen = Arc::clone(&shared);
            std::thread::spawn(move || handle_signals(&signals, &seen, json));
        }
        Self(shared)
    }

    /// Makes the handler record the next signal instead of terminating the program.
    pub fn arm(&self) {
        *self.0.state() = State::Armed;
    }

    /// Lets signals terminate the program again. Returns whether one arrived since [`Self::arm`].
    pub fn disarm(&self) -> bool {
        std::mem::take(&mut *self.0.state()) == State::Received
    }

    /// Returns whether a signal has arrived since [`Self::arm`].
    pub fn is_interrupted(&self) -> bool {
        *self.0.state() == State::Received
    }

    /// Waits for `span`, or until a signal arrives.
    pub fn wait(&self, span: Duration) {
        let end = super::clock::since_boot() + span;
        let mut state = self.0.state();
        while *state != State::Received {
            let left = end.saturating_sub(super::clock::since_boot());
            if left.is_zero() {
                return;
            }
            let waited = self
                .0
                .received
                .wait_timeout(state, left.min(CLOCK_CHECK_INTERVAL));
            state = waited.unwrap_or_else(PoisonError::into_inner).0;
        }
    }
}

/// A cleanup action that runs when a signal arrives, before the program exits. Returns a
/// description of what the interrupted command leaves behind.
type Undo = Box<dyn FnOnce() -> String + Send>;

/// Signal handling for a command whose partial work is useless and must be undone.
pub(crate) struct UndoOnSignal(Arc<Mutex<Option<Undo>>>);

impl UndoOnSignal {
    /// Starts handling SIGINT and SIGTERM. Must be called before any other thread starts.
    pub(crate) fn catch(json: bool) -> Self {
        let undo = Arc::new(Mutex::new(None::<Undo>));
        let signals = SigSet::from_iter([Signal::SIGINT, Signal::SIGTERM]);
        if signals.thread_block().is_ok() {
            let undo = Arc::clone(&undo);
            std::thread::spawn(move || {
                let Ok(signal) = signals.wait() else { return };
                let status = 128 + signal as u8;
                // Hold the lock until exit, so that the main thread cannot mark the work as
                // finished meanwhile.
                let mut undo = undo.lock().unwrap_or_else(PoisonError::into_inner);
                if let Some(undo) = undo.take() {
                    let left = undo();
                    let failure = Failure::new(
                        Exit::Command(status),
                        format!("interrupted: {left}"),
                        "run the same command again",
                    );
                    output::print_fatal(json, &failure);
                }
                std::process::exit(i32::from(status));
            });
        }
        Self(undo)
    }

    /// Sets the cleanup action to run on a signal.
    pub(crate) fn set_undo(&self, undo: impl FnOnce() -> String + Send + 'static) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(Box::new(undo));
    }

    /// Removes the cleanup action, because the work is complete.
    pub(crate) fn clear_undo(&self) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = None;
    }
}

/// Returns whether this process ignores `signal`. The check is needed because an ignored signal is
/// still received while it is blocked.
fn is_ignored(signal: Signal) -> Option<bool> {
    let mask = quorum_host::proc::Fields::status("self").mask("SigIgn")?;
    Some(mask & (1 << (signal as u8 - 1)) != 0)
}

/// Returns SIGINT and SIGTERM, and SIGHUP unless it is ignored.
pub(crate) fn signals_with_hangup() -> SigSet {
    let mut signals = SigSet::from_iter([Signal::SIGINT, Signal::SIGTERM]);
    if is_ignored(Signal::SIGHUP) == Some(false) {
        signals.add(Signal::SIGHUP);
    }
    signals
}

fn handle_signals(signals: &SigSet, shared: &Shared, json: bool) {
    loop {
        let Ok(signal) = signals.wait() else { return };
        let mut state = shared.state();
        match *state {
            State::Idle => std::process::exit(128 + signal as i32),
            State::Armed => {
                *state = State::Received;
                shared.received.notify_all();
            }
            // A closing terminal may send SIGHUP twice: through the shell and through the kernel.
            State::Received if signal == Signal::SIGHUP => {}
            State::Received => {
                let failure = Failure::new(
                    Exit::Unknown,
                    "interrupted twice, before the change could be read back",
                    "`qctl disk show` prints the current state",
                )
                .outcome(Outcome::Unknown);
                output::print_fatal(json, &failure);
                std::process::exit(i32::from(Exit::Unknown.code()));
            }
        }
    }
}
