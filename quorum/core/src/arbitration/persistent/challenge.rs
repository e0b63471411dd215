//! The challenge: note the holder, wait, look, take.
//!
//! ```text
//!  GOOD of REGISTER                                              + w
//!   |-- PTPL_A? -- note the holder -- parked mark? ------- wait ---|-- look -- take
//!                     |                    |                           |        |
//!                     | own nexus holds    | names the holder          |        +-- no definite end: look again
//!                     v                    v                           +-- own key gone, or another
//!                    win                  take                             holder than noted: lost
//! ```
//!
//! Invariants:
//! * A take is never instant: a disk without a holder is waited for like any other, for a power loss, a
//!   CLEAR and another's reset look like "free".
//! * Any difference between the noted holder and the holder at the look means lost, also when the holder
//!   went away: a live owner whose reservation was released under it reserves again within one round.
//! * PREEMPT names the noted holder's key and one's own, so that it does nothing once either is gone.
//! * Who only stands in line waits after the note, for as long as it has to: a longer wait proves no less.
//! * A machine that asks first stops before the take. It looks again and again until it is permitted to go on, and once more
//!   after that. A permit ends with its challenge.
//!
//! Three rules let the better side of a partition win before its leases end. None shortens a wait.
//! * A challenger with a majority peeks at the keys while it waits. If the owner has removed its
//!   key it registers again at once, so the owner meets the majority's mark in each of its next rounds.
//! * A challenger without a majority delays its take while another key has that mark, at most until
//!   that key's own wait is over.
//! * A challenger whose side may run nothing delays as long before it takes a parked disk. The owner
//!   has removed all keys by then, so the key that it parked for may not be there.

use super::super::guards::Guard;
use super::super::{CommandId, Input, KeyMarks, KeyParts, ParkedMark};
use super::leave::After;
use super::win::How;
use super::{
    Answer, Event, Instant, Key, KeyOwner, NORMAL_NOW, Output, Persistent, PersistentState, Phase,
    Refusal, Refused, Reservation, Stopped, Support, Verb, normal,
};
use std::time::Duration;

/// How often a challenge takes: a few attentions that were pending, answers that were lost, or moments
/// without a free path. More is somebody else's doing.
const TAKES_MAX: u32 = 4;

/// How often in a defend interval who waits looks for the parked mark: it costs a read, and shortens a hand-over.
const MARK_LOOKS: u32 = 10;

/// How often in a defend interval a challenger peeks at the keys, or checks whether it must still defer.
const PEEKS: u32 = 4;

/// An owner needs up to three rounds to be sure that it has lost its members.
const QUICK_RETRIES: u32 = 4;

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Challenge {
    key: Key,
    registered_at: Instant,
    /// When the wait is over.
    look_at: Instant,
    /// A key of another life that the REGISTER replaced.
    replaced: Option<Key>,
    noted: Option<Reservation>,
    /// When the log is looked into again: the owner may park while this node waits.
    mark_at: Option<Instant>,
    /// The noted holder has parked; when its mark was read.
    parked_at: Option<Instant>,
    /// It could take the disk, and waits for a permit: when it looks again.
    ready_until: Option<Instant>,
    permitted: bool,
    peeked_at: Instant,
    /// Since when it has left the disk to better challengers.
    defers_since: Option<Instant>,
    stage: Stage,
    takes: u32,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
enum Stage {
    /// Reading PTPL_A back.
    Aptpl,
    Noting,
    /// Reading the parked mark, and waiting meanwhile.
    Mark,
    Waiting,
    /// Reading the keys before the wait is over. The answer never leads to a take.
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
            look_at: registered_at + wait,
            replaced,
            noted: None,
            mark_at: None,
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

    /// No earlier owner has sent a clean round after this: it would have read the key that is registered since, and this
    /// node would have lost it. None when that rests on no whole wait: then only one's own first round tells.
    fn earlier_owner_until(&self, now: Instant) -> Option<Instant> {
        let waited = now >= self.look_at;
        self.parked_at
            .or_else(|| waited.then_some(self.registered_at))
    }

    pub(super) fn checks_aptpl(&self) -> bool {
        self.stage == Stage::Aptpl
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        match self.stage {
            Stage::Mark => Some(self.look_at),
            Stage::Waiting if self.ready_until.is_some() => self.ready_until,
            Stage::Waiting => Some(self.mark_at.map_or(self.look_at, |at| at.min(self.look_at))),
            Stage::Aptpl | Stage::Noting | Stage::Peeking | Stage::Looking | Stage::Taking => None,
        }
    }

    pub(super) fn normalize(&mut self, now: Instant) {
        self.registered_at = normal(self.registered_at, now);
        self.look_at = normal(self.look_at, now);
        self.peeked_at = normal(self.peeked_at, now);
        self.defers_since = self.defers_since.map(|at| normal(at, now));
        self.mark_at = self.mark_at.map(|at| normal(at, now));
        self.ready_until = self.ready_until.map(|at| normal(at, now));
        // Only that it was read decides anything.
        self.parked_at = self.parked_at.map(|_| NORMAL_NOW);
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

    /// When the next peek is due. A peek must be answered before the look, which it would delay.
    pub(super) fn peek_at(&self) -> Option<Instant> {
        let Phase::Challenge(challenge) = &self.phase else {
            return None;
        };
        let times = &self.dispatch.config.times;
        let at = (challenge.peeked_at + times.defend_interval / PEEKS).max(self.dispatch.now);
        let waits = challenge.stage == Stage::Waiting && challenge.ready_until.is_none();
        let is_in_time = at + times.command_bound <= challenge.look_at;
        let is_useful = challenge.noted.is_some() && self.may_retry_quickly();
        (waits && is_in_time && is_useful).then_some(at)
    }

    /// Whether the last state has another challenger's key with the majority's mark.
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

    /// All paths are registered.
    pub(super) fn challenge(&mut self, mut challenge: Challenge) {
        let check = self.demands_aptpl(Guard::AptplReadBack);
        challenge.stage = if check { Stage::Aptpl } else { Stage::Noting };
        self.phase = Phase::Challenge(challenge);
        if check {
            self.read(Verb::ReadCapabilities);
        } else {
            self.read_state();
        }
    }

    /// PTPL_A was read back after REGISTER.
    pub(super) fn challenge_capabilities(&mut self) {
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
                // The last REGISTER of any nexus decides: another's may have come in between.
                self.lost(None, Some(registered_at));
            } else {
                self.refuse(Refused::NoAptpl);
            }
            return;
        }
        challenge.stage = Stage::Noting;
        self.read_state();
    }

    pub(super) fn challenge_state(&mut self, state: &PersistentState) {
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
        if self.key_is_shared(state, key) {
            self.refuse(Refused::DuplicateNode { key });
            return;
        }
        let held = state.reservation;
        if !noting && held != noted {
            // Each new key would cost the winner another sweep and barrier.
            self.quick_retries = 0;
        }
        if peeking {
            if !state.has_key(key) {
                self.lost_to_defender(noted, held, registered_at);
            } else if let Phase::Challenge(challenge) = &mut self.phase {
                challenge.stage = Stage::Waiting;
            }
            return;
        }
        let holds = held.is_some_and(|held| held.key == Some(key));
        let waits = noting && !self.has_earned(key) && !self.dispatch.config.policy.others_are_down;
        // Others that contend are without their owner, which this node was: it had better be that again at once.
        let alone = state.registrations.iter().all(|one| one.key == key);
        if holds && !waits && !(self.in_line && alone) {
            self.found_holding(noting);
            return;
        }
        let foreign = self.foreign_in(state);
        let refuse_foreign = !self.dispatch.config.policy.evict_foreign
            && self.dispatch.stands(Guard::ForeignRefusedInChallenge);
        if !foreign.is_empty() && refuse_foreign && self.waits_behind(held) {
            self.lost(held, Some(registered_at));
            return;
        }
        if !foreign.is_empty() && refuse_foreign {
            self.refuse(Refused::Foreign {
                registrations: foreign,
            });
            return;
        }
        if !state.has_key(key) && self.dispatch.stands(Guard::OwnKeySurvived) {
            self.lost_to_defender(noted, held, registered_at);
        } else if noting {
            self.note(held);
        } else if held != noted && self.dispatch.stands(Guard::HolderUnchanged) {
            self.lost(held, Some(registered_at));
        } else {
            self.take();
        }
    }

    /// One's own nexus is the holder: after a rebirth, or after a take whose answer was lost. The disk
    /// refuses everybody else already, so that there is nothing to wait for. (Where it came to hold by an older RESERVE that
    /// took effect late, it has waited.)
    fn found_holding(&mut self, noting: bool) {
        let Phase::Challenge(challenge) = &self.phase else {
            return;
        };
        let key = challenge.key;
        if noting && let Some(old) = challenge.replaced {
            self.dispatch.tell(Event::Reborn {
                old,
                was_holder: true,
            });
        }
        let earlier_until = challenge.earlier_owner_until(self.dispatch.now);
        self.win(key, How::FoundHolding);
        self.win_after(earlier_until, false);
    }

    /// The state after one's own REGISTER.
    fn note(&mut self, held: Option<Reservation>) {
        let policy = self.dispatch.config.policy;
        let in_line = self.in_line;
        let Phase::Challenge(challenge) = &mut self.phase else {
            return;
        };
        challenge.noted = held;
        if let Some(old) = challenge.replaced {
            let was_holder = in_line && held.and_then(|held| held.key) == Some(challenge.key);
            self.dispatch.tell(Event::Reborn { old, was_holder });
        }
        if held.is_some() && policy.no_preempt {
            let registered_at = challenge.registered_at;
            self.lost(held, Some(registered_at));
            return;
        }
        if policy.others_are_down {
            self.take();
            return;
        }
        let until = challenge.look_at;
        challenge.stage = Stage::Waiting;
        if policy.has_log && held.is_some() {
            self.read_mark();
        }
        self.dispatch.tell(Event::Waiting {
            holder: held,
            until,
        });
    }

    fn read_mark(&mut self) {
        let Phase::Challenge(challenge) = &mut self.phase else {
            return;
        };
        challenge.stage = Stage::Mark;
        challenge.mark_at = None;
        self.dispatch.question(|id| Output::ReadMark { id });
    }

    /// What the superblock says, read after one's own REGISTER and after the holder was noted.
    pub(super) fn on_mark(&mut self, id: CommandId, mark: Option<ParkedMark>) {
        let names_holder = self.dispatch.stands(Guard::ParkedMarkNamesHolder);
        let answered = self.dispatch.is_answered(id);
        let Phase::Challenge(challenge) = &mut self.phase else {
            return;
        };
        if challenge.stage != Stage::Mark || !answered {
            return;
        }
        challenge.stage = Stage::Waiting;
        let holder = challenge.noted.and_then(|held| held.key);
        let parked = mark.is_some_and(|mark| holder == Some(mark.holder) || !names_holder);
        challenge.parked_at = parked.then_some(self.dispatch.now);
        if parked && !self.in_line {
            self.take();
        } else if !parked {
            let again = self.dispatch.config.times.defend_interval / MARK_LOOKS;
            challenge.mark_at.get_or_insert(self.dispatch.now + again);
        }
    }

    /// It has stood in line, if it has: from now on it contends.
    pub(crate) fn may_take(&mut self, now: Instant) {
        let was_in_line = std::mem::take(&mut self.in_line);
        if was_in_line && self.noted_has_parked() {
            self.dispatch.now = self.dispatch.now.max(now);
            self.take();
        }
        if was_in_line && let Phase::Resting { until } = &mut self.phase {
            *until = (*until).min(now);
        }
        self.handle(now, Input::Tick);
    }

    /// It may take the disk for which it is ready. A permit that comes after the challenge was lost is void.
    pub(crate) fn permit(&mut self, now: Instant) {
        if let Phase::Challenge(challenge) = &mut self.phase
            && challenge.ready_until.is_some()
        {
            (challenge.permitted, challenge.ready_until) = (true, Some(now));
        }
        self.handle(now, Input::Tick);
    }

    /// Somebody says that the disk was handed over.
    pub(super) fn look_for_the_mark_now(&mut self) {
        let now = self.dispatch.now;
        let has_log = self.dispatch.config.policy.has_log;
        match &mut self.phase {
            // A read that is under way may have begun before the mark was there: another follows it.
            Phase::Challenge(challenge)
                if has_log
                    && matches!(
                        challenge.stage,
                        Stage::Mark | Stage::Waiting | Stage::Peeking
                    ) =>
            {
                challenge.mark_at = challenge.noted.is_some().then_some(now);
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

    pub(super) fn look_when_due(&mut self) {
        let full_wait = self.dispatch.stands(Guard::FullWait);
        let in_line = self.in_line;
        let peek_due = self.peek_at().is_some_and(|at| self.dispatch.now >= at);
        let Phase::Challenge(challenge) = &mut self.phase else {
            return;
        };
        if in_line {
            return;
        }
        let waits = matches!(challenge.stage, Stage::Mark | Stage::Waiting);
        let due = self.dispatch.now >= challenge.ready_until.unwrap_or(challenge.look_at);
        let mark_at = challenge
            .mark_at
            .filter(|_| challenge.ready_until.is_none());
        let mark_due = mark_at.is_some_and(|at| self.dispatch.now >= at);
        if waits && (due || !full_wait) {
            challenge.stage = Stage::Looking;
            self.read_state();
        } else if peek_due {
            (challenge.stage, challenge.peeked_at) = (Stage::Peeking, self.dispatch.now);
            self.read_state();
        } else if challenge.stage == Stage::Waiting && mark_due {
            self.read_mark();
        }
    }

    /// Preempts the noted holder, or reserves the disk that nobody holds.
    fn take(&mut self) {
        let kind = self.wanted_kind();
        let abort = self.uses_abort();
        let is_idle = self.serials.marks().defers_to_work();
        let defers = self.is_outnumbered() || is_idle && self.noted_has_parked();
        let Phase::Challenge(challenge) = &mut self.phase else {
            return;
        };
        if defers {
            let (now, times) = (self.dispatch.now, &self.dispatch.config.times);
            let since = *challenge.defers_since.get_or_insert(now);
            if now < since + times.challenge_wait + times.defend_interval {
                challenge.stage = Stage::Waiting;
                challenge.ready_until = Some(now + times.defend_interval / PEEKS);
                return;
            }
        }
        if self.asks_first && !challenge.permitted {
            challenge.stage = Stage::Waiting;
            let again = self.dispatch.config.times.defend_interval / 2;
            challenge.ready_until = Some(self.dispatch.now + again);
            self.dispatch.tell(Event::ready(challenge.noted));
            return;
        }
        challenge.stage = Stage::Looking;
        let (key, noted) = (challenge.key, challenge.noted);
        if challenge.takes >= TAKES_MAX {
            let registered_at = challenge.registered_at;
            self.lost(noted, Some(registered_at));
            return;
        }
        challenge.takes += 1;
        let path = self
            .paths
            .for_change(key, |path| !self.dispatch.is_busy(path));
        let Some(path) = path else {
            self.stumble_for("no registered path is free");
            return;
        };
        challenge.stage = Stage::Taking;
        let handed_over = challenge.parked_at.is_some();
        self.may_hold = Some(key);
        self.kind = kind;
        let victim = noted.and_then(|held| held.key);
        self.dispatch.tell(Event::Taking {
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
        self.ask(path, verb);
    }

    /// PREEMPT or RESERVE came back.
    pub(super) fn taken(&mut self, verb: &Verb, answer: &Answer) {
        let Phase::Challenge(challenge) = &mut self.phase else {
            return;
        };
        challenge.stage = Stage::Looking;
        let (key, registered_at) = (challenge.key, challenge.registered_at);
        let too_often = challenge.takes >= TAKES_MAX;
        let abort = matches!(verb, Verb::Preempt { abort: true, .. });
        match answer {
            Answer::Done(_) => {
                let handed_over = challenge.parked_at.is_some();
                let earlier_until = challenge.earlier_owner_until(self.dispatch.now);
                self.dispatch.tell(Event::Taken);
                self.win(key, How::of(verb));
                self.win_after(earlier_until, handed_over);
            }
            Answer::Conflict { holder } if too_often => self.lost(*holder, Some(registered_at)),
            Answer::Conflict { .. } | Answer::Attention(_) if !too_often => self.read_state(),
            Answer::Unsupported | Answer::Refused(Refusal::Sense(_)) if abort => {
                self.abort_refused = true;
                if self.capabilities.resets.lun == Support::No {
                    self.refuse(Refused::Unsupported(verb.name().into()));
                } else {
                    self.read_state();
                }
            }
            Answer::Unsupported => self.refuse(Refused::Unsupported(verb.name().into())),
            Answer::Attention(_) => self.lost(None, Some(registered_at)),
            Answer::Conflict { .. }
            | Answer::Refused(_)
            | Answer::OutcomeUnknown(_)
            | Answer::NotSent(_) => self.stumble(answer),
        }
    }

    /// Own key was removed: by the noted holder if that still holds, and then it is alive.
    fn lost_to_defender(
        &mut self,
        noted: Option<Reservation>,
        held: Option<Reservation>,
        registered_at: Instant,
    ) {
        let defender = held.filter(|_| held == noted).and_then(|held| held.key);
        let duplicate = defender.filter(|key| self.owner_of(*key) == KeyOwner::OwnNode);
        match duplicate {
            Some(key) if self.dispatch.stands(Guard::DuplicateNodeRefused) => {
                self.refuse(Refused::DuplicateNode { key });
            }
            // It removed the key before it parked: it defends no more, and there is nothing to wait for.
            Some(_) | None if self.noted_has_parked() && held == noted => {
                self.register_again(held);
            }
            None if defender.is_some() && self.may_retry_quickly() => {
                self.quick_retries -= 1;
                self.register_again(held);
            }
            Some(_) | None => self.lost(held, Some(registered_at)),
        }
    }

    /// A waiting contender registers again at once, out of its turn.
    fn register_again(&mut self, held: Option<Reservation>) {
        let now = self.dispatch.now;
        if !self.dispatch.config.policy.wait {
            self.lost_until(held, now);
            return;
        }
        self.dispatch.tell(Event::Lost {
            holder: held,
            again_at: Some(now),
        });
        self.paths.forgive();
        self.register(None);
    }

    fn noted_has_parked(&self) -> bool {
        matches!(&self.phase, Phase::Challenge(challenge) if challenge.parked_at.is_some())
    }

    /// Does this node wait anyhow, behind a holder of its own cluster? Foreign keys that come up then are
    /// the holder's to remove, and not the end of every waiting contender.
    pub(super) fn waits_behind(&self, held: Option<Reservation>) -> bool {
        let holder = held.and_then(|held| held.key);
        self.dispatch.config.policy.wait
            && holder.is_some_and(|key| self.owner_of(key) != KeyOwner::Foreign)
    }

    /// The race was lost. A loser starts over one wait after its REGISTER, and in the nodes' order.
    pub(super) fn lost(&mut self, holder: Option<Reservation>, registered_at: Option<Instant>) {
        let registered_at = registered_at.unwrap_or(self.dispatch.now);
        self.lost_until(
            holder,
            registered_at + self.dispatch.config.times.challenge_wait,
        );
    }

    /// As [`Self::lost`], to start over at this time at the earliest.
    fn lost_until(&mut self, holder: Option<Reservation>, earliest: Instant) {
        let now = self.dispatch.now;
        if !self.dispatch.config.policy.wait {
            self.dispatch.tell(Event::Lost {
                holder,
                again_at: None,
            });
            self.leave(After::Stop(Stopped::NotTaken { holder }));
            return;
        }
        let until = if self.dispatch.stands(Guard::LosersTakeTurns) {
            earliest.max(now) + self.dispatch.config.own_turn()
        } else {
            now
        };
        self.dispatch.tell(Event::Lost {
            holder,
            again_at: Some(until),
        });
        self.leave(After::Rest(until));
    }
}
