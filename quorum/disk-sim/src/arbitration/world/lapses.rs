//! Observes the turns that a machine takes within one stage: those of twins, and of lapsed terms.

use super::World;
use crate::arbitration::turns::Turn;
use quorum_protocol::arbitration::{Arbitration, Refused, Stage, Stopped, is_canary};
use scsi::reservation::Verb;

impl World {
    /// Observes a command that a machine in `stage` has issued.
    pub(super) fn watch_canary(&mut self, stage: Stage, verb: &Verb) {
        let Verb::Register { existing, new, .. } = verb else {
            return;
        };
        let turn = match (existing.is_some_and(is_canary), stage) {
            (false, Stage::Leaving) if new.is_some_and(is_canary) => Turn::WithdrawalAnnounced,
            _ if new.is_some_and(is_canary) => Turn::CanaryPlaced,
            (true, Stage::Held | Stage::Owner) => Turn::CanaryPutBack,
            (true, _) => Turn::CanarySurvived,
            (false, _) => return,
        };
        self.counts.count_turn(turn);
    }

    /// Observes a node that may freeze its command, after each step of its arbiter.
    pub(super) fn watch_lapse(&mut self, index: usize) {
        let node = &mut self.nodes[index];
        let stage = node.machine.as_ref().map(Arbitration::stage);
        let term = node.latest_term.state;
        let (Some(term), Some(Stage::Owner), Some(_)) = (term, stage, node.program.freeze_for)
        else {
            return;
        };
        let is_lapsed = term.is_fenced(node.clock.to_local_time(self.now));
        let (number, key, lapse) = (node.number, node.key, &mut node.lapse);
        let is_in_doubt = lapse.unanswered.iter().any(|(sent, _)| Some(*sent) == key);
        let lapse_turn = match (
            std::mem::replace(&mut lapse.is_lapsed, is_lapsed),
            is_lapsed,
        ) {
            (false, true) => Some(Turn::Lapsed),
            (true, false) if is_in_doubt => Some(Turn::ResumedByGuarantor),
            (true, false) => Some(Turn::Resumed),
            (false, false) | (true, true) => None,
        };
        let is_off = !term.can_outlast_pause;
        let protection_turn = match (std::mem::replace(&mut lapse.is_unprotected, is_off), is_off) {
            (false, true) => Some(Turn::ProtectionOff),
            (true, false) => Some(Turn::ProtectionBack),
            (false, false) | (true, true) => None,
        };
        for turn in lapse_turn.into_iter().chain(protection_turn) {
            self.counts.count_turn(turn);
            self.trace_detail(|| format!("   n{number}: {}", turn.name()));
        }
    }

    /// Observes why a machine has stopped.
    pub(super) fn watch_end(&mut self, index: usize, why: &Stopped) {
        let node = &self.nodes[index];
        let turn = match why {
            _ if node
                .machine
                .as_ref()
                .is_some_and(Arbitration::has_kept_disk_closed) =>
            {
                Turn::KeptClosed
            }
            Stopped::Deposed { .. } if node.lapse.is_lapsed => Turn::LapseDeposed,
            Stopped::SelfStop { .. } if node.lapse.is_lapsed => Turn::LapseEnded,
            Stopped::Refused(Refused::DuplicateNode { .. }) => Turn::TwinWithdrew,
            Stopped::Refused(Refused::CannotRegister(_)) => Turn::CannotRegister,
            _ => return,
        };
        self.counts.count_turn(turn);
    }
}
