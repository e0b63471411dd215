//! Runs the hooks of one resource. `silence` and `restore` run at once on a dedicated thread.
//! `clear` runs in a separate process, because it may start programs or hang.

use super::hook_schedule::Hook;
use crate::kinds::worker::{CHARGE, Charge, NOTIFY_PATH_VAR, ROLE};
use crate::kinds::{Outcome, Place, Trouble, open};
use quorum_arbiter::host::realtime::make_thread_preferred;
use quorum_arbiter::keeper::{SpawnedChild, die_with_parent};
use quorum_arbiter::process::descriptors::make_room;
use std::io;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};

/// Timeout for cleaning up a resource. It is effectively unlimited, because each resource type has
/// its own timeout. An agent may need many minutes to stop, and a second attempt would interfere
/// with the first.
const CLEAR_TIMEOUT_MS: u64 = 24 * 60 * 60 * 1000;

/// Receives the outcome of a hook.
pub(super) type HookCallback = Arc<dyn Fn(Hook, Outcome) + Send + Sync>;

pub(super) struct HookRunner {
    place: Place,
    /// The notify socket on which the cleanup process reports errors.
    notify_path: Option<PathBuf>,
    /// Sends requests to the thread that runs the `silence` and `restore` hooks.
    requests: Sender<Hook>,
    on_done: HookCallback,
}

impl HookRunner {
    pub(super) fn start(
        place: Place,
        notify_path: Option<PathBuf>,
        on_done: HookCallback,
    ) -> io::Result<Self> {
        let (requests, receiver) = channel();
        let (for_thread, thread_callback) = (place.clone(), Arc::clone(&on_done));
        std::thread::Builder::new()
            .name("attendant".into())
            .spawn(move || run_hooks(for_thread, &receiver, &thread_callback))?;
        Ok(Self {
            place,
            notify_path,
            requests,
            on_done,
        })
    }

    /// Starts a hook without waiting for it.
    pub(super) fn start_hook(&self, hook: Hook) {
        if hook != Hook::Clear {
            // Sending cannot fail, because the receiving thread lives as long as this runner.
            let _sent = self.requests.send(hook);
            return;
        }
        let (place, notify_path, on_done) = (
            self.place.clone(),
            self.notify_path.clone(),
            Arc::clone(&self.on_done),
        );
        let cleared = std::thread::Builder::new()
            .name("clearing".into())
            .spawn(move || on_done(Hook::Clear, clear_resource(place, notify_path)));
        if let Err(why) = cleared {
            (self.on_done)(Hook::Clear, Err(Trouble(why.to_string())));
        }
    }
}

fn run_hooks(place: Place, requests: &Receiver<Hook>, on_done: &HookCallback) {
    // Try to raise this thread's priority. The node that takes over the group does not wait longer
    // just because this host is busy.
    let _best_effort = make_thread_preferred();
    let mut kind = open(place);
    while let Ok(hook) = requests.recv() {
        make_room();
        let outcome = match &mut kind {
            Ok(kind) if hook == Hook::Restore => kind.restore(),
            Ok(kind) => kind.silence(),
            Err(why) => Err(why.clone()),
        };
        on_done(hook, outcome);
    }
}

fn clear_resource(place: Place, notify_path: Option<PathBuf>) -> Outcome {
    let charge = Charge {
        place,
        quick_ms: 0,
        thorough_ms: 0,
        patience_ms: CLEAR_TIMEOUT_MS,
        held: None,
    };
    let charge = serde_json::to_string(&charge).map_err(|why| Trouble(why.to_string()))?;
    let mut process = Command::new("/proc/self/exe");
    process
        .arg(ROLE)
        .arg("--clear")
        .env(CHARGE, charge)
        .envs(notify_path.map(|notify_path| (NOTIFY_PATH_VAR, notify_path)))
        .current_dir("/")
        .stdin(Stdio::null());
    die_with_parent(&mut process);
    let ended = SpawnedChild::start(&mut process).and_then(|mut process| process.wait());
    match ended {
        Ok(status) if status.success() => Ok(()),
        // The cleanup process has already reported its failure reason to the monitor.
        Ok(_) => Err(Trouble(String::new())),
        Err(why) => Err(Trouble(why.to_string())),
    }
}
