//! Does what the loop asks of its tenant, on the disk and with the service manager.
//!
//! Calls that may hang in the kernel run on separate threads, which report to the loop.

use super::{Message, Session, instant_to_moment, term_end};
use crate::arbitrate::record::What;
use crate::arbitrate::setup::still_in_use_hint;
use crate::arbitrate::{event_text, log_placement, quorum_log};
use crate::common::exit::{Exit, Failure, Outcome};
use quorum_arbiter::arbiter::{Notice, Ownership, now};
use quorum_arbiter::log::LogError;
use quorum_arbiter::setup::within;
use quorum_arbiter::site::mount::{Mount, Permit};
use quorum_arbiter::term::{Tenant, Term, TermEvent};
use quorum_protocol::arbitration::Stopped;
use quorum_protocol::tenancy::{Input, Output, Phase};
use std::io;
use std::time::Duration;

/// Time allowed for releasing the disk, in addition to the time that the term spends waiting.
const RELEASE_MARGIN: Duration = Duration::from_secs(5);

impl Tenant for Session<'_> {
    fn term(&mut self) -> &mut Term {
        &mut self.term
    }

    fn tick(&mut self) -> Duration {
        if now().saturating_since(self.pinged_at) >= self.manager.ping_interval() {
            self.pinged_at = now();
            self.manager.ping_watchdog();
        }
        self.manager.ping_interval()
    }

    fn observe(&mut self, notice: &Notice) {
        self.on_notice(notice);
    }

    fn claim_log(&mut self, ownership: Ownership) {
        let on_finding = self.inbox.sender(Message::LogFinding);
        let on_done = self.inbox.sender(Message::Log);
        if let Some(log) = &self.log {
            log.claim(ownership, self.epochs.clone(), on_finding, on_done);
        }
    }

    /// A log that was not parked, as under SCSI-2, is closed first, or the next owner would record
    /// an interruption.
    fn release(&mut self) {
        let Some(log) = self.claimed.take() else {
            return self.term.arbiter.release();
        };
        let (end, limit) = (self.term_end(), self.stop_time);
        self.inbox.spawn(move || {
            within(limit, move || term_end::close(&log, end));
            Message::LogClosed
        });
    }

    fn sync(&mut self) {
        self.spawn_mount_action(|mount| Message::Synced(mount.sync()));
    }

    fn prepare_thaw(&mut self) -> bool {
        self.take_address().is_ok()
    }

    fn execute(&mut self, output: Output) -> Option<Input> {
        match output {
            Output::Enter(phase) => {
                if phase == Phase::Losing {
                    self.fail_queued_writes();
                }
                self.notify_manager(phase);
            }
            Output::Mount => {
                let permit = self.mount_permit();
                self.spawn_mount_action(move |mount| Message::Mounted(mount.mount(&permit)));
            }
            Output::Unmount => {
                let (log, end) = (self.claimed.take(), self.term_end());
                let verifier = self.log.as_ref().map(|log| log.verifier.clone());
                self.spawn_mount_action(move |mount| {
                    let _paused = verifier.as_ref().map(|verifier| verifier.pause());
                    if let Some(log) = log {
                        term_end::close(&log, end);
                    }
                    let error = mount.unmount().err().map(|error| error.to_string());
                    Message::Term(TermEvent::Input(Input::Unmounted { error }))
                });
            }
            Output::Detach => {
                self.spawn_mount_action(|mount| Message::Detached(mount.detach()));
            }
            Output::KeepLog => {
                if let Some(Ok(log)) = self.claim_result.take() {
                    self.claimed = Some(log);
                }
            }
            Output::DropLog => self.claimed = None,
            Output::BlameLog => self.report_log_failure(),
            Output::Mark => return self.send_hand_over_mark(),
            Output::Start => return self.start_command(),
            Output::Stop => {
                let grace = match self.history.has_rival {
                    true => self.loss_grace,
                    false => self.args.grace,
                };
                self.term.command.iter().for_each(|it| it.stop(grace));
            }
            Output::Release | Output::Park => self.show_wait_for_successor(),
            // The loop has done all that these need.
            Output::ClaimLog
            | Output::Kill
            | Output::Fence
            | Output::KillKeeper
            | Output::DisarmWatchdog => {}
            Output::ReportStopped {
                at,
                why,
                handed_over,
            } => {
                // A loss during a release enters no new phase.
                if !handed_over && matches!(why, Stopped::Deposed { .. } | Stopped::SelfStop { .. })
                {
                    self.fail_queued_writes();
                }
                let what = if handed_over {
                    event_text::hand_over_event(&why, self.cluster)
                } else {
                    self.stop_event(&why)
                };
                self.print_at(instant_to_moment(at), what);
            }
            Output::ReportUnmounted { error } => self.report_unmounted(error),
            Output::ReportMarked { error } => {
                let epoch = self.claimed.take().map_or(0, |log| log.epoch().0);
                self.print(What::LogParked { epoch, error });
            }
            Output::ReportLogHangs => {
                self.print_remark(
                    "the log is not responding; giving up the disk without updating the log",
                );
            }
            Output::ReportAllHangs => {
                self.print_remark(
                    "shutdown is blocked in the kernel; giving up on the remaining cleanup",
                );
            }
        }
        None
    }
}

impl Session<'_> {
    pub(super) fn print_remark(&mut self, text: &str) {
        let text = text.to_owned();
        self.print(What::Remark { text });
    }

    fn notify_manager(&self, phase: Phase) {
        let manager = &self.manager;
        // The manager would kill a process that announces its stop and then contends again.
        let notify_stopping = |at_most| {
            if !self.may_contend_again() {
                manager.notify_stopping(at_most);
            }
        };
        match phase {
            Phase::Owning => {
                manager.set_status("owner of the disk");
                manager.notify_ready();
            }
            Phase::Stopping => {
                manager.set_status("stopping the command");
                notify_stopping(self.args.grace + RELEASE_MARGIN);
            }
            Phase::Releasing => {
                manager.set_status("giving up the disk");
                notify_stopping(RELEASE_MARGIN);
            }
            Phase::Losing => {
                manager.set_status("the disk is lost");
                notify_stopping(self.stop_time);
            }
            Phase::Contending => {}
        }
    }

    // ------------------------------------------------------ the file system

    /// Runs `act` on the file system of `--mount`, on a separate thread.
    fn spawn_mount_action(&self, act: impl FnOnce(Mount) -> Message + Send + 'static) {
        if let Some(mount) = self.args.mount.clone() {
            self.inbox.spawn(move || act(mount));
        }
    }

    pub(super) fn mount_permit(&self) -> Permit {
        Permit {
            site: self.site.clone(),
            accepts_unfenced: self.args.accept_unfenced_mount,
        }
    }

    pub(super) fn describe_mount(&self) -> String {
        let mount = self.args.mount.as_ref();
        mount.map_or_else(String::new, Mount::describe)
    }

    pub(super) fn print_unmounted(&mut self, error: Option<String>) {
        let what = self.describe_mount();
        self.print(What::Unmounted { what, error });
    }

    fn report_unmounted(&mut self, error: Option<String>) {
        self.print_unmounted(error.clone());
        if let Some(error) = error {
            let what = self.describe_mount();
            let failure = Failure::new(
                Exit::Unknown,
                format!("failed to unmount {what}, so the disk stays reserved: {error}"),
                format!(
                    "start qctl on this node again, which detaches a mount that is left. If it is \
                     refused, {}",
                    still_in_use_hint()
                ),
            );
            self.history.failure = Some(failure.outcome(Outcome::Unknown));
        }
    }

    // -------------------------------------------------------------- the log

    fn report_log_failure(&mut self) {
        let Some(Err(error)) = self.claim_result.take() else {
            return;
        };
        if let Some(place) = &self.args.log {
            let (disk, cluster) = (&self.args.disk, &self.args.cluster);
            let mut failure = quorum_log::unusable_log_error(place, disk, cluster, &error);
            if matches!(&error, LogError::Storage(why) if why.kind() == io::ErrorKind::NotFound) {
                failure.next = log_placement::creation_hint(self.args).unwrap_or(failure.next);
            }
            self.history.failure = Some(failure);
        }
        self.print_remark(&format!("the quorum log cannot be used: {error}"));
    }

    fn send_hand_over_mark(&mut self) -> Option<Input> {
        let Some((log, ownership)) = self.claimed.clone().zip(self.term.arbiter.ownership()) else {
            return Some(Input::NotMarked);
        };
        let epoch = log.epoch().0;
        self.print(What::LogParking { epoch });
        let Some(access) = &self.log else {
            return Some(Input::NotMarked);
        };
        let on_done = (self.inbox).sender(|input| Message::Term(TermEvent::Input(input)));
        access.write_hand_over_mark(log, ownership, self.term_end(), self.successor, on_done);
        None
    }
}
