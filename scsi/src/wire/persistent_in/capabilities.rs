//! REPORT CAPABILITIES (SPC-4 6.15.4).

use crate::reservation::{Capabilities, ReservationType, Support, TypeMask};
use crate::wire::ParameterError;
use crate::wire::bytes::{be16, bit, byte, flag, put};

/// Offsets and bits (SPC-4 6.15.4).
mod field {
    pub(super) const LENGTH_FIELD: usize = 0;
    pub(super) const FLAGS: usize = 2;
    pub(super) const RLR_C: u8 = 7;
    pub(super) const CRH: u8 = 4;
    pub(super) const SIP_C: u8 = 3;
    pub(super) const ATP_C: u8 = 2;
    pub(super) const PTPL_C: u8 = 0;
    pub(super) const MORE_FLAGS: usize = 3;
    pub(super) const TMV: u8 = 7;
    pub(super) const PTPL_A: u8 = 0;
    pub(super) const TYPE_MASK: usize = 4;
    pub(super) const LENGTH: usize = 8;
}

/// Returns a type's byte offset and bit in the two-byte PERSISTENT RESERVATION TYPE MASK (SPC-4
/// 6.15.4).
const fn type_mask_position(kind: ReservationType) -> (usize, u8) {
    match kind {
        ReservationType::WriteExclusive => (field::TYPE_MASK, 1),
        ReservationType::ExclusiveAccess => (field::TYPE_MASK, 3),
        ReservationType::WriteExclusiveRegistrantsOnly => (field::TYPE_MASK, 5),
        ReservationType::ExclusiveAccessRegistrantsOnly => (field::TYPE_MASK, 6),
        ReservationType::WriteExclusiveAllRegistrants => (field::TYPE_MASK, 7),
        ReservationType::ExclusiveAccessAllRegistrants => (field::TYPE_MASK + 1, 0),
    }
}

/// The persistent reservation capabilities that a disk reports.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct ReportedCapabilities {
    /// RLR_C: REPLACE LOST RESERVATION.
    pub replace_lost: bool,
    /// CRH: compatible reservation handling.
    pub compatible_handling: bool,
    /// SIP_C: whether SPEC_I_PT is supported.
    pub specify_initiator_ports: bool,
    /// ATP_C: whether ALL_TG_PT is supported.
    pub all_target_ports: bool,
    /// PTPL_C: can persist through power loss.
    pub aptpl_capable: bool,
    /// PTPL_A: persistence through power loss is currently enabled.
    pub aptpl_active: bool,
    /// ALLOW COMMANDS, three bits: which commands are allowed under certain reservation types.
    pub allow_commands: u8,
    /// The supported reservation types, or `None` if the type mask is not valid (TMV=0).
    pub types: Option<TypeMask>,
}

impl ReportedCapabilities {
    /// The response length in bytes.
    pub const LENGTH: usize = field::LENGTH;

    /// Parses the response data. Its length is fixed, so one request always suffices.
    ///
    /// # Errors
    /// [`ParameterError`] if the actual or declared length is too short.
    pub fn parse(received: &[u8]) -> Result<Self, ParameterError> {
        ParameterError::check_min_length(field::LENGTH, received)?;
        if usize::from(be16(received, field::LENGTH_FIELD)) < field::LENGTH {
            return Err(ParameterError::Field {
                at: field::LENGTH_FIELD,
                what: "LENGTH is below eight",
            });
        }
        let types = ReservationType::ALL.into_iter().filter(|&kind| {
            let (at, position) = type_mask_position(kind);
            bit(received, at, position)
        });
        let types = types.fold(TypeMask::default(), TypeMask::with);
        Ok(Self {
            replace_lost: bit(received, field::FLAGS, field::RLR_C),
            compatible_handling: bit(received, field::FLAGS, field::CRH),
            specify_initiator_ports: bit(received, field::FLAGS, field::SIP_C),
            all_target_ports: bit(received, field::FLAGS, field::ATP_C),
            aptpl_capable: bit(received, field::FLAGS, field::PTPL_C),
            aptpl_active: bit(received, field::MORE_FLAGS, field::PTPL_A),
            allow_commands: byte(received, field::MORE_FLAGS) >> 4 & 0x07,
            types: bit(received, field::MORE_FLAGS, field::TMV).then_some(types),
        })
    }

    /// Encodes the full response.
    #[must_use]
    pub fn emit(&self) -> [u8; field::LENGTH] {
        let mut bytes = [0; field::LENGTH];
        put(&mut bytes, field::LENGTH_FIELD, &8u16.to_be_bytes());
        bytes[field::FLAGS] = flag(self.replace_lost, field::RLR_C)
            | flag(self.compatible_handling, field::CRH)
            | flag(self.specify_initiator_ports, field::SIP_C)
            | flag(self.all_target_ports, field::ATP_C)
            | flag(self.aptpl_capable, field::PTPL_C);
        bytes[field::MORE_FLAGS] = flag(self.types.is_some(), field::TMV)
            | (self.allow_commands & 0x07) << 4
            | flag(self.aptpl_active, field::PTPL_A);
        let types = self.types.unwrap_or_default();
        for kind in ReservationType::ALL {
            let (at, position) = type_mask_position(kind);
            bytes[at] |= flag(types.contains(kind), position);
        }
        bytes
    }

    /// Copies the reported capabilities into `known`. Leaves the other fields of `known` unchanged.
    pub fn record_capabilities(&self, known: &mut Capabilities) {
        let support = |yes| if yes { Support::Yes } else { Support::No };
        known.persistent = Support::Yes;
        known.types = self.types;
        known.aptpl_capable = support(self.aptpl_capable);
        known.aptpl_active = support(self.aptpl_active);
        known.all_target_ports = support(self.all_target_ports);
        known.specify_initiator_ports = support(self.specify_initiator_ports);
        known.compatible_handling = support(self.compatible_handling);
        known.replace_lost = support(self.replace_lost);
    }
}
