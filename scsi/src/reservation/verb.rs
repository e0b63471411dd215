//! The reservation operations that can be sent to a disk.

use super::{Key, ReservationType};
use crate::wire::transport_id::TransportId;

/// How far a reset reaches.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum ResetScope {
    /// The logical unit.
    Lun,
    /// The target: all its logical units.
    Target,
    /// The bus.
    Bus,
    /// The host adapter.
    Host,
}

/// Options for a registration.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct RegisterOptions {
    /// APTPL: registrations and reservation survive a power loss of the target. The last
    /// REGISTER decides for all hosts, so the default, `false`, switches it off.
    /// [`SharedDisk::register`](crate::SharedDisk::register) switches it on.
    pub aptpl: bool,
    /// ALL_TG_PT: register through every target port at once.
    pub all_target_ports: bool,
    /// SPEC_I_PT: register these initiator ports too.
    pub also: Vec<TransportId>,
}

/// A reservation operation. Each is one command, except for reads, which may take several.
///
/// On NVMe, the persistent operations map to Reservation Register, Acquire, Release and Report.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Verb {
    /// TEST UNIT READY. Its only side effect is to consume one unit attention.
    TestUnitReady,
    /// Reads the registrations and the reservation.
    ReadState,
    /// Reads the disk's capabilities with REPORT CAPABILITIES, and adds the capabilities detected
    /// when the disk was opened.
    ReadCapabilities,

    /// SPC-2 RESERVE: reserves the whole logical unit for this nexus.
    Spc2Reserve,
    /// SPC-2 RELEASE. Returns GOOD even for a non-holder.
    Spc2Release,

    /// REGISTER: adds, replaces or removes this nexus's key.
    Register {
        /// The nexus's current key, or `None` if it is unregistered. Must match the disk's state.
        existing: Option<Key>,
        /// The new key, or `None` to unregister.
        new: Option<Key>,
        /// APTPL, ALL_TG_PT, SPEC_I_PT.
        options: RegisterOptions,
    },
    /// REGISTER AND IGNORE EXISTING KEY. For operators only; an arbiter never sends it.
    RegisterIgnoringExisting {
        /// The new key, or `None` to unregister.
        new: Option<Key>,
        /// APTPL, ALL_TG_PT.
        options: RegisterOptions,
    },
    /// RESERVE.
    Reserve {
        /// The key of this nexus.
        key: Key,
        /// The type to hold.
        kind: ReservationType,
    },
    /// RELEASE.
    Release {
        /// The key of this nexus.
        key: Key,
        /// The type that is held.
        kind: ReservationType,
    },
    /// CLEAR: removes the reservation and every registration.
    Clear {
        /// The key of this nexus.
        key: Key,
    },
    /// PREEMPT, and PREEMPT AND ABORT. A GOOD status does not prove that the caller holds the
    /// reservation, so read the state afterwards.
    Preempt {
        /// The key of this nexus.
        key: Key,
        /// The key to unregister. `None` means all other registrants, and is valid only under an
        /// All Registrants type.
        victim: Option<Key>,
        /// The type of the new reservation, if the victim was the holder.
        kind: ReservationType,
        /// Abort the victim's queued commands.
        abort: bool,
    },
    /// REGISTER AND MOVE: hand the reservation to another nexus.
    Move {
        /// The key of this nexus, the holder.
        key: Key,
        /// The key to register for the destination.
        new: Key,
        /// Unregister this nexus afterwards.
        unregister: bool,
        /// APTPL.
        aptpl: bool,
        /// The destination's initiator port.
        to: TransportId,
        /// The destination's target port.
        relative_target_port: u16,
    },
    /// REPLACE LOST RESERVATION (SPC-4 5.13.11.3). Takes no existing key: RESERVATION KEY is zero.
    ReplaceLost {
        /// The key to register for this nexus.
        new: Key,
        /// The type to hold.
        kind: ReservationType,
    },

    /// CLEAR TASK SET: abort every queued command of every nexus; reservations stay.
    ClearTaskSet,
    /// A reset. It escalates to a wider scope only if requested.
    Reset {
        /// The scope of the reset.
        scope: ResetScope,
        /// Whether the host may try a wider scope if this one fails.
        escalate: bool,
    },
}

impl Verb {
    /// The reset that a takeover sends.
    pub const LUN_RESET: Self = Self::Reset {
        scope: ResetScope::Lun,
        escalate: false,
    };

    /// Builds a REGISTER with no option other than APTPL.
    #[must_use]
    pub fn register(existing: Option<Key>, new: Option<Key>, aptpl: bool) -> Self {
        let options = RegisterOptions {
            aptpl,
            ..RegisterOptions::default()
        };
        Self::Register {
            existing,
            new,
            options,
        }
    }

    /// Returns whether the operation leaves the disk unchanged, apart from consuming attentions.
    #[must_use]
    pub const fn is_read(&self) -> bool {
        matches!(
            self,
            Self::TestUnitReady | Self::ReadState | Self::ReadCapabilities
        )
    }

    /// Returns the operation's name in the standards.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::TestUnitReady => "TEST UNIT READY",
            Self::ReadState => "READ STATE",
            Self::ReadCapabilities => "REPORT CAPABILITIES",
            Self::Spc2Reserve => "RESERVE",
            Self::Spc2Release => "RELEASE",
            Self::Register { .. } => "PR REGISTER",
            Self::RegisterIgnoringExisting { .. } => "PR REGISTER AND IGNORE EXISTING KEY",
            Self::Reserve { .. } => "PR RESERVE",
            Self::Release { .. } => "PR RELEASE",
            Self::Clear { .. } => "PR CLEAR",
            Self::Preempt { abort: false, .. } => "PR PREEMPT",
            Self::Preempt { abort: true, .. } => "PR PREEMPT AND ABORT",
            Self::Move { .. } => "PR REGISTER AND MOVE",
            Self::ReplaceLost { .. } => "PR REPLACE LOST RESERVATION",
            Self::ClearTaskSet => "CLEAR TASK SET",
            Self::Reset {
                scope: ResetScope::Lun,
                ..
            } => "LUN RESET",
            Self::Reset {
                scope: ResetScope::Target,
                ..
            } => "TARGET RESET",
            Self::Reset {
                scope: ResetScope::Bus,
                ..
            } => "BUS RESET",
            Self::Reset {
                scope: ResetScope::Host,
                ..
            } => "HOST RESET",
        }
    }
}
