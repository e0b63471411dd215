//! Starts the command after `--`, and handles its status reports.

use super::service::NotTaken;
use super::{Message, Session};
use crate::arbitrate::record::What;
use quorum_arbiter::keeper::guard::Guard;
use quorum_arbiter::keeper::{
    Cgroup, CommandUpdate, DEADLINE_EXPIRED_ERRNO, DeadlineAction, Job, Report, SupervisedCommand,
};
use quorum_arbiter::site::CommandCgroup;
use quorum_arbiter::site::mount::Mount;
use quorum_arbiter::term::{Tenant as _, TermEvent};
use quorum_protocol::tenancy::{FreezeInput, Input, Phase};

impl Session<'_> {
    /// Starts the guard process if there is a command, so that it is ready before the takeover.
    pub(super) fn start_guard(&mut self) {
        if !self.args.command.is_empty() {
            let inbox = self.inbox.0.clone();
            self.guard = Guard::start(None, move |text| {
                let _loop_is_over = inbox.try_send(Message::Unguarded(text));
            });
        }
    }

    /// Starts the command under a keeper process, which tracks the proof of disk ownership. Returns
    /// the result if the start cannot even be attempted.
    pub(super) fn start_command(&mut self) -> Option<Input> {
        let not_started = |errno| {
            let unproved = false;
            Some(Input::NotStarted { errno, unproved })
        };
        let Some(ownership) = self.term.arbiter.ownership() else {
            return not_started(None);
        };
        match self.take_address() {
            Ok(()) => {}
            Err(NotTaken::Unusable) => return not_started(Some(libc::EADDRNOTAVAIL)),
            Err(NotTaken::Unproved) => {
                let (errno, unproved) = (Some(DEADLINE_EXPIRED_ERRNO), true);
                return Some(Input::NotStarted { errno, unproved });
            }
        }
        let grace = self.loss_grace;
        let at_the_end = match self.args.freeze_for {
            Some(_) => DeadlineAction::Freeze,
            None => DeadlineAction::Stop { grace },
        };
        let command = self.args.command.clone();
        let job = Job::new(command, ownership.proved_until(), at_the_end)
            .with(self.environment())
            .in_cgroup(self.command_cgroup());
        let job = Guard::cover(self.guard.as_ref(), job, None);
        let report = self.inbox.sender(Message::Command);
        let locks = self.term.arbiter.lock_descriptors();
        let kept = locks.and_then(|locks| SupervisedCommand::start(job.holding(locks), report));
        match kept {
            Ok(kept) => {
                kept.follow(ownership);
                if let Some(Ok(mount)) = self.args.mount.as_ref().map(Mount::listed) {
                    kept.shut_down_if_orphaned(&mount);
                }
                self.term.command = Some(kept);
                None
            }
            Err(error) => {
                self.withdraw_service();
                not_started(error.raw_os_error().or(Some(libc::EAGAIN)))
            }
        }
    }

    /// Returns a cgroup for the command, if this host allows one. It serves to freeze the command,
    /// and lets the next start end what is left of it.
    fn command_cgroup(&mut self) -> Option<Cgroup> {
        // An earlier record of this process has the same lock.
        self.cgroup = None;
        let mut prepared = CommandCgroup::prepare(&self.site);
        for remark in &prepared.remarks {
            self.print_remark(remark);
        }
        if prepared.cgroup.is_none() && self.args.freeze_for.is_some() {
            self.print_remark(
                "cannot create a cgroup, so the command will be frozen with SIGSTOP, which any \
                 SIGCONT undoes; run as root, or in a unit with Delegate=yes",
            );
        }
        let cgroup = prepared.cgroup.take();
        self.cgroup = Some(prepared);
        cgroup
    }

    fn environment(&self) -> Vec<(&'static str, String)> {
        let mut environment = vec![("QCTL_DISK", self.args.disk.clone())];
        let key = self.term.arbiter.ownership().and_then(|it| it.key());
        environment.extend(key.map(|key| ("QCTL_KEY", key.to_string())));
        let epoch = self.claimed.as_ref().map(|log| log.epoch());
        environment.extend(epoch.map(|epoch| ("QCTL_EPOCH", epoch.to_string())));
        environment
    }

    pub(super) fn on_command_report(&mut self, fate: CommandUpdate) {
        match fate {
            CommandUpdate::Told(Report::Started { pid }) => {
                let words = self.args.command.iter().map(|word| word.to_string_lossy());
                let command = words.collect::<Vec<_>>().join(" ");
                self.print(What::CommandStarted { pid, command });
                self.watch_service();
            }
            CommandUpdate::Told(Report::NotStarted { errno }) => {
                self.term.command = None;
                self.withdraw_service();
                self.step(Input::NotStarted {
                    errno: Some(errno),
                    unproved: errno == DEADLINE_EXPIRED_ERRNO,
                });
            }
            CommandUpdate::Told(Report::Terminating { unproved }) => {
                self.history.was_terminated = true;
                let why = match (unproved, self.term.phase()) {
                    (true, _) => "ownership of the disk was not confirmed in time",
                    (false, Phase::Losing) => "the disk is lost",
                    (false, Phase::Owning | Phase::Stopping) => "asked to stop",
                    (false, Phase::Contending | Phase::Releasing) => {
                        "the command should not be running"
                    }
                };
                let why = why.to_owned();
                self.print(What::CommandTerminating { why });
            }
            CommandUpdate::Told(Report::Killing { processes }) => {
                self.step(Input::Killing);
                self.print(What::CommandKilled { processes });
            }
            CommandUpdate::Told(Report::Ended { status }) => {
                self.history.has_exited_itself =
                    !self.history.was_terminated && self.term.phase() == Phase::Owning;
                self.on_command_exit(status);
            }
            CommandUpdate::Told(Report::Frozen) => {
                self.withdraw_service();
                self.print(What::CommandFrozen);
                self.manager.set_status("the command is frozen");
                self.apply(TermEvent::Freeze(FreezeInput::Frozen));
            }
            CommandUpdate::Told(Report::Thawed) => {
                self.print(What::CommandThawed);
                self.manager.set_status("owner of the disk");
                self.apply(TermEvent::Freeze(FreezeInput::Thawed));
                // A late report of the freeze may have withdrawn the address again.
                if self.term.phase() == Phase::Owning && self.take_address().is_ok() {
                    self.watch_service();
                }
            }
            CommandUpdate::Told(_) => {}
            CommandUpdate::KeeperDied => {
                self.print(What::Remark {
                    text: "the command's supervisor process was killed, along with all of the command's processes"
                        .to_owned(),
                });
                // Report SIGKILL, which the kernel sent to the command.
                self.on_command_exit(128 + 9);
            }
        }
    }

    fn on_command_exit(&mut self, status: u8) {
        self.history.exited_at = Some(quorum_arbiter::arbiter::now());
        self.print(What::CommandEnded { status });
        self.withdraw_service();
        self.term.command = None;
        self.step(Input::Ended { status });
    }
}
