//! What a fault rule matches: a command, by operation code and service action, or a reset.

use crate::reservation::ResetScope;
use crate::wire::cdb::{Cdb, Command};
use std::fmt;

/// A command as a rule sees it.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Subject {
    /// A command with a CDB.
    Command {
        /// Byte 0.
        opcode: u8,
        /// Byte 1, bits 4 to 0: the service action of those commands that have one.
        service_action: u8,
    },
    /// A reset, or another task management function.
    Reset(ResetScope),
}

impl Subject {
    /// Returns the subject for this CDB.
    #[must_use]
    pub fn of_cdb(cdb: &Cdb) -> Self {
        let bytes = cdb.as_bytes();
        Self::Command {
            opcode: bytes[0],
            service_action: bytes[1] & 0x1f,
        }
    }
}

/// Which commands a rule matches.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Selector {
    /// Every command that carries a CDB.
    Any,
    /// A command name from the schedule language.
    Named(&'static Name),
    /// An operation code, with an optional service action.
    Opcode(u8, Option<u8>),
}

/// A command name from the schedule language, and the commands that it matches.
#[derive(PartialEq, Eq, Hash, Debug)]
pub struct Name {
    /// The name as written in a schedule.
    pub(super) word: &'static str,
    /// The operation codes.
    opcodes: &'static [u8],
    /// The service actions; empty to match all.
    service_actions: &'static [u8],
}

const fn command_name(
    word: &'static str,
    opcodes: &'static [u8],
    service_actions: &'static [u8],
) -> Name {
    Name {
        word,
        opcodes,
        service_actions,
    }
}

/// All command names, in the order of the parent module's documentation.
pub(super) static NAMES: [Name; 18] = [
    command_name("READ", &[0x08, 0x28, 0xa8, 0x88], &[]),
    command_name("WRITE", &[0x0a, 0x2a, 0xaa, 0x8a], &[]),
    command_name("SYNC", &[0x35, 0x91], &[]),
    command_name("CAW", &[0x89], &[]),
    command_name("TUR", &[0x00], &[]),
    command_name("INQUIRY", &[0x12], &[]),
    command_name("SPC2", &[0x16, 0x17, 0x56, 0x57], &[]),
    command_name("RESERVE", &[0x16, 0x56], &[]),
    command_name("RELEASE", &[0x17, 0x57], &[]),
    command_name("PR-IN", &[0x5e], &[]),
    command_name("PR-OUT", &[0x5f], &[]),
    command_name("REGISTER", &[0x5f], &[0x00, 0x06]),
    command_name("PR-RESERVE", &[0x5f], &[0x01]),
    command_name("PR-RELEASE", &[0x5f], &[0x02]),
    command_name("CLEAR", &[0x5f], &[0x03]),
    command_name("PREEMPT", &[0x5f], &[0x04, 0x05]),
    command_name("ABORT", &[0x5f], &[0x05]),
    command_name("MOVE", &[0x5f], &[0x07]),
];

/// The name for resets, which carry no CDB.
pub(super) static RESET: Name = command_name("RESET", &[], &[]);

/// The name for a READ or WRITE of more than [`SHORT_BLOCKS_MAX`] blocks.
pub(super) static LONG: Name = command_name("LONG", &[], &[]);

const SHORT_BLOCKS_MAX: u32 = 128;

impl Selector {
    /// Like [`Self::matches`], but also knows the command's length.
    pub(super) fn matches_cdb(&self, cdb: &Cdb) -> bool {
        if *self != Self::Named(&LONG) {
            return self.matches(&Subject::of_cdb(cdb));
        }
        matches!(
            Command::parse(cdb.as_bytes()),
            Ok(Command::Read { range, .. } | Command::Write { range, .. })
                if range.blocks() > SHORT_BLOCKS_MAX
        )
    }

    /// The selector with this name.
    pub(super) fn named(word: &str) -> Option<Self> {
        NAMES
            .iter()
            .chain([&RESET, &LONG])
            .find(|name| name.word.eq_ignore_ascii_case(word))
            .map(Self::Named)
    }

    /// Returns whether this selector matches the subject.
    #[must_use]
    pub fn matches(&self, subject: &Subject) -> bool {
        match (self, *subject) {
            (Self::Any, Subject::Command { .. }) => true,
            (Self::Named(name), Subject::Reset(_)) => **name == RESET,
            (
                Self::Named(name),
                Subject::Command {
                    opcode,
                    service_action,
                },
            ) => {
                name.opcodes.contains(&opcode)
                    && (name.service_actions.is_empty()
                        || name.service_actions.contains(&service_action))
            }
            (
                Self::Opcode(opcode, wanted),
                Subject::Command {
                    opcode: found,
                    service_action,
                },
            ) => found == *opcode && wanted.is_none_or(|wanted| wanted == service_action),
            (Self::Any | Self::Opcode(..), Subject::Reset(_)) => false,
        }
    }
}

impl fmt::Display for Selector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Any => f.write_str("any"),
            Self::Named(name) => f.write_str(name.word),
            Self::Opcode(opcode, None) => write!(f, "opcode {opcode:02x}"),
            Self::Opcode(opcode, Some(action)) => write!(f, "opcode {opcode:02x}/{action:02x}"),
        }
    }
}
