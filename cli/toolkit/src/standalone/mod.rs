//! The toolkit as a program of its own: `qctl` without the feature `cluster`.

mod absent;

use crate::command_line::{self, Cli};
use crate::common::exit::{Exit, Failure};
use crate::common::output::{Colour, Output};
use crate::common::{Context, Run, ssh};
use crate::keeper::Role;
use crate::pacemaker::expand_agent_link;
use crate::variant::Variant;
use absent::{Absent, ClusterCommand};
use clap::CommandFactory;
use quorum_arbiter::host::presence::Presence;
use quorum_arbiter::process::process_name;
use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;

enum Toolkit {}

impl Variant for Toolkit {
    type Commands = Command;
    type DemoCluster = Absent;
    type BenchCluster = Absent;
    type PacemakerImport = Absent;
    type SimArbitration = Absent;
    type SimCluster = Absent;
    type SimGrowth = Absent;
    type Schemas = Absent;

    const ABOUT: &str = "Arbitrate and inspect shared disks";
    const HELP_NOTE: &str =
        "\nThis is only the toolkit. `qctl cluster` says how to get the cluster commands.\n";

    fn held_by_service(socket: &Path, output: &mut Output) -> Option<Presence> {
        if socket.try_exists().unwrap_or(true) {
            output.message(&format!(
                "the toolkit cannot ask the cluster service at {}; \
                 only the full qctl lists the disk that it holds",
                socket.display()
            ));
        }
        None
    }
}

#[derive(clap::Subcommand)]
enum Command {
    #[command(flatten)]
    Cluster(ClusterCommand),
    #[command(flatten)]
    Hidden(Role),
}

impl Run for Command {
    fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        match self {
            Self::Cluster(ClusterCommand(absent)) => absent.run(context),
            Self::Hidden(role) => role.run(),
        }
    }
}

/// Runs the command in this process's arguments.
pub fn run() -> ExitCode {
    let arguments = expand_agent_link(std::env::args_os().collect());
    if let Some(role) = Role::from_arguments(&arguments) {
        return Output::new(false, Colour::Auto).end(role.run());
    }
    process_name::restore_for_command();
    // Agents and tools are child processes, whose status an inherited SIG_IGN would discard.
    let _cannot_fail = quorum_arbiter::keeper::default_sigchld();
    let cli = match command_line::parse::<Toolkit>(&arguments) {
        Ok(cli) => cli,
        Err(error) => return command_line::print_error::<Toolkit>(error),
    };
    let mut context = cli.context();
    let is_absent = matches!(cli.added_command(), Some(Command::Cluster(_)));
    let result = match &context.global.ssh {
        Some(destination) if !is_absent => refuse_ssh(destination, &arguments),
        Some(_) | None => cli.run(&mut context),
    };
    context.output.end(result)
}

/// Fails, because `--ssh` forwards only requests to a cluster service.
fn refuse_ssh(destination: &str, arguments: &[OsString]) -> Result<Exit, Failure> {
    ssh::check_destination(destination)?;
    // Cannot fail: the arguments have already been parsed once.
    let typed = Cli::<Toolkit>::command().get_matches_from(arguments);
    let (words, _) = ssh::subcommand_path(&typed);
    Err(ssh::cannot_forward(destination, &words))
}
