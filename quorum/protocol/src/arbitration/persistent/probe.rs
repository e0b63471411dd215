//! Inspects the disk's capabilities, registrations and holder before changing anything.
//!
//! ```text
//!   ReadCapabilities --> ReadState --> refused | rest (held, no_preempt) | canary | register
//! ```
//!
//! Invariant: a disk that is refused here has not been changed, except by a canary.

use super::super::guards::Guard;
use super::{
    CommandSequence, Event, KeyOwner, Persistent, PersistentState, Phase, Refused, Support, Verb,
};
use scsi::procedures::choice::{has_type, tries_abort};

impl Persistent {
    /// Starts contending from the beginning.
    pub(super) fn probe(&mut self) {
        self.probe_with(Verb::ReadCapabilities);
    }

    pub(super) fn probe_with(&mut self, first: Verb) {
        self.registered_on_hint = false;
        self.sequence = CommandSequence::default();
        self.wins = 0;
        self.paths.clear_failures();
        self.phase = Phase::Probing;
        self.read(first);
    }

    pub(super) fn on_probe_state(&mut self, state: &PersistentState) {
        if !self.described {
            self.described = true;
            self.dispatch.emit(Event::Found {
                reservation: state.reservation,
                registrations: state.registrations.clone(),
            });
        }
        if state.reservation.is_some() {
            self.closure.record_found(true);
        }
        self.update_lineage(state);
        if self.refuse_for_old_writes() {
            return;
        }
        if let Some(refused) = self.reason_to_refuse(state) {
            self.refuse(refused);
            return;
        }
        if self.look_for_twin(state) {
            return;
        }
        // A holder with this node's number may be this same nexus, from a previous incarnation.
        let by_other = state.reservation.is_some_and(|held| {
            held.key
                .is_none_or(|key| self.owner_of(key) != KeyOwner::OwnNode)
        });
        let no_preempt = self.dispatch.config.policy.no_preempt;
        if no_preempt && by_other && self.dispatch.is_enabled(Guard::NoPreemptLeavesTheHolder) {
            self.on_race_lost(state.reservation, None);
            return;
        }
        // Changing the holder's key would defeat any challenger that has recorded the old key.
        let others = state
            .registrations
            .iter()
            .any(|one| self.owner_of(one.key) != KeyOwner::OwnNode);
        if self.register_only && state.reservation.is_some() && !by_other && others {
            let until = self.dispatch.now + self.dispatch.config.times.challenge_wait;
            self.phase = Phase::Resting { until };
            return;
        }
        // Only the holder's nexus continues the reservation, and it may be on any path.
        if self.inherits_reservation() {
            self.paths.forget_common_failure();
        }
        if !self.rest_if_crowded(state) {
            self.register(None);
        }
    }

    fn reason_to_refuse(&self, state: &PersistentState) -> Option<Refused> {
        let policy = self.dispatch.config.policy;
        let foreign = self.blocking_registrations(state);
        if !foreign.is_empty() && self.dispatch.is_enabled(Guard::ForeignRefusedAtFirstLook) {
            return Some(Refused::Foreign {
                registrations: foreign,
            });
        }
        let capabilities = &self.capabilities;
        if capabilities.persistent == Support::No {
            return Some(Refused::Unsupported("persistent reservations".into()));
        }
        let kind = self.wanted_kind();
        if !has_type(capabilities, kind) {
            return Some(Refused::Unsupported(format!("type {}", kind.full_name())));
        }
        if !self.uses_abort() && capabilities.resets.lun == Support::No && !policy.accept_no_barrier
        {
            return Some(Refused::NoBarrier);
        }
        let persists = capabilities.aptpl_capable != Support::No || policy.accept_no_aptpl;
        if !persists && self.dispatch.is_enabled(Guard::AptplCapable) {
            return Some(Refused::NoAptpl);
        }
        None
    }

    /// Returns whether to use PREEMPT AND ABORT on the previous owner.
    pub(super) fn uses_abort(&self) -> bool {
        let policy = self.dispatch.config.policy;
        tries_abort(&self.capabilities, !policy.no_abort && !self.abort_refused)
    }
}
