//! Handles a response from the disk: records its attentions, updates the path's state, and resumes
//! the waiting phase.

use super::leave::AfterLeaving;
use super::win::tests_abort;
use super::{CommandId, Event, Instant, PathId, Persistent, Phase, Refused, failure_text};
use scsi::procedures::transient::sense_of;
use scsi::reservation::{
    Answer, Attention, AttentionKind, Capabilities, Exchange, PersistentState, Reply, Unsent, Verb,
};
use scsi::wire::sense::key::NOT_READY;

impl Persistent {
    pub(super) fn on_response(&mut self, id: CommandId, sent_at: Instant, exchange: Exchange) {
        let Some(sent) = self.dispatch.complete(id) else {
            return;
        };
        // Clamp the send time that the driver reports to the possible range.
        let sent_at = sent_at.max(sent.sent_at).min(self.dispatch.now);
        for attention in exchange.attentions {
            self.note_attention(sent.path, attention);
        }
        if let Answer::Attention(attention) = &exchange.answer {
            self.note_attention(sent.path, *attention);
        }
        if !self.swaps_canary(&sent.verb) && !tests_abort(&sent.verb) {
            self.paths
                .update_possible_keys(sent.path, &sent.verb, &exchange.answer);
        }
        if let (Phase::Challenge(_), Verb::Preempt { key, victim, .. }, Answer::OutcomeUnknown(_)) =
            (&self.phase, &sent.verb, &exchange.answer)
        {
            self.unanswered_take = victim.map(|victim| (*key, victim));
        }
        self.report_failure(sent.path, &sent.verb, &exchange.answer);
        self.observe_key(sent.path, &sent.verb, &exchange.answer);
        self.observe_for_pauses(sent.path, sent_at, &exchange.answer);
        if let Phase::Owning(_) = &self.phase {
            if !self.defend_against_twin(sent.path, &sent.verb, &exchange.answer) {
                self.on_round_response(id, sent.path, &sent.verb, sent_at, exchange.answer);
            }
            return;
        }
        if self.sequence.awaited != Some(id) {
            return;
        }
        self.sequence.awaited = None;
        if self.leave_requested && !matches!(self.phase, Phase::Leaving(_)) {
            self.leave(AfterLeaving::Stop(self.requested_stop_state()));
            return;
        }
        self.on_sequence_response(sent.path, &sent.verb, sent_at, exchange.answer);
    }

    fn on_sequence_response(
        &mut self,
        path: PathId,
        verb: &Verb,
        sent_at: Instant,
        answer: Answer,
    ) {
        match answer {
            Answer::Done(Reply::State(state)) => {
                self.sequence.failures = 0;
                self.seen = Some(state.clone());
                self.on_state(path, sent_at, &state);
            }
            Answer::Done(Reply::Capabilities(capabilities)) => {
                self.sequence.failures = 0;
                self.capabilities = capabilities;
                self.on_capabilities();
            }
            // Without REPORT CAPABILITIES, the disk's features are discovered by trying them.
            Answer::Unsupported if *verb == Verb::ReadCapabilities => {
                self.capabilities = Capabilities::default();
                self.on_capabilities();
            }
            answer @ (Answer::Done(_)
            | Answer::Conflict { .. }
            | Answer::Attention(_)
            | Answer::Refused(_)
            | Answer::Unsupported
            | Answer::OutcomeUnknown(_)
            | Answer::NotSent(_)) => self.on_other_response(path, verb, sent_at, &answer),
        }
    }

    fn on_state(&mut self, path: PathId, sent_at: Instant, state: &PersistentState) {
        match &self.phase {
            Phase::Probing => self.on_probe_state(state),
            Phase::Registering(_) => self.on_state_while_registering(state),
            Phase::Challenge(_) => self.on_challenge_state(state),
            Phase::Win(_) => self.on_win_state(path, sent_at, state),
            Phase::Leaving(_) => self.on_state_while_leaving(path, state),
            Phase::Idle | Phase::Owning(_) | Phase::Resting { .. } | Phase::Stopped(_) => {}
        }
    }

    fn on_capabilities(&mut self) {
        match &self.phase {
            Phase::Probing => self.read_state(),
            Phase::Challenge(_) => self.on_challenge_capabilities(),
            Phase::Win(_) => self.on_win_capabilities(),
            Phase::Idle
            | Phase::Registering(_)
            | Phase::Owning(_)
            | Phase::Leaving(_)
            | Phase::Resting { .. }
            | Phase::Stopped(_) => {}
        }
    }

    /// Handles responses to commands that change the disk, and failed reads.
    fn on_other_response(&mut self, path: PathId, verb: &Verb, sent_at: Instant, answer: &Answer) {
        let has_alternative = self.paths.has_untried_alternative(path);
        let is_path_at_fault = self.blame_path(path, answer);
        self.resume_after_other_response(path, verb, sent_at, answer);
        // The pause before a retry spares a disk that fails, but only one path has failed so far.
        if is_path_at_fault && has_alternative && self.sequence.retry_at.is_some() {
            self.sequence.retry_at = Some(self.dispatch.now);
            self.sequence.failures = self.sequence.failures.saturating_sub(1);
        }
    }

    /// Makes later commands prefer another path if this one has failed, and returns whether it has.
    fn blame_path(&mut self, path: PathId, answer: &Answer) -> bool {
        match answer {
            Answer::NotSent(Unsent::NoPath(_) | Unsent::NotPermitted(_)) => self.paths.fail(path),
            Answer::NotSent(_) | Answer::OutcomeUnknown(_) => self.paths.avoid(path),
            // The port is in standby or not yet available.
            _ if sense_of(answer).is_some_and(|sense| sense.key == NOT_READY) => {
                self.paths.avoid(path);
            }
            Answer::Done(_)
            | Answer::Conflict { .. }
            | Answer::Attention(_)
            | Answer::Refused(_)
            | Answer::Unsupported => return false,
        }
        true
    }

    fn resume_after_other_response(
        &mut self,
        path: PathId,
        verb: &Verb,
        sent_at: Instant,
        answer: &Answer,
    ) {
        if verb.is_read() {
            if self.phase == Phase::Probing && matches!(answer, Answer::Conflict { .. }) {
                // PERSISTENT RESERVE IN conflicts only under an SPC-2 reservation (SPC-2 5.5.1).
                self.refuse(Refused::OtherProtocol);
            } else if self.phase == Phase::Probing && *answer == Answer::Unsupported {
                self.refuse(Refused::Unsupported("persistent reservations".into()));
            } else {
                self.retry_later(answer);
            }
            return;
        }
        match &self.phase {
            Phase::Registering(_) => self.on_register_response(path, verb, sent_at, answer),
            Phase::Challenge(_) => self.on_take_response(verb, answer),
            Phase::Win(_) => self.on_win_response(path, verb, answer),
            Phase::Leaving(_) => self.on_leave_response(path, verb, answer),
            Phase::Probing => self.on_canary_response(answer),
            Phase::Idle | Phase::Owning(_) | Phase::Resting { .. } | Phase::Stopped(_) => {}
        }
    }

    fn note_attention(&mut self, path: PathId, attention: Attention) {
        match attention.kind() {
            AttentionKind::PowerOn | AttentionKind::Reset => self.attentions.reset = true,
            AttentionKind::ReservationsPreempted
            | AttentionKind::ReservationsReleased
            | AttentionKind::RegistrationsPreempted => self.attentions.preempted = true,
            AttentionKind::NexusLoss | AttentionKind::CommandsCleared | AttentionKind::Other => {}
        }
        if attention.kind() == AttentionKind::PowerOn {
            // The generation has started again at zero.
            if let Phase::Owning(owning) = &mut self.phase {
                owning.invalidate_aptpl();
            } else if let Phase::Win(win) = &mut self.phase {
                win.invalidate_aptpl();
            }
        }
        self.dispatch.emit(Event::Attention { path, attention });
    }

    fn report_failure(&mut self, path: PathId, verb: &Verb, answer: &Answer) {
        if let Some(why) = failure_text(answer) {
            self.dispatch.emit(Event::Trouble {
                path,
                verb: verb.name(),
                why,
            });
        }
    }
}
