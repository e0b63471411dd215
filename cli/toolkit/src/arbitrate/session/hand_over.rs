//! Obeys `qctl disk hand-over --to`.

use super::Session;
use qlog::maintenance::Ending;
use quorum_arbiter::hand_over::Successor;
use quorum_arbiter::host::presence::PresenceFile;
use quorum_arbiter::term::Tenant as _;
use quorum_protocol::tenancy::{Input, Phase};

impl Session<'_> {
    /// Ends the term as SIGUSR2 does, in favour of `successor`.
    pub(super) fn on_hand_over_request(&mut self, successor: Successor) {
        let phase = self.term.phase();
        if !matches!(phase, Phase::Owning | Phase::Stopping) {
            return;
        }
        if let Some(node) = successor {
            self.successor = successor;
            self.term.arbiter.name_successor(node);
            self.print_remark(&format!(
                "an operator has asked for a hand-over to node {node}"
            ));
        }
        self.history
            .requested_ending
            .get_or_insert(Ending::HandOver);
        // A second request to stop would kill the command.
        if phase == Phase::Owning {
            self.step(Input::AskedToStop);
        }
    }

    /// Shows that the term is over, if the arbiter now waits for a successor instead of stopping.
    pub(super) fn show_wait_for_successor(&self) {
        if self.successor.is_some() {
            self.status.end_term();
            self.presence_file.iter().for_each(PresenceFile::refresh);
        }
    }
}
