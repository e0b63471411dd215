//! Checks that a rehearsal lists every command of a takeover, and that an owner's timed change is
//! harmless.

#[cfg(test)]
mod tests;

use super::World;
use crate::arbitration::checkers::Property;
use crate::arbitration::disk::Nexus;
use crate::arbitration::node::TimedChanges;
use quorum_protocol::arbitration::rehearsal::{CHANGE_GAP, Step};
use quorum_protocol::arbitration::{Arbitration, Event, Message, Output, Request, Stage};
use scsi::reservation::{Exchange, Verb};

impl World {
    /// Observes the outputs of a step that has ended in the stage `to`.
    pub(super) fn watch_rehearsal(&mut self, index: usize, to: Stage, outputs: &[Output]) {
        let is_clean = |one: &Output| matches!(one, Output::Event(Event::Defended { .. }));
        let follows_round = outputs.iter().any(is_clean);
        let timed = self.nodes[index]
            .machine
            .as_ref()
            .and_then(Arbitration::timed_change);
        for output in outputs {
            let Output::Perform { id, verb, .. } = output else {
                continue;
            };
            let found = if timed == Some(*id) {
                self.check_timed_change(index, verb, follows_round)
            } else if to != Stage::Leaving && Step::of(verb).is_none() {
                Err(format!("sends {}, which no rehearsal lists", verb.name()))
            } else {
                continue;
            };
            self.record_for_node(index, Property::Terms, found);
        }
        let node = &mut self.nodes[index];
        if follows_round && node.program.timed_changes == TimedChanges::Often {
            node.post(self.now, Message::Request(Request::TimeChange));
        }
    }

    fn check_timed_change(
        &mut self,
        index: usize,
        verb: &Verb,
        follows_round: bool,
    ) -> Result<(), String> {
        let node = &mut self.nodes[index];
        let shows = node.clock.to_local_time(self.now);
        let previous = node.timed_changes.last().copied();
        node.timed_changes.push(shows);
        let next_round = node.machine.as_ref().and_then(|it| it.next_deadline());
        let fault = if !matches!(verb, Verb::Register { existing, new, .. } if existing == new) {
            "could change a registration"
        } else if !follows_round {
            "follows no clean round"
        } else if next_round.is_some_and(|at| at < shows + node.config.times.command_bound) {
            "could delay the next round"
        } else if previous.is_some_and(|at| shows < at + CHANGE_GAP) {
            "exceeds the rate"
        } else {
            return Ok(());
        };
        Err(format!("times a change that {fault}"))
    }

    /// Executes a command. A key that replaces itself must change nothing, however late it arrives.
    pub(super) fn perform_watched(&mut self, nexus: Nexus, verb: &Verb) -> Exchange {
        if !matches!(verb, Verb::Register { existing, new, .. } if existing == new) {
            return self.disk.perform(nexus, verb);
        }
        let (before, persisted) = (self.disk.state(), self.disk.keeps_through_power_loss());
        let exchange = self.disk.perform(nexus, verb);
        let after = self.disk.state();
        let is_harmless = before.registrations == after.registrations
            && before.reservation == after.reservation
            && (self.disk.keeps_through_power_loss() || !persisted);
        if !is_harmless {
            let found = Err("a key that replaced itself has changed the disk".into());
            self.record_unless_hostile(Property::Terms, found);
        }
        exchange
    }

    /// Gives a running node new nexuses, as the migration of a guest does.
    #[cfg(any(test, feature = "script"))]
    pub(crate) fn move_to_new_nexuses(&mut self, number: u8) {
        let index = self.index_of(number);
        self.checkers.live_owner.on_node_fault(self.now, number);
        for path in 0..self.nodes[index].nexuses.len() {
            self.nodes[index].nexuses[path] = self.new_nexus();
        }
    }
}
