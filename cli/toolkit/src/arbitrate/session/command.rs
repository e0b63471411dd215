//! Starts the command after `--`, and handles its status reports.

use super::service::NotTaken;
use super::{Message, Session};
use crate::arbitrate::command_record::CommandRecordFile;
use crate::arbitrate::mount::Mount;
use crate::arbitrate::record::What;
use crate::common::clock::since_boot;
use nix::unistd::Pid;
use quorum_arbiter::keeper::guard::Guard;
use quorum_arbiter::keeper::{
    Cgroup, CommandUpdate, DEADLINE_EXPIRED_ERRNO, DeadlineAction, Job, Report, SupervisedCommand,
};
use quorum_protocol::tenancy::{FreezeInput, Input, Phase};
use std::fs::{File, read_to_string};
use std::sync::LazyLock;

/// The name of the command's cgroup. It includes a time, because a cgroup can outlive its process,
/// and a later process with the same ID must not share what the old record names.
static CGROUP_NAME: LazyLock<String> =
    LazyLock::new(|| format!("qctl-command-{}-{}", Pid::this(), since_boot().as_nanos()));

impl Session<'_> {
    /// Starts the guard process if there is a command, so that it is ready before the takeover.
    pub(super) fn start_guard(&mut self) {
        if !self.args.command.is_empty() {
            let inbox = self.inbox_tx.clone();
            self.guard = Guard::start(None, move |text| {
                let _loop_is_over = inbox.try_send(Message::Unguarded(text));
            });
        }
    }

    /// Starts the command under a keeper process, which tracks the proof of disk ownership. Returns
    /// an input for `Tenancy` if the start cannot even be attempted.
    pub(super) fn start_command(&mut self) -> Option<Input> {
        let not_started = |errno| {
            let unproved = false;
            Some(Input::NotStarted { errno, unproved })
        };
        let Some(ownership) = self.arbiter.ownership() else {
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
        let inbox = self.inbox_tx.clone();
        let kept = self.arbiter.lock_descriptors().and_then(|locks| {
            SupervisedCommand::start(job.holding(locks), move |fate| {
                let _loop_is_over = inbox.send(Message::Command(fate));
            })
        });
        match kept {
            Ok(kept) => {
                kept.follow(ownership);
                if let Some(Ok(mount)) = self.args.mount.as_ref().map(Mount::listed) {
                    kept.shut_down_if_orphaned(&mount);
                }
                self.command = Some(kept);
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
        let root = Cgroup::root().unwrap_or_else(|why| {
            self.print_remark(&format!("the command gets no cgroup: cannot read {why}"));
            None
        });
        let own = root.as_ref().and_then(own_cgroup);
        let cgroup = own.and_then(|own| enterable_child(&own, &CGROUP_NAME));
        if cgroup.is_none() && self.args.freeze_for.is_some() {
            self.print_remark(
                "cannot create a cgroup, so the command will be frozen with SIGSTOP, which any \
                 SIGCONT undoes; run as root, or in a unit with Delegate=yes",
            );
        }
        // An earlier record of this process has the same lock.
        self.command_record = None;
        match cgroup
            .as_ref()
            .map(|it| CommandRecordFile::create(&self.site, it))
            .transpose()
        {
            Ok(record) => self.command_record = record,
            Err(error) => self.print_remark(&format!(
                "cannot record the command's cgroup, so the next start cannot end it: {error}"
            )),
        }
        cgroup
    }

    fn environment(&self) -> Vec<(&'static str, String)> {
        let mut environment = vec![("QCTL_DISK", self.args.disk.clone())];
        let key = self
            .arbiter
            .ownership()
            .and_then(|ownership| ownership.key());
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
                self.command = None;
                self.withdraw_service();
                self.step(Input::NotStarted {
                    errno: Some(errno),
                    unproved: errno == DEADLINE_EXPIRED_ERRNO,
                });
            }
            CommandUpdate::Told(Report::Terminating { unproved }) => {
                self.history.was_terminated = true;
                let why = match (unproved, self.tenancy.phase()) {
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
                    !self.history.was_terminated && self.tenancy.phase() == Phase::Owning;
                self.on_command_exit(status);
            }
            CommandUpdate::Told(Report::Frozen) => {
                self.withdraw_service();
                self.print(What::CommandFrozen);
                self.manager.set_status("the command is frozen");
                self.step_freeze(FreezeInput::Frozen);
            }
            CommandUpdate::Told(Report::Thawed) => {
                self.print(What::CommandThawed);
                self.manager.set_status("owner of the disk");
                self.step_freeze(FreezeInput::Thawed);
                // A late report of the freeze may have withdrawn the address again.
                if self.tenancy.phase() == Phase::Owning && self.take_address().is_ok() {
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
        self.command = None;
        self.step(Input::Ended { status });
    }
}

/// Returns this process's cgroup. Below it, the command stays within its unit's limits.
fn own_cgroup(root: &Cgroup) -> Option<Cgroup> {
    let listed = read_to_string("/proc/self/cgroup").ok()?;
    let path = listed.lines().find_map(|line| line.strip_prefix("0::/"))?;
    let own = Cgroup::at(root.directory().join(path));
    // In a container, the mount may show another part of the hierarchy.
    own.own_processes().contains(&Pid::this()).then_some(own)
}

/// Creates the child `name` of `own`, unless a process of `own` could not move there.
fn enterable_child(own: &Cgroup, name: &str) -> Option<Cgroup> {
    let child = own.child(name).ok()?;
    if can_move(own, &child) {
        return Some(child);
    }
    let _best_effort = child.remove();
    None
}

/// A child of a threaded cgroup is `domain invalid`, and accepts no process. A move also needs
/// write access to `cgroup.procs` of the common ancestor, which is the parent.
fn can_move(parent: &Cgroup, child: &Cgroup) -> bool {
    let kind = read_to_string(child.directory().join("cgroup.type"));
    let procs = parent.directory().join("cgroup.procs");
    kind.is_ok_and(|kind| kind.trim() == "domain")
        && File::options().write(true).open(procs).is_ok()
}

#[cfg(test)]
mod tests {
    use super::{Cgroup, can_move};
    use std::fs::{create_dir_all, remove_dir_all, remove_file, write};

    #[test]
    fn command_moves_only_to_a_domain_below_a_writable_parent() {
        let top = std::env::temp_dir().join(format!("qctl-can-move-{}", std::process::id()));
        let (parent, child) = (Cgroup::at(top.clone()), Cgroup::at(top.join("child")));
        let (procs, kind) = (top.join("cgroup.procs"), top.join("child/cgroup.type"));
        create_dir_all(child.directory()).unwrap();
        write(&procs, "").unwrap();
        write(&kind, "domain invalid\n").unwrap();
        assert!(!can_move(&parent, &child));
        write(&kind, "domain\n").unwrap();
        assert!(can_move(&parent, &child));
        remove_file(&procs).unwrap();
        assert!(!can_move(&parent, &child));
        remove_dir_all(&top).unwrap();
    }
}
