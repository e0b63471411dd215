//! Lets an owner time a reservation change, by registering its key in place of itself.
//!
//! That command names the key, so it can neither add nor remove a registration, however late it
//! takes effect. It only advances the generation. That makes an owner read PTPL_A again, and a
//! successor repeat its barrier, so it never lets a node skip anything.
//!
//! Invariants:
//! * It directly follows a clean round, and its timeout ends before the next round is due.
//! * It is not sent while the term has any other work on the disk.
//! * It never switches APTPL off.
//! * It is not sent if the key may be on hidden paths. If one of those fails, `libmpathpersist` and
//!   the kernel's multipath unregister the others, which drops the reservation.

use super::super::rehearsal::Hindrance;
use super::{Answer, CommandId, Key, PathId, Persistent, Phase, Support};
use crate::arbitration::PathReport;

impl Persistent {
    /// Sets whether the next clean round should be followed by a change.
    pub(crate) const fn set_change_due(&mut self, is_due: bool) {
        self.is_change_due = is_due;
    }

    /// Returns the change that is in flight, if any.
    pub(crate) const fn timed_change(&self) -> Option<CommandId> {
        if let Phase::Owning(owning) = &self.phase {
            owning.timed_change
        } else {
            None
        }
    }

    /// Returns why this owner must not make such a change.
    pub(crate) fn change_hindrance(&self) -> Option<Hindrance> {
        let Phase::Owning(owning) = &self.phase else {
            return None;
        };
        if self.has_old_writes {
            Some(Hindrance::OldWrites)
        } else if self.may_have_hidden_paths(owning.key) {
            Some(Hindrance::HiddenPaths)
        } else {
            let may_be_on = self.capabilities.aptpl_capable != Support::No;
            (may_be_on && !self.register_options().aptpl).then_some(Hindrance::MayClearAptpl)
        }
    }

    /// Neither `qemu-pr-helper` over multipath nor `IOC_PR_*` reports the nexus of a registration.
    pub(super) fn may_have_hidden_paths(&self, key: Key) -> bool {
        let all = self.seen.iter().flat_map(|state| &state.registrations);
        let mut own = all.filter(|registration| registration.key == key);
        own.clone().count() > self.paths.count()
            || self.path_traits.may_hide_paths && own.any(|one| one.nexus.is_none())
    }

    /// Sends the change if it is due. `path` has just returned a clean state.
    pub(super) fn time_change(&mut self, path: PathId) {
        let (true, Phase::Owning(owning)) = (self.is_change_due, &self.phase) else {
            return;
        };
        let (bound, term) = (self.dispatch.config.times.command_bound, &owning.term);
        let has_time = term.is_settled()
            && term.age(&self.dispatch) <= bound
            && self.dispatch.now + bound <= term.next_round_at();
        let is_sound = self.paths.confirmed_key(path) == Some(owning.key)
            && !self.paths.is_suspect(path)
            && !self.paths.has_lost_write();
        let is_free = owning.is_idle() && !self.dispatch.is_busy(path);
        if !(has_time && is_sound && is_free) || self.change_hindrance().is_some() {
            return;
        }
        let id = self
            .dispatch
            .perform(path, self.reregister_verb(owning.key));
        if let Phase::Owning(owning) = &mut self.phase {
            owning.timed_change = Some(id);
        }
    }

    /// Handles the response. A conflict shows the same as a refused write: the path lacks the key.
    pub(super) fn on_timed_change_response(&mut self, path: PathId, answer: &Answer) {
        if matches!(answer, Answer::Conflict { .. }) {
            self.on_path_report(self.dispatch.now, path, PathReport::Conflict);
        }
    }
}
