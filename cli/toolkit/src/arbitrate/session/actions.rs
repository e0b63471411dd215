//! Executes the outputs of `Tenancy` on the arbiter, the disk and the service manager.
//!
//! Calls that may hang in the kernel run on separate threads ([`crate::arbitrate::mount`],
//! [`crate::arbitrate::quorum_log`]), which report their results to the main loop.

use super::{Message, Session, instant_to_moment, term_end};
use crate::arbitrate::mount::{Mount, Permit};
use crate::arbitrate::record::What;
use crate::arbitrate::setup::still_in_use_hint;
use crate::arbitrate::{event_text, log_placement, quorum_log};
use crate::common::exit::{Exit, Failure, Outcome};
use quorum_arbiter::keeper::SupervisedCommand;
use quorum_arbiter::log::LogError;
use quorum_protocol::arbitration::Stopped;
use quorum_protocol::tenancy::{Input, Output, Phase};
use std::io;
use std::time::Duration;

/// Time allowed for releasing the disk, in addition to the time that `Tenancy` spends waiting.
const RELEASE_MARGIN: Duration = Duration::from_secs(5);

impl Session<'_> {
    /// Executes `output`. Returns the resulting input if it is available immediately.
    pub(super) fn execute(&mut self, output: Output) -> Option<Input> {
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
                    Message::Unmounted(mount.unmount())
                });
            }
            Output::Detach => {
                self.spawn_mount_action(|mount| Message::Detached(mount.detach()));
            }
            Output::ClaimLog => return self.claim_log(),
            Output::KeepLog => {
                if let Some(Ok(log)) = self.claim_result.take() {
                    self.arbiter.record_log_claim(log.incarnation());
                    self.claimed = Some(log);
                }
            }
            Output::DropLog => self.claimed = None,
            Output::BlameLog => self.report_log_failure(),
            Output::Mark => return self.send_hand_over_mark(),
            Output::Start => return self.start_command(),
            Output::Stop if self.history.has_rival => {
                self.command.iter().for_each(|it| it.stop(self.loss_grace));
            }
            Output::Stop => self.command.iter().for_each(|it| it.stop(self.args.grace)),
            Output::Kill => self.command.iter().for_each(SupervisedCommand::kill),
            Output::Fence => self.command.iter().for_each(SupervisedCommand::fence),
            Output::KillKeeper => {
                self.command.iter().for_each(SupervisedCommand::kill_keeper);
            }
            Output::Release => {
                if self.tenancy.allows_stop_mark() {
                    self.arbiter.allow_stop_mark();
                }
                self.release();
                self.show_wait_for_successor();
            }
            Output::Park => {
                self.arbiter.park();
                self.show_wait_for_successor();
            }
            Output::DisarmWatchdog => self.arbiter.disarm_watchdog(),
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
    pub(super) fn spawn_mount_action(&self, act: impl FnOnce(Mount) -> Message + Send + 'static) {
        if let Some(mount) = self.args.mount.clone() {
            let inbox = self.inbox_tx.clone();
            std::thread::spawn(move || {
                let _loop_is_over = inbox.send(act(mount));
            });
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

    fn claim_log(&self) -> Option<Input> {
        let (Some(log), Some(ownership)) = (&self.log, self.arbiter.ownership()) else {
            return Some(Input::LogFailed { fenced: true });
        };
        let inbox = self.inbox_tx.clone();
        let reports = inbox.clone();
        let on_finding = move |finding| {
            let _loop_is_over = reports.send(Message::LogFinding(finding));
        };
        log.claim(ownership, self.epochs.clone(), on_finding, move |claimed| {
            let _loop_is_over = inbox.send(Message::Log(claimed));
        });
        None
    }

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
        let (Some(log), Some(ownership)) = (self.claimed.clone(), self.arbiter.ownership()) else {
            return Some(Input::NotMarked);
        };
        let epoch = log.epoch().0;
        self.print(What::LogParking { epoch });
        let inbox = self.inbox_tx.clone();
        let Some(access) = &self.log else {
            return Some(Input::NotMarked);
        };
        access.write_hand_over_mark(
            log,
            ownership,
            self.term_end(),
            self.successor,
            move |sent| {
                let _loop_is_over = inbox.send(Message::Parked(sent));
            },
        );
        None
    }
}
