//! Fences a path on which a write was lost, so that the log can continue on another.
//!
//! A write without a response may land at any later time, and the log's format tolerates that for
//! one epoch only. The owner therefore preempts its own key on a path that works. The disk then
//! removes that key from all other paths, and stays reserved throughout (SPC-4 5.13.11.2.4.3).
//!
//! ```text
//!   write lost --> PREEMPT AND ABORT own key --> read back --> LUN RESET, if needed --> fenced
//!        |                                                                                |
//!        +--------------------> drained: the path may be registered again <---------------+
//! ```
//!
//! Invariants, which `quorum/sim/tests/lost_write_model.rs` shows to be necessary:
//! * No path is writable while a lost write is neither fenced nor drained.
//! * An abort covers only the registrations that the same command removes. A reset follows if the
//!   lost path's registration may have been gone already, or if the disk cannot abort.
//! * Until a fenced path has drained, it is not registered and the reservation is not released.
//! * Paths cannot fence each other if one registration admits both, as on NVMe or within one portal
//!   group of LIO. The log then waits.

use super::verdict::{Verdict, count_registrations, evaluate};
use super::{
    Answer, CommandId, Event, Instant, PathId, Persistent, PersistentState, Phase, Reply,
    ReservationType, Verb,
};
use crate::arbitration::PathReport;
use scsi::procedures::is_rejected_request;
use scsi::reservation::{Key, NexusId, ResetScope};
use scsi::wire::transport_id::TransportId;
use std::collections::BTreeSet;

/// Maximum number of attempts for one lost write. Each may reset the disk.
const ATTEMPTS_MAX: u32 = 8;

/// An owner's attempts to fence the paths that have lost a write.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct PathFence {
    /// The command that the current attempt waits for.
    pub(super) awaited: Option<CommandId>,
    needs_reset: bool,
    attempts: u32,
}

impl Persistent {
    pub(crate) fn on_path_report(&mut self, now: Instant, path: PathId, report: PathReport) {
        self.dispatch.now = self.dispatch.now.max(now);
        if matches!(self.phase, Phase::Stopped(_)) || self.stop_if_expired() {
            return;
        }
        match report {
            PathReport::WriteLost => self.paths.record_lost_write(path),
            PathReport::Drained => self.paths.record_drained(path),
            PathReport::Conflict => self.paths.mark_suspect(path),
            PathReport::Ready => self.paths.retry_now(path),
        }
        if let (PathReport::WriteLost, Phase::Owning(owning)) = (report, &mut self.phase) {
            owning.fence.attempts = 0;
        }
        // Both a fence and a registration begin with a read, and the log may be waiting for them.
        self.path_up_at = Some(self.dispatch.now);
        self.renew_ownership_proof();
    }

    pub(crate) fn writable_paths(&self) -> Vec<PathId> {
        let Phase::Owning(owning) = &self.phase else {
            return Vec::new();
        };
        if owning.fence.awaited.is_some() || self.paths.has_unfenced_write() {
            return Vec::new();
        }
        let mut paths = self.paths.registered_with(owning.key);
        paths.retain(|path| self.paths.is_drained(*path) && !self.paths.is_suspect(*path));
        paths
    }

    /// Begins an attempt, if one is needed, on a path that has just returned this state.
    pub(super) fn fence_lost_writes(&mut self, path: PathId, state: &PersistentState) {
        let (kind, abort) = (self.kind, self.uses_abort());
        let Phase::Owning(owning) = &mut self.phase else {
            return;
        };
        let key = owning.key;
        let lists_every_path = self.paths.compare_with_registrations(state, key);
        self.has_confusable_paths |=
            self.path_traits.confuses_sessions && shares_a_portal_group(state, key);
        let is_possible = self.paths.has_unfenced_write()
            && !self.has_confusable_paths
            && kind == ReservationType::WriteExclusiveRegistrantsOnly
            && !self.capabilities.registers_several
            && self.paths.can_fence_from(path, key)
            && evaluate(state, key, kind) == Verdict::Alone;
        let is_idle = owning.fence.awaited.is_none() && !owning.is_joining();
        if !is_possible || !is_idle || owning.fence.attempts >= ATTEMPTS_MAX {
            return;
        }
        let verb = Verb::Preempt {
            key,
            victim: Some(key),
            kind,
            abort,
        };
        owning.fence = PathFence {
            awaited: Some(self.dispatch.perform(path, verb)),
            needs_reset: !(abort && lists_every_path && self.paths.lost_paths_have(key)),
            attempts: owning.fence.attempts + 1,
        };
    }

    /// Continues the attempt. If it has failed, the next round's read begins another.
    pub(super) fn on_fence_response(&mut self, path: PathId, verb: &Verb, answer: &Answer) {
        let Phase::Owning(owning) = &mut self.phase else {
            return;
        };
        let (key, fence) = (owning.key, &mut owning.fence);
        fence.awaited = None;
        let is_only_registrant = |state| {
            evaluate(state, key, self.kind) == Verdict::Alone
                && count_registrations(state, key) == 1
        };
        match (verb, answer) {
            (Verb::Preempt { .. }, Answer::Done(_)) => {
                self.paths.remove_key_from_others(path, key);
                fence.awaited = Some(self.dispatch.perform(path, Verb::ReadState));
            }
            (Verb::Preempt { abort: true, .. }, _) if is_rejected_request(answer) => {
                self.abort_refused = true;
                self.renew_ownership_proof();
            }
            (Verb::Preempt { .. }, Answer::OutcomeUnknown(_)) => self.paths.suspect_others(path),
            (_, Answer::Done(Reply::State(state))) if !is_only_registrant(state) => {}
            (Verb::ReadState, Answer::Done(_)) if fence.needs_reset => {
                let reset = Verb::Reset {
                    scope: ResetScope::Lun,
                    escalate: false,
                };
                fence.awaited = Some(self.dispatch.perform(path, reset));
            }
            (Verb::ReadState | Verb::Reset { .. }, Answer::Done(_)) => {
                for path in self.paths.record_fenced() {
                    let usable = false;
                    self.dispatch.emit(Event::Path { path, usable });
                }
                // Sound paths have lost the key as well, and join again after this round.
                self.renew_ownership_proof();
            }
            _ => {}
        }
    }
}

/// Returns whether two registrations of `key` may be sessions with one iSCSI portal group.
fn shares_a_portal_group(state: &PersistentState, key: Key) -> bool {
    let mut groups = BTreeSet::new();
    let mut own = state.registrations.iter().filter(|one| one.key == key);
    own.any(|one| match &one.nexus {
        Some(NexusId::Scsi {
            initiator,
            relative_target_port,
        }) => {
            matches!(initiator, TransportId::Iscsi { .. }) && !groups.insert(*relative_target_port)
        }
        Some(NexusId::Nvme { .. }) | None => !groups.insert(None),
    })
}
