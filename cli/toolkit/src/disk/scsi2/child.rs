//! Runs a command under a keeper process while this host holds a reservation. The command cannot
//! outlive `qctl`, and its descendants cannot outlive the command.

use quorum_arbiter::keeper::{CommandUpdate, DeadlineAction, Job, Report, SupervisedCommand};
use quorum_protocol::Instant;
use std::ffi::{OsStr, OsString};
use std::io;
use std::sync::mpsc::{Receiver, TryRecvError, channel};
use std::time::Duration;

/// A deadline a century after boot, used because the reservation does not expire.
const FAR_FUTURE_DEADLINE: Duration = Duration::from_secs(100 * 365 * 24 * 3600);

/// How long to wait for the keeper beyond its deadline for sending KILL. After this time, the
/// keeper is assumed to be stopped or broken.
const KEEPER_TIMEOUT: Duration = Duration::from_secs(2);

/// The shell's exit status for SIGKILL.
const SIGKILL_EXIT_STATUS: u8 = 128 + 9;

/// A running command.
pub(super) struct Child {
    kept: SupervisedCommand,
    reports: Receiver<CommandUpdate>,
    status: Option<u8>,
}

impl Child {
    /// Starts the command, with the disk's name in `QCTL_DISK`.
    pub(super) fn start(
        program: &OsStr,
        arguments: &[OsString],
        disk: &str,
        grace: Duration,
    ) -> io::Result<Self> {
        let mut command = vec![program.to_owned()];
        command.extend_from_slice(arguments);
        let until = Instant::since_zero(FAR_FUTURE_DEADLINE);
        let job =
            Job::new(command, until, DeadlineAction::Stop { grace }).with([("QCTL_DISK", disk)]);
        let (reports_tx, reports) = channel();
        let kept = SupervisedCommand::start(job, move |fate| {
            let _receiver_gone = reports_tx.send(fate);
        })?;
        match reports.recv() {
            Ok(CommandUpdate::Told(Report::NotStarted { errno })) => {
                return Err(io::Error::from_raw_os_error(errno));
            }
            Ok(CommandUpdate::KeeperDied) | Err(_) => {
                return Err(io::Error::other("its supervisor process was killed"));
            }
            Ok(CommandUpdate::Told(_)) => {}
        }
        Ok(Self {
            kept,
            reports,
            status: None,
        })
    }

    /// Returns the exit status if the command and all its descendants have exited.
    pub(super) fn try_wait(&mut self) -> Option<u8> {
        while self.status.is_none() {
            match self.reports.try_recv() {
                Ok(fate) => self.status = final_exit_status(fate),
                Err(TryRecvError::Empty) => break,
                Err(TryRecvError::Disconnected) => self.status = Some(SIGKILL_EXIT_STATUS),
            }
        }
        self.status
    }

    /// Stops the command with TERM, followed by KILL after `grace`, and returns its exit status.
    pub(super) fn stop(&mut self, grace: Duration) -> u8 {
        if let Some(status) = self.try_wait() {
            return status;
        }
        self.kept.stop(grace);
        let mut timeout = grace + KEEPER_TIMEOUT;
        loop {
            match self.reports.recv_timeout(timeout) {
                // A process that survives KILL is stuck in the kernel, so keep waiting for it.
                Ok(CommandUpdate::Told(Report::Killing { .. })) => timeout = FAR_FUTURE_DEADLINE,
                Ok(fate) => self.status = final_exit_status(fate),
                Err(_) => self.kept.kill_keeper(),
            }
            if let Some(status) = self.status {
                return status;
            }
        }
    }
}

/// Returns the shell exit status if `fate` is the final report from the keeper process.
fn final_exit_status(fate: CommandUpdate) -> Option<u8> {
    match fate {
        CommandUpdate::Told(Report::Ended { status }) => Some(status),
        CommandUpdate::KeeperDied => Some(SIGKILL_EXIT_STATUS),
        CommandUpdate::Told(_) => None,
    }
}
