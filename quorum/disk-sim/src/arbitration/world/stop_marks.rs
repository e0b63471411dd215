//! Provokes hand-overs by stop marks, and passes what the nodes do with those to their checker.

use super::World;
use crate::arbitration::checkers::Property;
use crate::arbitration::checkers::stop_marks::{Leaver, is_mark};
use crate::arbitration::faults::{ABANDONED_IN_FLIGHT_MAX, Fault};
use crate::arbitration::node::TriggeredEvent;
use crate::arbitration::turns::Turn;
use crate::rng::Rng;
use quorum_protocol::arbitration::{Stage, StopMarks};
use scsi::reservation::{Key, Verb};

/// The name of the command that leaves a mark.
const SWAP: &str = "REGISTER";

/// How many nodes per thousand ignore marks as version 0.1.6 does, in a world that has them.
const IGNORING_NODES_PER_MILLE: u64 = 250;

/// How many owners per thousand are stopped soon, in a storm with stop marks.
const STOPPED_OWNERS_PER_MILLE: u64 = 500;

impl World {
    /// Makes most nodes leave stop marks and watch for them.
    pub(crate) fn draw_stop_marks_from(&mut self, mut rng: Rng) {
        for node in &mut self.nodes {
            if !rng.chance(IGNORING_NODES_PER_MILLE) {
                node.program.stop_marks = StopMarks::Watched;
            }
        }
        // A SAN world has its own stops, and must know of every fault.
        self.stop_mark_rng = (!self.is_san).then_some(rng);
    }

    /// Lets an operator stop a new owner soon, and often spoils its swap.
    pub(super) fn maybe_plan_hand_over(&mut self, index: usize) {
        let node = &mut self.nodes[index];
        let (number, wait) = (node.number, node.config.times.challenge_wait);
        let is_exempt = self.healed || self.spared == Some(number);
        let Some(rng) = self.stop_mark_rng.as_mut().filter(|_| !is_exempt) else {
            return;
        };
        if !rng.chance(STOPPED_OWNERS_PER_MILLE) {
            return;
        }
        let late = Fault::Zombie(rng.up_to(ABANDONED_IN_FLIGHT_MAX));
        let fault = rng.pick(&[None, None, Some(Fault::LoseReply), Some(late)]);
        node.faults.extend(fault.map(|it| (SWAP.to_owned(), it)));
        let pause = TriggeredEvent::Pause(rng.up_to(wait * 3));
        let events = [pause, TriggeredEvent::PowerLoss, TriggeredEvent::Die];
        if rng.chance(200) {
            node.ambushes.push_back((SWAP, rng.pick(&events)));
        }
        let after = rng.up_to(wait);
        self.schedule_triggered_event(after, number, TriggeredEvent::Park);
    }

    /// Observes a command that a machine in `stage` has issued.
    pub(super) fn watch_stop_mark(&mut self, index: usize, stage: Stage, verb: &Verb) {
        let turn = match *verb {
            Verb::Register {
                existing,
                new: Some(mark),
                ..
            } if is_mark(mark) => {
                let leaver = self.leaver(index);
                let found = self.checkers.stop_marks.on_swap(leaver, existing, mark);
                self.record_for_node(index, Property::Takes, found);
                Turn::MarkLeft
            }
            Verb::Preempt { victim, .. }
                if stage == Stage::Taking && victim.is_some_and(is_mark) =>
            {
                if self.is_handed_over(index, victim) {
                    Turn::MarkTaken
                } else {
                    Turn::MarkChallenged
                }
            }
            _ => return,
        };
        self.counts.count_turn(turn);
    }

    fn leaver(&self, index: usize) -> Leaver {
        let node = &self.nodes[index];
        Leaver {
            node: node.config.node,
            key: node.key,
            is_working: node.tenant.service.is_some() || node.writes_out > 0,
            successor: self.successor_of(index),
        }
    }

    /// Returns whether a node may preempt `victim` without a wait.
    pub(super) fn is_handed_over(&self, index: usize, victim: Option<Key>) -> bool {
        let node = &self.nodes[index];
        node.program.stop_marks != StopMarks::Ignored
            && (self.checkers.stop_marks).spares_wait(victim, node.config.node)
    }

    /// Returns the marks that a node can recognise as those of its own number.
    pub(super) fn own_marks(&self, index: usize) -> Vec<Key> {
        let node = &self.nodes[index];
        let marks = self.checkers.stop_marks.left_by(node.config.node);
        (marks.filter(|_| node.program.stop_marks != StopMarks::Ignored)).collect()
    }

    /// Checks a term that begins or goes on under `key`.
    pub(super) fn watch_term_key(&mut self, index: usize, key: Option<Key>) {
        let found = self.checkers.stop_marks.check_term(key);
        self.record_for_node(index, Property::Terms, found);
    }
}
