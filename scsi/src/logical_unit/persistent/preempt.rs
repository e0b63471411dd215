//! PREEMPT and PREEMPT AND ABORT (SPC-4 5.13.11.2.4 to 5.13.11.2.6).
//!
//! | reservation | service action key | result |
//! |---|---|---|
//! | none, or not All Registrants | 0 | 05/26/00 |
//! | All Registrants | 0 | all others are unregistered; the caller becomes holder |
//! | any | the holder's | others with the key are unregistered; the caller becomes holder |
//! | any | another registered key | unregistered, even for the caller; no new reservation |
//! | any | not registered | conflict |
//!
//! Under an All Registrants type, no key counts as the holder's.

use super::{Effects, Held, Persistent, Registrant, Surroundings};
use crate::logical_unit::attention::{
    REGISTRATIONS_PREEMPTED, RESERVATIONS_PREEMPTED, RESERVATIONS_RELEASED,
};
use crate::logical_unit::behaviour::Difference;
use crate::logical_unit::nexus::Nexus;
use crate::logical_unit::refused::Refused;
use crate::reservation::{Key, ReservationType};

/// The parameters of PREEMPT.
#[derive(Clone, Debug)]
pub(in crate::logical_unit) struct Preempt {
    /// RESERVATION KEY.
    pub(in crate::logical_unit) key: Option<Key>,
    /// SERVICE ACTION RESERVATION KEY.
    pub(in crate::logical_unit) victim: Option<Key>,
    /// TYPE, or `None` if the code is invalid.
    pub(in crate::logical_unit) kind: Option<ReservationType>,
    /// SCOPE is the logical unit.
    pub(in crate::logical_unit) lu_scope: bool,
    /// PREEMPT AND ABORT.
    pub(in crate::logical_unit) abort: bool,
}

impl Persistent {
    pub(in crate::logical_unit) fn preempt(
        &mut self,
        nexus: &Nexus,
        asked: &Preempt,
        around: &Surroundings<'_>,
    ) -> Result<Effects, Refused> {
        if asked.kind.is_none() && around.has(Difference::PreemptLooksAtTheTypeFirst) {
            return Err(Refused::CDB_FIELD);
        }
        let own = self.caller(nexus, asked.key)?.clone();
        if !asked.lu_scope && around.has(Difference::BadScopeIsListField) {
            return Err(Refused::LIST_FIELD);
        }
        let shared = self.kind().is_some_and(ReservationType::all_registrants);
        let holder_falls = match asked.victim {
            None if shared => true,
            None if self.held.is_none() && around.has(Difference::PreemptOfNothingIsGood) => {
                self.count();
                return Ok(Effects::default());
            }
            None => {
                return Err(if around.has(Difference::BadListIsCdbField) {
                    Refused::CDB_FIELD
                } else {
                    Refused::LIST_FIELD
                });
            }
            Some(victim) => {
                if !self.registrants.iter().any(|one| one.key == victim) {
                    return Err(Refused::Conflict);
                }
                self.recorded_key() == Some(victim)
                    && (!shared || around.has(Difference::FirstHolderFallsToPreempt))
            }
        };
        let mut effects = if holder_falls {
            self.take_over(&own, asked, around)?
        } else {
            self.remove_registrations(&own, asked, shared, around)
        };
        if asked.abort {
            effects.aborted.extend(
                effects
                    .attentions
                    .iter()
                    .filter(|(_, attention)| *attention != RESERVATIONS_RELEASED)
                    .map(|(one, _)| one.clone()),
            );
            // SPC-4 5.13.11.2.6: preempting the caller's own key also aborts its queued commands.
            if asked.victim.is_none_or(|victim| victim == own.key) {
                effects.aborted.push(own);
            }
        }
        self.count();
        Ok(effects)
    }

    /// Atomically transfers the reservation to the caller (SPC-4 5.13.11.2.4.3).
    fn take_over(
        &mut self,
        own: &Registrant,
        asked: &Preempt,
        around: &Surroundings<'_>,
    ) -> Result<Effects, Refused> {
        let kind = asked.kind.ok_or(Refused::CDB_FIELD)?;
        if !asked.lu_scope {
            return Err(Refused::CDB_FIELD);
        }
        let was = self.kind();
        let gone =
            self.remove(|one| one != own && asked.victim.is_none_or(|victim| one.key == victim));
        self.held = Some(Held::by(own, kind));
        let mut effects = Effects::default();
        effects.notify(&gone, lost_registration(around));
        if was != Some(kind) {
            effects.notify(self.others(&own.nexus), RESERVATIONS_RELEASED);
        }
        Ok(effects)
    }

    /// Removes the victim's registrations without taking the reservation (SPC-4 5.13.11.2.5).
    fn remove_registrations(
        &mut self,
        own: &Registrant,
        asked: &Preempt,
        shared: bool,
        around: &Surroundings<'_>,
    ) -> Effects {
        let spared = around.has(Difference::PreemptSparesCaller)
            || shared && around.has(Difference::SharedPreemptSparesCaller);
        let gone = self.remove(|one| Some(one.key) == asked.victim && !(spared && one == own));
        let mut effects = Effects::default();
        effects.notify(
            gone.iter().filter(|one| *one != own),
            lost_registration(around),
        );
        effects
    }
}

fn lost_registration(around: &Surroundings<'_>) -> crate::reservation::Attention {
    if around.has(Difference::PreemptedAttentionIsCleared) {
        RESERVATIONS_PREEMPTED
    } else {
        REGISTRATIONS_PREEMPTED
    }
}
