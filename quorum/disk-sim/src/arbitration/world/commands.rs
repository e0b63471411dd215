//! The lifecycle of a command (issued, sent, executed, completed) and the faults at each step.

use super::{ArrivingCommand, Step, World};
use crate::arbitration::checkers::{Excuse, Property};
use crate::arbitration::disk::Nexus;
use crate::arbitration::faults::{Fault, FaultKind};
use crate::arbitration::node::{Belief, TriggeredEvent, UnsentCommand as Held};
use crate::san::Fate;
use quorum_protocol::Instant;
use quorum_protocol::arbitration::{Arbitration, Message, Mode, PathId, Stage, is_canary};
use scsi::reservation::{Answer, Exchange, Refusal, Uncertainty, Unsent, Verb};
use std::time::Duration;

/// BUSY (SAM-5).
const STATUS_BUSY: u8 = 0x08;

impl World {
    pub(super) fn send(&mut self, index: usize, path: PathId, verb: Verb, timeout: Duration) {
        let held = Held {
            path,
            verb,
            timeout,
            decided_at: self.now,
        };
        if self.nodes[index].paused {
            self.nodes[index].unsent.push(held);
        } else {
            self.send_now(index, held);
        }
    }

    /// Sends a command from its host, possibly long after it was issued.
    pub(super) fn send_now(&mut self, index: usize, held: Held) {
        let Held {
            path,
            verb,
            timeout: bound,
            decided_at,
        } = held;
        let stalled = self.now.saturating_since(decided_at);
        let node = &mut self.nodes[index];
        let number = node.number;
        let trip = node.round_trip;
        let incarnation = node.incarnation;
        let nexus = node.nexuses[usize::from(path.0)];
        let is_triggered = |(name, _): &mut (&str, TriggeredEvent)| verb.name().contains(*name);
        if let Some((_, what)) = node.ambushes.pop_front_if(is_triggered) {
            let within = u64::try_from(trip.as_micros()).unwrap_or(u64::MAX) * 2;
            let after = Duration::from_micros(self.rng.below(within));
            self.schedule(after, Step::Ambush { node: number, what });
        }
        let fault = self.draw_fault(index, path, &verb);
        if let Some(fault) = fault {
            self.count_and_trace_fault(fault.kind(), || {
                format!("n{number} {}: {fault:?}", verb.name())
            });
            self.record_fault_excuse(index, fault, bound);
        }
        let unknown = Answer::OutcomeUnknown;
        let timed_out = Some((bound, unknown(Uncertainty::TimedOut)));
        // When the command is executed, if ever, and the answer that replaces the disk's, if any.
        let (effect, instead) = match fault {
            Some(Fault::NoPath) => {
                let gone = Answer::NotSent(Unsent::NoPath("gone".into()));
                (None, Some((Duration::ZERO, gone)))
            }
            Some(Fault::Busy) => {
                let busy = Answer::Refused(Refusal::Status(STATUS_BUSY));
                (None, Some((trip, busy)))
            }
            Some(Fault::Transport { took_effect }) => {
                let why = Uncertainty::Transport("the connection was reset".into());
                (took_effect.then_some(trip / 2), Some((trip, unknown(why))))
            }
            Some(Fault::LoseRequest) => (None, timed_out),
            Some(Fault::LoseReply) => (Some(trip / 2), timed_out),
            Some(Fault::Zombie(late)) => (Some(late), timed_out),
            Some(Fault::Slow(late)) => (Some(late / 2), timed_out.filter(|_| late > bound)),
            None => match self.draw_fate(index, path, &verb, bound) {
                Fate::Delayed(by) => (Some(by + trip / 2), timed_out.filter(|_| by + trip > bound)),
                Fate::Refused {
                    answer,
                    is_executed,
                } => (is_executed.then_some(trip / 2), Some((trip, answer))),
                Fate::Lost => (None, timed_out),
                Fate::Stuck(span) => (None, Some((span, unknown(Uncertainty::TimedOut)))),
            },
        };
        let way_back = match fault {
            Some(Fault::Slow(late)) => late / 2,
            _ => trip / 2,
        };
        let sent_at = self.nodes[index].clock.to_local_time(self.now);
        if let Some(after) = effect {
            let effect = ArrivingCommand {
                node: number,
                incarnation,
                nexus,
                path,
                verb,
                sent_at,
                reply_at: instead.is_none().then(|| self.now + after + way_back),
                late: stalled + after > bound,
                clock_stopped: self.nodes[index].clock_stopped_in_term,
            };
            self.schedule(after, Step::Effect(effect));
        }
        if let Some((after, answer)) = instead {
            let returned = Message::Returned {
                path,
                sent_at,
                at: sent_at + after,
                exchange: answer.into(),
            };
            self.reply(index, after, returned);
        }
    }

    /// Reports a command fault to the live-owner checker. The fault may make it acceptable for the
    /// owner to lose the disk.
    fn record_fault_excuse(&mut self, index: usize, fault: Fault, bound: Duration) {
        let now = self.now;
        let node = &self.nodes[index];
        let number = node.number;
        let live = &mut self.checkers.live_owner;
        match fault {
            Fault::LoseRequest | Fault::LoseReply | Fault::Zombie(_) | Fault::Transport { .. } => {
                live.lost_command(now, number);
            }
            Fault::Slow(late) if late <= node.config.times.round_trip => {}
            Fault::Slow(late) => live.lost_command(now + late.min(bound), number),
            Fault::NoPath | Fault::Busy => live.on_node_fault(now, number),
        }
    }

    fn draw_fault(&mut self, index: usize, path: PathId, verb: &Verb) -> Option<Fault> {
        let node = &mut self.nodes[index];
        if !node.path_up[usize::from(path.0)] {
            return Some(Fault::NoPath);
        }
        let named = node
            .faults
            .iter()
            .position(|(name, _)| verb.name().contains(name.as_str()));
        if let Some(place) = named {
            return Some(node.faults.remove(place).1);
        }
        if self.spared == Some(node.number) {
            return None;
        }
        self.chances.draw(&mut self.rng)
    }

    // ---------------------------------------------------------------- effect

    pub(super) fn apply_arriving_command(&mut self, effect: ArrivingCommand) {
        if self.now < self.outage_until {
            // During an outage the disk does not respond, so the command times out.
            if let Some(reply_at) = effect.reply_at {
                let exchange = Answer::OutcomeUnknown(Uncertainty::TimedOut).into();
                self.schedule_response(&effect, reply_at, exchange);
            }
            return;
        }
        // Under SCSI-2, a late RESERVE takes the disk, and any late command may consume a unit
        // attention.
        let eats = effect.late && self.disk.has_attentions(effect.nexus);
        if effect.late && effect.verb == Verb::Spc2Reserve || eats && self.mode() == Mode::Spc2 {
            self.checkers.live_owner.disk_trouble(self.now);
        }
        if let Verb::Reset { .. } = effect.verb
            && self.mode() == Mode::Spc2
        {
            self.note_reset();
        }
        let index = self.index_of(effect.node);
        self.nodes[index].blind |= eats;
        if self.nodes[index].eats_attentions {
            self.count_and_trace_fault(FaultKind::AttentionsEaten, || format!("n{}", effect.node));
            if self.mode() == Mode::Spc2 {
                self.checkers.live_owner.disk_trouble(self.now);
                self.nodes[index].blind |= self.disk.has_attentions(effect.nexus);
            }
            self.disk.drain_attentions(effect.nexus);
        }
        let owner = self.holding_owner();
        let was_open = self.disk.is_open();
        let exchange = self.perform_watched(effect.nexus, &effect.verb);
        self.trace_detail(|| {
            format!(
                "   n{} {}{} -> {}",
                effect.node,
                if effect.late { "LATE " } else { "" },
                crate::arbitration::words::verb_word(&effect.verb),
                crate::arbitration::words::answer_word(&exchange.answer)
            )
        });
        if let Verb::Reserve { .. } = effect.verb
            && matches!(exchange.answer, Answer::Done(_))
        {
            self.note_retake(&effect, index);
        }
        if effect.verb == Verb::ClearTaskSet {
            // A node that cannot detect a reset does not run a barrier after it. Writes that the
            // disk accepts after such a reset are therefore excused.
            self.nodes[index].cleared_at = Some(self.now);
            // A reset just before the barrier has left the disk unreserved, and no unit attention
            // remains to report that reset.
            let is_unnoticed = self.disk.is_open() && !self.disk.has_attentions(effect.nexus);
            self.nodes[index].blind &= is_unnoticed;
        }
        if effect.verb == Verb::Spc2Reserve && matches!(exchange.answer, Answer::Done(_)) {
            self.note_reserve(&effect, index);
        }
        if let Verb::Register { new: Some(_), .. } = effect.verb
            && matches!(exchange.answer, Answer::Done(_))
        {
            self.record_registration(effect.node, effect.nexus, effect.late);
        }
        if let Some(owner) = owner {
            self.check_key(&effect, owner);
        }
        if was_open != self.disk.is_open() {
            self.on_holder_change();
        }
        if let Some(reply_at) = effect.reply_at {
            self.schedule_response(&effect, reply_at, exchange);
        }
    }

    fn schedule_response(&mut self, effect: &ArrivingCommand, at: Instant, exchange: Exchange) {
        let clock = &self.nodes[self.index_of(effect.node)].clock;
        let reply = Step::Reply {
            node: effect.node,
            incarnation: effect.incarnation,
            message: Message::Returned {
                path: effect.path,
                sent_at: effect.sent_at,
                at: clock.to_local_time(at),
                exchange,
            },
        };
        self.schedule(at.saturating_since(self.now), reply);
    }

    /// Records a successful SCSI-2 RESERVE. If the command was abandoned, or its sender is unaware
    /// that its term is over, the disk will accept that nexus's old writes.
    fn note_reserve(&mut self, effect: &ArrivingCommand, index: usize) {
        self.nodes[index].reserve_took_effect_at = Some(self.now);
        let node = &self.nodes[index];
        if node.clock_stopped_in_term {
            self.checkers.live_owner.disk_trouble(self.now);
        }
        let node = &self.nodes[index];
        let believes = node.belief != Belief::Nothing && node.incarnation == effect.incarnation;
        if !believes || effect.late {
            self.on_late_reserve(effect.nexus);
        }
        let node = &self.nodes[index];
        if believes && node.term < self.checkers.deposed_writes.term() {
            self.on_owner_revived(index);
        }
    }

    /// Handles a deposed owner that retakes the disk. Its clock had stopped, and a CLEAR or a power
    /// loss has removed all registrations. It sees the newer epoch only after reserving the disk,
    /// so its pending writes land in the meantime. They also land if the RESERVE takes effect after
    /// the owner has stopped.
    fn note_retake(&mut self, effect: &ArrivingCommand, index: usize) {
        let node = &self.nodes[index];
        let term = node.term;
        let believes = node.belief != Belief::Nothing && node.incarnation == effect.incarnation;
        let over = believes && term < self.checkers.deposed_writes.term();
        if over
            && node.clock_stopped_in_term
            && self.opened_by_operator
            && self.checkers.deposed_writes.on_deposed_owner_reserved(term)
        {
            self.counts.revived += 1;
        }
        let node = &self.nodes[index];
        let stopped =
            node.belief == Belief::Nothing && (node.clock_stopped_in_term || effect.clock_stopped);
        if stopped && effect.late && self.opened_by_operator {
            self.on_late_retake(effect.nexus);
        }
    }

    /// Returns the owner whose key holds the reservation, in persistent mode.
    fn holding_owner(&self) -> Option<usize> {
        if self.mode() == Mode::Spc2 {
            return None;
        }
        let owner = self.nodes.iter().position(|node| {
            node.belief != Belief::Nothing
                && !node.tenant.is_leaving()
                // Skip a contender that is withdrawing but had already learned that it won the
                // disk.
                && node.machine.as_ref().map(Arbitration::stage) != Some(Stage::Leaving)
                && node.clock.to_local_time(self.now) < node.proved_until
        })?;
        self.holds_reservation(owner).then_some(owner)
    }

    /// Returns whether one of this node's nexuses holds the reservation under the key of the node's
    /// term. A late REGISTER can leave that key on one path, while a retake has reserved the disk
    /// under a new key on another path. The old key then holds no reservation, and the retake must
    /// remove it.
    fn holds_reservation(&self, index: usize) -> bool {
        let node = &self.nodes[index];
        let retakes = node.machine.as_ref().map(Arbitration::stage) == Some(Stage::Retaking);
        let key = if retakes {
            node.registered_as
        } else {
            node.key
        };
        let holds = |nexus: &Nexus| self.disk.holds(*nexus) && self.disk.key_of(*nexus) == key;
        key.is_some() && node.nexuses.iter().any(holds)
    }

    fn check_key(&mut self, effect: &ArrivingCommand, owner: usize) {
        let node = &self.nodes[owner];
        let number = node.number;
        let protected = self.checkers.live_owner.protected == Some(number);
        let well = protected || self.has_been_healthy(owner);
        // The owner puts its key back, and `live_owner` checks that it does so in time.
        let is_canary =
            matches!(effect.verb, Verb::Register { new: Some(key), .. } if is_canary(key));
        let still = is_canary || self.holds_reservation(owner);
        // Only commands from the owner's current incarnation count as its own.
        let own = effect.node == number && effect.incarnation == node.incarnation;
        let by = if own { number } else { 0 };
        let found = self
            .checkers
            .own_key
            .after_effect(by, number, well, effect.verb.name(), still);
        if found.is_ok() && !still {
            self.counts.count_excuse(Excuse::KeyOfTroubledOwner);
        }
        self.checkers.record_if_violated(Property::OwnKey, found);
    }
}
