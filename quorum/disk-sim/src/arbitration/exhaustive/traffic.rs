//! Commands and writes in flight to the disk, and their possible outcomes.

use super::{CommandState, World, nexus};
use quorum_protocol::Instant;
use quorum_protocol::arbitration::{CommandId, Input};
use scsi::logical_unit::{Accepted, Config as UnitConfig, MemoryMedia, Shared};
use scsi::reservation::{Answer, Exchange, Reply, Uncertainty, Verb};
use scsi::reservations::Reservations as _;
use scsi::reservations::over_device::OverDevice;
use scsi::wire::cdb::{Access, BlockRange, Command};
use scsi::wire::status::Status;
use std::time::Duration;

impl World {
    pub(super) fn execute_command(&mut self, index: usize) {
        let (node, verb) = (
            self.commands[index].node,
            self.commands[index].verb.0.clone(),
        );
        let shared = Shared::new(UnitConfig::default());
        shared.with(|unit, _| std::mem::swap(unit, &mut self.unit));
        let mut session = OverDevice::new(shared.device(nexus(node)));
        let mut exchange = session.perform(&verb, Duration::from_secs(1));
        shared.with(|unit, _| std::mem::swap(unit, &mut self.unit));
        if let Answer::Done(Reply::State(state)) = &mut exchange.answer {
            state.generation = 0;
        }
        if self.commands[index].fate == CommandState::Late {
            if verb == Verb::Spc2Reserve {
                // A late RESERVE takes the disk, which no SCSI-2 protocol can prevent.
                self.excuse_all_nodes();
            }
            self.commands.remove(index);
        } else {
            self.commands[index].fate = CommandState::Coming(Box::new(exchange));
        }
    }

    fn excuse_all_nodes(&mut self) {
        for node in &mut self.nodes {
            node.troubled = true;
        }
    }

    /// Injects a fault into a command. The timings allow for one lost command, so this fault alone
    /// must not cost an owner the disk.
    pub(super) fn inject_fault(&mut self, index: usize, fate: CommandState) {
        self.faults_left -= 1;
        self.commands[index].fate = fate;
    }

    pub(super) fn time_out(&mut self, index: usize) {
        let Some(id) = self.commands[index].id else {
            return;
        };
        let (node, sent_at) = (self.commands[index].node, self.commands[index].sent_at);
        if self.commands[index].fate == CommandState::Late {
            let late = &mut self.commands[index];
            late.id = None;
            late.ticks = 0;
        } else {
            self.commands.remove(index);
        }
        let timed_out = Answer::OutcomeUnknown(Uncertainty::TimedOut);
        self.deliver_answer(node, id, sent_at, timed_out.into());
    }

    pub(super) fn deliver_answer(
        &mut self,
        node: usize,
        id: CommandId,
        sent_at: Instant,
        exchange: Exchange,
    ) {
        let input = Input::Answer {
            id,
            sent_at,
            exchange,
        };
        self.deliver_input(node, input);
    }

    pub(super) fn accept_write(&mut self, index: usize) {
        let range = BlockRange::Ten { lba: 0, blocks: 1 };
        let access = Access::default();
        let cdb = Command::Write { range, access }.cdb();
        let nexus = nexus(self.writes[index].node);
        let open = !self.unit.is_reserved();
        // The host's driver retries a write after each of the few possible unit attentions.
        for _ in 0..8 {
            match self.unit.accept(&nexus, &cdb, &[0; 512]) {
                Accepted::Waits(tag) => {
                    let write = &mut self.writes[index];
                    write.accepted = Some(tag);
                    write.open = open;
                    return;
                }
                Accepted::Ended(outcome) if outcome.status == Status::CHECK_CONDITION => {}
                Accepted::Ended(_) => break,
            }
        }
        self.writes.remove(index);
    }

    pub(super) fn complete_write(&mut self, index: usize) {
        let write = self.writes.remove(index);
        let Some(tag) = write.accepted else {
            return;
        };
        let mut media = MemoryMedia::new();
        let outcome = self.unit.run(tag, &mut media);
        let landed = outcome.is_some_and(|outcome| outcome.status == Status::GOOD);
        // If a reset had left the disk unreserved, the write is not a violation. Those writes are
        // counted elsewhere.
        if landed && write.term < self.terms && !write.open {
            self.violated = Some("a deposed owner's write landed");
        }
    }
}
