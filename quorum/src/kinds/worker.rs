//! A resource's worker: a process in the group that starts the resource, checks it periodically,
//! and stops it.
//!
//! ```text
//!   monitor ──► keeper ──► worker ──► what the resource needs
//!      ▲                     │
//!      └── READY, STATUS ────┘   in the sd_notify format
//! ```
//!
//! The worker reads its task from the environment. On SIGTERM it stops the resource; when a check
//! fails it reports the reason and exits. The monitor then cleans up, in another process with the
//! same task.

use super::{CANNOT_RUN_HERE, Outcome, Place, Ring, Trouble, open};
use crate::keeper::hear_term;
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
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

/// The environment variable that holds the `Charge` as JSON.
pub(crate) const CHARGE: &str = "QCTL_CHARGE";

/// The environment variable with the path of the monitor's notify socket. It differs from that of
/// sd_notify, so that a daemon started by the resource cannot report on its behalf.
pub(crate) const EAR: &str = "QCTL_EAR";

/// The prefix of a failure reason, an extension of the sd_notify format.
pub(crate) const WHY: &str = "X_QCTL_WHY=";

/// Maximum length of a status text, in characters.
pub(crate) const TEXT_MAX: usize = 400;

/// Becomes readable when this process gets TERM.
static TERM: OnceLock<UnixStream> = OnceLock::new();

/// A worker's task.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Charge {
    pub(crate) place: Place,
    /// Interval between quick checks, in milliseconds.
    pub(crate) quick_ms: u64,
    /// Interval between thorough checks, in milliseconds.
    pub(crate) thorough_ms: u64,
    /// How long an operation may take without progress, in milliseconds.
    pub(crate) patience_ms: u64,
    /// A file that exists while the operator holds the group, which suspends the checks.
    pub(crate) held: Option<PathBuf>,
}

/// Runs the task in the environment. Call this on the main thread of a dedicated process. With
/// `clear`, cleans up after a dead worker.
///
/// # Errors
/// Returns the failure, which has already been reported to the monitor.
pub fn work(clear: bool) -> Outcome {
    let ear = std::env::var_os(EAR).map(PathBuf::from);
    let mouth = Mouth { ear };
    let done = charge().and_then(|charge| {
        let (signs_in, signs) = channel();
        let patience = Duration::from_millis(charge.patience_ms);
        let guard = mouth.clone();
        std::thread::spawn(move || watch(&signs, patience, &guard));
        let worker = Worker {
            mouth: mouth.clone(),
            signs: signs_in,
        };
        if clear {
            worker.busy(|_| open(charge.place.clone())?.clear())
        } else {
            worker.run(&charge)
        }
    });
    if let Err(Trouble(why)) = &done {
        mouth.tell(WHY, why);
    }
    done
}

/// Returns whether this worker has been asked to stop, in which case a waiting start should give
/// up.
pub(super) fn is_asked_to_stop() -> bool {
    TERM.get().is_some_and(|term| {
        let mut polled = [PollFd::new(term.as_fd(), PollFlags::POLLIN)];
        poll(&mut polled, PollTimeout::ZERO) == Ok(1)
    })
}

fn charge() -> Result<Charge, Trouble> {
    let text = std::env::var(CHARGE).map_err(|_| Trouble(format!("{CHARGE} is not set")))?;
    serde_json::from_str(&text).map_err(|why| Trouble(format!("{CHARGE}: {why}")))
}

struct Worker {
    mouth: Mouth,
    signs: Sender<Sign>,
}

impl Worker {
    fn run(&self, charge: &Charge) -> Outcome {
        let no_signals = |why| Trouble(format!("no signals: {why}"));
        let mut calls = Calls::new().map_err(no_signals)?;
        let mut kind = open(charge.place.clone())?;
        kind.listen(calls.ring().map_err(no_signals)?);
        if let Err(why) = self.busy(|say| kind.start(say)) {
            if kind.cannot_run_here() {
                self.mouth.tell(WHY, &why.0);
                std::process::exit(CANNOT_RUN_HERE.into());
            }
            return Err(why);
        }
        // Replace the last progress message, which is now obsolete.
        let mut remark = kind.remark();
        let text = remark.as_deref().unwrap_or_default();
        self.mouth.tell("STATUS=", text);
        self.mouth.tell("READY=1", "");
        let [quick, thorough] = [charge.quick_ms, charge.thorough_ms].map(Duration::from_millis);
        let mut looked = Instant::now();
        let mut looked_well = looked;
        while !calls.end_by((looked + quick).min(looked_well + thorough)) {
            let is_thorough = looked_well.elapsed() >= thorough;
            let is_held = charge.held.as_ref().is_some_and(|file| file.exists());
            if !is_held {
                self.busy(|_| kind.check(is_thorough))?;
            }
            let new = kind.remark();
            if new != remark {
                self.mouth
                    .tell("STATUS=", new.as_deref().unwrap_or_default());
                remark = new;
            }
            looked = Instant::now();
            if is_thorough {
                looked_well = looked;
            }
        }
        self.busy(|say| kind.stop(say))
    }

    /// Runs an operation that may hang, under the watchdog.
    fn busy(&self, act: impl FnOnce(&mut dyn FnMut(&str)) -> Outcome) -> Outcome {
        // The receiver lives as long as this process.
        let sign = |sign| drop(self.signs.send(sign));
        sign(Sign::Busy);
        let outcome = act(&mut |text| {
            sign(Sign::Busy);
            self.mouth.tell("STATUS=", text);
        });
        sign(Sign::Idle);
        outcome
    }
}

/// The sockets that wake a sleeping worker.
struct Calls {
    /// Readable when the worker must stop.
    term: UnixStream,
    /// Readable when the resource requests an immediate check.
    bell: UnixStream,
    rope: UnixStream,
}

impl Calls {
    fn new() -> io::Result<Self> {
        let (bell, rope) = UnixStream::pair()?;
        bell.set_nonblocking(true)?;
        rope.set_nonblocking(true)?;
        let term = hear_term()?;
        // `hear_term` succeeds only once in a process.
        let _first = TERM.set(term.try_clone()?);
        Ok(Self { term, bell, rope })
    }

    fn ring(&self) -> io::Result<Ring> {
        let rope = self.rope.try_clone()?;
        Ok(Arc::new(move || {
            // If the socket is full, a wake-up is already pending.
            let _full = (&rope).write(&[0]);
        }))
    }

    /// Waits until `until`, a check request or SIGTERM. Returns whether the worker must stop.
    fn end_by(&mut self, until: Instant) -> bool {
        loop {
            let left = until.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return false;
            }
            // Round up, because a zero timeout would spin.
            let left = PollTimeout::try_from(left + Duration::from_millis(1));
            let mut polled = [&self.term, &self.bell].map(|call| {
                let events = PollFlags::POLLIN;
                PollFd::new(call.as_fd(), events)
            });
            match poll(&mut polled, left.unwrap_or(PollTimeout::MAX)) {
                Ok(0) | Err(Errno::EINTR) => continue,
                Ok(_) => {}
                Err(_) => return true,
            }
            let [term, _bell] = polled.map(|call| call.any() == Some(true));
            if !term {
                while (&self.bell).read(&mut [0; 64]).is_ok_and(|read| read > 0) {}
            }
            return term;
        }
    }
}

/// A message to the watchdog thread.
enum Sign {
    /// The worker has begun an operation, or has made progress.
    Busy,
    Idle,
}

/// Terminates this process if an operation hangs.
fn watch(signs: &Receiver<Sign>, patience: Duration, mouth: &Mouth) {
    let mut is_busy = false;
    loop {
        let sign = if is_busy {
            signs.recv_timeout(patience)
        } else {
            signs.recv().map_err(|_| RecvTimeoutError::Disconnected)
        };
        match sign {
            Ok(Sign::Busy) => is_busy = true,
            Ok(Sign::Idle) => is_busy = false,
            Err(RecvTimeoutError::Timeout) => {
                let why = format!("it has made no progress for {patience:?}");
                mouth.tell(WHY, &why);
                std::process::exit(1);
            }
            Err(RecvTimeoutError::Disconnected) => return,
        }
    }
}

/// Sends messages to the monitor's notify socket.
#[derive(Clone, Debug)]
struct Mouth {
    ear: Option<PathBuf>,
}

impl Mouth {
    fn tell(&self, word: &str, text: &str) {
        let plain = |c: char| if c.is_control() { ' ' } else { c };
        let text: String = text.chars().map(plain).take(TEXT_MAX).collect();
        let told = self.ear.as_ref().map(|ear| {
            let socket = UnixDatagram::unbound()?;
            // A hung monitor must not block the worker.
            socket.set_nonblocking(true)?;
            socket.send_to(format!("{word}{text}").as_bytes(), ear)
        });
        // If the monitor is gone, the keeper terminates this process.
        let _unheard = told;
    }
}
