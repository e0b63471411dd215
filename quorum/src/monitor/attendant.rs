//! Does for one resource what its type knows how to do: silence and restore it at once, on a thread of its own; clear it in a
//! process of its own, since that may start programs, and may hang.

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

/// To clear a resource may take so long. Each type has a bound of its own, and an agent may want many minutes to stop: another one beside
/// it would be in its way.
const PATIENCE_MS: u64 = 24 * 60 * 60 * 1000;

/// Hears what was done, or why it does not work.
pub(super) type Tell = Arc<dyn Fn(Wish, Outcome) + Send + Sync>;

pub(super) struct Attendant {
    place: Place,
    /// Where a process says what hinders it.
    ear: Option<PathBuf>,
    /// To the thread that silences and restores.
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

    /// Does it, and returns at once.
    pub(super) fn begin(&self, wish: Wish) {
        if wish != Wish::Clear {
            // It lives as long as this value.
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
    // Best effort: the next node waits no longer for a busy host.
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
        // It has told its monitor already.
        Ok(_) => Err(Trouble(String::new())),
        Err(why) => Err(Trouble(why.to_string())),
    }
}
