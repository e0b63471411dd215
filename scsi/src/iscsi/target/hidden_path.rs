//! The second path that [`super::Quirk::HostMultipath`] hides behind each session.
//!
//! The host's helper registers every path of its map, and sends other reservation commands on one.
//! The host also consumes the unit attentions of the hidden path, so its guest gets each only once.

use crate::logical_unit::{ATTENTIONS_MAX, LogicalUnit, Media, Nexus};
use crate::wire::cdb::{Cdb, Command, PrOutAction};

/// Returns the hidden nexus behind a session's nexus.
pub(super) fn behind(nexus: &Nexus) -> Nexus {
    Nexus::new(nexus.initiator.clone(), super::TARGET_PORT + 1)
}

/// Returns the hidden nexus, after consuming its unit attentions.
pub(super) fn ready(unit: &mut LogicalUnit, nexus: &Nexus, media: &mut dyn Media) -> Nexus {
    let hidden = behind(nexus);
    // The first command also introduces a new nexus to the unit.
    for _ in 0..=ATTENTIONS_MAX {
        unit.execute(&hidden, &Command::TestUnitReady.cdb(), &[], media);
        if unit.attentions(&hidden).is_empty() {
            break;
        }
    }
    hidden
}

/// Repeats a successful command of `nexus` on its hidden path, if that command registers.
pub(super) fn repeat_registration(
    unit: &mut LogicalUnit,
    nexus: &Nexus,
    cdb: &Cdb,
    list: &[u8],
    media: &mut dyn Media,
) {
    if let Ok(Command::PersistentReserveOut {
        action: PrOutAction::Register | PrOutAction::RegisterAndIgnoreExistingKey,
        scope,
        kind,
        parameter_list_length,
    }) = Command::parse(cdb.as_bytes())
    {
        let register = Command::PersistentReserveOut {
            action: PrOutAction::RegisterAndIgnoreExistingKey,
            scope,
            kind,
            parameter_list_length,
        };
        let hidden = ready(unit, nexus, media);
        unit.execute(&hidden, &register.cdb(), list, media);
    }
}
