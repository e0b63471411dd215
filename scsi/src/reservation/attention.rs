//! Unit attentions. They are reported to the caller, but safety never depends on them.

/// A unit attention condition (SAM-5, Unit attention conditions), identified by its additional
/// sense code and qualifier.
///
/// A command that reports a unit attention was **not** performed. Other users of the nexus (the
/// disk driver, udev) may consume the attention first. No decision therefore depends on an
/// attention alone: reading the state leads to the same decision.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Attention {
    /// ADDITIONAL SENSE CODE.
    pub asc: u8,
    /// ADDITIONAL SENSE CODE QUALIFIER.
    pub ascq: u8,
}

/// What an attention means to an arbiter.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum AttentionKind {
    /// 29/00, 29/01: the device was powered on, and has lost all volatile state.
    PowerOn,
    /// 29/02..04: a bus reset, device reset (LUN or target) or internal reset occurred. The reset
    /// cleared any SPC-2 reservation.
    Reset,
    /// 29/07: this I_T nexus was lost and is back.
    NexusLoss,
    /// 2A/03: another nexus cleared all reservations and registrations.
    ReservationsPreempted,
    /// 2A/04: the holder released.
    ReservationsReleased,
    /// 2A/05: this nexus's registration was removed.
    RegistrationsPreempted,
    /// 2F/00: another nexus aborted this nexus's queued commands.
    CommandsCleared,
    /// Any other attention. The caller should record it and retry the command.
    Other,
}

impl Attention {
    /// The attention with these codes.
    #[must_use]
    pub const fn new(asc: u8, ascq: u8) -> Self {
        Self { asc, ascq }
    }

    /// Describes the event that a unit attention reports.
    #[must_use]
    pub const fn describe(self) -> &'static str {
        match self.kind() {
            AttentionKind::PowerOn => "power on or reset: all volatile state was lost",
            AttentionKind::Reset => "reset: any SPC-2 reservation was released",
            AttentionKind::NexusLoss => "this path was lost and has been restored",
            AttentionKind::ReservationsPreempted => {
                "another initiator cleared all reservations and registrations"
            }
            AttentionKind::ReservationsReleased => "the holder released its reservation",
            AttentionKind::RegistrationsPreempted => {
                "this path's registration was removed by another initiator"
            }
            AttentionKind::CommandsCleared => "another initiator aborted this path's commands",
            AttentionKind::Other => "something changed",
        }
    }

    /// Classifies the attention for an arbiter.
    #[must_use]
    pub const fn kind(self) -> AttentionKind {
        match (self.asc, self.ascq) {
            (0x29, 0x00 | 0x01) => AttentionKind::PowerOn,
            (0x29, 0x07) => AttentionKind::NexusLoss,
            (0x29, _) => AttentionKind::Reset,
            (0x2a, 0x03) => AttentionKind::ReservationsPreempted,
            (0x2a, 0x04) => AttentionKind::ReservationsReleased,
            (0x2a, 0x05) => AttentionKind::RegistrationsPreempted,
            (0x2f, 0x00) => AttentionKind::CommandsCleared,
            _ => AttentionKind::Other,
        }
    }
}
