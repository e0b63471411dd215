//! The defence round that an owner runs every defend interval.
//!
//! ```text
//!   every d, on every free path: READ STATE
//!        |
//!        +-- holds, alone ----------------------> clean: proved as of the read's send time
//!        +-- holds, others registered ----------> PREEMPT each, read again
//!        |                                          conflict, attention: read again at once
//!        +-- registered, no holder -------------> RESERVE, Exposed, read again
//!        +-- another holder --------------------> deposed
//!        +-- key gone --------------------------> power loss, or deposed
//!        +-- no definite response on any path --> round failed; the proof keeps ageing
//! ```
//!
//! A reset from a challenger or a foreign initiator only causes an attention. Persistent
//! reservations survive it, and the read that drained the attention decides the round.
//!
//! A failed round normally waits for the next. But if the proof would expire first, a round that
//! has spent its time on a paused disk starts over, so that the end of the pause is not missed.
//!
//! All paths read concurrently and the first clean state is the proof, so a hung path delays
//! nothing. If the path that holds the reservation dies, the reservation stays there: the holder's
//! key is still this node's, so the node remains the owner and defends over another path. Moving
//! the reservation would briefly remove the key from the other paths, so only a release or a lost
//! write does that (see `leave` and `lost_writes`).
//!
//! A path that appears or recovers during a term joins that term by registering the term's key
//! once. It first waits for a successful reservation check sent after it appeared, and is used only
//! for reads until then. The wait is needed because an owner may be deposed without its clock
//! showing it. Such an owner would register again, under the same key as its delayed PREEMPTs. A
//! path that fails to join is retried a few rounds later. If a change conflicts on a path, that
//! path may lack the key even though others have it. The next change then uses another path, and
//! the suspect path joins again.
//!
//! A new generation means that some nexus has registered, and the last REGISTER sets APTPL for the
//! whole unit. PTPL_A is then read between two rounds and re-enabled if needed (see `win`). A power
//! loss resets the generation to zero, so numbers can repeat. A remembered generation is therefore
//! valid only until another number or a power-on is seen.
//!
//! Invariants: a round has at most one state-changing command in flight, and reads at most
//! [`LAST_ROUND_READS_MAX`] times; no round starts once the application has stopped sending
//! keep-alives.

use super::super::guards::Guard;
use super::super::term::{Term, is_stale};
use super::super::{CommandId, PathId};
use super::lost_writes::PathFence;
use super::removals::{self, Removals};
use super::verdict::{Verdict, keys_to_preempt};
use super::{
    Answer, Attentions, Event, Instant, Key, Persistent, PersistentState, Phase, Registration,
    Reply, Support, Verb, failure_text, normalize_instant,
};
use scsi::reservation::AttentionKind;
use std::collections::BTreeMap;
use std::time::Duration;

/// Maximum number of reads per round. Each sweep, conflict or attention needs another read. The
/// round ends with the defend interval in any case.
const READS_MAX: u32 = 8;
/// The maximum for the last round before the proof expires, which can leave nothing to the next.
/// A challenger may need a new key for each of its paths, and each of those keys costs two reads.
const LAST_ROUND_READS_MAX: u32 = 64;
/// A round fails after the disk has kept a supposedly removed key this many times in a row.
const IGNORED_REMOVALS_MAX: u32 = 2;
/// Maximum number of consecutive attempts to re-enable APTPL.
const APTPL_TRIES_MAX: u32 = 3;
/// Number of foreign registrations within a minute at which the disk counts as contested.
const CONTESTED_THRESHOLD: usize = 3;
const CONTESTED_WINDOW: Duration = Duration::from_secs(60);

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Owning {
    pub(super) key: Key,
    pub(super) term: Term,
    round: Option<Round>,
    /// Whether to start a round as soon as a path is free and no round is running. Set if this host
    /// stalled during the last round, or if no path was free when one was due.
    round_pending: bool,
    /// A path that is being given the term's key.
    join: Option<PathJoin>,
    /// Whether a path has newly registered the key during this term.
    pub(super) has_joined: bool,
    /// The outstanding REGISTER that only times a change.
    pub(super) timed_change: Option<CommandId>,
    pub(super) fence: PathFence,
    aptpl: Aptpl,
}

/// The known state of persistence through power loss.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Aptpl {
    /// The generation at which APTPL was seen enabled.
    on_at: Option<u32>,
    /// The outstanding capabilities read or REGISTER, and the generation before it.
    outstanding: Option<(CommandId, u32)>,
    /// Number of consecutive times that APTPL was found disabled.
    times_off: u32,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Round {
    /// Outstanding reads.
    reads: BTreeMap<PathId, CommandId>,
    /// How often the state has been read.
    times_read: u32,
    /// The outstanding change, if any.
    change: Option<CommandId>,
    /// The registrations being removed.
    sweep: Vec<Registration>,
    removals: Removals,
    /// How many keys were removed.
    removed: u32,
    /// Whether `Event::Crowded` was emitted in this round.
    crowded: bool,
    /// The send time of the read that found the registrations in `sweep`.
    found_at: Instant,
    /// The send time of a clean read that counts once a guarantor has confirmed the key.
    clean_at: Option<Instant>,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct PathJoin {
    path: PathId,
    id: CommandId,
    /// Whether the owner's current key may already be registered on the path.
    had_key: bool,
    /// Whether this REGISTER only tests if the path shares a registration with another path. The
    /// test is made once the path is known to have no older key.
    tests_sharing: bool,
}

impl Owning {
    pub(super) fn new(key: Key, term: Term, aptpl_at: Option<u32>) -> Self {
        Self {
            key,
            term,
            round: None,
            round_pending: false,
            join: None,
            has_joined: false,
            timed_change: None,
            fence: PathFence::default(),
            aptpl: Aptpl {
                on_at: aptpl_at,
                outstanding: None,
                times_off: 0,
            },
        }
    }

    pub(super) const fn is_joining(&self) -> bool {
        self.join.is_some()
    }

    /// Returns whether the term has nothing to do on the disk before its next round.
    pub(super) const fn is_idle(&self) -> bool {
        self.round.is_none()
            && !self.round_pending
            && self.join.is_none()
            && self.timed_change.is_none()
            && self.fence.awaited.is_none()
            && self.aptpl.outstanding.is_none()
    }

    /// Returns the path on which a REGISTER in flight may newly register the key.
    pub(super) fn joining_path(&self) -> Option<PathId> {
        let join = self.join.as_ref().filter(|join| !join.tests_sharing);
        join.map(|join| join.path)
    }

    /// Forces PTPL_A to be read after the next successful reservation check, regardless of the
    /// generation.
    pub(super) const fn invalidate_aptpl(&mut self) {
        self.aptpl.on_at = None;
    }

    pub(super) fn normalize(
        &mut self,
        now: Instant,
        rename: &impl Fn(CommandId) -> Option<CommandId>,
    ) {
        self.term.normalize(now);
        self.fence.awaited = self.fence.awaited.and_then(rename);
        self.timed_change = self.timed_change.and_then(rename);
        if let Some(round) = &mut self.round {
            round.found_at = normalize_instant(round.found_at, now);
            round.clean_at = round.clean_at.map(|at| normalize_instant(at, now));
            round.change = round.change.and_then(rename);
            for id in round.reads.values_mut() {
                if let Some(new) = rename(*id) {
                    *id = new;
                }
            }
        }
        self.aptpl.outstanding =
            (self.aptpl.outstanding).and_then(|(id, at)| rename(id).map(|id| (id, at)));
        if let Some(join) = &mut self.join
            && let Some(new) = rename(join.id)
        {
            join.id = new;
        }
    }
}

impl Persistent {
    pub(super) fn defend_when_due(&mut self) {
        let fed_at = self.fed_at;
        let Phase::Owning(owning) = &mut self.phase else {
            return;
        };
        let key = owning.key;
        let checks_again = self.dispatch.is_enabled(Guard::SettledWinIsLookedAt)
            && owning.term.settle_barrier_elapsed(&self.dispatch);
        if checks_again && self.find_idle_path().is_some() {
            self.recheck_win_after_settling(key);
            return;
        }
        let Phase::Owning(owning) = &mut self.phase else {
            return;
        };
        if !checks_again {
            owning.term.settle(&mut self.dispatch, Some(key));
        }
        if owning.term.round_is_due(&mut self.dispatch) {
            if owning.round.take().is_some() {
                self.on_round_failed(
                    "the reservation check did not finish before the next one was due",
                );
            }
            if Term::may_defend(&self.dispatch, fed_at) {
                self.start_round();
            } else {
                self.on_round_failed("no keepalive from the application");
            }
        }
    }

    /// Proves ownership again ahead of time, for example after a stall, which may have invalidated
    /// the last proof. A round that is already due starts automatically.
    pub(super) fn renew_ownership_proof(&mut self) {
        let fed_at = self.fed_at;
        let Phase::Owning(owning) = &mut self.phase else {
            return;
        };
        if self.dispatch.now >= owning.term.next_round_at() {
            return;
        }
        if owning.round.is_some() {
            owning.round_pending = true;
        } else if Term::may_defend(&self.dispatch, fed_at) {
            self.start_round();
        }
    }

    /// Replaces the running round, whose reads are out of date.
    pub(super) fn restart_round(&mut self) {
        if Term::may_defend(&self.dispatch, self.fed_at) {
            self.start_round();
        }
    }

    fn start_round(&mut self) {
        self.paths.count_down_to_retry();
        let found_at = self.dispatch.now;
        if let Phase::Owning(owning) = &mut self.phase {
            owning.round_pending = false;
            owning.round = Some(Round {
                reads: BTreeMap::new(),
                times_read: 0,
                change: None,
                sweep: Vec::new(),
                removals: Removals::default(),
                removed: 0,
                crowded: false,
                found_at,
                clean_at: None,
            });
        }
        self.read_on_all_paths();
    }

    /// Reads the state on every free path, superseding the round's earlier reads.
    fn read_on_all_paths(&mut self) {
        let guarantors = self.required_guarantors();
        let Phase::Owning(owning) = &mut self.phase else {
            return;
        };
        let Some(round) = &mut owning.round else {
            return;
        };
        let mut paths = self.paths.paths_for_defence(owning.key);
        // No other path can end the lapse, so a guarantor is asked even if it is suspect.
        paths.extend(guarantors.into_iter().flatten());
        // A challenger that changes its key causes conflicts, which may have made every path
        // suspect except one that hangs.
        if paths.iter().all(|path| self.dispatch.is_busy(*path)) {
            paths = self.paths.registered_with(owning.key);
        }
        round.reads.clear();
        round.change = None;
        round.clean_at = None;
        round.sweep.clear();
        let reads_max = if owning.term.expires_before_next_round(&self.dispatch) {
            LAST_ROUND_READS_MAX
        } else {
            READS_MAX
        };
        if round.times_read >= reads_max {
            self.on_round_failed("the state of the disk keeps changing");
            return;
        }
        round.times_read += 1;
        for path in paths {
            if !self.dispatch.is_busy(path) {
                let id = self.dispatch.perform(path, Verb::ReadState);
                round.reads.insert(path, id);
            }
        }
        if round.reads.is_empty() {
            owning.round_pending = true;
            self.on_round_failed("no path is free");
        }
    }

    fn on_round_failed(&mut self, why: &str) {
        let Phase::Owning(owning) = &mut self.phase else {
            return;
        };
        owning.round = None;
        let age = owning.term.age(&self.dispatch);
        self.dispatch.emit(Event::RoundFailed {
            why: why.into(),
            age,
        });
    }

    // ------------------------------------------------------------- responses

    pub(super) fn on_round_response(
        &mut self,
        id: CommandId,
        path: PathId,
        verb: &Verb,
        sent_at: Instant,
        answer: Answer,
    ) {
        if matches!(&self.phase, Phase::Owning(owning) if owning.fence.awaited == Some(id)) {
            self.on_fence_response(path, verb, &answer);
        } else {
            // A fence would remove the guarantors' key. A lapsed term writes nothing anyway.
            if let Answer::Done(Reply::State(state)) = &answer
                && self.required_guarantors().is_none()
            {
                self.fence_lost_writes(path, state);
            }
            self.apply_round_response(id, path, verb, sent_at, answer);
        }
        let fed_at = self.fed_at;
        // A round that is due would at once replace this one, and find all paths busy.
        if let Phase::Owning(owning) = &self.phase
            && owning.round_pending
            && owning.round.is_none()
            && self.dispatch.now < owning.term.next_round_at()
            && Term::may_defend(&self.dispatch, fed_at)
        {
            self.start_round();
        }
    }

    fn apply_round_response(
        &mut self,
        id: CommandId,
        path: PathId,
        verb: &Verb,
        sent_at: Instant,
        answer: Answer,
    ) {
        let Phase::Owning(owning) = &mut self.phase else {
            return;
        };
        if owning.join.as_ref().is_some_and(|join| join.id == id) {
            self.on_join_response(&answer);
            return;
        }
        if owning.timed_change.take_if(|sent| *sent == id).is_some() {
            self.on_timed_change_response(path, &answer);
            return;
        }
        if let Some((_, generation)) = owning.aptpl.outstanding.take_if(|(out, _)| *out == id) {
            self.on_aptpl_response(path, generation, &answer);
            return;
        }
        let Some(round) = &mut owning.round else {
            return;
        };
        if round.change == Some(id) {
            round.change = None;
            self.on_change_response(path, verb, &answer);
            return;
        }
        if round.reads.get(&path) != Some(&id) {
            return;
        }
        round.reads.remove(&path);
        let last = round.reads.is_empty() && round.change.is_none();
        if let Answer::Done(Reply::State(state)) = answer {
            self.seen = Some(state.clone());
            self.on_round_state(path, sent_at, &state);
        } else if last {
            let why = failure_text(&answer)
                .unwrap_or_else(|| "the disk's reservation state could not be read".into());
            self.on_round_failed(&why);
            self.repeat_last_round(sent_at);
        }
    }

    /// Lets a failed round start over if no other comes before the proof expires. Its read must
    /// have taken a while, or a disk that fails at once would be asked without a pause.
    fn repeat_last_round(&mut self, sent_at: Instant) {
        let repeats = self.stands(Guard::LastRoundIsRepeated);
        let Phase::Owning(owning) = &mut self.phase else {
            return;
        };
        let took = self.dispatch.now.saturating_since(sent_at);
        owning.round_pending |= repeats
            && took >= self.dispatch.config.times.command_bound / 2
            && owning.term.expires_before_next_round(&self.dispatch);
    }

    fn on_round_state(&mut self, path: PathId, sent_at: Instant, state: &PersistentState) {
        let kind = self.kind;
        let Phase::Owning(Owning { key, .. }) = self.phase else {
            return;
        };
        if self.key_is_shared(state, key) {
            self.depose(state.reservation);
            return;
        }
        if state.reservation.is_none() && self.must_not_retake() {
            self.depose(None);
            return;
        }
        let must_test_key = self.must_test_key();
        let guarantors = self.required_guarantors();
        let verdict = self.evaluate_with_canary(state, key, kind);
        let Phase::Owning(owning) = &mut self.phase else {
            return;
        };
        owning.aptpl.on_at.take_if(|at| *at != state.generation);
        let Some(round) = &mut owning.round else {
            return;
        };
        let changing = round.change.is_some();
        // A read that overlapped a removal cannot show whether the removal worked.
        if !changing
            && let Some((kept, IGNORED_REMOVALS_MAX)) =
                round.removals.check_for_surviving_key(state)
        {
            self.on_round_failed(&removals::kept_key_message(kept));
            return;
        }
        match verdict {
            // Each guarantor reads the state for itself.
            Verdict::Alone | Verdict::Others(_)
                if guarantors.as_ref().is_some_and(|all| !all.contains(&path)) =>
            {
                self.wait_for_guarantor();
            }
            Verdict::Alone | Verdict::Others(_) if must_test_key => {
                if !changing && !self.dispatch.is_busy(path) {
                    self.send_change(path, self.reregister_verb(key));
                }
            }
            // A late REGISTER and a late PREEMPT may have restored this state after the first test.
            Verdict::Alone if guarantors.is_some() => {
                if !changing && !self.dispatch.is_busy(path) {
                    round.clean_at = Some(sent_at);
                    self.send_change(path, self.reregister_verb(key));
                }
            }
            Verdict::Alone => {
                if !self.stop_on_new_nexus(path, state) {
                    self.on_clean_round(sent_at);
                    self.check_aptpl(path, state.generation);
                    self.time_change(path);
                }
            }
            // Another path's read has already triggered the change.
            Verdict::Others(_) | Verdict::NoHolder if changing => {}
            Verdict::Others(others) => {
                round.sweep = others;
                round.found_at = sent_at;
                round.removals.begin(state.generation);
                self.report_too_many_keys();
                self.remove_next_key(path);
            }
            Verdict::NoHolder => self.send_change(path, Verb::Reserve { key, kind }),
            Verdict::OtherHolder(held) => {
                if self.dispatch.is_enabled(Guard::OtherHolderDeposes) {
                    self.depose(Some(held));
                } else {
                    self.on_round_failed("another node holds the disk");
                }
            }
            Verdict::KeyGone(held) => {
                if self.dispatch.is_enabled(Guard::KeyGoneDeposes) {
                    let term = owning.term.clone();
                    self.on_owner_key_lost(held, term);
                } else {
                    self.on_round_failed("this node's key is no longer registered");
                }
            }
        }
    }

    fn on_clean_round(&mut self, sent_at: Instant) {
        if is_stale(&self.dispatch, sent_at) {
            self.on_round_failed("the disk's reply came too late to confirm ownership");
            return;
        }
        let now = self.dispatch.now;
        let Phase::Owning(owning) = &mut self.phase else {
            return;
        };
        let key = owning.key;
        owning.round = None;
        owning
            .term
            .record_clean_round(&mut self.dispatch, sent_at, now);
        self.attentions = Attentions::default();
        self.end_lapse(key);
        let proves_for_paths = self.path_up_at.is_none_or(|at| sent_at >= at)
            || !self.dispatch.is_enabled(Guard::JoinFollowsACleanRound);
        if proves_for_paths {
            self.join_paths();
        }
    }

    // --------------------------------------------------------------- changes

    fn send_change(&mut self, path: PathId, verb: Verb) {
        let Phase::Owning(owning) = &mut self.phase else {
            return;
        };
        let Some(round) = &mut owning.round else {
            return;
        };
        round.change = Some(self.dispatch.perform(path, verb));
    }

    fn remove_next_key(&mut self, path: PathId) {
        let kind = self.kind;
        let Phase::Owning(owning) = &self.phase else {
            return;
        };
        let Some(round) = &owning.round else {
            return;
        };
        let key = owning.key;
        let found_at = round.found_at;
        match keys_to_preempt(&round.sweep).first().copied() {
            Some(victim) => self.send_change(
                path,
                Verb::Preempt {
                    key,
                    victim: Some(victim),
                    kind,
                    abort: false,
                },
            ),
            None if self.dispatch.is_enabled(Guard::SweepIsReadBack) => self.read_on_all_paths(),
            None => self.on_clean_round(found_at),
        }
    }

    fn on_change_response(&mut self, path: PathId, verb: &Verb, answer: &Answer) {
        match (verb, answer) {
            (
                Verb::Preempt {
                    victim: Some(victim),
                    ..
                },
                Answer::Done(_),
            ) => self.on_key_removed(path, *victim),
            (Verb::Register { new: Some(key), .. }, Answer::Done(_) | Answer::Conflict { .. }) => {
                self.on_key_tested(path, *key, matches!(answer, Answer::Done(_)));
            }
            (Verb::Reserve { .. }, Answer::Done(_)) => {
                // The disk may have been unreserved since the last successful reservation check.
                let age = self.term().map(|term| term.age(&self.dispatch));
                if let Some(at_most) = age {
                    self.dispatch.emit(Event::Exposed { at_most });
                }
                self.read_on_all_paths();
            }
            // Another initiator is active, or the command was not performed: read again
            // immediately.
            (_, Answer::Conflict { .. } | Answer::Attention(_) | Answer::Done(_)) => {
                self.read_on_all_paths();
            }
            (
                _,
                Answer::Refused(_)
                | Answer::Unsupported
                | Answer::OutcomeUnknown(_)
                | Answer::NotSent(_),
            ) => {
                let why = failure_text(answer).unwrap_or_default();
                self.on_round_failed(&why);
            }
        }
    }

    fn on_key_tested(&mut self, path: PathId, key: Key, is_accepted: bool) {
        let Phase::Owning(owning) = &mut self.phase else {
            return;
        };
        let clean_at = owning
            .round
            .as_mut()
            .and_then(|round| round.clean_at.take());
        if self.record_key_test(path, key, is_accepted) {
            self.depose(None);
        } else if let Some(sent_at) = clean_at.filter(|_| is_accepted) {
            self.on_clean_round(sent_at);
        } else {
            self.read_on_all_paths();
        }
    }

    fn on_key_removed(&mut self, path: PathId, victim: Key) {
        let Phase::Owning(owning) = &mut self.phase else {
            return;
        };
        let Some(round) = &mut owning.round else {
            return;
        };
        let (removed, left) = std::mem::take(&mut round.sweep)
            .into_iter()
            .partition(|registration: &Registration| registration.key == victim);
        round.sweep = left;
        round.removals.record(victim);
        round.removed += 1;
        self.report_removed(removed);
        self.remove_next_key(path);
    }

    /// Emits `Crowded` if the round has more keys to remove than the timing parameters allow for.
    fn report_too_many_keys(&mut self) {
        let covered = self.dispatch.config.times.removable_keys;
        let Phase::Owning(Owning {
            round: Some(round), ..
        }) = &mut self.phase
        else {
            return;
        };
        let found = u32::try_from(keys_to_preempt(&round.sweep).len()).unwrap_or(u32::MAX);
        let keys = round.removed.saturating_add(found);
        if keys > covered && !round.crowded {
            round.crowded = true;
            self.dispatch.emit(Event::Crowded { keys, covered });
        }
    }

    /// Counts a foreign registration, and emits `Contested` after three within a minute.
    pub(super) fn count_foreign_registration(&mut self, registration: Registration) {
        let now = self.dispatch.now;
        self.foreign_removed.push_back(now);
        if self.foreign_removed.len() > CONTESTED_THRESHOLD {
            self.foreign_removed.pop_front();
        }
        let oldest = self.foreign_removed.front().copied().unwrap_or(now);
        let within = now.saturating_since(oldest) <= CONTESTED_WINDOW;
        if self.foreign_removed.len() == CONTESTED_THRESHOLD && within {
            self.foreign_removed.clear();
            self.dispatch.emit(Event::Contested { registration });
        }
    }

    // ----------------------------------------------------------------- aptpl

    /// Reads PTPL_A if needed, after a successful reservation check at `generation`. If the read
    /// might not complete before the next round, it is left to the next successful reservation
    /// check.
    fn check_aptpl(&mut self, path: PathId, generation: u32) {
        let demanded = self.demands_aptpl(Guard::AptplKeptOn);
        let bound = self.dispatch.config.times.command_bound;
        let Phase::Owning(owning) = &mut self.phase else {
            return;
        };
        let Owning { aptpl, term, .. } = owning;
        let in_time = self.dispatch.now + bound <= term.next_round_at();
        let wanted =
            demanded && aptpl.on_at != Some(generation) && aptpl.times_off < APTPL_TRIES_MAX;
        if wanted && in_time && aptpl.outstanding.is_none() && !self.dispatch.is_busy(path) {
            let id = self.dispatch.perform(path, Verb::ReadCapabilities);
            aptpl.outstanding = Some((id, generation));
        }
    }

    fn on_aptpl_response(&mut self, path: PathId, generation: u32, answer: &Answer) {
        let Answer::Done(Reply::Capabilities(can)) = answer else {
            // A response to the REGISTER, or no definite outcome. The next successful reservation
            // check checks again.
            return;
        };
        self.capabilities = *can;
        let active = can.aptpl_active == Support::Yes;
        let Phase::Owning(owning) = &mut self.phase else {
            return;
        };
        let key = owning.key;
        let times_off = std::mem::replace(&mut owning.aptpl.times_off, 0);
        if active {
            owning.aptpl.on_at = Some(generation);
        } else {
            owning.aptpl.times_off = times_off + 1;
        }
        if active == (times_off > 0) {
            self.dispatch.emit(Event::Aptpl { active });
        }
        if active || self.dispatch.is_busy(path) || self.paths.confirmed_key(path) != Some(key) {
            return;
        }
        let verb = self.reregister_verb(key);
        let id = self.dispatch.perform(path, verb);
        if let Phase::Owning(owning) = &mut self.phase {
            owning.aptpl.outstanding = Some((id, generation));
        }
    }

    // ----------------------------------------------------------------- paths

    /// Registers the owner's current key on newly available paths, one at a time.
    fn join_paths(&mut self) {
        let further = self.keys_to_replace_on_join();
        let options = self.register_options();
        let Phase::Owning(owning) = &mut self.phase else {
            return;
        };
        if owning.join.is_some() || owning.fence.awaited.is_some() {
            return;
        }
        let key = owning.key;
        let lacking = self.paths.paths_lacking_key(key).into_iter();
        let mut free = lacking.filter(|path| !self.dispatch.is_busy(*path));
        let Some(path) = free.next() else {
            return;
        };
        if self.capabilities.host_registration {
            self.paths.accept_term_key(path, key);
            self.dispatch.emit(Event::Path { path, usable: true });
            return;
        }
        let had_key = self.paths.may_have(path, key);
        let next = self.paths.next_guess_for_join(path, key, &further);
        let tests_sharing = next.is_none() || self.paths.shares_registration(path);
        let verb = Verb::Register {
            existing: next.filter(|_| !tests_sharing).unwrap_or(Some(key)),
            new: Some(key),
            options,
        };
        self.paths.record_pending_register(path, &verb);
        self.key_sent += u32::from(!tests_sharing);
        let id = self.dispatch.perform(path, verb);
        owning.join = Some(PathJoin {
            path,
            id,
            had_key,
            tests_sharing,
        });
    }

    /// Returns the keys that earlier runs of this node may have left on a path. The current key is
    /// excluded.
    fn keys_to_replace_on_join(&self) -> Vec<Key> {
        let own = self.key;
        let keys = self.keys_of_other_incarnations().into_iter();
        keys.filter(|other| Some(*other) != own).collect()
    }

    fn on_join_response(&mut self, answer: &Answer) {
        let further = self.keys_to_replace_on_join();
        let Phase::Owning(owning) = &mut self.phase else {
            return;
        };
        let Some(join) = owning.join.take() else {
            return;
        };
        let PathJoin {
            path,
            had_key,
            tests_sharing,
            ..
        } = join;
        let key = owning.key;
        match answer {
            Answer::Conflict { .. } if tests_sharing => {
                let shared = self.paths.shares_registration(path);
                self.paths.set_shares_registration(path, false);
                // A path that no longer shares a registration is retried like any other.
                if !shared {
                    self.paths.fail(path);
                }
            }
            Answer::Done(_) => {
                if tests_sharing {
                    self.paths.set_shares_registration(path, true);
                    self.paths.accept_term_key(path, key);
                }
                owning.has_joined |= !tests_sharing;
                owning.round_pending |= !self.paths.paths_lacking_key(key).is_empty();
                self.dispatch.emit(Event::Registered { path, key });
                self.dispatch.emit(Event::Path { path, usable: true });
            }
            // The path is registered, and all older keys have been ruled out. It must therefore
            // already have the current key.
            Answer::Conflict { .. }
                if had_key
                    && self
                        .paths
                        .next_guess_for_join(path, key, &further)
                        .is_none() =>
            {
                self.paths.accept_term_key(path, key);
                self.dispatch.emit(Event::Path { path, usable: true });
            }
            // A fence of another path or a barrier has left this attention, so the next attempt will
            // succeed. Until then, each challenge costs conflicts on the paths that lack the key.
            Answer::Attention(attention)
                if matches!(
                    attention.kind(),
                    AttentionKind::RegistrationsPreempted | AttentionKind::Reset
                ) =>
            {
                owning.round_pending = true;
            }
            Answer::Conflict { .. } | Answer::Attention(_) => {}
            // The key may take effect late. It is not sent on this path again.
            Answer::Refused(_)
            | Answer::Unsupported
            | Answer::OutcomeUnknown(_)
            | Answer::NotSent(_) => self.paths.fail(path),
        }
    }
}
