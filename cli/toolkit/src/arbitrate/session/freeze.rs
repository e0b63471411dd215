//! `--freeze-for`: connects the keeper's freezer and the arbiter's resumed terms to `Tenancy`.

use super::{Message, Session};
use crate::arbitrate::quorum_log::{LogLocation, unusable_log_error};
use crate::arbitrate::record::What;
use crate::common::words::quoted;
use crate::disk::held::describe_protection;
use qlog::OpenError;
use quorum_arbiter::arbiter::now;
use quorum_arbiter::log::LogError;
use quorum_protocol::tenancy::{
    FreezeInput, FreezeOutput, Input, Phase, handle_freeze, poll_freeze,
};
use std::io;

impl Session<'_> {
    /// Gives `Tenancy` the current access right, and reports if that belongs to a resumed term.
    pub(super) fn refresh_right(&mut self) {
        let Some(ownership) = self.arbiter.ownership() else {
            return;
        };
        self.tenancy.set_access_right(ownership.access_right());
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
        let active = ownership.can_outlast_pause();
        if std::mem::replace(&mut self.is_protected, active) != active {
            let words = describe_protection(active).to_owned();
            self.print(What::FreezeProtection { active, words });
        }
    }

    /// Reports, once for each cause, a log that keeps the command frozen.
    pub(super) fn report_thaw_obstacle(&mut self, error: &LogError) {
        let args = self.args;
        let (Some(place), Some(_), Phase::Owning) =
            (&args.log, args.freeze_for, self.tenancy.phase())
        else {
            return;
        };
        // Otherwise the cause is the disk, whose events are reported already.
        let is_proved = (self.arbiter.ownership()).is_some_and(|it| it.check().is_ok());
        if !is_proved || matches!(error, LogError::Fenced(_)) {
            return;
        }
        let mut obstacle = unusable_log_error(place, &args.disk, &args.cluster, error);
        if let (LogLocation::Disk, LogError::Open(OpenError::NotALog)) = (place, error) {
            obstacle.next = format!(
                "find out what has overwritten the log. Then stop qctl on all hosts, free the disk \
                 as `qctl disk show {}` explains, and run {}",
                quoted(&args.disk),
                obstacle.next
            );
        }
        let known = self.history.thaw_obstacle.as_ref();
        if known.is_none_or(|known| known.message != obstacle.message) {
            self.print_remark(&format!(
                "the command stays frozen until its log can be claimed, or --freeze-for ends: {} \
                 (next: {})",
                obstacle.message, obstacle.next
            ));
            self.manager
                .set_status("the command is frozen, because its log is unusable");
        }
        self.history.thaw_obstacle = Some(obstacle);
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
                FreezeOutput::Thaw(until) => {
                    // Otherwise the next proof repeats the order, or the term ends.
                    if self.take_address().is_ok() {
                        self.command.iter().for_each(|it| it.thaw(until));
                    }
                }
                FreezeOutput::EndTerm => self.arbiter.end_term(),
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
