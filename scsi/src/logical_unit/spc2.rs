//! SPC-2 RESERVE and RELEASE, and their interaction with persistent reservations (SPC-2 5.5.1,
//! SPC-4 5.13.3, CRH).
//!
//! | persistent state | RESERVE, RELEASE |
//! |---|---|
//! | no registrations | as in SPC-2 |
//! | the caller is the holder, or a registrant that the type admits | GOOD, no change |
//! | anything else | conflict |
//!
//! RELEASE by a non-holder returns GOOD and does nothing.

use super::behaviour::Difference;
use super::nexus::Nexus;
use super::persistent::{Persistent, Surroundings};
use super::refused::Refused;
use crate::reservation::ReservationType;

/// RESERVE of the whole logical unit.
pub(super) fn reserve(
    holder: &mut Option<Nexus>,
    nexus: &Nexus,
    persistent: &Persistent,
    around: &Surroundings<'_>,
) -> Result<(), Refused> {
    match standing(nexus, persistent, around)? {
        Standing::Persistent => Ok(()),
        Standing::Free => match holder {
            Some(other) if other != nexus => Err(Refused::Conflict),
            Some(_) | None => {
                *holder = Some(nexus.clone());
                Ok(())
            }
        },
    }
}

/// RELEASE of the whole logical unit.
pub(super) fn release(
    holder: &mut Option<Nexus>,
    nexus: &Nexus,
    persistent: &Persistent,
    around: &Surroundings<'_>,
) -> Result<(), Refused> {
    match standing(nexus, persistent, around)? {
        Standing::Persistent => {}
        Standing::Free => {
            if holder.as_ref() == Some(nexus) {
                *holder = None;
            }
        }
    }
    Ok(())
}

/// How the persistent state affects an SPC-2 command.
enum Standing {
    /// There are no registrations, so the SPC-2 rules apply.
    Free,
    /// The persistent reservation already gives the caller what it asks for.
    Persistent,
}

fn standing(
    nexus: &Nexus,
    persistent: &Persistent,
    around: &Surroundings<'_>,
) -> Result<Standing, Refused> {
    // A unit without CRH (tgt) ignores registrations here.
    if persistent.registrants.is_empty() || around.has(Difference::NoCompatibleHandling) {
        return Ok(Standing::Free);
    }
    let recorded = persistent
        .held
        .as_ref()
        .zip(persistent.registration(nexus))
        .is_some_and(|(held, own)| held.is_recorded(own));
    let admitted = persistent
        .kind()
        .is_some_and(ReservationType::admits_registrants)
        && persistent.is_registered(nexus)
        && !around.has(Difference::RegistrantsReserveConflicts);
    if recorded || admitted {
        Ok(Standing::Persistent)
    } else {
        Err(Refused::Conflict)
    }
}
