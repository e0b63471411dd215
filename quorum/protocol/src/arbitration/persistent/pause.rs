//! Lets a term outlast a pause of the disk, for a client that freezes its work meanwhile.
//!
//! ```text
//!   Owning --proof expires--> lapsed --own key accepted, then a clean round--> Owning
//!                               +--key or reservation gone, or the client gives up--> Stopped
//! ```
//!
//! A lapsed term grants no right, but its rounds continue. A rival holds the disk only after it has
//! read that it is the sole registrant. So if the term's key has stayed registered, no other node
//! has held the disk, and a clean round may resume the term.
//!
//! Invariants:
//! * A lapsed term joins no path and retakes nothing. Its only REGISTER replaces its key with
//!   itself, which fails on a nexus that lacks the key.
//! * If an earlier REGISTER may still put the key back, the term lapses only if it has a
//!   [guarantor](super::returning_key), and resumes only if that has the key after the clean round.
//! * A challenger's deferral only lengthens its wait, so safety does not depend on it.

use super::returning_key::ReturningKey;
use super::{
    Answer, Instant, Key, KeyOwner, PathId, Persistent, Phase, Reservation, Stopped, failure_text,
    normalize_instant,
};
use crate::arbitration::Guard;
use std::collections::BTreeSet;
use std::time::Duration;

/// How long after a pause the holder may need to log in again and defend the disk.
const DEFERRAL: Duration = Duration::from_secs(10);

/// The state of a node that outlasts pauses.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Pauses {
    pub(super) returning: ReturningKey,
    /// Whether a path has shown, in this lapse, that its session has the key.
    is_key_accepted: bool,
    /// The paths that have shown the opposite.
    unregistered: BTreeSet<PathId>,
    /// When the disk first answered, in this lapse, on a path that is no guarantor.
    guarantor_awaited_since: Option<Instant>,
    /// Whether no guarantor was responding at the last clean round.
    are_guarantors_silent: bool,
    /// When any path last responded.
    responded_at: Option<Instant>,
    /// The paths that have failed a command since then.
    failed: BTreeSet<PathId>,
    /// The paths whose last command had a response.
    working: BTreeSet<PathId>,
    /// How many of those have failed since any path last responded.
    newly_failed: u32,
    /// The end of the first pause since a holder last defended the disk.
    resumed_at: Option<Instant>,
}

impl Pauses {
    pub(super) fn normalize(&mut self, now: Instant) {
        self.responded_at = self.responded_at.map(|at| normalize_instant(at, now));
        self.guarantor_awaited_since =
            (self.guarantor_awaited_since).map(|at| normalize_instant(at, now));
        self.resumed_at = self.resumed_at.map(|at| normalize_instant(at, now));
    }
}

impl Persistent {
    /// Ends the term as if its proof had expired, and leaves the disk as it is.
    pub(crate) fn end_term(&mut self, now: Instant) {
        self.dispatch.now = self.dispatch.now.max(now);
        if let Some(age) = self.term().map(|term| term.age(&self.dispatch)) {
            self.stop(Stopped::SelfStop { age });
        }
    }

    fn pauses_under(&self, guard: Guard) -> Option<&Pauses> {
        self.pauses.as_ref().filter(|_| self.stands(guard))
    }

    /// Records what a response shows about pauses.
    pub(super) fn observe_for_pauses(&mut self, path: PathId, sent_at: Instant, answer: &Answer) {
        let (now, times) = (self.dispatch.now, &self.dispatch.config.times);
        let defers_once = self.stands(Guard::DefersOnce);
        let Some(pauses) = &mut self.pauses else {
            return;
        };
        if failure_text(answer).is_some() {
            pauses.failed.insert(path);
            pauses.newly_failed += u32::from(pauses.working.remove(&path));
            return;
        }
        pauses.working.insert(path);
        // If a path responds at its first attempt, only other paths were at fault. But a challenger
        // tries its paths in turn, so the pause may have ended before it came to this one, or while
        // this command waited. One path that fails, or old failures, are no sign of that.
        let has_waited = now.saturating_since(sent_at) >= times.command_bound / 2;
        let signs = std::mem::take(&mut pauses.newly_failed) + u32::from(has_waited);
        let has_failed = std::mem::take(&mut pauses.failed).contains(&path) || signs >= 2;
        let since = pauses.responded_at.replace(now);
        let has_paused = has_failed && since.is_none_or(|at| now >= at + times.defend_interval);
        if has_paused && (pauses.resumed_at.is_none() || !defers_once) {
            pauses.resumed_at = Some(now);
        }
    }

    // ------------------------------------------------------------- the owner

    /// Returns whether the term continues although its proof has expired.
    pub(super) fn is_lapsed(&self) -> bool {
        let (Some(_), Phase::Owning(owning)) = (&self.pauses, &self.phase) else {
            return false;
        };
        owning.term.is_settled()
            && owning.term.is_expired(&self.dispatch)
            && self.can_trust_key(owning.key, owning.joining_path())
    }

    /// Returns whether the term would lapse if the disk paused now. A join that is in flight does
    /// not count, because it normally ends within a round trip.
    pub(crate) fn can_outlast_pause(&self) -> bool {
        self.pauses
            .as_ref()
            .is_some_and(|it| !it.are_guarantors_silent)
            && self.key.is_none_or(|key| self.can_trust_key(key, None))
    }

    fn can_trust_key(&self, key: Key, joining: Option<PathId>) -> bool {
        self.returning_paths(key, joining).is_empty() || !self.guarantors(key, joining).is_empty()
    }

    /// Returns the only paths that can resume a lapsed term, or `None` if any path can.
    pub(super) fn required_guarantors(&self) -> Option<Vec<PathId>> {
        let Phase::Owning(owning) = &self.phase else {
            return None;
        };
        let (key, joining) = (owning.key, owning.joining_path());
        let is_required = self.is_lapsed()
            && self.stands(Guard::KeyCannotReturn)
            && self.stands(Guard::GuarantorHasTheKey)
            && !self.returning_paths(key, joining).is_empty();
        is_required.then(|| self.guarantors(key, joining))
    }

    /// Returns whether a disk without a holder ends the term. A rival may have taken the disk, run
    /// and released it, which looks the same as a power loss.
    pub(super) fn must_not_retake(&self) -> bool {
        self.is_lapsed() && self.pauses_under(Guard::LapsedTermRetakesNothing).is_some()
    }

    /// Returns whether the key must be tested before the term resumes. After a lost session, tgt
    /// still lists the key, but refuses the new session's writes.
    pub(super) fn must_test_key(&self) -> bool {
        let pauses = self.pauses_under(Guard::SessionHasTheKey);
        self.is_lapsed() && pauses.is_some_and(|it| !it.is_key_accepted)
    }

    /// Records the result of that test, and returns whether every path that counts has lost the key.
    pub(super) fn record_key_test(&mut self, path: PathId, key: Key, is_accepted: bool) -> bool {
        let guarantors = self.required_guarantors();
        let Some(pauses) = &mut self.pauses else {
            return false;
        };
        if is_accepted {
            pauses.is_key_accepted = true;
            return false;
        }
        pauses.unregistered.insert(path);
        let paths = guarantors.unwrap_or_else(|| self.paths.registered_with(key));
        paths.iter().all(|path| pauses.unregistered.contains(path))
    }

    /// Ends the term if the disk has been back for as long as challengers defer, but on no
    /// guarantor.
    /// A new term is then the quickest way back to the service.
    pub(super) fn wait_for_guarantor(&mut self) {
        let now = self.dispatch.now;
        let Some(pauses) = &mut self.pauses else {
            return;
        };
        if now >= *pauses.guarantor_awaited_since.get_or_insert(now) + DEFERRAL {
            self.end_term(now);
        }
    }

    /// Forgets the tests of the key, because a clean round has ended the lapse.
    pub(super) fn end_lapse(&mut self, key: Key) {
        let is_silent = |path: &PathId| self.paths.is_unresponsive(*path);
        let are_silent = !self.returning_paths(key, None).is_empty()
            && self.guarantors(key, None).iter().all(is_silent);
        if let Some(pauses) = &mut self.pauses {
            pauses.is_key_accepted = false;
            pauses.unregistered.clear();
            pauses.guarantor_awaited_since = None;
            pauses.are_guarantors_silent = are_silent;
        }
    }

    // -------------------------------------------------------- the challenger

    /// Returns whether a waiting challenger reads the disk to notice a pause. That is needless once
    /// its key is gone.
    pub(super) fn watches_for_pause(&self, key: Key) -> bool {
        self.pauses_under(Guard::ChallengerWatches).is_some()
            && self.seen.as_ref().is_some_and(|seen| seen.has_key(key))
    }

    /// Records that a holder has removed this node's key. A key from before the pause shows nothing
    /// about the time after it.
    pub(super) fn record_defence(&mut self, registered_at: Instant) {
        if let Some(pauses) = &mut self.pauses {
            pauses.resumed_at.take_if(|at| *at <= registered_at);
        }
    }

    /// Returns until when the disk is left to its holder, if a pause has just ended.
    pub(super) fn deferred_until(&self, held: Option<Reservation>) -> Option<Instant> {
        let until = self.pauses_under(Guard::ChallengerDefers)?.resumed_at? + DEFERRAL;
        let is_peer = matches!(self.owner_of(held?.key?), KeyOwner::Peer(_));
        (is_peer && self.dispatch.now < until).then_some(until)
    }
}
