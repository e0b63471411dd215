//! The hidden roles of `qctl` and of a program that embeds a node: the keeper of one command, the
//! monitor of a cluster node's groups, the worker of a resource, the runner of a check program or
//! of a roll's command, the launcher of a command, the watchdog keeper, the guard of keepers, the
//! planner of a configuration file.
//!
//! Units, packages and helpers of earlier versions pass these arguments, so they never change.

use crate::requests::planner;
use crate::roll::hook::runner;
use clap::Parser;
use quorum_api::exit::Exit;
use quorum_arbiter::host::node_files::Places;
use quorum_arbiter::keeper;
use quorum_arbiter::keeper::{guard, template};
use quorum_arbiter::process::roles::{KeeperRole, RoleError, io_failure, run_guard};
use quorum_host::address::marker;
use quorum_resources::kinds::{CANNOT_RUN_HERE, worker};
use quorum_resources::monitor::{self, Monitor, Settings, end_everything};
use quorum_resources::{check_program, launch, watchdog};
use std::ffi::OsString;
use std::io::{self, Write};
use std::os::fd::RawFd;
use std::path::PathBuf;
use std::time::Duration;

/// The role in which one `qctl` process starts another.
#[derive(clap::Subcommand, Debug)]
pub enum Role {
    /// The keeper that supervises a command for qctl
    #[command(name = keeper::ROLE, hide = true)]
    Keeper(KeeperRole),
    /// The guard that acts if qctl and its keepers fail together
    #[command(name = guard::ROLE, hide = true)]
    Guard,
    /// The process from which a monitor forks its keepers
    #[command(skip)]
    Template(RawFd),
    /// The monitor of the groups that a cluster node runs
    #[command(name = monitor::ROLE, hide = true)]
    Monitor(MonitorArgs),
    /// The keeper of a cluster node's watchdog
    #[command(name = watchdog::ROLE, hide = true)]
    Watchdog(WatchdogArgs),
    /// The worker of a resource that a cluster node runs
    #[command(name = worker::ROLE, hide = true)]
    Worker(WorkerArgs),
    /// One run of a health check's program
    #[command(name = check_program::ROLE, hide = true)]
    CheckProgram,
    /// The runner of a roll's command
    #[command(name = runner::ROLE, hide = true)]
    RollRunner {
        /// Simulate a host whose directories are below this one
        #[arg(long, value_name = "DIR", hide = true, env = "QCTL_HOST_FILES")]
        host_files: Option<PathBuf>,
    },
    /// The launcher of a command that has a user, an environment file or a directory
    #[command(name = launch::ROLE, hide = true)]
    Launcher,
    /// The planner of a configuration file
    #[command(name = planner::ROLE, hide = true)]
    Planner,
    /// A test of whether a user may enter directories and run programs
    #[command(name = launch::permissions::ROLE, hide = true)]
    Permissions {
        /// The user
        user: String,
        /// The directories and programs
        paths: Vec<PathBuf>,
    },
}

/// A parser for only the hidden roles.
#[derive(clap::Parser)]
struct Alone {
    #[command(subcommand)]
    role: Role,
}

impl Role {
    /// Parses the arguments as a hidden helper subcommand, if they are valid for one. This avoids
    /// the full parser, which would dominate a helper process's time and memory use. A node runs
    /// one helper process for each resource.
    #[must_use]
    pub fn from_arguments(arguments: &[OsString]) -> Option<Self> {
        // A parser would leave gaps all over the heap, and each keeper would copy those pages.
        if let Some(socket) = template::requested_socket(arguments) {
            return Some(Self::Template(socket));
        }
        let parsed = Self::is_requested(arguments).then(|| Alone::try_parse_from(arguments))?;
        parsed.ok().map(|alone| alone.role)
    }

    /// Returns whether the first argument names a role.
    pub(crate) fn is_requested(arguments: &[OsString]) -> bool {
        [
            keeper::ROLE,
            guard::ROLE,
            monitor::ROLE,
            watchdog::ROLE,
            worker::ROLE,
            check_program::ROLE,
            runner::ROLE,
            launch::ROLE,
            planner::ROLE,
            launch::permissions::ROLE,
        ]
        .iter()
        .any(|role| arguments.get(1).is_some_and(|first| first == role))
    }

    /// Does the role's work. Call it on the only thread of a process, which then exits.
    ///
    /// # Errors
    /// Returns what the process should print, and its exit code.
    pub fn run(self) -> Result<Exit, RoleError> {
        match self {
            Self::Keeper(args) => args.run(),
            Self::Guard => run_guard(|file| {
                marker::silence(file).unwrap_or_else(|| monitor::outside::silence_for_guard(file))
            }),
            Self::Template(socket) => template::serve(socket)
                .map(|()| Exit::Done)
                .map_err(|error| io_failure("cannot supervise the command", &error)),
            Self::Monitor(args) => args.run(),
            Self::Watchdog(args) => args.run(),
            Self::Worker(args) => args.run(),
            Self::Launcher => Err(RoleError::new(
                Exit::Command(CANNOT_RUN_HERE),
                launch::run().0,
                "correct that on this node, then start the group",
            )),
            Self::Permissions { user, paths } => {
                if let Err(why) = launch::permissions::test_as(&user, &paths) {
                    writeln!(io::stdout(), "{why}")
                        .map_err(|error| io_failure("cannot report the result", &error))?;
                }
                Ok(Exit::Done)
            }
            Self::RollRunner { host_files } => {
                let directory = host_files.as_deref();
                runner::run(directory.map_or_else(Places::of_host, Places::under))
                    .map(|()| Exit::Done)
                    .map_err(|error| io_failure("cannot run the roll's command", &error))
            }
            Self::Planner => planner::serve().map_err(|error| io_failure("cannot plan", &error)),
            Self::CheckProgram => check_program::serve()
                .map(|()| Exit::Done)
                .map_err(|error| io_failure("cannot run the health check", &error)),
        }
    }
}

/// The monitor of a node's groups.
#[derive(clap::Args, Debug)]
pub struct MonitorArgs {
    /// The socket to which services connect
    #[arg(long)]
    socket: PathBuf,
    /// Freeze with signals, even if control groups are available
    #[arg(long)]
    without_cgroups: bool,
    /// Stop the monitor at this socket and all its groups, for a machine from which qctl is being
    /// removed
    #[arg(long)]
    end: bool,
}

/// Grace period before `--end` kills the groups.
const END_GRACE: Duration = Duration::from_secs(20);

impl MonitorArgs {
    /// Runs the monitor until it has neither groups nor clients.
    fn run(self) -> Result<Exit, RoleError> {
        if self.end {
            let ended = end_everything(&self.socket, END_GRACE);
            ended.map_err(|why| {
                let next = "ps ax   (the remaining processes run under qctl keep-command)";
                RoleError::new(
                    Exit::TimedOut,
                    format!("failed to stop the groups: {why}"),
                    next,
                )
            })?;
            return Ok(Exit::Done);
        }
        let mut settings = Settings::new(self.socket);
        settings.with_cgroups = !self.without_cgroups;
        let monitor = Monitor::new(&settings);
        let ended = monitor.and_then(|monitor| {
            // Without a template, keepers only need more memory.
            let _best_effort = template::start();
            monitor.with_guard().run()
        });
        ended.map_err(|error| io_failure("cannot supervise groups", &error))?;
        Ok(Exit::Done)
    }
}

/// The keeper of a node's watchdog.
#[derive(clap::Args, Debug)]
pub struct WatchdogArgs {
    /// The node's runtime directory
    #[arg(long)]
    dir: PathBuf,
    /// Keep the device in the descriptor store of this process's systemd unit
    #[arg(long)]
    unit: bool,
    /// Take the armed device from standard input
    #[arg(long)]
    inherit_device: bool,
}

impl WatchdogArgs {
    fn run(self) -> Result<Exit, RoleError> {
        let options = watchdog::Options {
            run_dir: self.dir,
            is_unit: self.unit,
            inherits_device: self.inherit_device,
        };
        watchdog::serve(&options)
            .map_err(|error| io_failure("cannot keep the watchdog", &error))?;
        Ok(Exit::Done)
    }
}

/// The worker of one resource, configured through its environment.
#[derive(clap::Args, Debug)]
pub struct WorkerArgs {
    /// Clean up after a dead worker
    #[arg(long)]
    clear: bool,
}

impl WorkerArgs {
    /// Starts the resource, monitors it, and stops it on TERM.
    fn run(self) -> Result<Exit, RoleError> {
        worker::work(self.clear).map_err(|why| {
            let next = "this is an internal command, meant to be started by the qctl monitor";
            RoleError::new(Exit::No, why.to_string(), next)
        })?;
        Ok(Exit::Done)
    }
}
