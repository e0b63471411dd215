//! Receives the signals of an arbitration.
//!
//! Invariant: a stop request is never lost. It is either recorded here, or still pending in the
//! kernel, where it survives the `exec` of `--again`.

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signal::{SigSet, Signal};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use quorum_arbiter::keeper::default_sigchld;
use quorum_arbiter::process::threads::lock;
use std::os::fd::AsFd;
use std::sync::{Mutex, MutexGuard};

/// The signal that announces that another node has parked the disk.
pub(super) const PARKED_SIGNAL: Signal = Signal::SIGUSR1;

/// The signal that ends a term cleanly, but does not end `--again`.
pub(super) const HAND_OVER_SIGNAL: Signal = Signal::SIGUSR2;

const STOP_SIGNALS: [Signal; 3] = [Signal::SIGINT, Signal::SIGTERM, Signal::SIGHUP];

/// The blocked signals of this process.
pub(super) struct Signals {
    source: SignalFd,
    must_stop: Mutex<bool>,
}

impl Signals {
    /// Blocks the signals. Call this before any thread starts, so that all inherit the mask.
    pub(super) fn block() -> nix::Result<Self> {
        let all = STOP_SIGNALS
            .into_iter()
            .chain([PARKED_SIGNAL, HAND_OVER_SIGNAL]);
        let mask: SigSet = all.collect();
        default_sigchld()?;
        mask.thread_block()?;
        Ok(Self {
            source: SignalFd::with_flags(&mask, SfdFlags::SFD_CLOEXEC | SfdFlags::SFD_NONBLOCK)?,
            must_stop: Mutex::new(false),
        })
    }

    /// Waits for the next signal. May return `None` before the timeout.
    pub(super) fn next(&self, timeout: PollTimeout) -> Option<Signal> {
        poll(
            &mut [PollFd::new(self.source.as_fd(), PollFlags::POLLIN)],
            timeout,
        )
        .ok()?;
        let mut must_stop = self.must_stop();
        let number = self.source.read_signal().ok()??.ssi_signo;
        let signal = Signal::try_from(number.cast_signed()).ok()?;
        *must_stop |= STOP_SIGNALS.contains(&signal);
        Some(signal)
    }

    /// Passes each signal to `deliver`, until that returns `false`.
    pub(super) fn forward(&self, deliver: impl Fn(Signal) -> bool) {
        while self.next(PollTimeout::NONE).is_none_or(&deliver) {}
    }

    /// Returns whether a stop was requested. No thread consumes a signal while the guard exists.
    pub(super) fn must_stop(&self) -> MutexGuard<'_, bool> {
        lock(&self.must_stop)
    }
}
