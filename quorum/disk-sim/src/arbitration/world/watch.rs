//! Passes each node's inputs and outputs to the `takes` and `terms` checkers.

use super::World;
use crate::arbitration::checkers::{Excuse, Property, terms};
use crate::arbitration::disk::Nexus;
use crate::arbitration::node::{Belief, PendingCommand};
use quorum_protocol::Instant;
use quorum_protocol::arbitration::{
    Arbitration, BarrierKind, CommandId, Event, Input, Mode, Output, PathId, Stage, Stopped,
    is_canary,
};
use scsi::reservation::{Answer, AttentionKind, Exchange, Key, Reply, Verb};
use std::time::Duration;

/// Tolerance for rounding when converting a node's local time.
const ROUNDING_TOLERANCE: Duration = Duration::from_micros(1);

impl World {
    /// Observes an input before the machine handles it.
    pub(super) fn watch_input(&mut self, index: usize, input: &Input) {
        let shows = self.nodes[index].clock.to_local_time(self.now);
        let node = &mut self.nodes[index];
        match input {
            Input::Answer {
                id,
                sent_at,
                exchange,
            } => self.watch_answer(index, *id, *sent_at, exchange),
            Input::Mark { mark, .. } => node.seen.read_mark(*mark),
            Input::Epoch { still_ours, .. } => node.seen.read_epoch(*still_ours),
            Input::Start { .. } => node.fed_at = shows,
            // Keep the time of the first release request. The request may be repeated after the
            // release has begun.
            Input::Release if node.release_asked_at.is_none() => {
                node.release_asked_at = Some(self.now);
                node.held_when_asked = node.nexuses.iter().any(|nexus| self.disk.holds(*nexus));
            }
            Input::PathChanged { usable: true, .. } => node.path_came_at = shows,
            _ => {}
        }
    }

    fn watch_answer(&mut self, index: usize, id: CommandId, sent_at: Instant, exchange: &Exchange) {
        let shows = self.nodes[index].clock.to_local_time(self.now);
        let node = &mut self.nodes[index];
        let Some(place) = node.outstanding.iter().position(|out| out.id == id) else {
            return;
        };
        let PendingCommand { verb, path, .. } = node.outstanding.swap_remove(place);
        if let (Verb::Register { existing, new, .. }, Answer::OutcomeUnknown(_)) =
            (&verb, &exchange.answer)
            && existing != new
        {
            node.lapse.unanswered.extend(new.map(|key| (key, path)));
        }
        node.seen
            .answered(&node.config, shows, sent_at, &verb, exchange);
        let wins = node.machine.as_ref().map(Arbitration::stage) == Some(Stage::Winning);
        if wins && node.config.mode == Mode::Spc2 {
            // A reset has opened the disk, or may have.
            node.win.swept |= match &exchange.answer {
                Answer::Attention(met) => {
                    matches!(met.kind(), AttentionKind::PowerOn | AttentionKind::Reset)
                }
                Answer::OutcomeUnknown(_) => true,
                _ => false,
            };
        }
        if let Answer::Done(Reply::Good) = exchange.answer {
            match verb {
                Verb::Preempt { victim, .. } => {
                    let own = victim.is_some() && victim == node.registered_as;
                    node.win.swept |= !own;
                }
                Verb::Spc2Reserve => node.win.reserved_at = Some(sent_at),
                _ => {}
            }
        }
    }

    /// Observes a machine's outputs before they are executed.
    pub(super) fn watch_outputs(
        &mut self,
        index: usize,
        from: Stage,
        to: Stage,
        outputs: &[Output],
    ) {
        // A hostile disk may report a false state.
        let found = self.watch_step(index, from, to);
        self.record_for_node(index, Property::Takes, found);
        for output in outputs {
            match output {
                Output::Perform { id, path, verb, .. } => {
                    self.watch_canary(to, verb);
                    self.watch_stop_mark(index, to, verb);
                    self.watch_successor_wait(to, verb);
                    self.watch_command(index, to, *id, *path, verb);
                }
                Output::Event(event) => self.watch_event(index, event),
                Output::ProvedUntil(until) => self.nodes[index].reported_until = *until,
                Output::ReadMark { .. } | Output::ReadEpoch { .. } | Output::NeedSerials => {}
            }
        }
    }

    pub(super) fn record_for_node(
        &mut self,
        index: usize,
        property: Property,
        found: Result<(), String>,
    ) {
        let number = self.nodes[index].number;
        let found = found.map_err(|what| format!("n{number} {what}"));
        self.record_unless_hostile(property, found);
    }

    /// Records a violation, unless the disk is hostile: no property holds on a disk that reports
    /// false results.
    pub(super) fn record_unless_hostile(&mut self, property: Property, found: Result<(), String>) {
        if found.is_err() && self.is_hostile() {
            self.counts.count_excuse(Excuse::HostileDisk);
        } else {
            self.checkers.record_if_violated(property, found);
        }
    }

    /// Records the one-owner checker's result for a node.
    pub(super) fn record_one_owner(&mut self, number: u8, found: Result<(), String>) {
        if found.is_ok() && self.checkers.one_owner.has_rival(self.now, number) {
            self.counts.count_excuse(Excuse::ClockStood);
        }
        self.checkers.record_if_violated(Property::OneOwner, found);
    }

    fn watch_step(&mut self, index: usize, from: Stage, to: Stage) -> Result<(), String> {
        if to == Stage::Probing && from != Stage::Probing {
            self.nodes[index].seen.contends();
        }
        if matches!(
            (from, to),
            (Stage::Winning | Stage::Retaking, Stage::Held | Stage::Owner)
        ) {
            // The application only now learns that it has the disk.
            let node = &mut self.nodes[index];
            node.fed_at = node.clock.to_local_time(self.now);
        }
        let node = &self.nodes[index];
        match (from, to) {
            (Stage::Probing, Stage::Registering) => node
                .seen
                .check_first_register(&node.config, &self.own_marks(index)),
            (Stage::Held | Stage::Owner, Stage::RetakeRegistering) => {
                node.seen.check_retake_start()
            }
            (from, Stage::Resting | Stage::NotTaken)
                if from != to && self.all_commands_completed(index) =>
            {
                // A node that turns out to hold the disk keeps its key.
                let holds = |nexus: &Nexus| self.disk.holds(*nexus);
                let key = node.seen.key();
                let left = |nexus: &Nexus| key.is_some() && self.disk.key_of(*nexus) == key;
                if !node.nexuses.iter().any(holds) && node.nexuses.iter().any(left) {
                    return Err("has lost, and left its key on the disk".into());
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// Returns whether all paths are up and every command of the current attempt had a definite
    /// outcome.
    fn all_commands_completed(&self, index: usize) -> bool {
        let node = &self.nodes[index];
        let of_this_node = |step: &super::Step| matches!(step, super::Step::Effect(effect) if effect.node == node.number);
        node.seen.is_sure()
            && node.path_up.iter().all(|up| *up)
            && !self.queue.iter().any(of_this_node)
    }

    fn watch_command(&mut self, index: usize, to: Stage, id: CommandId, path: PathId, verb: &Verb) {
        let shows = self.nodes[index].clock.to_local_time(self.now);
        let is_true_stop_mark =
            matches!(verb, Verb::Preempt { victim, .. } if self.is_handed_over(index, *victim));
        let node = &mut self.nodes[index];
        node.outstanding.push(PendingCommand {
            id,
            path,
            verb: verb.clone(),
        });
        let config = &node.config;
        let (property, found) = match (to, verb) {
            (Stage::Taking, Verb::Preempt { key, victim, .. }) => (
                Property::Takes,
                node.seen
                    .check_take(config, shows, *key, *victim, is_true_stop_mark),
            ),
            (Stage::Taking, Verb::Reserve { key, .. }) => (
                Property::Takes,
                node.seen.check_take(config, shows, *key, None, false),
            ),
            (Stage::Taking, Verb::Spc2Reserve) => {
                (Property::Takes, node.seen.check_reserve(config, shows))
            }
            (Stage::Winning, Verb::Spc2Reserve | Verb::ClearTaskSet) => (
                Property::Terms,
                terms::check_win_command(&node.win, shows, config.times.self_stop),
            ),
            (
                Stage::Held | Stage::Owner,
                Verb::Register {
                    existing,
                    new: Some(new),
                    ..
                },
            ) if *existing != Some(*new) => {
                let proof_sent_at = node.reported_until - config.times.self_stop;
                let found = if proof_sent_at < node.path_came_at && config.mode == Mode::Persistent
                {
                    Err("registers a path that has come before a round has proved its term".into())
                } else {
                    Ok(())
                };
                (Property::Terms, found)
            }
            _ => return,
        };
        self.record_for_node(index, property, found);
    }

    fn watch_event(&mut self, index: usize, event: &Event) {
        let shows = self.nodes[index].clock.to_local_time(self.now);
        let node = &mut self.nodes[index];
        let times = node.config.times;
        match event {
            Event::Waiting { .. } if node.config.mode == Mode::Spc2 => {
                let found = node.seen.on_wait_started(shows);
                self.record_for_node(index, Property::Takes, found);
            }
            Event::Lost {
                again_at: Some(at),
                holder,
            } => {
                let (node, own_marks) = (&self.nodes[index], self.own_marks(index));
                let order = u32::from(node.config.node.0.saturating_sub(1) % 16);
                // A node that has given up for lack of answers has lost to nobody.
                let copy = holder.is_some() && node.seen.lost_to_a_copy(&node.config, &own_marks);
                let turn = shows + times.rechallenge_interval * order;
                let is_parked =
                    node.seen.is_parked() || self.is_handed_over(index, node.seen.noted());
                let found = if *at < turn && !is_parked {
                    Err("has lost, and contends again before its turn".into())
                } else if copy {
                    Err("has lost to a node with its own number, and contends again".into())
                } else {
                    Ok(())
                };
                self.record_for_node(index, Property::Takes, found);
            }
            Event::Retaken { .. } => {
                let found = node.seen.check_completed_retake(&node.config);
                self.record_for_node(index, Property::Takes, found);
            }
            Event::Defended { .. } => {
                node.seen.proved();
                let key = node.key;
                self.watch_term_key(index, key);
                self.watch_aptpl(index);
            }
            Event::Barrier(kind) => {
                node.win.barrier = Some((*kind, shows));
                node.win.swept = false;
            }
            Event::Taken => node.win.barrier = None,
            Event::Held { key, .. } => {
                node.seen.proved();
                let win = node.win;
                node.win = terms::Win {
                    held_at: Some(shows),
                    ..terms::Win::default()
                };
                let found = terms::barrier(&win, shows, times.settle);
                self.record_for_node(index, Property::Terms, found);
                self.watch_term_key(index, *key);
                self.watch_held(index, *key);
            }
            Event::Owner { .. } if node.config.mode == Mode::Spc2 => {
                // Without a barrier, the node reports even `Held` only after it has waited for the
                // settle time and checked its reservation again.
                let late = node.win.held_at == Some(shows);
                let proof_sent_at = node.reported_until - times.self_stop;
                if !late {
                    let found = terms::check_owner_event(&node.win, proof_sent_at, times.settle);
                    self.record_for_node(index, Property::Terms, found);
                }
            }
            Event::Stopped(Stopped::Released { confirmed: true }) => {
                let Some(asked_at) = node.release_asked_at else {
                    return;
                };
                let unproved = if node.config.mode == Mode::Spc2 {
                    // Any successful RESERVE proves that the node holds the disk. Allow for
                    // rounding in the conversion to global simulation time.
                    let reserved_at = node.win.reserved_at.map(|at| node.clock.to_world_time(at));
                    reserved_at.is_none_or(|at| at + ROUNDING_TOLERANCE < asked_at)
                } else {
                    // A winner that has not reported `Held` yet has no term, but has the disk.
                    let over =
                        node.term < self.checkers.deposed_writes.term() && !node.held_when_asked;
                    // A power loss erases the evidence that another node has owned the disk since.
                    over && asked_at > self.held_at && !self.opened_by_operator
                };
                if unproved {
                    let found = Err(
                        "says that it gave the disk back, and has not seen it to be its own".into(),
                    );
                    self.record_for_node(index, Property::Terms, found);
                }
            }
            Event::RoundFailed { .. } => node.round_failed_at = shows,
            _ => {}
        }
    }

    fn watch_held(&mut self, index: usize, key: Option<Key>) {
        let node = &self.nodes[index];
        let shows = node.clock.to_local_time(self.now);
        let sure = node.config.mode == Mode::Persistent
            && node.clock.runs()
            && node.clock_resumed_at.is_none()
            && shows < node.reported_until
            && !self.checkers.live_owner.disk_was_troubled(self.now);
        // On tgt, the key of a lost session stays listed but belongs to no nexus.
        let cut_off = |nexus: &Nexus| self.disk.is_listed_without(*nexus, key);
        if !sure || node.nexuses.iter().any(cut_off) {
            return;
        }
        // A twin may have swapped the key for its canary since the read. The next round undoes that.
        let is_own = |found: Option<Key>| found == key || found.is_some_and(is_canary);
        let mine = |nexus: &Nexus| self.disk.holds(*nexus) && is_own(self.disk.key_of(*nexus));
        let holds = node.nexuses.iter().any(mine);
        let proof_sent_at = node
            .clock
            .to_world_time(node.reported_until - node.config.times.self_stop);
        let persists = node.config.policy.accept_no_aptpl
            || self.aptpl_off_since.is_none_or(|at| at >= proof_sent_at)
            || self.disk.keeps_through_power_loss();
        let found = terms::check_held_event(holds, persists);
        self.record_for_node(index, Property::Terms, found);
    }

    /// Runs after a successful reservation check. Verifies that the owner re-enables APTPL soon
    /// after another initiator disabled it.
    fn watch_aptpl(&mut self, index: usize) {
        let Some(since) = self.aptpl_off_since else {
            return;
        };
        if self.disk.keeps_through_power_loss() {
            self.aptpl_off_since = None;
            return;
        }
        let node = &self.nodes[index];
        let long = node.config.times.defend_interval * 5;
        let demands = node.config.mode == Mode::Persistent && !node.config.policy.accept_no_aptpl;
        if demands
            && node.belief == Belief::Owner
            && self.now.saturating_since(since) > long
            && self.has_been_healthy(index)
        {
            let found =
                Err("owns a disk that the next power loss opens, and does not mend it".into());
            self.record_for_node(index, Property::Terms, found);
        }
    }

    /// Checks that a state machine gives up ownership when its application stops sending liveness
    /// signals, or when a read shows that the node has lost the disk.
    pub(super) fn watch_owner(&mut self, index: usize, input: &Input) {
        let node = &self.nodes[index];
        let shows = node.clock.to_local_time(self.now);
        let times = node.config.times;
        let found = terms::check_recently_fed(
            shows,
            node.fed_at,
            times.self_stop * 2 + times.defend_interval,
        );
        // A lapsed term grants nothing, and `self_stop` checks that.
        if node.program.freeze_for.is_none() || shows < node.proved_until {
            self.record_for_node(index, Property::Terms, found);
        }
        let node = &self.nodes[index];
        let Input::Answer {
            sent_at, exchange, ..
        } = input
        else {
            return;
        };
        let Answer::Done(Reply::State(state)) = &exchange.answer else {
            return;
        };
        // A twin's canary stands in for the key until the owner has put that back.
        if state.registrations.iter().any(|one| is_canary(one.key)) {
            return;
        }
        let mine = node.key.is_some_and(|key| state.has_key(key));
        let held = state.reservation.is_none_or(|held| held.key == node.key);
        // If a response arrives after a pause or during another round, the next round checks its
        // result again.
        let in_time =
            shows.saturating_since(*sent_at) <= times.round_trip && *sent_at > node.resumed_at;
        let in_round = *sent_at > node.round_failed_at || node.round_failed_at == shows;
        if !(mine && held)
            && in_time
            && in_round
            && node.late <= times.lateness
            && node.key.is_some()
        {
            let found = Err("has read that the disk is not its own, and goes on".into());
            self.record_for_node(index, Property::Terms, found);
        }
    }

    /// Returns whether this kind of barrier may fail to abort the writes of some earlier owner.
    pub(super) const fn is_weak_barrier(kind: BarrierKind) -> bool {
        // PREEMPT AND ABORT aborts only the writes of the preempted holder. It does not cover
        // earlier owners.
        matches!(kind, BarrierKind::SettleOnly | BarrierKind::Abort)
    }
}
