//! A resource's worker: a process in the group that starts the resource, checks it periodically,
//! and stops it.
//!
//! ```text
//!   monitor ──► keeper ──► worker ──► what the resource needs
//!      ▲                     │
//!      └── READY, STATUS ────┘   in the sd_notify format
//! ```
//!
//! The worker reads its task from the environment. On SIGTERM, it stops the resource. When a health
//! check fails, it reports the reason and exits. The monitor then cleans up by starting another
//! process with the same task.

use super::mask::Mask;
use super::{CANNOT_RUN_HERE, CheckTrigger, Outcome, Place, Trouble, open};
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use quorum_arbiter::keeper::catch_sigterm;
use quorum_arbiter::process::threads;
use serde::{Deserialize, Serialize};
use std::io::{self, Read, Write};
use std::os::fd::AsFd;
use std::os::unix::net::{UnixDatagram, UnixStream};
use std::path::PathBuf;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

/// The hidden first argument that makes a program run as a worker.
pub const ROLE: &str = "keep-resource";

/// The environment variable that holds the worker's task, a `Charge`, as JSON.
pub const CHARGE: &str = "QCTL_CHARGE";

/// The environment variable with the path of the monitor's notify socket. It differs from
/// sd_notify's variable, so that a daemon started by the resource cannot report on the resource's
/// behalf.
pub(crate) const NOTIFY_PATH_VAR: &str = "QCTL_EAR";

/// The prefix of a failure reason, an extension of the sd_notify format.
pub(crate) const REASON_PREFIX: &str = "X_QCTL_WHY=";

/// Maximum length of a status text, in characters.
pub(crate) const TEXT_MAX: usize = 400;

/// Becomes readable when this process gets TERM.
static SIGTERM_SOCKET: OnceLock<UnixStream> = OnceLock::new();

/// A worker's task.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Charge {
    /// The resource that the worker runs.
    pub place: Place,
    /// Interval between quick checks, in milliseconds.
    pub quick_ms: u64,
    /// Interval between thorough checks, in milliseconds.
    pub thorough_ms: u64,
    /// How long an operation may take without progress, in milliseconds.
    pub patience_ms: u64,
    /// A file that exists while the group is on maintenance hold. Checks are suspended during that
    /// time.
    pub held: Option<PathBuf>,
}

/// Runs the task that the environment specifies. Call this on the main thread of a dedicated
/// process. If `clear` is set, cleans up after a dead worker.
///
/// # Errors
/// Returns the failure, which has already been reported to the monitor.
pub fn work(clear: bool) -> Outcome {
    let path = std::env::var_os(NOTIFY_PATH_VAR).map(PathBuf::from);
    let charge = read_charge();
    let mask = charge.as_ref().map(|one| Mask::of(&one.place));
    let mask = mask.unwrap_or_default();
    let notifier = Notifier { path, mask };
    let done = charge.and_then(|charge| {
        let (event_sender, events) = channel();
        let patience = Duration::from_millis(charge.patience_ms);
        // The watchdog must not read the secrets, whose file system may be what hangs.
        let (path, mask) = (notifier.path.clone(), Mask::default());
        let guard = Notifier { path, mask };
        threads::spawn("watchdog", move || run_watchdog(&events, patience, &guard))
            .map_err(|why| Trouble(why.to_string()))?;
        let worker = Worker {
            notifier: notifier.clone(),
            watchdog: event_sender,
        };
        if clear {
            worker.with_watchdog(|_| open(charge.place.clone())?.clear())
        } else {
            worker.run(&charge)
        }
    });
    if let Err(Trouble(why)) = &done {
        notifier.send(REASON_PREFIX, why);
    }
    done
}

/// Returns whether this worker has been asked to stop. If so, a resource that is waiting to start
/// should give up.
pub(super) fn is_asked_to_stop() -> bool {
    SIGTERM_SOCKET.get().is_some_and(|term| {
        let mut polled = [PollFd::new(term.as_fd(), PollFlags::POLLIN)];
        poll(&mut polled, PollTimeout::ZERO) == Ok(1)
    })
}

fn read_charge() -> Result<Charge, Trouble> {
    let text = std::env::var(CHARGE).map_err(|_| Trouble(format!("{CHARGE} is not set")))?;
    serde_json::from_str(&text).map_err(|why| Trouble(format!("{CHARGE}: {why}")))
}

struct Worker {
    notifier: Notifier,
    watchdog: Sender<WatchdogEvent>,
}

impl Worker {
    fn run(&self, charge: &Charge) -> Outcome {
        let no_signals = |why| Trouble(format!("cannot handle signals: {why}"));
        let mut wakeups = Wakeups::new().map_err(no_signals)?;
        let mut kind = open(charge.place.clone())?;
        kind.listen(wakeups.check_trigger().map_err(no_signals)?);
        if let Err(why) = self.with_watchdog(|report| kind.start(report)) {
            if kind.cannot_run_here() {
                self.notifier.send(REASON_PREFIX, &why.0);
                std::process::exit(CANNOT_RUN_HERE.into());
            }
            return Err(why);
        }
        // Replace the last progress message, which is now obsolete.
        let mut remark = kind.remark();
        let text = remark.as_deref().unwrap_or_default();
        self.notifier.send("STATUS=", text);
        self.notifier.send("READY=1", "");
        let [quick, thorough] = [charge.quick_ms, charge.thorough_ms].map(Duration::from_millis);
        let mut checked_at = Instant::now();
        let mut thoroughly_checked_at = checked_at;
        while !wakeups.wait_for_stop((checked_at + quick).min(thoroughly_checked_at + thorough)) {
            let is_thorough = thoroughly_checked_at.elapsed() >= thorough;
            let is_held = charge.held.as_ref().is_some_and(|file| file.exists());
            if !is_held {
                self.with_watchdog(|_| kind.check(is_thorough))?;
            }
            let new = kind.remark();
            if new != remark {
                self.notifier
                    .send("STATUS=", new.as_deref().unwrap_or_default());
                remark = new;
            }
            checked_at = Instant::now();
            if is_thorough {
                thoroughly_checked_at = checked_at;
            }
        }
        self.with_watchdog(|report| kind.stop(report))
    }

    /// Runs an operation that may hang, under the watchdog.
    fn with_watchdog(&self, act: impl FnOnce(&mut dyn FnMut(&str)) -> Outcome) -> Outcome {
        // Sending cannot fail, because the receiver lives as long as this process.
        let event = |event| drop(self.watchdog.send(event));
        event(WatchdogEvent::Busy);
        let outcome = act(&mut |text| {
            event(WatchdogEvent::Busy);
            self.notifier.send("STATUS=", text);
        });
        // After a failure the worker drops the resource, which can hang too.
        if outcome.is_ok() {
            event(WatchdogEvent::Idle);
        }
        outcome
    }
}

/// The sockets that wake a sleeping worker.
struct Wakeups {
    /// Readable when the worker must stop.
    term: UnixStream,
    /// Readable when the resource requests an immediate check.
    wake_reader: UnixStream,
    wake_writer: UnixStream,
}

impl Wakeups {
    fn new() -> io::Result<Self> {
        let (wake_reader, wake_writer) = UnixStream::pair()?;
        wake_reader.set_nonblocking(true)?;
        wake_writer.set_nonblocking(true)?;
        let term = catch_sigterm()?;
        // `catch_sigterm` succeeds only once in a process.
        let _first = SIGTERM_SOCKET.set(term.try_clone()?);
        Ok(Self {
            term,
            wake_reader,
            wake_writer,
        })
    }

    fn check_trigger(&self) -> io::Result<CheckTrigger> {
        let wake_writer = self.wake_writer.try_clone()?;
        Ok(Arc::new(move || {
            // If the socket is full, a wake-up is already pending.
            let _full = (&wake_writer).write(&[0]);
        }))
    }

    /// Waits until `until`, a check request or SIGTERM. Returns whether the worker must stop.
    fn wait_for_stop(&mut self, until: Instant) -> bool {
        loop {
            let left = until.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return false;
            }
            // Round up, because a zero timeout would spin.
            let left = PollTimeout::try_from(left + Duration::from_millis(1));
            let mut polled = [&self.term, &self.wake_reader].map(|call| {
                let events = PollFlags::POLLIN;
                PollFd::new(call.as_fd(), events)
            });
            match poll(&mut polled, left.unwrap_or(PollTimeout::MAX)) {
                Ok(0) | Err(Errno::EINTR) => continue,
                Ok(_) => {}
                Err(_) => return true,
            }
            let [term, _wake] = polled.map(|call| call.any() == Some(true));
            if !term {
                while (&self.wake_reader)
                    .read(&mut [0; 64])
                    .is_ok_and(|read| read > 0)
                {}
            }
            return term;
        }
    }
}

/// A message to the watchdog thread.
enum WatchdogEvent {
    /// The worker has begun an operation, or has made progress.
    Busy,
    Idle,
}

/// Terminates this process if an operation hangs. If the hung thread prevents the exit, the monitor
/// acts on the reported reason.
fn run_watchdog(events: &Receiver<WatchdogEvent>, patience: Duration, notifier: &Notifier) {
    let mut is_busy = false;
    loop {
        let event = if is_busy {
            events.recv_timeout(patience)
        } else {
            events.recv().map_err(|_| RecvTimeoutError::Disconnected)
        };
        match event {
            Ok(WatchdogEvent::Busy) => is_busy = true,
            Ok(WatchdogEvent::Idle) => is_busy = false,
            Err(RecvTimeoutError::Timeout) => {
                let why = format!("it has made no progress for {patience:?}");
                notifier.send(REASON_PREFIX, &why);
                std::process::exit(1);
            }
            Err(RecvTimeoutError::Disconnected) => return,
        }
    }
}

/// Sends messages to the monitor's notify socket.
#[derive(Clone)]
struct Notifier {
    path: Option<PathBuf>,
    mask: Mask,
}

impl Notifier {
    fn send(&self, word: &str, text: &str) {
        let plain = |c: char| if c.is_control() { ' ' } else { c };
        let text = self.mask.apply(text);
        let text: String = text.chars().map(plain).take(TEXT_MAX).collect();
        let sent = self.path.as_ref().map(|path| {
            let socket = UnixDatagram::unbound()?;
            // A hung monitor must not block the worker.
            socket.set_nonblocking(true)?;
            socket.send_to(format!("{word}{text}").as_bytes(), path)
        });
        // Ignore errors: if the monitor is gone, the keeper process terminates this worker.
        let _ignored = sent;
    }
}
