//! Runs one thread per path to the disk. Each thread sends one command at a time, and can hang
//! without blocking other threads. The arbiter's control decides about timeouts and repeats.
//!
//! Invariants:
//! * `sent_at` is read just before the command goes to the device, so the response is at least that
//!   recent.
//! * Every thread that may block in a command requests real-time priority, and holds the locks
//!   until the command returns. This includes the device's own threads, which this thread abandons
//!   on timeout.

use super::alarm::Alarm;
use super::lock::NexusLocks;
use super::urgent::Scheduling;
use crate::host::now;
use crate::host::realtime::STACK_BYTES;
use quorum_protocol::arbitration::{Message, PathId};
use scsi::reservation::{Answer, Unsent, Verb};
use scsi::reservations::{Companion, Reservations};
use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, SyncSender, sync_channel};
use std::time::Duration;

/// The driver's handle to a path.
pub(super) struct Path {
    id: PathId,
    commands: SyncSender<(Verb, Duration)>,
}

impl Path {
    /// Starts the path's thread, which exits once the `Path` is dropped and its last command has
    /// returned.
    ///
    /// # Errors
    /// Fails if the thread cannot be spawned.
    pub(super) fn start(
        id: PathId,
        reservations: Box<dyn Reservations>,
        setup: Companion,
        results: Sender<Message>,
        alarm: Arc<Alarm>,
    ) -> io::Result<Self> {
        let (commands, commands_in) = sync_channel(1);
        std::thread::Builder::new()
            .name(format!("path{}", id.0))
            .stack_size(STACK_BYTES)
            .spawn(move || {
                run_path_thread(id, reservations, &setup, &commands_in, &results, &alarm);
                // Any device thread with a command in flight keeps holding the nexus locks after
                // this drop.
                drop(setup);
            })?;
        Ok(Self { id, commands })
    }

    /// Returns a path whose thread could not be started. It reports every command as not sent.
    pub(super) fn without_thread(id: PathId) -> Self {
        let commands = sync_channel(1).0;
        Self { id, commands }
    }

    /// Hands a command to the thread.
    ///
    /// # Errors
    /// Returns the command's result if there is no thread.
    pub(super) fn send(&self, verb: Verb, timeout: Duration) -> Result<(), Box<Message>> {
        self.commands.try_send((verb, timeout)).map_err(|_| {
            let (path, at) = (self.id, now());
            Box::new(Message::Returned {
                path,
                sent_at: at,
                at,
                exchange: Answer::NotSent(Unsent::Busy).into(),
            })
        })
    }
}

/// Returns a hook that sets a thread's priority and holds the nexus locks for the thread's
/// lifetime.
pub(super) fn thread_setup_hook(locks: &Arc<NexusLocks>, scheduling: Scheduling) -> Companion {
    let locks = Arc::clone(locks);
    Arc::new(move || {
        // The driver thread reports a failure on behalf of all threads.
        let _reported_by_driver = scheduling.apply_to_thread();
        Box::new(Arc::clone(&locks))
    })
}

/// Runs the path's thread.
fn run_path_thread(
    path: PathId,
    mut reservations: Box<dyn Reservations>,
    setup: &Companion,
    commands: &Receiver<(Verb, Duration)>,
    results: &Sender<Message>,
    alarm: &Alarm,
) {
    let _locks = setup();
    reservations.accompany(Arc::clone(setup));
    while let Ok((verb, timeout)) = commands.recv() {
        let sent_at = now();
        let exchange = reservations.perform(&verb, timeout);
        let returned = Message::Returned {
            path,
            sent_at,
            at: now(),
            exchange,
        };
        if results.send(returned).is_err() {
            return;
        }
        alarm.ring();
    }
}
