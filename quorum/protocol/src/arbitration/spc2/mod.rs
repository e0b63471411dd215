//! Arbitration by SPC-2 RESERVE and LUN reset, as in the Windows 2000 Cluster Service.
//!
//! ```text
//! Idle --Start--> Probing --> Contention -------------> Win ----> Owning
//!                   ^  |       TUR; held: LUN reset,  barrier,   RESERVE every d,
//!                   |  |       drain, poll for w,     RESERVE    settle g, then Owner
//!                   |  |       RESERVE once             |            |    |
//!                   |  refused    |         |           |            |    | conflict: deposed
//!                   |  |          |       lost          |            |    | reset: RESERVE again
//!                Resting <--------|--- wait +-----------+            |    v
//!                   |             +--> Leaving (RELEASE) <-- Release-+  Stopped
//!                   +---- Release ---> Stopped
//! ```
//!
//! [`contention`] challenges, [`backoff`] decides when to challenge again, [`win`] turns a take
//! into a term, and [`defence`] runs the rounds.
//!
//! SPC-2 does not reveal the holder. The only signal is that TEST UNIT READY conflicts for every
//! other nexus. A reset clears any reservation, and goes unnoticed if another process consumes the
//! unit attention. The disk is therefore unprotected between a reset and the next RESERVE.
//!
//! Invariants:
//! * A GOOD response does not prove that the disk is free, because another node may just have reset
//!   it. The disk is probed for a full challenge wait before RESERVE.
//! * RESERVE is sent once per wait. An attention restarts the wait, and a conflict loses the race.
//! * After a win this node defends for the settle time and starts nothing.
//! * An owner releases the disk only after a RESERVE, sent after the release request, has proved
//!   its ownership. RELEASE proves nothing, because it also returns GOOD, with no effect, for a
//!   nexus that is not the holder.
//!
//! The machine never writes, and never resets more than the LUN. It also never sends a RESERVE
//! after a conflict.

mod backoff;
mod contention;
mod defence;
mod win;

use super::dispatch::{CommandSequence, Dispatch, NORMALIZED_NOW, failure_text, normalize_instant};
use super::{
    CommandId, Config, Event, Guards, Input, PathId, Refused, Stage, Status, Stopped, Succession,
};
use crate::Instant;
use backoff::Backoff;
use contention::Contention;
use defence::Owning;
use scsi::reservation::{
    Answer, Attention, AttentionKind, Capabilities, Exchange, PersistentState, Reply, Support, Verb,
};
use win::Win;

/// An SPC-2 reservation belongs to one nexus.
const PATH: PathId = PathId(0);
/// Number of consecutive commands without a definite outcome after which a contender gives up. A
/// target may need seconds to recover from a reset, and is retried every half defend interval.
const FAILURES_MAX: u32 = 32;
/// Maximum number of RELEASE attempts while the disk returns attentions.
const RELEASES_MAX: u32 = 8;

/// The arbitration machine for SPC-2 reservations.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Spc2 {
    dispatch: Dispatch,
    /// Whether the host may have writes of an earlier term, which a reset would admit.
    has_old_writes: bool,
    capabilities: Capabilities,
    phase: Phase,
    /// The outstanding command and its retry state.
    sequence: CommandSequence,
    /// When the client last reported that it is alive.
    fed_at: Instant,
    described: bool,
    /// Whether a stop request is waiting for the outstanding command.
    leave_requested: bool,
    /// Whether a RESERVE was sent that may be in effect.
    may_hold: bool,
    /// Whether the driver reports the path as up.
    path_is_up: bool,
    backoff: Backoff,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
enum Phase {
    Idle,
    Probing,
    Contention(Contention),
    Win(Win),
    Owning(Owning),
    Leaving { after: AfterRelease, tries: u32 },
    Resting { until: Instant },
    Stopped(Stopped),
}

/// What comes after RELEASE.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
enum AfterRelease {
    Rest(Instant),
    Stop(Stopped),
}

impl AfterRelease {
    /// Handles a stop request while leaving. A contender withdraws. For a former owner or a refused
    /// node the outcome is unchanged.
    fn request_stop(&mut self) {
        if matches!(self, Self::Rest(_) | Self::Stop(Stopped::NotTaken { .. })) {
            *self = Self::Stop(Stopped::Withdrawn);
        }
    }
}

impl Spc2 {
    pub(crate) fn new(config: Config, has_old_writes: bool) -> Self {
        assert!(config.paths > 0, "an arbiter needs a path");
        Self {
            dispatch: Dispatch::new(config),
            has_old_writes,
            capabilities: Capabilities::default(),
            phase: Phase::Idle,
            sequence: CommandSequence::default(),
            fed_at: Instant::ZERO,
            described: false,
            leave_requested: false,
            may_hold: false,
            path_is_up: true,
            backoff: Backoff::default(),
        }
    }

    pub(crate) fn handle(&mut self, now: Instant, input: Input) {
        self.dispatch.now = self.dispatch.now.max(now);
        if matches!(self.phase, Phase::Stopped(_)) || self.stop_if_expired() {
            return;
        }
        match input {
            Input::Start { .. } => self.start(),
            Input::Answer {
                id,
                sent_at,
                exchange,
            } => self.on_response(id, sent_at, exchange),
            Input::Fed => self.fed_at = self.dispatch.now,
            Input::Park => self.park(),
            Input::Stalled => self.renew_ownership_proof(),
            Input::Release => self.release(),
            Input::PathChanged { path, usable } => self.on_path_changed(path, usable),
            Input::HandedOver => self.on_handed_over(),
            // These inputs do not apply. SPC-2 has no keys or marks, and the disk is not retaken
            // after a power loss.
            Input::Tick | Input::Serials { .. } | Input::Mark { .. } | Input::Epoch { .. } => {}
        }
        self.run_timers();
    }

    /// See [`super::Arbitration::disk_was_reset`].
    pub(crate) fn disk_was_reset(&mut self, now: Instant) {
        self.dispatch.now = self.dispatch.now.max(now);
        if !matches!(self.phase, Phase::Stopped(_)) && !self.stop_if_expired() {
            self.on_kernel_reset_notice();
            self.count_wait_from_now();
        }
    }

    pub(crate) fn record_healthy(&mut self, at: Instant) {
        self.fed_at = self.fed_at.max(at);
    }

    pub(crate) fn poll_output(&mut self) -> Option<super::Output> {
        self.dispatch.poll()
    }

    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        let phase = match &self.phase {
            Phase::Contention(contention) => contention.next_deadline(),
            Phase::Owning(owning) => Some(owning.term.next_deadline(&self.dispatch)),
            Phase::Resting { until } => Some(*until),
            Phase::Idle
            | Phase::Probing
            | Phase::Win(_)
            | Phase::Leaving { .. }
            | Phase::Stopped(_) => None,
        };
        phase.into_iter().chain(self.sequence.retry_at).min()
    }

    pub(crate) fn status(&self) -> Status {
        match &self.phase {
            Phase::Idle => Status::Idle,
            Phase::Probing | Phase::Contention(_) | Phase::Win(_) | Phase::Resting { .. } => {
                Status::Contending
            }
            Phase::Owning(owning) if owning.is_releasing() => Status::Leaving,
            Phase::Owning(owning) if owning.term.is_settled() => Status::Owner,
            Phase::Owning(_) => Status::Held,
            Phase::Leaving { .. } => Status::Leaving,
            Phase::Stopped(stopped) => Status::Stopped(stopped.clone()),
        }
    }

    pub(crate) fn stage(&self) -> Stage {
        match &self.phase {
            Phase::Idle => Stage::Idle,
            Phase::Probing => Stage::Probing,
            Phase::Contention(contention) => contention.stage(),
            Phase::Win(_) => Stage::Winning,
            Phase::Owning(owning) if owning.is_releasing() => Stage::Leaving,
            Phase::Owning(owning) if owning.term.is_settled() => Stage::Owner,
            Phase::Owning(_) => Stage::Held,
            Phase::Leaving { .. } => Stage::Leaving,
            Phase::Resting { .. } => Stage::Resting,
            Phase::Stopped(stopped) => Stage::of_stopped(stopped),
        }
    }

    pub(crate) fn succession(&self) -> Option<Succession> {
        match &self.phase {
            Phase::Owning(owning) => Some(owning.term.succession),
            Phase::Idle
            | Phase::Probing
            | Phase::Contention(_)
            | Phase::Win(_)
            | Phase::Leaving { .. }
            | Phase::Resting { .. }
            | Phase::Stopped(_) => None,
        }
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
        machine.backoff.normalize(now);
        machine.sequence.awaited = machine.sequence.awaited.and_then(rename);
        machine.sequence.retry_at = machine
            .sequence
            .retry_at
            .map(|at| normalize_instant(at, now));
        match &mut machine.phase {
            Phase::Contention(contention) => contention.normalize(now),
            Phase::Win(win) => win.normalize(now),
            Phase::Owning(owning) => owning.normalize(now),
            Phase::Leaving {
                after: AfterRelease::Rest(until),
                ..
            }
            | Phase::Resting { until } => *until = normalize_instant(*until, now),
            Phase::Idle | Phase::Probing | Phase::Leaving { .. } | Phase::Stopped(_) => {}
        }
        (machine, renamed)
    }

    fn stop_if_expired(&mut self) -> bool {
        let Phase::Owning(owning) = &self.phase else {
            return false;
        };
        if !owning.term.is_expired(&self.dispatch) {
            return false;
        }
        let age = owning.term.age(&self.dispatch);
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
            Phase::Contention(_) => self.contend_when_due(),
            Phase::Owning(_) => self.defend_when_due(),
            Phase::Resting { until } if now >= *until => self.probe(),
            Phase::Idle
            | Phase::Probing
            | Phase::Win(_)
            | Phase::Leaving { .. }
            | Phase::Resting { .. }
            | Phase::Stopped(_) => {}
        }
    }

    // ----------------------------------------------------------------- probe

    fn start(&mut self) {
        self.fed_at = self.dispatch.now;
        if self.phase != Phase::Idle {
            return;
        }
        if self.dispatch.config.paths > 1 {
            self.refuse(Refused::Unsupported(
                "support for several paths (an SPC-2 reservation belongs to one nexus)".into(),
            ));
        } else {
            self.probe();
        }
    }

    fn probe(&mut self) {
        self.sequence = CommandSequence::default();
        self.phase = Phase::Probing;
        self.send(Verb::ReadCapabilities);
    }

    fn on_probe_response(&mut self, verb: &Verb, answer: &Answer) {
        match answer {
            Answer::Done(Reply::Capabilities(capabilities)) => {
                self.capabilities = *capabilities;
                self.probe_state();
            }
            Answer::Done(Reply::State(state)) => self.on_probe_state(state),
            // PERSISTENT RESERVE IN conflicts while an SPC-2 reservation is held. This answer
            // therefore shows that the disk uses SPC-2, as this node does.
            Answer::Conflict { .. } | Answer::Unsupported if *verb == Verb::ReadCapabilities => {
                self.probe_state();
            }
            Answer::Conflict { .. } | Answer::Unsupported => {
                self.on_probe_state(&PersistentState::default());
            }
            Answer::Done(Reply::Good)
            | Answer::Attention(_)
            | Answer::Refused(_)
            | Answer::OutcomeUnknown(_)
            | Answer::NotSent(_) => self.retry_later(answer),
        }
    }

    fn probe_state(&mut self) {
        if self.capabilities.spc2 == Support::No {
            self.refuse(Refused::Unsupported("SPC-2 RESERVE".into()));
        } else if self.capabilities.persistent == Support::No {
            self.on_probe_state(&PersistentState::default());
        } else {
            self.send(Verb::ReadState);
        }
    }

    fn on_probe_state(&mut self, state: &PersistentState) {
        if !self.described {
            self.described = true;
            self.dispatch.emit(Event::Found {
                reservation: state.reservation,
                registrations: state.registrations.clone(),
            });
        }
        if state.registrations.is_empty() {
            self.contend();
        } else {
            self.refuse(Refused::OtherProtocol);
        }
    }

    // ------------------------------------------------------------- responses

    fn on_response(&mut self, id: CommandId, sent_at: Instant, exchange: Exchange) {
        let Some(sent) = self.dispatch.complete(id) else {
            return;
        };
        let sent_at = sent_at.max(sent.sent_at).min(self.dispatch.now);
        let Exchange { answer, attentions } = exchange;
        let mut all_attentions = attentions;
        if let Answer::Attention(attention) = &answer {
            all_attentions.push(*attention);
        }
        for attention in &all_attentions {
            self.dispatch.emit(Event::Attention {
                path: PATH,
                attention: *attention,
            });
        }
        if let Some(why) = failure_text(&answer) {
            self.dispatch.emit(Event::Trouble {
                path: PATH,
                verb: sent.verb.name(),
                why,
            });
        }
        self.update_may_hold(&sent.verb, &answer);
        if all_attentions.iter().copied().any(is_reset) {
            self.record_reservation_cleared();
        }
        if self.sequence.awaited != Some(id) {
            return;
        }
        self.sequence.awaited = None;
        if matches!(answer, Answer::Done(_) | Answer::Conflict { .. }) {
            self.sequence.failures = 0;
        }
        if self.leave_requested && !matches!(self.phase, Phase::Leaving { .. }) {
            self.leave(AfterRelease::Stop(Stopped::Withdrawn));
            return;
        }
        match &self.phase {
            Phase::Probing => self.on_probe_response(&sent.verb, &answer),
            Phase::Contention(_) => self.on_contention_response(sent_at, &answer, &all_attentions),
            Phase::Win(_) => self.on_win_response(&sent.verb, sent_at, &answer),
            Phase::Owning(_) => self.on_round_response(sent_at, &answer),
            Phase::Leaving { .. } => self.on_release_response(&answer),
            Phase::Idle | Phase::Resting { .. } | Phase::Stopped(_) => {}
        }
    }

    /// Clears `may_hold` if the response shows that this node has no reservation.
    fn update_may_hold(&mut self, verb: &Verb, answer: &Answer) {
        let gone = matches!(answer, Answer::Conflict { .. });
        let released = matches!(verb, Verb::Spc2Release) && matches!(answer, Answer::Done(_));
        if gone || released {
            self.may_hold = false;
        }
    }

    // --------------------------------------------------- sequential commands

    fn send(&mut self, verb: Verb) {
        self.sequence.retry_at = None;
        if self.dispatch.is_busy(PATH) {
            self.retry_later_with_reason("the path is busy");
            return;
        }
        if verb == Verb::Spc2Reserve {
            self.may_hold = true;
        }
        self.sequence.awaited = Some(self.dispatch.perform(PATH, verb));
    }

    fn retry_later(&mut self, answer: &Answer) {
        let why = failure_text(answer).unwrap_or_else(|| format!("unexpected answer: {answer}"));
        self.retry_later_with_reason(&why);
    }

    fn retry_later_with_reason(&mut self, why: &str) {
        self.sequence.failures += 1;
        if self.sequence.failures < FAILURES_MAX {
            self.sequence.retry_at =
                Some(self.dispatch.now + self.dispatch.config.times.defend_interval / 2);
        } else if let Phase::Leaving { .. } = &self.phase {
            self.finish_leaving(false);
        } else if self.dispatch.config.policy.wait {
            self.on_race_lost();
        } else {
            self.refuse(Refused::NoPath(why.into()));
        }
    }

    fn resume(&mut self) {
        match &self.phase {
            Phase::Probing => self.send(Verb::ReadCapabilities),
            Phase::Contention(_) => self.contend_again(),
            Phase::Win(_) => self.advance_win(),
            Phase::Leaving { .. } => self.send(Verb::Spc2Release),
            Phase::Idle | Phase::Owning(_) | Phase::Resting { .. } | Phase::Stopped(_) => {}
        }
    }

    // -------------------------------------------------------------- stopping

    /// Handles a lost race. Losers retry after one challenge wait, in node order. If a live owner
    /// defended against this node's reset, the node backs off much longer.
    fn on_race_lost(&mut self) {
        let config = &self.dispatch.config;
        let (since, was_defended) = match &self.phase {
            Phase::Contention(contention) => (contention.since(), contention.has_reset()),
            Phase::Idle
            | Phase::Probing
            | Phase::Win(_)
            | Phase::Owning(_)
            | Phase::Leaving { .. }
            | Phase::Resting { .. }
            | Phase::Stopped(_) => (self.dispatch.now, false),
        };
        let next =
            self.dispatch.now.max(since + config.times.challenge_wait) + config.rechallenge_delay();
        if was_defended {
            self.backoff.record_defeat(self.dispatch.now, &config.times);
        }
        let waits = config.policy.wait;
        self.dispatch.emit(Event::Lost {
            holder: None,
            again_at: waits.then(|| next.max(self.backoff.until)),
        });
        self.leave(if waits {
            AfterRelease::Rest(next)
        } else {
            AfterRelease::Stop(Stopped::NotTaken { holder: None })
        });
    }

    fn refuse(&mut self, refused: Refused) {
        self.leave(AfterRelease::Stop(Stopped::Refused(refused)));
    }

    /// Releases any reservation that this node may hold, and continues with `after`.
    fn leave(&mut self, after: AfterRelease) {
        self.leave_requested = false;
        self.sequence = CommandSequence::default();
        self.phase = Phase::Leaving { after, tries: 0 };
        if self.may_hold {
            self.send(Verb::Spc2Release);
        } else {
            self.finish_leaving(true);
        }
    }

    fn on_release_response(&mut self, answer: &Answer) {
        let Phase::Leaving { tries, .. } = &mut self.phase else {
            return;
        };
        *tries += 1;
        let again = *tries < RELEASES_MAX;
        match answer {
            Answer::Done(_) | Answer::Conflict { .. } => self.finish_leaving(true),
            Answer::Attention(_) if again => self.send(Verb::Spc2Release),
            Answer::Attention(_)
            | Answer::Refused(_)
            | Answer::Unsupported
            | Answer::OutcomeUnknown(_)
            | Answer::NotSent(_) => self.finish_leaving(false),
        }
    }

    fn finish_leaving(&mut self, confirmed: bool) {
        let Phase::Leaving { after, .. } = &self.phase else {
            return;
        };
        match after.clone() {
            AfterRelease::Rest(until) => {
                self.sequence = CommandSequence::default();
                self.phase = Phase::Resting { until };
            }
            AfterRelease::Stop(Stopped::Released { .. }) => {
                self.stop(Stopped::Released { confirmed });
            }
            AfterRelease::Stop(stopped) => self.stop(stopped),
        }
    }

    fn stop(&mut self, stopped: Stopped) {
        self.sequence = CommandSequence::default();
        self.report_exposure(&stopped);
        self.phase = Phase::Stopped(stopped.clone());
        self.dispatch.emit(Event::Stopped(stopped));
    }

    /// Stops as parked. Writing the hand-over marker was the point of no return, and the
    /// reservation stays until a reset clears it.
    fn park(&mut self) {
        if !matches!(self.phase, Phase::Stopped(_)) {
            self.stop(Stopped::Parked);
        }
    }

    fn release(&mut self) {
        match &mut self.phase {
            Phase::Stopped(_) => {}
            Phase::Idle | Phase::Resting { .. } => self.stop(Stopped::Withdrawn),
            Phase::Leaving { after, .. } => after.request_stop(),
            Phase::Owning(_) => self.request_release(),
            Phase::Probing | Phase::Contention(_) | Phase::Win(_) => {
                if self.sequence.awaited.is_some() {
                    self.leave_requested = true;
                } else {
                    self.leave(AfterRelease::Stop(Stopped::Withdrawn));
                }
            }
        }
    }

    fn on_path_changed(&mut self, path: PathId, usable: bool) {
        if path != PATH || usable == self.path_is_up {
            return;
        }
        self.path_is_up = usable;
        self.dispatch.emit(Event::Path { path, usable });
        if usable {
            self.defend_after_login();
        }
    }
}

/// Returns whether this attention means that the reservation was cleared.
fn is_reset(attention: Attention) -> bool {
    match attention.kind() {
        AttentionKind::PowerOn | AttentionKind::Reset | AttentionKind::NexusLoss => true,
        AttentionKind::ReservationsPreempted
        | AttentionKind::ReservationsReleased
        | AttentionKind::RegistrationsPreempted
        | AttentionKind::CommandsCleared
        | AttentionKind::Other => false,
    }
}
