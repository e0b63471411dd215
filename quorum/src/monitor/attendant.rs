//! Runs the hooks of one resource. `silence` and `restore` run at once on a dedicated thread.
//! `clear` runs in a separate process, because it may start programs or hang.

use super::care::Wish;
use crate::host::realtime::make_thread_preferred;
use crate::keeper::{Own, die_with_parent};
use crate::kinds::worker::{CHARGE, Charge, EAR, ROLE};
use crate::kinds::{Outcome, Place, Trouble, open};
use std::io;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};

/// Timeout for clearing a resource, effectively unlimited. Each type has its own timeout, and an
/// agent may need many minutes to stop, during which a second attempt would interfere.
const PATIENCE_MS: u64 = 24 * 60 * 60 * 1000;

/// Receives the outcome of a hook.
pub(super) type Tell = Arc<dyn Fn(Wish, Outcome) + Send + Sync>;

pub(super) struct Attendant {
    place: Place,
    /// The notify socket on which the clearing process reports errors.
    ear: Option<PathBuf>,
    /// Requests for the thread that silences and restores.
    wishes: Sender<Wish>,
    tell: Tell,
}

impl Attendant {
    pub(super) fn start(place: Place, ear: Option<PathBuf>, tell: Tell) -> io::Result<Self> {
        let (wishes, heard) = channel();
        let (for_thread, tell_thread) = (place.clone(), Arc::clone(&tell));
        std::thread::Builder::new()
            .name("attendant".into())
            .spawn(move || attend(for_thread, &heard, &tell_thread))?;
        Ok(Self {
            place,
            ear,
            wishes,
            tell,
        })
    }

    /// Starts a hook without waiting for it.
    pub(super) fn begin(&self, wish: Wish) {
        if wish != Wish::Clear {
            // The receiving thread lives as long as this value.
            let _heard = self.wishes.send(wish);
            return;
        }
        let (place, ear, tell) = (self.place.clone(), self.ear.clone(), Arc::clone(&self.tell));
        let cleared = std::thread::Builder::new()
            .name("clearing".into())
            .spawn(move || tell(Wish::Clear, clear(place, ear)));
        if let Err(why) = cleared {
            (self.tell)(Wish::Clear, Err(Trouble(why.to_string())));
        }
    }
}

fn attend(place: Place, wishes: &Receiver<Wish>, tell: &Tell) {
    // Raise the priority (best effort), because the next node does not wait longer for a busy host.
    let _as_it_is = make_thread_preferred();
    let mut kind = open(place);
    while let Ok(wish) = wishes.recv() {
        let outcome = match &mut kind {
            Ok(kind) if wish == Wish::Restore => kind.restore(),
            Ok(kind) => kind.silence(),
            Err(why) => Err(why.clone()),
        };
        tell(wish, outcome);
    }
}

fn clear(place: Place, ear: Option<PathBuf>) -> Outcome {
    let charge = Charge {
        place,
        quick_ms: 0,
        thorough_ms: 0,
        patience_ms: PATIENCE_MS,
        held: None,
    };
    let charge = serde_json::to_string(&charge).map_err(|why| Trouble(why.to_string()))?;
    let mut process = Command::new("/proc/self/exe");
    process
        .arg(ROLE)
        .arg("--clear")
        .env(CHARGE, charge)
        .envs(ear.map(|ear| (EAR, ear)))
        .current_dir("/")
        .stdin(Stdio::null());
    die_with_parent(&mut process);
    let ended = Own::start(&mut process).and_then(|mut process| process.wait());
    match ended {
        Ok(status) if status.success() => Ok(()),
        // The process has already reported the reason to the monitor.
        Ok(_) => Err(Trouble(String::new())),
        Err(why) => Err(Trouble(why.to_string())),
    }
}
