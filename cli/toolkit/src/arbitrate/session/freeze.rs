//! `--freeze-for`: reports what keeps the command from surviving a pause of the disk.

use super::Session;
use crate::arbitrate::quorum_log::{LogLocation, unusable_log_error};
use crate::arbitrate::record::What;
use crate::common::words::quoted;
use crate::disk::held::describe_protection;
use qlog::OpenError;
use quorum_arbiter::log::LogError;
use quorum_arbiter::term::{Tenant as _, TermEvent};
use quorum_protocol::tenancy::{FreezeInput, Phase};
use std::io;

impl Session<'_> {
    /// Reports when `--freeze-for` stops protecting the command, and when it does so again.
    pub(super) fn report_protection(&mut self) {
        let (Some(_), Some(ownership)) = (self.args.freeze_for, self.term.arbiter.ownership())
        else {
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
        let (Some(place), Some(_), Phase::Owning) = (&args.log, args.freeze_for, self.term.phase())
        else {
            return;
        };
        // Otherwise the cause is the disk, whose events are reported already.
        let is_proved = (self.term.arbiter.ownership()).is_some_and(|it| it.check().is_ok());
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

    pub(super) fn on_sync_result(&mut self, synced: io::Result<()>) {
        let Err(error) = synced else {
            return self.apply(TermEvent::Freeze(FreezeInput::Synced));
        };
        let what = self.describe_mount();
        self.print_remark(&format!(
            "{what} has failed during the pause, so the command cannot continue: {error}"
        ));
        self.apply(TermEvent::Freeze(FreezeInput::NotSynced));
    }
}
