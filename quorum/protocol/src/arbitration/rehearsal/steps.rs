//! The steps of a takeover, and of the first log write after it.

use scsi::reservation::Verb;
use std::fmt;

/// A kind of command that a takeover needs.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Step {
    /// Reading the registrations and the reservation.
    ReadState,
    /// Reading the log.
    Read,
    /// Having a mapping that permits writes.
    Writable,
    /// Writing the log.
    Write,
    /// Registering on a nexus that no other node uses.
    Nexus,
    /// Changing the registrations or the reservation.
    Change,
    /// Aborting the previous owner's commands.
    Barrier,
    /// Flushing the disk's cache.
    Flush,
}

impl Step {
    /// All steps.
    pub const ALL: [Self; 8] = [
        Self::ReadState,
        Self::Read,
        Self::Writable,
        Self::Write,
        Self::Nexus,
        Self::Change,
        Self::Barrier,
        Self::Flush,
    ];

    /// Returns the step that covers a command, or `None` if no takeover sends it. The simulator
    /// checks that against every command of every takeover.
    #[must_use]
    pub const fn of(verb: &Verb) -> Option<Self> {
        match verb {
            Verb::TestUnitReady | Verb::ReadState | Verb::ReadCapabilities => Some(Self::ReadState),
            Verb::Register { .. }
            | Verb::RegisterIgnoringExisting { .. }
            | Verb::Reserve { .. }
            | Verb::Preempt { .. }
            | Verb::Spc2Reserve => Some(Self::Change),
            Verb::Reset { .. } | Verb::ClearTaskSet => Some(Self::Barrier),
            Verb::Release { .. }
            | Verb::Spc2Release
            | Verb::Clear { .. }
            | Verb::Move { .. }
            | Verb::ReplaceLost { .. } => None,
        }
    }

    /// Returns the name in JSON.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::ReadState => "read-state",
            Self::Nexus => "nexus",
            Self::Read => "read",
            Self::Writable => "writable",
            Self::Write => "write",
            Self::Change => "change",
            Self::Barrier => "barrier",
            Self::Flush => "flush",
        }
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::ReadState => "reading the reservation",
            Self::Nexus => "registering on a nexus of its own",
            Self::Read => "reading blocks",
            Self::Writable => "being allowed to write",
            Self::Write => "sending blocks",
            Self::Change => "changing the reservation",
            Self::Barrier => "aborting the old owner's commands",
            Self::Flush => "flushing the disk's cache",
        })
    }
}
