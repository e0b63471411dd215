//! Reports a silent disk and acknowledges Ctrl-C while the benchmark is blocked in a command.

use crate::common::clock;
use crate::contest::InterruptFlag;
use std::io::{self, Write as _};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, mpsc};
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The silence after which the first notice is printed.
const FIRST_NOTICE: Duration = Duration::from_secs(2);

/// The time between further notices.
const NOTICE_INTERVAL: Duration = Duration::from_secs(5);

/// The time since boot at which the oldest unanswered command was sent, if there is one.
#[derive(Clone, Default)]
pub(super) struct Silence(Arc<Mutex<Option<Duration>>>);

impl Silence {
    pub(super) fn since(&self) -> MutexGuard<'_, Option<Duration>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Prints notices from a thread of its own until it is dropped.
pub(super) struct Progress {
    _cancel_on_drop: mpsc::Sender<()>,
}

impl Progress {
    pub(super) fn start(silence: Silence, interrupt: InterruptFlag) -> Self {
        let (sender, cancelled) = mpsc::channel();
        let mut notices = Notices::default();
        // Failing to print a notice is not fatal.
        drop(std::thread::Builder::new().spawn(move || {
            while cancelled.recv_timeout(POLL_INTERVAL) == Err(mpsc::RecvTimeoutError::Timeout) {
                let since = *silence.since();
                if let Some(text) = notices.due(since, clock::since_boot(), interrupt.is_set()) {
                    drop(writeln!(io::stderr(), "qctl: {text}"));
                }
            }
        }));
        Self {
            _cancel_on_drop: sender,
        }
    }
}

/// What has been printed so far.
#[derive(Default)]
struct Notices {
    has_acknowledged: bool,
    next_at: Duration,
}

impl Notices {
    fn due(
        &mut self,
        silent_since: Option<Duration>,
        now: Duration,
        is_interrupted: bool,
    ) -> Option<String> {
        if is_interrupted && !std::mem::replace(&mut self.has_acknowledged, true) {
            let text = "interrupted; the results follow when the current command ends or times out";
            return Some(text.to_owned());
        }
        let silence = now.saturating_sub(silent_since?);
        (silence >= FIRST_NOTICE && now >= self.next_at).then(|| {
            self.next_at = now + NOTICE_INTERVAL;
            format!("no answer for {} s", silence.as_secs())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::{Duration, Notices};

    #[test]
    fn a_silence_is_reported_repeatedly_and_an_interrupt_once() {
        let mut notices = Notices::default();
        let printed = Vec::from_iter((0..10).filter_map(|second| {
            let now = Duration::from_secs(second);
            notices.due(Some(Duration::ZERO), now, second >= 4)
        }));
        assert_eq!(printed.len(), 3, "{printed:?}");
        assert_eq!(printed[0], "no answer for 2 s");
        assert!(printed[1].starts_with("interrupted"));
        assert_eq!(printed[2], "no answer for 7 s");
        assert_eq!(notices.due(None, Duration::from_secs(99), true), None);
    }
}
