//! Challenges the owner: records the current holder, waits, checks that nobody defended, and takes
//! the disk.
//!
//! ```text
//!  GOOD of REGISTER                                     + w
//!   |-- PTPL_A? -- note holder -- parked mark? -- wait --|-- check -- take
//!                   |              |                          |        |
//!                   | own nexus    | names the                |        +-- outcome unknown:
//!                   | holds        | holder                   |            check again
//!                   v              v                          +-- own key gone, or holder
//!                  win            take                            changed: lost
//! ```
//!
//! Invariants:
//! * A take is never instant. The wait also applies to a disk without a holder, because a disk
//!   appears free after a power loss, a CLEAR or another node's reset.
//! * The challenge is lost if the holder at the check differs from the noted one. That includes a
//!   holder that disappeared: a live owner whose reservation was released reserves again within one
//!   round.
//! * An eviction waits for as long as the policy says that the foreign owner needs.
//! * PREEMPT names both the noted holder's key and this node's, so it has no effect once either is
//!   gone.
//! * If it stands in line, a machine notes the holder and waits as long as necessary. A longer
//!   wait is just as safe.
//! * If it asks first, a machine pauses before the take. It checks repeatedly until it gets a
//!   permit, and once more afterwards. A permit is valid for one challenge.
//!
//! A live owner has usually removed a waiting node's key by the time it parks. A hint of a hand-over
//! therefore makes the node peek, and register again if necessary, before it reads the mark. That
//! can overlap with the owner's last writes. A hint proves nothing, and replaces at most one key per
//! challenge wait, so that the owner's rounds still end.
//!
//! A [stop mark](super::marking) is itself the holder, so a node that notes one takes the disk. A
//! node that finds one later registers again first, and then notes it.
//!
//! Four rules let the better side of a partition win before its leases expire. None shortens a
//! wait.
//! * A challenger with a majority peeks at the keys while it waits. If the owner has removed its
//!   key, it registers again immediately, so the owner sees the majority mark in each of its next
//!   rounds.
//! * A challenger without a majority delays its take while another key has that mark, at most until
//!   that key's own wait is over.
//! * A challenger whose side cannot run any group applies the same delay before it takes a parked
//!   disk. The owner has removed all keys by then, so the intended successor's key may be absent.
//! * For the same reason, a challenger without a majority that has lost contact with the owner
//!   leaves a parked disk alone until a majority has had time to register again.

use super::super::guards::Guard;
use super::super::take_method::TakeMethod;
use super::super::{CommandId, Input, KeyMarks, KeyParts, ParkedMark};
use super::leave::AfterLeaving;
use super::{
    Answer, Event, Instant, Key, KeyOwner, NORMALIZED_NOW, Output, Persistent, PersistentState,
    Phase, Refused, Reservation, Stopped, Support, Verb, normalize_instant,
};
use scsi::procedures::choice::refuses_abort;
use std::time::Duration;

/// Maximum number of PREEMPT or RESERVE attempts per challenge. This allows for a few pending
/// attentions, lost responses or busy paths. More failures indicate a competing initiator.
const TAKE_ATTEMPTS_MAX: u32 = 4;

/// How many times per defend interval a waiting challenger reads the hand-over marker. Frequent
/// reads speed up a hand-over.
const MARK_READS_PER_INTERVAL: u32 = 10;

/// Number of times per defend interval that a challenger peeks at the keys or checks whether it
/// must still defer.
const PEEKS_PER_INTERVAL: u32 = 4;

/// Maximum number of times that a challenger registers again without backing off. An owner needs up
/// to three defence rounds to be sure that it has lost contact with its members.
const QUICK_RETRIES: u32 = 4;

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Challenge {
    key: Key,
    registered_at: Instant,
    /// When the wait is over.
    check_at: Instant,
    /// The key of a previous incarnation, if the REGISTER replaced one.
    replaced: Option<Key>,
    noted: Option<Reservation>,
    /// When to look for a hand-over marker again. The owner may write one at any time during the
    /// wait.
    mark_at: Option<Instant>,
    /// Whether a hint has asked for a peek before the next read of the marker.
    is_hinted: bool,
    /// Whether the current read of the marker directly follows a state that allows a take.
    mark_follows_state: bool,
    /// When this node saw the holder's hand-over marker, if it has seen one.
    parked_at: Option<Instant>,
    /// When to check the disk again, if this node could take it but is waiting for a permit or
    /// deferring to another challenger.
    ready_until: Option<Instant>,
    permitted: bool,
    peeked_at: Instant,
    /// When this node started to defer to better challengers.
    defers_since: Option<Instant>,
    stage: Stage,
    takes: u32,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
enum Stage {
    /// Reading PTPL_A back.
    Aptpl,
    Noting,
    /// Reading the hand-over marker while the challenge wait runs.
    Mark,
    Waiting,
    /// Reading the keys before the challenge wait is over. The disk is never taken as a result of
    /// this read.
    Peeking,
    Looking,
    Taking,
}

impl Challenge {
    pub(super) fn new(
        key: Key,
        registered_at: Instant,
        wait: Duration,
        replaced: Option<Key>,
    ) -> Self {
        Self {
            key,
            registered_at,
            check_at: registered_at + wait,
            replaced,
            noted: None,
            mark_at: None,
            is_hinted: false,
            mark_follows_state: false,
            parked_at: None,
            ready_until: None,
            permitted: false,
            peeked_at: registered_at,
            defers_since: None,
            stage: Stage::Noting,
            takes: 0,
        }
    }

    pub(super) const fn stage(&self) -> super::Stage {
        match self.stage {
            Stage::Aptpl => super::Stage::CheckingAptpl,
            Stage::Noting => super::Stage::Noting,
            Stage::Mark => super::Stage::ReadingMark,
            Stage::Waiting | Stage::Peeking => super::Stage::Waiting,
            Stage::Looking => super::Stage::Looking,
            Stage::Taking => super::Stage::Taking,
        }
    }

    /// Returns the latest time at which a previous owner could have sent a successful reservation
    /// check. A later check would have removed this node's key. Returns `None` if this node neither
    /// waited in full nor saw a hand-over marker; the only bound is then this node's first check.
    fn earlier_owner_until(&self, now: Instant) -> Option<Instant> {
        let waited = now >= self.check_at;
        self.parked_at
            .or_else(|| waited.then_some(self.registered_at))
    }

    /// Returns whether `holder` is the one that this node has challenged.
    pub(super) fn has_noted(&self, holder: Option<Reservation>) -> bool {
        holder.is_some() && holder == self.noted
    }

    pub(super) fn checks_aptpl(&self) -> bool {
        self.stage == Stage::Aptpl
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        match self.stage {
            Stage::Mark => Some(self.check_at),
            Stage::Waiting if self.ready_until.is_some() => self.ready_until,
            Stage::Waiting => Some(
                self.mark_at
                    .map_or(self.check_at, |at| at.min(self.check_at)),
            ),
            Stage::Aptpl | Stage::Noting | Stage::Peeking | Stage::Looking | Stage::Taking => None,
        }
    }

    pub(super) fn normalize(&mut self, now: Instant) {
        self.registered_at = normalize_instant(self.registered_at, now);
        self.check_at = normalize_instant(self.check_at, now);
        self.peeked_at = normalize_instant(self.peeked_at, now);
        self.defers_since = self.defers_since.map(|at| normalize_instant(at, now));
        self.mark_at = self.mark_at.map(|at| normalize_instant(at, now));
        self.ready_until = self.ready_until.map(|at| normalize_instant(at, now));
        // Decisions depend only on whether the hand-over marker was read, not on when.
        self.parked_at = self.parked_at.map(|_| NORMALIZED_NOW);
    }
}

impl Persistent {
    pub(crate) fn set_marks(&mut self, marks: KeyMarks) {
        if marks.has_majority() && !self.serials.marks().has_majority() {
            self.quick_retries = QUICK_RETRIES;
            if let Phase::Resting { until } = &mut self.phase {
                *until = (*until).min(self.dispatch.now);
            }
        }
        self.serials.set_marks(marks);
    }

    fn may_retry_quickly(&self) -> bool {
        self.quick_retries > 0 && self.serials.marks().has_majority()
    }

    /// Returns when the next peek (an early read of the keys) is due. A peek must complete before
    /// the check at the end of the wait, so as not to delay that check.
    pub(super) fn next_peek_at(&self) -> Option<Instant> {
        let Phase::Challenge(challenge) = &self.phase else {
            return None;
        };
        let times = &self.dispatch.config.times;
        // A pause also blocks the read of the marker, which must not keep it from being noticed.
        let overtakes_mark =
            challenge.stage == Stage::Mark && self.watches_for_pause(challenge.key);
        let intervals = 1 + u32::from(overtakes_mark);
        // A stop mark may come at any time, so the watch for it leaves only a round trip out.
        let watches_for_mark = !overtakes_mark && self.watches_for_mark(challenge.noted);
        let (pause, margin) = if watches_for_mark {
            (
                times.defend_interval / MARK_READS_PER_INTERVAL,
                times.round_trip,
            )
        } else {
            (
                times.defend_interval / PEEKS_PER_INTERVAL * intervals,
                times.command_bound,
            )
        };
        let at = (challenge.peeked_at + pause).max(self.dispatch.now);
        let waits = challenge.stage == Stage::Waiting || overtakes_mark;
        let waits = waits && challenge.ready_until.is_none();
        let is_in_time = at + margin <= challenge.check_at;
        let is_useful = challenge.noted.is_some()
            && (watches_for_mark
                || self.may_retry_quickly()
                || self.watches_for_pause(challenge.key));
        (waits && is_in_time && is_useful).then_some(at)
    }

    /// Returns whether, in the last state read, another challenger's key has the majority flag.
    fn is_outnumbered(&self) -> bool {
        let (true, Some(state)) = (self.serials.marks().defers_to_majority(), &self.seen) else {
            return false;
        };
        let holder = state.reservation.and_then(|held| held.key);
        let mut keys = state.registrations.iter().map(|one| one.key);
        keys.any(|key| {
            let is_rival = Some(key) != holder && matches!(self.owner_of(key), KeyOwner::Peer(_));
            is_rival && KeyParts::decode(key).is_some_and(|parts| parts.marks().has_majority())
        })
    }

    /// Returns how long this node leaves a disk that it could take to better challengers.
    fn deferral(&self) -> Duration {
        let (marks, times) = (self.serials.marks(), &self.dispatch.config.times);
        let is_parked = self.noted_holder_has_parked();
        if self.is_outnumbered() || is_parked && marks.defers_to_work() {
            times.challenge_wait + times.defend_interval
        } else if is_parked && marks.awaits_majority() {
            times.defend_interval / PEEKS_PER_INTERVAL * 2
        } else {
            Duration::ZERO
        }
    }

    /// Starts the challenge once all paths are registered.
    pub(super) fn begin_challenge(&mut self, mut challenge: Challenge) {
        let check = self.demands_aptpl(Guard::AptplReadBack);
        challenge.stage = if check { Stage::Aptpl } else { Stage::Noting };
        self.phase = Phase::Challenge(challenge);
        if check {
            self.read(Verb::ReadCapabilities);
        } else {
            self.read_state();
        }
    }

    /// Handles the PTPL_A value read back after REGISTER.
    pub(super) fn on_challenge_capabilities(&mut self) {
        let Phase::Challenge(challenge) = &mut self.phase else {
            return;
        };
        if self.capabilities.aptpl_active != Support::Yes {
            let registered_at = challenge.registered_at;
            let others = self
                .seen
                .as_ref()
                .is_some_and(|seen| !seen.registrations.is_empty());
            if self.dispatch.config.policy.wait && others {
                // The last REGISTER from any nexus sets APTPL, and another node may have sent one
                // since.
                self.on_race_lost(None, Some(registered_at));
            } else {
                self.refuse(Refused::NoAptpl);
            }
            return;
        }
        challenge.stage = Stage::Noting;
        self.read_state();
    }

    pub(super) fn on_challenge_state(&mut self, state: &PersistentState) {
        let Phase::Challenge(challenge) = &self.phase else {
            return;
        };
        let Challenge {
            key,
            registered_at,
            noted,
            ..
        } = *challenge;
        let noting = challenge.stage == Stage::Noting;
        let peeking = challenge.stage == Stage::Peeking;
        let is_hinted = challenge.is_hinted;
        if self.key_is_shared(state, key) {
            self.refuse(Refused::DuplicateNode { key });
            return;
        }
        let held = state.reservation;
        if !noting && held != noted {
            // Stop registering, because the winner would have to preempt each new key and abort its
            // writes.
            self.quick_retries = 0;
        }
        if held.is_some() && !state.has_key(key) {
            self.record_defence(registered_at);
        }
        if !noting && held != noted && self.follows_mark(state) {
            self.register_in_place_of(key);
            return;
        }
        if peeking {
            let keeps_watching = self.pauses.is_some() || self.watches_for_mark(noted);
            if is_hinted {
                self.prepare_for_hand_over(state, key, noted);
            } else if !state.has_key(key) && !keeps_watching {
                self.on_challenger_key_removed(noted, held, registered_at);
            } else if let Phase::Challenge(challenge) = &mut self.phase {
                challenge.stage = Stage::Waiting;
            }
            return;
        }
        let holds = held.is_some_and(|held| held.key == Some(key));
        let waits = noting
            && !self.reserved_deliberately(key)
            && !self.dispatch.config.policy.others_are_down;
        // This node was the owner, so any other contenders are now without an owner. If there are
        // such contenders, resume ownership immediately.
        let alone = state.registrations.iter().all(|one| one.key == key);
        if holds && !waits && !(self.register_only && alone) {
            self.win_as_existing_holder(noting);
            return;
        }
        let foreign = self.blocking_registrations(state);
        if !foreign.is_empty() && self.dispatch.is_enabled(Guard::ForeignRefusedInChallenge) {
            self.refuse(Refused::Foreign {
                registrations: foreign,
            });
            return;
        }
        if !state.has_key(key) && self.dispatch.is_enabled(Guard::OwnKeySurvived) {
            // A twin may have defended the disk even before this node has noted it.
            let is_twin = held
                .and_then(|held| held.key)
                .is_some_and(|key| self.may_be_twins(key));
            let noted = if noting && is_twin { held } else { noted };
            self.on_challenger_key_removed(noted, held, registered_at);
        } else if noting {
            self.note_holder(held);
        } else if held != noted && self.dispatch.is_enabled(Guard::HolderUnchanged) {
            self.on_race_lost(held, Some(registered_at));
        } else {
            self.take_disk();
        }
    }

    /// Handles the peek after a hint. Anything unusual is left to the check before the take.
    fn prepare_for_hand_over(
        &mut self,
        state: &PersistentState,
        key: Key,
        noted: Option<Reservation>,
    ) {
        let holder = noted.and_then(|held| held.key);
        let is_as_noted = state.reservation == noted
            && holder.is_some_and(|key| matches!(self.owner_of(key), KeyOwner::Peer(_)))
            && self.foreign_registrations(state).is_empty();
        let is_registered = state.has_key(key);
        if is_as_noted && !is_registered && self.may_skip_probe(state) {
            self.registered_on_hint = true;
            self.paths.clear_failures();
            self.register(None);
        } else {
            self.read_mark(is_as_noted && is_registered);
        }
    }

    /// Wins because this node's nexus is already the holder, after a restart or a take whose
    /// response was lost. The disk already refuses all other nodes, so no wait is needed. (If an
    /// older, delayed RESERVE made it the holder, the wait has been done.)
    fn win_as_existing_holder(&mut self, noting: bool) {
        let Phase::Challenge(challenge) = &self.phase else {
            return;
        };
        let key = challenge.key;
        if noting && let Some(old) = challenge.replaced {
            self.dispatch.emit(Event::Reborn {
                old,
                was_holder: true,
            });
        }
        let undefended_since = self.twins.undefended_since(challenge.replaced);
        let earlier_until = undefended_since
            .filter(|_| noting)
            .or_else(|| challenge.earlier_owner_until(self.dispatch.now));
        self.enter_win_phase(key, TakeMethod::FoundHolding);
        self.set_predecessor(earlier_until, false);
    }

    /// Records the holder seen after this node's REGISTER, and starts waiting.
    fn note_holder(&mut self, held: Option<Reservation>) {
        let policy = self.dispatch.config.policy;
        let in_line = self.register_only;
        let evicts = self.seen.as_ref().is_some_and(|state| self.evicts(state));
        let is_handed_over = self.is_handed_over(held);
        let Phase::Challenge(challenge) = &mut self.phase else {
            return;
        };
        challenge.noted = held;
        if evicts {
            let until = challenge.registered_at + policy.eviction_wait;
            challenge.check_at = challenge.check_at.max(until);
        }
        if let Some(old) = challenge.replaced {
            let was_holder = in_line && held.and_then(|held| held.key) == Some(challenge.key);
            self.dispatch.emit(Event::Reborn { old, was_holder });
        }
        if held.is_some() && policy.no_preempt {
            let registered_at = challenge.registered_at;
            self.on_race_lost(held, Some(registered_at));
            return;
        }
        challenge.parked_at = is_handed_over.then_some(self.dispatch.now);
        if policy.others_are_down || is_handed_over && !in_line {
            self.take_disk();
            return;
        }
        let until = challenge.check_at;
        challenge.stage = Stage::Waiting;
        if policy.has_log && held.is_some() {
            self.read_mark(true);
        }
        self.dispatch.emit(Event::Waiting {
            holder: held,
            until,
        });
    }

    fn read_mark(&mut self, follows_state: bool) {
        let Phase::Challenge(challenge) = &mut self.phase else {
            return;
        };
        challenge.stage = Stage::Mark;
        challenge.mark_at = None;
        challenge.is_hinted = false;
        challenge.mark_follows_state = follows_state;
        self.dispatch.query_log(|id| Output::ReadMark { id });
    }

    /// Handles the hand-over marker from the superblock. It is read after this node has registered
    /// and recorded the holder.
    pub(super) fn on_mark(&mut self, id: CommandId, mark: Option<ParkedMark>) {
        let names_holder = self.dispatch.is_enabled(Guard::ParkedMarkNamesHolder);
        let answered = self.dispatch.complete_log_query(id);
        let Phase::Challenge(challenge) = &mut self.phase else {
            return;
        };
        let again_at = self.dispatch.now
            + self.dispatch.config.times.defend_interval / MARK_READS_PER_INTERVAL;
        // A peek has overtaken this read.
        if answered && matches!(challenge.stage, Stage::Waiting | Stage::Peeking) {
            challenge.mark_at.get_or_insert(again_at);
        }
        if challenge.stage != Stage::Mark || !answered {
            return;
        }
        challenge.stage = Stage::Waiting;
        let holder = challenge.noted.and_then(|held| held.key);
        let parked = mark.is_some_and(|mark| holder == Some(mark.holder) || !names_holder);
        challenge.parked_at = parked.then_some(self.dispatch.now);
        if parked && !self.register_only {
            if challenge.mark_follows_state {
                self.take_disk();
            } else {
                challenge.stage = Stage::Looking;
                self.read_state();
            }
        } else if !parked {
            challenge.mark_at.get_or_insert(again_at);
        }
    }

    /// Leaves register-only mode, so that the state machine may take the disk.
    pub(crate) fn stop_standing_in_line(&mut self, now: Instant) {
        let was_in_line = std::mem::take(&mut self.register_only);
        if was_in_line && self.noted_holder_has_parked() {
            self.dispatch.now = self.dispatch.now.max(now);
            self.take_disk();
        }
        if was_in_line && let Phase::Resting { until } = &mut self.phase {
            *until = (*until).min(now);
        }
        self.handle(now, Input::Tick);
    }

    /// Allows the state machine to take the disk after its challenge wait has ended. Ignored if the
    /// challenge was already lost.
    pub(crate) fn permit_take(&mut self, now: Instant) {
        if let Phase::Challenge(challenge) = &mut self.phase
            && challenge.ready_until.is_some()
        {
            (challenge.permitted, challenge.ready_until) = (true, Some(now));
        }
        self.handle(now, Input::Tick);
    }

    /// Handles a hint that the disk was handed over, or is about to be.
    pub(super) fn on_hand_over_hint(&mut self) {
        let prepares = self.dispatch.config.policy.wait;
        let now = self.dispatch.now;
        let has_log = self.dispatch.config.policy.has_log;
        match &mut self.phase {
            // A read in flight may have started before the hand-over marker was written, so
            // schedule another.
            Phase::Challenge(challenge)
                if has_log
                    && matches!(
                        challenge.stage,
                        Stage::Mark | Stage::Waiting | Stage::Peeking
                    ) =>
            {
                challenge.mark_at = challenge.noted.is_some().then_some(now);
                challenge.is_hinted =
                    prepares && challenge.noted.is_some() && !self.registered_on_hint;
            }
            // The capabilities are known, and PTPL_A is read again after the REGISTER.
            Phase::Resting { .. } if has_log && prepares && self.described => {
                self.probe_with(Verb::ReadState);
            }
            Phase::Resting { until } if has_log => *until = (*until).min(now),
            Phase::Idle
            | Phase::Probing
            | Phase::Registering(_)
            | Phase::Challenge(_)
            | Phase::Win(_)
            | Phase::Owning(_)
            | Phase::Leaving(_)
            | Phase::Resting { .. }
            | Phase::Stopped(_) => {}
        }
    }

    pub(super) fn check_when_due(&mut self) {
        let full_wait = self.dispatch.is_enabled(Guard::FullWait);
        let in_line = self.register_only;
        let peek_due = self
            .next_peek_at()
            .is_some_and(|at| self.dispatch.now >= at);
        let Phase::Challenge(challenge) = &mut self.phase else {
            return;
        };
        if in_line {
            return;
        }
        let waits = matches!(challenge.stage, Stage::Mark | Stage::Waiting);
        let due = self.dispatch.now >= challenge.ready_until.unwrap_or(challenge.check_at);
        let mark_at = challenge
            .mark_at
            .filter(|_| challenge.ready_until.is_none());
        let mark_due =
            challenge.stage == Stage::Waiting && mark_at.is_some_and(|at| self.dispatch.now >= at);
        if waits && (due || !full_wait) {
            challenge.stage = Stage::Looking;
            self.read_state();
        } else if peek_due || mark_due && challenge.is_hinted {
            (challenge.stage, challenge.peeked_at) = (Stage::Peeking, self.dispatch.now);
            self.read_state();
        } else if mark_due {
            self.read_mark(false);
        }
    }

    /// Extends the wait if a pause has just ended, and returns whether it did.
    fn extend_wait_after_pause(&mut self) -> bool {
        let held = self.seen.as_ref().and_then(|seen| seen.reservation);
        let until = self
            .deferred_until(held)
            .filter(|_| !self.noted_holder_has_parked());
        let (Some(until), Phase::Challenge(challenge)) = (until, &mut self.phase) else {
            return false;
        };
        let (now, config) = (self.dispatch.now, &self.dispatch.config);
        challenge.stage = Stage::Waiting;
        challenge.check_at = until.min(now + config.times.challenge_wait);
        challenge.mark_at = config.policy.has_log.then_some(now);
        self.dispatch.emit(Event::Waiting {
            holder: held,
            until,
        });
        true
    }

    /// Preempts the recorded holder, or reserves the disk if there is no holder.
    fn take_disk(&mut self) {
        if self.extend_wait_after_pause() {
            return;
        }
        let kind = self.wanted_kind();
        let abort = self.uses_abort();
        let deferral = self.deferral();
        let Phase::Challenge(challenge) = &mut self.phase else {
            return;
        };
        if !deferral.is_zero() {
            let (now, times) = (self.dispatch.now, &self.dispatch.config.times);
            let since = *challenge.defers_since.get_or_insert(now);
            if now < since + deferral {
                challenge.stage = Stage::Waiting;
                challenge.ready_until = Some(now + times.defend_interval / PEEKS_PER_INTERVAL);
                return;
            }
        }
        if self.needs_permit && !challenge.permitted {
            challenge.stage = Stage::Waiting;
            let again = self.dispatch.config.times.defend_interval / 2;
            challenge.ready_until = Some(self.dispatch.now + again);
            self.dispatch.emit(Event::ready(challenge.noted));
            return;
        }
        challenge.stage = Stage::Looking;
        let (key, noted) = (challenge.key, challenge.noted);
        if challenge.takes >= TAKE_ATTEMPTS_MAX {
            let registered_at = challenge.registered_at;
            self.on_race_lost(noted, Some(registered_at));
            return;
        }
        challenge.takes += 1;
        let path = self
            .paths
            .best_for_change(key, |path| !self.dispatch.is_busy(path));
        let Some(path) = path else {
            self.retry_later_with_reason("no registered path is free");
            return;
        };
        challenge.stage = Stage::Taking;
        let handed_over = challenge.parked_at.is_some();
        self.may_hold = Some(key);
        self.closure.record_found(noted.is_some());
        self.twins.entitle(key, self.seen.as_ref());
        self.kind = kind;
        let victim = noted.and_then(|held| held.key);
        self.dispatch.emit(Event::Taking {
            victim,
            handed_over,
        });
        let verb = match noted {
            Some(_) => Verb::Preempt {
                key,
                victim,
                kind,
                abort,
            },
            None => Verb::Reserve { key, kind },
        };
        self.send(path, verb);
    }

    /// Handles the response to PREEMPT or RESERVE.
    pub(super) fn on_take_response(&mut self, verb: &Verb, answer: &Answer) {
        let Phase::Challenge(challenge) = &mut self.phase else {
            return;
        };
        challenge.stage = Stage::Looking;
        let (key, registered_at) = (challenge.key, challenge.registered_at);
        let too_often = challenge.takes >= TAKE_ATTEMPTS_MAX;
        let abort = matches!(verb, Verb::Preempt { abort: true, .. });
        match answer {
            Answer::Done(_) => {
                let handed_over = challenge.parked_at.is_some();
                let earlier_until = challenge.earlier_owner_until(self.dispatch.now);
                // An earlier attempt could still take effect, behind the barrier.
                let is_direct = handed_over && challenge.takes == 1;
                self.dispatch.emit(Event::Taken);
                let expected = self.generation_if_alone(key).filter(|_| is_direct);
                self.enter_win_phase_expecting(key, TakeMethod::of(verb), expected);
                self.set_predecessor(earlier_until, handed_over);
            }
            Answer::Conflict { holder } if too_often => {
                self.on_race_lost(*holder, Some(registered_at));
            }
            Answer::Conflict { .. } | Answer::Attention(_) if !too_often => self.read_state(),
            _ if abort && refuses_abort(answer) => {
                self.abort_refused = true;
                let is_accepted = self.dispatch.config.policy.accept_no_barrier;
                if self.capabilities.resets.lun == Support::No && !is_accepted {
                    self.refuse(Refused::NoBarrier);
                } else {
                    self.read_state();
                }
            }
            Answer::Unsupported => self.refuse(Refused::Unsupported(verb.name().into())),
            Answer::Attention(_) => self.on_race_lost(None, Some(registered_at)),
            Answer::Conflict { .. }
            | Answer::Refused(_)
            | Answer::OutcomeUnknown(_)
            | Answer::NotSent(_) => self.retry_later(answer),
        }
    }

    /// Handles the removal of this node's key. If the challenged holder still holds the disk, that
    /// holder removed the key and is therefore alive.
    fn on_challenger_key_removed(
        &mut self,
        noted: Option<Reservation>,
        held: Option<Reservation>,
        registered_at: Instant,
    ) {
        let defender = held.filter(|_| held == noted).and_then(|held| held.key);
        let duplicate = defender.filter(|key| self.owner_of(*key) == KeyOwner::OwnNode);
        match duplicate {
            Some(key) if self.dispatch.is_enabled(Guard::DuplicateNodeRefused) => {
                self.refuse(Refused::DuplicateNode { key });
            }
            // The holder removed the key before parking and no longer defends, so there is no need
            // to wait.
            Some(_) | None if self.noted_holder_has_parked() && held == noted => {
                self.register_again(held);
            }
            None if defender.is_some() && self.may_retry_quickly() => {
                self.quick_retries -= 1;
                self.register_again(held);
            }
            Some(_) | None => self.on_race_lost(held, Some(registered_at)),
        }
    }

    /// Registers again immediately, without the usual back-off, if the policy is to keep
    /// contending.
    fn register_again(&mut self, held: Option<Reservation>) {
        let now = self.dispatch.now;
        if !self.dispatch.config.policy.wait {
            self.on_race_lost_retry_after(held, now);
            return;
        }
        self.dispatch.emit(Event::Lost {
            holder: held,
            again_at: Some(now),
        });
        self.paths.clear_failures();
        self.register(None);
    }

    fn noted_holder_has_parked(&self) -> bool {
        matches!(&self.phase, Phase::Challenge(challenge) if challenge.parked_at.is_some())
    }

    /// Handles a lost race. Losers retry one challenge wait after their REGISTER, in node order.
    pub(super) fn on_race_lost(
        &mut self,
        holder: Option<Reservation>,
        registered_at: Option<Instant>,
    ) {
        let registered_at = registered_at.unwrap_or(self.dispatch.now);
        self.on_race_lost_retry_after(
            holder,
            registered_at + self.dispatch.config.times.challenge_wait,
        );
    }

    /// Like [`Self::on_race_lost`], but retries no sooner than `earliest`.
    fn on_race_lost_retry_after(&mut self, holder: Option<Reservation>, earliest: Instant) {
        let now = self.dispatch.now;
        if !self.dispatch.config.policy.wait {
            self.dispatch.emit(Event::Lost {
                holder,
                again_at: None,
            });
            self.leave(AfterLeaving::Stop(Stopped::NotTaken { holder }));
            return;
        }
        let until = if self.dispatch.is_enabled(Guard::LosersTakeTurns) {
            earliest.max(now) + self.dispatch.config.rechallenge_delay()
        } else {
            now
        };
        self.dispatch.emit(Event::Lost {
            holder,
            again_at: Some(until),
        });
        self.leave(AfterLeaving::Rest(until));
    }
}
