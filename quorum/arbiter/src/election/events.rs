//! Passes an election's events to the program on a separate thread, so that a slow logger cannot
//! delay the end of a term.

use super::{Builder, Error};
use crate::arbiter::{ArbiterEvent, SerialNotice};
use crate::process::threads;
use crate::rehearsal::Takeover;
use quorum_protocol::arbitration::{self, BarrierKind};
use std::fmt;
use std::sync::mpsc::{SyncSender, sync_channel};

/// Events beyond this backlog are dropped.
const BACKLOG_MAX: usize = 1024;

/// A line for the program's log. The wording may change in any release.
#[derive(Clone, Debug)]
pub struct Event {
    level: Level,
    text: String,
    takeover: Option<Takeover>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Level {
    /// Recurs in a healthy election, and goes only to `tracing`.
    Debug,
    Info,
    Warning,
}

impl Event {
    /// Returns whether the event reports a fault, such as a lost path.
    #[must_use]
    pub fn is_warning(&self) -> bool {
        self.level == Level::Warning
    }

    /// Returns the new verdict, if the event reports whether this waiting node could take over.
    /// Before the first such event, the verdict is [`Takeover::Unknown`].
    #[must_use]
    pub const fn takeover(&self) -> Option<&Takeover> {
        self.takeover.as_ref()
    }
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

pub(super) struct Events(SyncSender<Event>);

impl Events {
    pub(super) fn start(options: &Builder) -> Result<Self, Error> {
        let (sender, events) = sync_channel::<Event>(BACKLOG_MAX);
        let options = options.clone();
        let deliver = move || {
            for event in events {
                #[cfg(feature = "tracing")]
                trace(&options.name, options.node, &event);
                if event.level != Level::Debug {
                    (options.on_event)(&event);
                }
            }
        };
        threads::spawn("election-events", deliver).map_err(|_| Error::thread_failed())?;
        Ok(Self(sender))
    }

    pub(super) fn emit(&self, level: Level, what: impl fmt::Display) {
        self.send(level, what.to_string(), None);
    }

    /// Emits a verdict. It is no warning, because the step that fails has one.
    pub(super) fn emit_takeover(&self, takeover: Takeover) {
        self.send(Level::Info, takeover.to_string(), Some(takeover));
    }

    fn send(&self, level: Level, text: String, takeover: Option<Takeover>) {
        let _dropped_if_full = self.0.try_send(Event {
            level,
            text,
            takeover,
        });
    }
}

#[cfg(feature = "tracing")]
fn trace(election: &str, node: u8, event: &Event) {
    match event.level {
        Level::Debug => tracing::debug!(target: "quorum::election", election, node, "{event}"),
        Level::Info => tracing::info!(target: "quorum::election", election, node, "{event}"),
        Level::Warning => tracing::warn!(target: "quorum::election", election, node, "{event}"),
    }
}

#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "an event that is not known to be harmless is a warning"
)]
pub(super) const fn level_of(notice: &ArbiterEvent) -> Level {
    use arbitration::Event::{
        Attention, Barrier, Defended, Found, Held, Lost, Owner, Path, Reborn, Registered, Removed,
        Stopped, Taken, Taking, WaitRestarted, Waiting,
    };
    match notice {
        ArbiterEvent::Arbitration(event) => match event {
            Barrier(BarrierKind::SettleOnly) => Level::Warning,
            Found { .. } | Taking { .. } | Path { usable: true, .. } | Stopped(_) => Level::Info,
            Attention { .. }
            | Barrier(_)
            | Defended { .. }
            | Held { .. }
            | Lost { .. }
            | Owner { .. }
            | Reborn { .. }
            | Registered { .. }
            | Removed { foreign: false, .. }
            | Taken
            | WaitRestarted { .. }
            | Waiting { .. } => Level::Debug,
            _ => Level::Warning,
        },
        ArbiterEvent::Serials(SerialNotice::BegunAtRandom { .. }) => Level::Debug,
        ArbiterEvent::PathBack { .. } => Level::Info,
        _ => Level::Warning,
    }
}
