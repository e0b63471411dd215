//! The full `qctl`: the cluster commands, on top of [`qctl_toolkit`]. Without the feature
//! `cluster`, this library is empty.
//!
//! | module | purpose |
//! |---|---|
//! | [`cluster`], [`node`], [`witness`], [`network`] | a cluster, its service and its machines |
//! | [`group`], [`resource`], [`config`], [`app`] | what a cluster runs, and its database |
//! | [`roll`] | patches and reboots one node after another |
//! | [`secret`] | passwords and keys for resources and power devices |
//! | [`status`], [`events`], [`alert`] | a cluster's state, history and notifications |
//! | [`console`], [`access`] | the web console, and HTTPS for other machines |
//! | [`client`] | the connection to a node's service, shared by the cluster commands |
//! | [`demo`], [`mod@bench`] | `qctl demo cluster` and `qctl bench cluster` |
//! | [`machine`] | a simulated machine for those two, which its user must discard |
//! | [`sim`] | runs the state machines on a virtual clock |
//! | [`pacemaker`] | imports a Pacemaker configuration |
//! | [`command_line`], [`schema`] | adds these commands and their schemas to the toolkit's |

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "for drivers"))]
#![cfg(feature = "cluster")]

mod access;
mod alert;
mod app;
mod bench;
mod client;
mod cluster;
mod command_line;
mod config;
mod console;
mod demo;
mod events;
mod group;
mod machine;
mod network;
mod node;
mod pacemaker;
mod resource;
mod roll;
mod schema;
mod secret;
mod sim;
mod status;
mod witness;

use clap::CommandFactory;
use command_line::{Cli, Command, Full};
use qctl_toolkit::command_line::{parse, print_error};
use qctl_toolkit::common::exit::Failure;
use qctl_toolkit::common::lazy::Lazy;
use qctl_toolkit::common::output::{Colour, Output};
use qctl_toolkit::pacemaker::expand_agent_link;
use quorum_arbiter::process::process_name;
use quorum_service::roles::Role;
use std::process::ExitCode;

/// What the fuzz targets need.
#[doc(hidden)]
pub mod fuzzing {
    pub use crate::pacemaker::import::import_without_host;
}

/// Runs the command in this process's arguments. It is public only for `main.rs`.
#[doc(hidden)]
pub fn run() -> ExitCode {
    let arguments = expand_agent_link(std::env::args_os().collect());
    if let Some(role) = Role::from_arguments(&arguments) {
        process_name::restore_for_helper();
        return Output::new(false, Colour::Auto).end(role.run().map_err(Failure::from));
    }
    process_name::restore_for_command();
    // Agents and tools are child processes, whose status an inherited SIG_IGN would discard.
    let _cannot_fail = quorum_arbiter::keeper::default_sigchld();
    if let Some(commit) = qctl_toolkit::version::COMMIT {
        quorum_net::version::set_commit(commit);
    }
    let cli = match parse::<Full>(&arguments) {
        Ok(cli) => cli,
        Err(error) if error.use_stderr() && status::nagios::is_requested(&arguments) => {
            return status::nagios::report_usage_error(&error);
        }
        Err(error) => return print_error::<Full>(error),
    };
    let mut context = cli.context();
    // Cannot fail: the arguments have already been parsed once.
    let typed = || Cli::command().get_matches_from(&arguments);
    if context.global.ssh.is_none() {
        context.global.ssh = client::remote::default_destination(typed);
    }
    let destination = context.global.ssh.as_deref();
    let redirection = destination.map(|host| client::Redirection::begin(host, &typed()));
    let result = match (redirection.transpose(), cli.added_command()) {
        (Ok(_redirection), _) => cli.run(&mut context),
        (Err(why), Some(Command::Status(Lazy(args)))) if args.nagios => {
            status::nagios::report(&mut context.output, Err(why))
        }
        (Err(why), _) => Err(why),
    };
    context.output.end(result)
}
