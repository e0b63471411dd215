//! The one driver of [`Tenancy`], which `qctl arbitrate` and elections share. It runs one attempt,
//! from contending until the disk is given up or lost. A [`Tenant`] adds the work and its log.
//!
//! Invariants:
//! * The loop waits neither for the disk nor for the work, so a loss is handled on time. A tenant
//!   makes each call that may hang on another thread, which reports to the loop's inbox.
//! * Only the loop feeds the arbiter, so an owner whose loop hangs stops itself.
//! * A keeper that does not stop the command in time is killed together with the command, before
//!   another node can become the owner.

mod events;
mod outputs;
mod tenant;

pub use events::TermEvent;
pub use tenant::Tenant;

use crate::arbiter::{Arbiter, now};
use crate::keeper::SupervisedCommand;
use crate::process::threads;
use quorum_protocol::Machine as _;
use quorum_protocol::arbitration::Stopped;
use quorum_protocol::tenancy::{Input, Phase, Setup, Tenancy, TermHistory};
use quorum_protocol::times::Times;
use std::io;
use std::sync::mpsc::Receiver;
use std::time::Duration;

/// The state of one attempt.
pub struct Term {
    /// The arbiter, which contends once.
    pub arbiter: Arbiter,
    /// The command that the tenant has started, until it is gone.
    pub command: Option<SupervisedCommand>,
    tenancy: Tenancy,
    times: Times,
    /// The number of the arbiter's term, which increases when it resumes after a pause.
    number: u64,
    /// The incarnation of the latest claim of the log.
    incarnation: u64,
}

impl Term {
    /// Starts the thread that passes the arbiter's notices to `send`, for the loop's inbox.
    pub fn start(
        arbiter: Arbiter,
        setup: Setup,
        times: Times,
        send: impl Fn(TermEvent) + Send + 'static,
    ) -> io::Result<Self> {
        let notices = arbiter.notices().map(TermEvent::Notice);
        let events = notices.chain([TermEvent::Input(Input::ArbiterOver)]);
        threads::spawn("notices", move || events.for_each(send))?;
        Ok(Self {
            arbiter,
            command: None,
            tenancy: setup.build(),
            times,
            number: 1,
            incarnation: 0,
        })
    }

    /// Returns the current phase.
    pub const fn phase(&self) -> Phase {
        self.tenancy.phase()
    }

    /// Returns the facts that determine how the attempt has ended.
    pub const fn history(&self) -> &TermHistory {
        self.tenancy.term_history()
    }

    /// Returns how long this node waits before it contends again.
    pub fn pause(&self) -> Duration {
        self.tenancy.pause_after(&self.times)
    }

    /// Returns the stop as a release would have reported it, if this node has left the disk
    /// reserved on purpose. That is as clean a stop.
    pub fn as_requested(&self, why: &Stopped) -> Stopped {
        if !matches!(why, Stopped::Released { .. }) || !self.arbiter.has_kept_disk_closed() {
            why.clone()
        } else if self.history().held {
            Stopped::Released { confirmed: true }
        } else {
            Stopped::Withdrawn
        }
    }
}

/// Runs until the arbiter has exited and all work has ended, or was abandoned. `handle` gets each
/// message, and passes a [`TermEvent`] on to [`Tenant::apply`].
pub fn run<T: Tenant, M>(tenant: &mut T, inbox: &Receiver<M>, handle: fn(&mut T, M)) {
    while !tenant.term().tenancy.is_over() {
        if tenant.is_healthy() {
            tenant.term().arbiter.feed();
        }
        let (wait, term) = (tenant.tick(), tenant.term());
        let due = term.tenancy.next_deadline();
        let left = due.map_or(wait, |due| due.saturating_since(now()).min(wait));
        // Each round of defence sends a message before this limit, so an idle owner needs no timer.
        if let Ok(message) = inbox.recv_timeout(left.min(term.times.self_stop / 2)) {
            handle(tenant, message);
        }
        tenant.step(Input::Tick);
    }
}
