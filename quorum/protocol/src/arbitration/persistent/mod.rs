//! Arbitration by persistent reservations (SPC-3 and later, NVMe).
//!
//! ```text
//! Idle --Start--> Probing -> Registering -> Challenge ---> Win ----------> Owning
//!                  ^  |         |         note, wait w,  sweep, barrier,  rounds every d,
//!                  |  |         |         check, take    first clean      Held, then Owner
//!                  |  |         |            |           round             |  |  |
//!                  |  refused   +---- lost --+---- lost ---+               |  |  | power loss
//!                  |  |                v                                   |  |  v
//!                  |  +-----------> Leaving (unregister) <---- Release ----+  | Registering,
//!               Resting <--- wait -----+                                      | RESERVE,
//!                  |                   v                                      | barrier,
//!                  +--- Release --> Stopped <----- deposed, self-stop, park --+ epoch: Win
//! ```
//!
//! Modules:
//! * [`probe`] inspects the disk before any change;
//! * [`twins`] and [`canary_defence`] keep a second copy of this node from taking over;
//! * [`old_writes`] refuses a REGISTER that would admit an earlier term's writes;
//! * [`crowd`] limits the number of challengers in a large cluster;
//! * [`register`] puts one fresh key on every path;
//! * [`challenge`] notes the holder, waits, checks and takes;
//! * [`win`] turns a take into a term;
//! * [`defence`] runs the rounds;
//! * [`super::Arbitration::timed_change`] times a reservation change between two rounds;
//! * [`new_nexus`] ends the term of a host that has moved to another nexus;
//! * [`lost_writes`] fences a path of this node;
//! * [`pause`] lets a term outlast a pause of the disk, if its key cannot return ([`returning_key`]);
//! * [`power_loss`] retakes the disk;
//! * [`leave`] removes this node's registrations and reservation;
//! * [`successor`] steers the disk to a named node, and [`withdrawal`] reports a challenger's stop;
//! * [`marking`] hands the disk over without a log;
//! * [`paths`] tracks each path's registration;
//! * [`verdict`] interprets the disk's state;
//! * [`removals`] verifies that removed keys are gone;
//! * [`responses`] routes each response to the phase that waits for it.
//!
//! Invariants:
//! * A key is sent with REGISTER once; only a path that joins during a term is given the term's
//!   key, and only a stop mark is sent again.
//! * No PREEMPT or RESERVE is sent until a full challenge wait after the last REGISTER returned
//!   GOOD. The exceptions are a parked mark, a stop mark, a dead predecessor on this nexus being
//!   the holder, and the operator's confirmation.
//! * Every command without a definite outcome is followed by a read of the state; nothing is
//!   guessed.
//! * Ownership dates from the send time of the last read that showed this node as the holder and
//!   only registrant.
//!
//! The machine never sends REGISTER AND IGNORE EXISTING KEY, CLEAR, a reset wider than the LUN, or
//! a write.

mod canary_defence;
mod challenge;
mod crowd;
mod defence;
mod leave;
mod lost_writes;
mod marking;
mod new_nexus;
mod old_writes;
mod paths;
mod pause;
mod power_loss;
mod probe;
mod register;
mod removals;
mod responses;
mod returning_key;
mod successor;
mod timed_change;
mod twins;
mod verdict;
mod win;
mod withdrawal;

pub use successor::is_mark_for;

use super::dispatch::{CommandSequence, Dispatch, NORMALIZED_NOW, failure_text, normalize_instant};
use super::keys::{KeyOwner, KeyParts, Serials};
use super::term::Term;
use super::{
    CommandId, Event, Guard, Guards, Input, Output, PathId, PathTraits, Refused, Setup, Stage,
    Status, Stopped, Succession,
};
use crate::Instant;
use crate::ids::NodeNumber;
use challenge::Challenge;
use defence::Owning;
use leave::{AfterLeaving, Leaving};
use paths::Paths;
use register::Registering;
use scsi::procedures::choice::{Nexuses, reservation_type};
use scsi::reservation::{
    Answer, Capabilities, Key, PersistentState, RegisterOptions, Registration, Reply, Reservation,
    ReservationType, Support, Unsent, Verb,
};
use std::collections::{BTreeSet, VecDeque};
use verdict::count_ports_with_key;
use win::Win;

/// A contender gives up after this many consecutive commands without a definite outcome. The
/// commands are half a defend interval apart, so this spans about four rounds of a live owner.
const FAILURES_MAX: u32 = 8;

/// The arbitration machine for persistent reservations.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Persistent {
    dispatch: Dispatch,
    serials: Serials,
    paths: Paths,
    /// The key that was sent last.
    key: Option<Key>,
    /// Number of paths on which `key` was sent.
    key_sent: u32,
    /// Whether an unregister command has gone unanswered since `key` was chosen. That command could
    /// still remove the key, so this node must not become the owner with it.
    key_may_vanish: bool,
    capabilities: Capabilities,
    /// The reservation type that this node uses.
    kind: ReservationType,
    /// The state that was read last.
    seen: Option<PersistentState>,
    phase: Phase,
    /// The single command being awaited, in any phase other than [`Phase::Owning`].
    sequence: CommandSequence,
    /// When the client last reported that it is alive.
    fed_at: Instant,
    attentions: Attentions,
    /// The target refused PREEMPT AND ABORT.
    abort_refused: bool,
    /// Whether the target rejected the APTPL bit.
    aptpl_refused: bool,
    /// The key under which this node may legitimately hold the disk. Either the node tried to take
    /// the disk with this key, or this key replaced the holder's.
    may_hold: Option<Key>,
    /// Number of consecutive times that this node got the reservation but failed to become the
    /// owner.
    wins: u32,
    /// Whether the disk's initial state has been reported.
    described: bool,
    /// Whether a stop request is waiting for the outstanding command.
    leave_requested: bool,
    /// Whether the state machine is in register-only mode, in which it must not take the disk.
    register_only: bool,
    /// Whether each take needs a permit.
    needs_permit: bool,
    /// Remaining number of immediate re-registrations after the owner removes this node's key.
    quick_retries: u32,
    /// Whether a hint of a hand-over has made this node register again since the last probe.
    registered_on_hint: bool,
    /// The other challengers' keys at the last probe: see [`crowd`].
    rivals: BTreeSet<Key>,
    /// The times of the last three removals of foreign registrations.
    foreign_removed: VecDeque<Instant>,
    /// When a path last became usable, if ever.
    path_up_at: Option<Instant>,
    path_traits: PathTraits,
    /// Present if this node outlasts pauses of the disk.
    pauses: Option<pause::Pauses>,
    /// Whether two paths have been seen that the target cannot tell apart.
    has_confusable_paths: bool,
    twins: twins::Twins,
    canary_defence: canary_defence::CanaryDefence,
    /// Whether the host may still have writes from an earlier term.
    has_old_writes: bool,
    closure: leave::Closure,
    /// The node that should get the disk when this owner gives it up.
    successor: Option<NodeNumber>,
    /// See [`Setup::announces_withdrawal`].
    announces_withdrawal: bool,
    marks: marking::Marks,
    /// See [`Setup::former_keys`].
    former_keys: Vec<Key>,
    /// This node's key and the holder's, in the last take whose outcome is unknown.
    unanswered_take: Option<(Key, Key)>,
    /// Whether an owner should time a reservation change.
    is_change_due: bool,
}

/// The machine's current phase.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
enum Phase {
    Idle,
    Probing,
    Registering(Registering),
    Challenge(Challenge),
    Win(Win),
    Owning(Owning),
    Leaving(Leaving),
    Resting { until: Instant },
    Stopped(Stopped),
}

/// Attentions received since the last successful reservation check.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
struct Attentions {
    /// Power on, or a reset.
    reset: bool,
    /// Whether an attention reported that reservations or registrations were preempted, or that
    /// reservations were released.
    preempted: bool,
}

impl Persistent {
    pub(crate) fn new(setup: Setup) -> Self {
        let Setup {
            config,
            path_traits,
            lineage,
            has_old_writes,
            stands_in_line,
            asks_first,
            marks,
            outlasts_pauses,
            keeps_disk_closed,
            announces_withdrawal,
            stop_marks,
            former_keys,
            rehearses_changes: _,
        } = setup;
        assert!(config.paths > 0, "an arbiter needs a path");
        let mut machine = Self {
            paths: Paths::new(config.paths),
            serials: Serials::default(),
            dispatch: Dispatch::new(config),
            key: None,
            key_sent: 0,
            key_may_vanish: false,
            capabilities: Capabilities::default(),
            kind: ReservationType::WriteExclusive,
            seen: None,
            phase: Phase::Idle,
            sequence: CommandSequence::default(),
            fed_at: Instant::ZERO,
            attentions: Attentions::default(),
            abort_refused: false,
            aptpl_refused: false,
            may_hold: None,
            wins: 0,
            described: false,
            leave_requested: false,
            register_only: stands_in_line,
            needs_permit: asks_first,
            quick_retries: 0,
            registered_on_hint: false,
            rivals: BTreeSet::new(),
            foreign_removed: VecDeque::new(),
            path_up_at: None,
            path_traits,
            pauses: outlasts_pauses.then(pause::Pauses::default),
            has_confusable_paths: false,
            twins: twins::Twins::new(lineage),
            canary_defence: canary_defence::CanaryDefence::default(),
            has_old_writes,
            closure: leave::Closure::new(keeps_disk_closed),
            successor: None,
            announces_withdrawal,
            marks: marking::Marks::new(stop_marks),
            former_keys,
            unanswered_take: None,
            is_change_due: false,
        };
        if let Some(marks) = marks {
            machine.set_marks(marks);
        }
        machine
    }

    pub(crate) fn handle(&mut self, now: Instant, input: Input) {
        self.dispatch.now = self.dispatch.now.max(now);
        if matches!(self.phase, Phase::Stopped(_)) || self.stop_if_expired() {
            return;
        }
        match input {
            Input::Start { serials } => {
                self.serials.refill(serials.0, serials.1);
                self.fed_at = self.dispatch.now;
                if self.phase == Phase::Idle {
                    self.probe();
                }
            }
            Input::Serials { serials } => {
                self.serials.refill(serials.0, serials.1);
                self.register_with_new_serials();
            }
            Input::Answer {
                id,
                sent_at,
                exchange,
            } => self.on_response(id, sent_at, exchange),
            Input::Mark { id, mark } => self.on_mark(id, mark),
            Input::Epoch { id, still_ours } => self.on_epoch(id, still_ours),
            Input::Fed => self.fed_at = self.dispatch.now,
            Input::Tick => {}
            Input::Park => self.park(),
            Input::HandedOver => self.on_hand_over_hint(),
            Input::Stalled => self.renew_ownership_proof(),
            Input::Release => self.release(),
            Input::PathChanged { path, usable } => self.on_path_changed(path, usable),
        }
        self.run_timers();
        // The driver must have seen the registered keys to know which serials were used.
        let is_running = !matches!(self.phase, Phase::Idle | Phase::Stopped(_));
        if is_running && self.seen.is_some() && self.serials.should_request_refill() {
            self.dispatch.push(Output::NeedSerials);
        }
    }

    pub(crate) const fn stand_in_line(&mut self) {
        self.register_only = true;
    }

    pub(crate) const fn require_permit(&mut self) {
        self.needs_permit = true;
    }

    pub(crate) fn add_path(&mut self, now: Instant) {
        self.paths.add();
        self.path_up_at = Some(self.dispatch.now.max(now));
    }

    pub(crate) const fn set_reached(&mut self, is_reached: bool) {
        self.serials.set_reached(is_reached);
    }

    pub(crate) fn record_healthy(&mut self, at: Instant) {
        self.fed_at = self.fed_at.max(at);
    }

    pub(crate) fn poll_output(&mut self) -> Option<Output> {
        self.dispatch.poll()
    }

    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        let phase = match &self.phase {
            Phase::Idle | Phase::Probing | Phase::Leaving(_) | Phase::Stopped(_) => None,
            Phase::Registering(registering) => registering
                .retake
                .as_ref()
                .map(|term| term.undefended_stop_time(&self.dispatch)),
            Phase::Challenge(_) if self.register_only => None,
            Phase::Challenge(challenge) => {
                let deadlines = [challenge.next_deadline(), self.next_peek_at()];
                deadlines.into_iter().flatten().min()
            }
            Phase::Win(win) => win
                .retaken_term()
                .map(|term| term.undefended_stop_time(&self.dispatch)),
            Phase::Owning(owning) if self.is_lapsed() => Some(owning.term.next_round_at()),
            Phase::Owning(owning) => Some(owning.term.next_deadline(&self.dispatch)),
            Phase::Resting { until } => Some(*until),
        };
        phase.into_iter().chain(self.sequence.retry_at).min()
    }

    pub(crate) fn status(&self) -> Status {
        match &self.phase {
            Phase::Idle => Status::Idle,
            Phase::Probing
            | Phase::Registering(Registering { retake: None, .. })
            | Phase::Challenge(_)
            | Phase::Resting { .. } => Status::Contending,
            Phase::Win(win) if win.retaken_term().is_none() => Status::Contending,
            Phase::Registering(_) | Phase::Win(_) => Status::Retaking,
            Phase::Owning(owning) if owning.term.is_settled() => Status::Owner,
            Phase::Owning(_) => Status::Held,
            Phase::Leaving(_) => Status::Leaving,
            Phase::Stopped(stopped) => Status::Stopped(stopped.clone()),
        }
    }

    pub(crate) fn stage(&self) -> Stage {
        match &self.phase {
            Phase::Idle => Stage::Idle,
            Phase::Probing => Stage::Probing,
            Phase::Registering(Registering { retake: None, .. }) => Stage::Registering,
            Phase::Registering(_) => Stage::RetakeRegistering,
            Phase::Challenge(challenge) => challenge.stage(),
            Phase::Win(win) if win.retaken_term().is_none() => Stage::Winning,
            Phase::Win(_) => Stage::Retaking,
            Phase::Owning(owning) if owning.term.is_settled() => Stage::Owner,
            Phase::Owning(_) => Stage::Held,
            Phase::Leaving(_) => Stage::Leaving,
            Phase::Resting { .. } => Stage::Resting,
            Phase::Stopped(stopped) => Stage::of_stopped(stopped),
        }
    }

    pub(crate) fn succession(&self) -> Option<Succession> {
        self.term().map(|term| term.succession)
    }

    pub(crate) fn set_guards(&mut self, guards: Guards) {
        self.dispatch.config.guards = guards;
    }

    /// See [`super::Arbitration::normalized`].
    pub(crate) fn normalized(&self) -> (Self, Vec<(CommandId, CommandId)>) {
        let mut machine = self.clone();
        let now = machine.dispatch.now;
        let renamed = machine.dispatch.normalize();
        let rename = |id: CommandId| {
            let pair = renamed.iter().find(|(old, _)| *old == id);
            pair.map(|(_, new)| *new)
        };
        machine.fed_at = normalize_instant(machine.fed_at, now).min(NORMALIZED_NOW);
        machine.path_up_at = machine.path_up_at.map(|at| normalize_instant(at, now));
        if let Some(pauses) = &mut machine.pauses {
            pauses.normalize(now);
        }
        machine.twins.normalize(now);
        machine.marks.normalize(now);
        for at in &mut machine.foreign_removed {
            *at = normalize_instant(*at, now);
        }
        machine.sequence.awaited = machine.sequence.awaited.and_then(rename);
        machine.sequence.retry_at = machine
            .sequence
            .retry_at
            .map(|at| normalize_instant(at, now));
        match &mut machine.phase {
            Phase::Idle | Phase::Probing | Phase::Stopped(_) => {}
            Phase::Registering(registering) => registering.normalize(now),
            Phase::Challenge(challenge) => challenge.normalize(now),
            Phase::Win(win) => win.normalize(now),
            Phase::Owning(owning) => owning.normalize(now, &rename),
            Phase::Leaving(leaving) => leaving.normalize(now),
            Phase::Resting { until } => *until = normalize_instant(*until, now),
        }
        (machine, renamed)
    }

    /// Returns the reservation type for this node's nexuses, as the last state shows them.
    fn wanted_kind(&self) -> ReservationType {
        let seen = self.seen.as_ref().zip(self.key);
        let nexuses = Nexuses {
            paths: self.dispatch.config.paths.into(),
            registered: seen.map_or(0, |(state, key)| verdict::count_registrations(state, key)),
            may_grow: self.path_traits.may_grow,
        };
        reservation_type(&self.capabilities, nexuses)
    }

    fn stands(&self, guard: Guard) -> bool {
        self.dispatch.config.guards.stands(guard)
    }

    fn owner_of(&self, key: Key) -> KeyOwner {
        let config = &self.dispatch.config;
        let former = KeyParts::decode(key).filter(|_| self.former_keys.contains(&key));
        let cluster = former.map_or(config.cluster, |parts| parts.cluster);
        match self.stop_mark(key).filter(|mark| mark.cluster == cluster) {
            Some(mark) if mark.owner == config.node => KeyOwner::OwnNode,
            Some(mark) => KeyOwner::Peer(mark.owner),
            None => KeyOwner::of(key, cluster, config.node),
        }
    }

    /// Returns whether this node's key appears on a nexus where this node never registered it, and
    /// emits an event if so.
    fn key_is_shared(&mut self, state: &PersistentState, key: Key) -> bool {
        let can = &self.capabilities;
        if can.host_registration
            || can.registers_several
            || !self.dispatch.is_enabled(Guard::KeySentNoFurther)
        {
            return false;
        }
        let nexuses = u32::try_from(count_ports_with_key(state, key)).unwrap_or(u32::MAX);
        let sent = self.key_sent;
        let shared = Some(key) == self.key && nexuses > sent;
        if shared {
            self.dispatch.emit(Event::KeyShared { key, nexuses, sent });
        }
        shared
    }

    /// Returns whether PTPL_A must be 1.
    fn demands_aptpl(&self, guard: Guard) -> bool {
        !self.dispatch.config.policy.accept_no_aptpl && self.dispatch.is_enabled(guard)
    }

    /// Returns whether a reservation under `key` results from this node's own deliberate action.
    fn reserved_deliberately(&self, key: Key) -> bool {
        self.may_hold == Some(key) || !self.dispatch.is_enabled(Guard::HoldingIsEarned)
    }

    /// Returns whether a take would evict foreign keys. Beside a holder of this cluster it does
    /// not: the holder would remove them if it were alive, and so does its successor.
    fn evicts(&self, state: &PersistentState) -> bool {
        let holder = state.reservation.and_then(|held| held.key);
        let is_ours = holder.is_some_and(|key| self.owner_of(key) != KeyOwner::Foreign);
        !is_ours && !self.foreign_registrations(state).is_empty()
    }

    /// Returns the foreign registrations that forbid a take.
    fn blocking_registrations(&self, state: &PersistentState) -> Vec<Registration> {
        if self.dispatch.config.policy.evict_foreign || !self.evicts(state) {
            return Vec::new();
        }
        self.foreign_registrations(state)
    }

    fn foreign_registrations(&self, state: &PersistentState) -> Vec<Registration> {
        let foreign =
            |registration: &&Registration| self.owner_of(registration.key) == KeyOwner::Foreign;
        state
            .registrations
            .iter()
            .filter(foreign)
            .cloned()
            .collect()
    }

    // ------------------------------------------------------------------ time

    fn term(&self) -> Option<&Term> {
        match &self.phase {
            Phase::Owning(owning) => Some(&owning.term),
            Phase::Registering(registering) => registering.retake.as_ref(),
            Phase::Win(win) => win.retaken_term(),
            Phase::Idle
            | Phase::Probing
            | Phase::Challenge(_)
            | Phase::Leaving(_)
            | Phase::Resting { .. }
            | Phase::Stopped(_) => None,
        }
    }

    /// Stops the state machine and returns `true` if the self-stop age is reached. This check runs
    /// before any input is handled, because a reply older than the self-stop age proves nothing.
    fn stop_if_expired(&mut self) -> bool {
        let Some(term) = self.term() else {
            return false;
        };
        if !term.is_expired(&self.dispatch) || self.is_lapsed() {
            return false;
        }
        let age = term.age(&self.dispatch);
        self.stop(Stopped::SelfStop { age });
        true
    }

    fn run_timers(&mut self) {
        let now = self.dispatch.now;
        if self.sequence.retry_at.is_some_and(|at| now >= at) {
            self.sequence.retry_at = None;
            self.resume();
        }
        match &self.phase {
            Phase::Challenge(_) => self.check_when_due(),
            Phase::Owning(_) => self.defend_when_due(),
            Phase::Resting { until } if now >= *until => self.probe(),
            Phase::Idle
            | Phase::Probing
            | Phase::Registering(_)
            | Phase::Win(_)
            | Phase::Leaving(_)
            | Phase::Resting { .. }
            | Phase::Stopped(_) => {}
        }
    }

    // --------------------------------------------------- sequential commands

    /// Sends `verb` on `path` and makes it the awaited command.
    fn send(&mut self, path: PathId, verb: Verb) {
        self.paths.record_pending_register(path, &verb);
        self.sequence.retry_at = None;
        self.sequence.awaited = Some(self.dispatch.perform(path, verb));
    }

    /// Reads the state on a free path, preferring a registered one.
    fn read_state(&mut self) {
        self.read(Verb::ReadState);
    }

    fn read(&mut self, verb: Verb) {
        match self.find_idle_path() {
            Some(path) => self.send(path, verb),
            None => self.retry_later_with_reason("no path is free"),
        }
    }

    fn find_idle_path(&self) -> Option<PathId> {
        self.paths
            .best_for_read(|path| !self.dispatch.is_busy(path))
    }

    /// Handles a command without a definite outcome. The phase resumes with a read after a short
    /// delay.
    fn retry_later(&mut self, answer: &Answer) {
        let why = failure_text(answer).unwrap_or_else(|| format!("unexpected answer: {answer}"));
        self.retry_later_with_reason(&why);
    }

    fn retry_later_with_reason(&mut self, why: &str) {
        if self.skip_lone_announcement() {
            return;
        }
        self.sequence.failures += 1;
        let retaking = self.term().is_some();
        if self.sequence.failures >= FAILURES_MAX && !retaking {
            self.give_up(why);
        } else {
            self.sequence.retry_at =
                Some(self.dispatch.now + self.dispatch.config.times.defend_interval / 2);
        }
    }

    fn resume(&mut self) {
        // A waiting node must notice the end of an outage, and a read changes nothing.
        let is_waiting = match &self.phase {
            Phase::Probing => self.dispatch.config.policy.wait,
            Phase::Leaving(leaving) => leaving.contends_again(),
            Phase::Idle
            | Phase::Registering(_)
            | Phase::Challenge(_)
            | Phase::Win(_)
            | Phase::Owning(_)
            | Phase::Resting { .. }
            | Phase::Stopped(_) => false,
        };
        if is_waiting && self.paths.usable().is_empty() {
            self.paths.clear_failures();
        }
        match &self.phase {
            Phase::Probing => self.read(Verb::ReadCapabilities),
            Phase::Challenge(challenge) if challenge.checks_aptpl() => {
                self.read(Verb::ReadCapabilities);
            }
            Phase::Registering(_) | Phase::Challenge(_) | Phase::Win(_) | Phase::Leaving(_) => {
                self.read_state();
            }
            Phase::Idle | Phase::Owning(_) | Phase::Resting { .. } | Phase::Stopped(_) => {}
        }
    }

    /// Gives up after too many commands without a definite outcome.
    fn give_up(&mut self, why: &str) {
        if let Phase::Leaving(_) = &self.phase {
            self.finish_leaving(false);
            return;
        }
        if self.dispatch.config.policy.wait {
            // Rest for a whole round, so as not to hammer a disk that fails immediately.
            let times = &self.dispatch.config.times;
            let until = self.dispatch.now
                + times.defend_interval
                + self.dispatch.config.rechallenge_delay();
            self.dispatch.emit(Event::Lost {
                holder: None,
                again_at: Some(until),
            });
            self.leave(AfterLeaving::Rest(until));
        } else {
            self.refuse(Refused::NoPath(why.into()));
        }
    }

    /// Unregisters and stops without having owned the disk. An owner that cannot retake its disk
    /// stops as deposed instead, so that its client learns of the loss.
    fn refuse(&mut self, refused: Refused) {
        let after = match self.term() {
            Some(_) => Stopped::Deposed { holder: None },
            None => Stopped::Refused(refused),
        };
        self.leave(AfterLeaving::Stop(after));
    }

    /// Returns the options for every REGISTER, including one that unregisters. The APTPL bit of the
    /// last REGISTER from any nexus applies to the whole logical unit (SPC-4 5.13.5), including the
    /// owner's reservation.
    fn register_options(&self) -> RegisterOptions {
        RegisterOptions {
            aptpl: self.capabilities.aptpl_capable != Support::No && !self.aptpl_refused,
            ..RegisterOptions::default()
        }
    }

    fn stop(&mut self, stopped: Stopped) {
        self.sequence = CommandSequence::default();
        self.phase = Phase::Stopped(stopped.clone());
        self.dispatch.emit(Event::Stopped(stopped));
    }

    fn depose(&mut self, holder: Option<Reservation>) {
        self.stop(Stopped::Deposed { holder });
    }

    // -------------------------------------------------------------- requests

    /// Stops after a hand-over, without any further command unless a successor is named. A
    /// hand-over cannot be undone once the write of its marker was sent, even if that write failed.
    /// The next owner removes this node's registration.
    fn park(&mut self) {
        if self.new_successor_wait().is_some() {
            self.leave(AfterLeaving::Stop(Stopped::Parked));
        } else if !matches!(self.phase, Phase::Stopped(_)) {
            self.stop(Stopped::Parked);
        }
    }

    fn release(&mut self) {
        let withdrawn = AfterLeaving::Stop(Stopped::Withdrawn);
        let announces = self.new_announcement(&withdrawn).is_some();
        match &mut self.phase {
            Phase::Stopped(_) => {}
            Phase::Resting { .. } if announces => self.leave(withdrawn),
            Phase::Idle | Phase::Resting { .. } => self.stop(Stopped::Withdrawn),
            Phase::Leaving(leaving) => leaving.request_stop(announces),
            // An unreserved disk would admit the lost write.
            Phase::Owning(_) | Phase::Registering(_) | Phase::Win(_)
                if self.paths.has_lost_write() =>
            {
                self.stop(Stopped::Released { confirmed: false });
            }
            Phase::Owning(_) => {
                self.leave(AfterLeaving::Stop(Stopped::Released { confirmed: true }));
            }
            Phase::Probing | Phase::Registering(_) | Phase::Challenge(_) | Phase::Win(_) => {
                if self.sequence.awaited.is_some() {
                    self.leave_requested = true;
                } else {
                    self.leave(AfterLeaving::Stop(self.requested_stop_state()));
                }
            }
        }
    }

    /// Returns the final state for a machine that is asked to stop.
    fn requested_stop_state(&self) -> Stopped {
        match self.term() {
            Some(_) => Stopped::Released { confirmed: true },
            None => Stopped::Withdrawn,
        }
    }

    fn on_path_changed(&mut self, path: PathId, usable: bool) {
        if usable {
            self.path_up_at = Some(self.dispatch.now);
        }
        if self.paths.set_usable(path, usable) {
            // A recovered path is usable only after it has been registered with the term's key.
            let reported_on_join = usable && matches!(self.phase, Phase::Owning(_));
            if !reported_on_join {
                self.dispatch.emit(Event::Path { path, usable });
            }
        }
    }
}
