//! The command line of a keeper, and how helper processes fail. The toolkit and the cluster service
//! share both.
//!
//! Helpers of earlier versions pass these arguments, so they never change.

use crate::keeper::{DeadlineAction, KeeperArgs, keep};
use crate::text::exit::Exit;
use std::ffi::OsString;
use std::io;
use std::os::fd::RawFd;
use std::path::PathBuf;
use std::time::Duration;

/// The keeper of a command.
#[derive(clap::Args, Debug)]
pub struct KeeperRole {
    /// The descriptor of the socket to the parent process
    #[arg(long)]
    channel: RawFd,
    /// The deadline until which the command may run
    #[arg(long)]
    until_ns: u64,
    /// The descriptor of the shared memory in which the deadline is extended
    #[arg(long)]
    deadline: Option<RawFd>,
    /// At the deadline, send TERM, and KILL after this time
    #[arg(long, required_unless_present = "freeze")]
    loss_grace_ns: Option<u64>,
    /// At the deadline, freeze the command
    #[arg(long)]
    freeze: bool,
    /// The command's working directory
    #[arg(long)]
    directory: Option<PathBuf>,
    /// The command's control group
    #[arg(long)]
    cgroup: Option<PathBuf>,
    /// The command
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
}

impl KeeperRole {
    /// Supervises the command until all its processes have exited.
    ///
    /// # Errors
    /// Returns what the process should print, and its exit code.
    pub fn run(self) -> Result<Exit, RoleError> {
        let grace = self.loss_grace_ns.map(Duration::from_nanos);
        let charge = KeeperArgs {
            channel: self.channel,
            until: Duration::from_nanos(self.until_ns),
            deadline: self.deadline,
            at_the_end: grace.map_or(DeadlineAction::Freeze, |grace| DeadlineAction::Stop {
                grace,
            }),
            directory: self.directory,
            cgroup: self.cgroup,
            command: self.command,
        };
        keep(charge).map_err(|error| io_failure("cannot supervise the command", &error))?;
        Ok(Exit::Done)
    }
}

/// Runs as a guard until its program and all commands are gone.
///
/// # Errors
/// Returns what the process should print, and its exit code.
pub fn run_guard(silence: crate::keeper::guard::Silence) -> Result<Exit, RoleError> {
    crate::keeper::guard::serve(silence)
        .map_err(|error| io_failure("cannot guard commands", &error))?;
    Ok(Exit::Done)
}

/// Why a helper process failed.
#[derive(Debug)]
pub struct RoleError {
    /// The process's exit code.
    pub exit: Exit,
    /// What happened.
    pub message: String,
    /// What to do next.
    pub next: &'static str,
}

impl RoleError {
    /// Creates an error.
    #[must_use]
    pub const fn new(exit: Exit, message: String, next: &'static str) -> Self {
        Self {
            exit,
            message,
            next,
        }
    }
}

/// Returns the error for a failed system call. `what` says what the process cannot do.
#[must_use]
pub fn io_failure(what: &str, error: &io::Error) -> RoleError {
    RoleError::new(
        Exit::CannotOpen,
        format!("{what}: {error}"),
        "this is an internal command, meant to be started by qctl itself",
    )
}
