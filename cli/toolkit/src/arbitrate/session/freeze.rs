//! `--freeze-for`: connects the keeper's freezer and the arbiter's resumed terms to `Tenancy`.

use super::{Message, Session};
use crate::arbitrate::record::What;
use crate::disk::held::describe_protection;
use quorum_arbiter::arbiter::internal::{access_right_of, can_outlast_pause, end_term};
use quorum_arbiter::arbiter::now;
use quorum_protocol::tenancy::Input;
use quorum_protocol::tenancy::internal::{FreezeInput, FreezeOutput, handle_freeze, poll_freeze};
use std::io;

impl Session<'_> {
    /// Gives `Tenancy` the current access right, and reports if that belongs to a resumed term.
    pub(super) fn refresh_right(&mut self) {
        let Some(ownership) = self.arbiter.ownership() else {
            return;
        };
        self.tenancy.set_access_right(access_right_of(&ownership));
        if std::mem::replace(&mut self.term, ownership.term()) != ownership.term() {
            handle_freeze(&mut self.tenancy, now(), FreezeInput::Resumed);
            if let Some(command) = &self.command {
                command.follow(ownership);
            }
        }
    }

    /// Reports when `--freeze-for` stops protecting the command, and when it does so again.
    pub(super) fn report_protection(&mut self) {
        let (Some(_), Some(ownership)) = (self.args.freeze_for, self.arbiter.ownership()) else {
            return;
        };
        let active = can_outlast_pause(&ownership);
        if std::mem::replace(&mut self.is_protected, active) != active {
            let words = describe_protection(active).to_owned();
            self.print(What::FreezeProtection { active, words });
        }
    }

    pub(super) fn step_freeze(&mut self, input: FreezeInput) {
        self.refresh_right();
        handle_freeze(&mut self.tenancy, now(), input);
        self.step(Input::Tick);
    }

    pub(super) fn execute_freeze_outputs(&mut self) {
        while let Some(output) = poll_freeze(&mut self.tenancy) {
            match output {
                FreezeOutput::Sync => self.spawn_mount_action(|it| Message::Synced(it.sync())),
                FreezeOutput::Thaw(until) => self.command.iter().for_each(|it| it.thaw(until)),
                FreezeOutput::EndTerm => end_term(&self.arbiter),
            }
        }
    }

    pub(super) fn on_sync_result(&mut self, synced: io::Result<()>) {
        let Err(error) = synced else {
            return self.step_freeze(FreezeInput::Synced);
        };
        let what = self.describe_mount();
        self.print_remark(&format!(
            "{what} has failed during the pause, so the command cannot continue: {error}"
        ));
        self.step_freeze(FreezeInput::NotSynced);
    }
}
