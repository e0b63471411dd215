//! `qctl` in its hidden roles: the keeper of one command, the monitor of a cluster node's groups, the worker of a resource.

use crate::exit::{Exit, Failure};
use clap::Parser;
use quorum::keeper::{self, AtTheEnd, Charge, keep};
use quorum::kinds::worker;
use quorum::monitor::{self, Monitor, Settings, end_everything};
use std::ffi::OsString;
use std::io;
use std::os::fd::RawFd;
use std::path::PathBuf;
use std::time::Duration;

/// What this program is when another process of it has started it.
#[derive(clap::Subcommand, Debug)]
pub(crate) enum Role {
    /// The keeper of a command, between qctl and it
    #[command(name = keeper::ROLE, hide = true)]
    Keeper(Args),
    /// The monitor of the groups that a cluster node runs
    #[command(name = monitor::ROLE, hide = true)]
    Monitor(MonitorArgs),
    /// The worker of a resource that a cluster node runs
    #[command(name = worker::ROLE, hide = true)]
    Worker(WorkerArgs),
}

/// The hidden roles without the other commands.
#[derive(clap::Parser)]
struct Alone {
    #[command(subcommand)]
    role: Role,
}

impl Role {
    /// The role that these arguments name in good order. A node has a process in such a role for each resource, and to read its
    /// arguments beside the words of the whole program would take it more time and memory than anything else that it does.
    pub(crate) fn of(arguments: &[OsString]) -> Option<Self> {
        let first = arguments.get(1)?;
        [keeper::ROLE, monitor::ROLE, worker::ROLE]
            .iter()
            .any(|role| first == role)
            .then(|| Alone::try_parse_from(arguments).ok())
            .flatten()
            .map(|alone| alone.role)
    }

    pub(crate) fn run(self) -> Result<Exit, Failure> {
        match self {
            Self::Keeper(args) => args.run(),
            Self::Monitor(args) => args.run(),
            Self::Worker(args) => args.run(),
        }
    }
}

/// The keeper of a command.
#[derive(clap::Args, Debug)]
pub(crate) struct Args {
    /// The descriptor of the socket to whoever started it
    #[arg(long)]
    channel: RawFd,
    /// The command may run until then
    #[arg(long)]
    until_ns: u64,
    /// The descriptor of the memory in which that is moved on
    #[arg(long)]
    deadline: Option<RawFd>,
    /// Then it gets TERM, and after this time KILL
    #[arg(long, required_unless_present = "freeze")]
    loss_grace_ns: Option<u64>,
    /// Then it stands still
    #[arg(long)]
    freeze: bool,
    /// Where the command begins
    #[arg(long)]
    directory: Option<PathBuf>,
    /// Its control group
    #[arg(long)]
    cgroup: Option<PathBuf>,
    /// The command
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
}

impl Args {
    /// Keeps the command until nothing of it is left.
    pub(crate) fn run(self) -> Result<Exit, Failure> {
        let grace = self.loss_grace_ns.map(Duration::from_nanos);
        let charge = Charge {
            channel: self.channel,
            until: Duration::from_nanos(self.until_ns),
            deadline: self.deadline,
            at_the_end: grace.map_or(AtTheEnd::Freeze, |grace| AtTheEnd::Stop { grace }),
            directory: self.directory,
            cgroup: self.cgroup,
            command: self.command,
        };
        keep(charge).map_err(|error| failed("the command cannot be kept", &error))?;
        Ok(Exit::Done)
    }
}

/// The monitor of a node's groups.
#[derive(clap::Args, Debug)]
pub(crate) struct MonitorArgs {
    /// Where services find it
    #[arg(long)]
    socket: PathBuf,
    /// Freeze by signals, also where there are control groups
    #[arg(long)]
    without_cgroups: bool,
    /// Stop every group of the monitor that runs there, and the monitor: for a machine that loses its program
    #[arg(long)]
    end: bool,
}

/// What is stopped for good gets this time before it is killed.
const END_GRACE: Duration = Duration::from_secs(20);

impl MonitorArgs {
    /// Keeps groups until there are none, and nobody speaks to it.
    pub(crate) fn run(self) -> Result<Exit, Failure> {
        if self.end {
            let ended = end_everything(&self.socket, END_GRACE);
            ended.map_err(|why| {
                let next = "ps ax: what is left of them stands under qctl keep-command";
                Failure::new(
                    Exit::TimedOut,
                    format!("the groups did not end: {why}"),
                    next,
                )
            })?;
            return Ok(Exit::Done);
        }
        let mut settings = Settings::new(self.socket);
        settings.with_cgroups = !self.without_cgroups;
        let monitor = Monitor::new(&settings);
        let ended = monitor.and_then(Monitor::run);
        ended.map_err(|error| failed("groups cannot be kept", &error))?;
        Ok(Exit::Done)
    }
}

/// The worker of one resource. What it is to do stands in its environment.
#[derive(clap::Args, Debug)]
pub(crate) struct WorkerArgs {
    /// Take away what a dead worker has left
    #[arg(long)]
    clear: bool,
}

impl WorkerArgs {
    /// Starts the resource, looks at it, and stops it at TERM.
    pub(crate) fn run(self) -> Result<Exit, Failure> {
        worker::work(self.clear).map_err(|why| {
            let next = "this is a hidden part of qctl, whose monitor starts it";
            Failure::new(Exit::No, why.to_string(), next)
        })?;
        Ok(Exit::Done)
    }
}

fn failed(what: &str, error: &io::Error) -> Failure {
    Failure::new(
        Exit::CannotOpen,
        format!("{what}: {error}"),
        "this is a hidden part of qctl, which starts it itself",
    )
}
