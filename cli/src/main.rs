//! `qctl`: arbitrate and inspect quorum disks.
//!
//! The program parses its arguments, runs one command and exits with one code. A command calls the
//! library crates and returns a value. All printing is left to [`output`].
//!
//! | module | purpose |
//! |---|---|
//! | [`disk`] | `qctl disk` and its subcommands |
//! | [`log`] | `qctl log` and its subcommands |
//! | [`arbitrate`] | takes and defends a disk, and runs a command while owning it |
//! | [`cluster`], [`node`], [`witness`], [`network`] | a cluster, its service and its machines |
//! | [`group`], [`resource`], [`config`], [`app`] | what a cluster runs, and its database |
//! | [`roll`] | patches and reboots one node after another |
//! | [`secret`] | passwords and keys for resources and power devices |
//! | [`status`], [`events`], [`alert`] | a cluster's state, history and notifications |
//! | [`console`], [`access`] | the web console, and HTTPS for other machines |
//! | [`client`] | the connection to a node's service, shared by the cluster commands |
//! | [`demo`] | demonstrates arbitration on an emulated disk |
//! | [`contest`] | contender and target processes for the demo and the benchmarks |
//! | [`mod@bench`] | measures disk latency and arbitration times |
//! | [`sim`] | runs the state machines on a virtual clock, and computes their waiting times |
//! | [`target`] | serves an emulated shared disk over iSCSI |
//! | [`pacemaker`] | a fence agent and a quorum disk resource agent for Pacemaker |
//! | [`metrics`] | metrics for monitoring systems |
//! | [`keeper`] | hidden roles: a command's keeper and a cluster node's monitor |
//! | [`args`] | argument parsers: keys, types, durations, WWID prefixes |
//! | [`named`] | arguments with values that a shell can complete |
//! | [`exit`] | exit codes; maps a disk's response to a code, a message and a next step |
//! | [`output`] | text or JSON: results on stdout, messages on stderr |
//! | [`program`] | locates the command to run before anything is changed |
//! | [`text_file`] | reads text files as editors save them |
//! | [`audit`] | logs one event for every change |
//! | [`schema`], [`manual`], [`version`] | JSON schemas, manual pages and version information |

mod access;
mod alert;
mod app;
mod arbitrate;
mod args;
mod audit;
mod bench;
mod client;
mod clock;
mod cluster;
mod config;
mod console;
mod contest;
mod demo;
mod disk;
mod events;
mod exit;
mod group;
mod hash;
mod interrupt;
mod keeper;
mod log;
mod manual;
mod metrics;
mod named;
mod network;
mod node;
mod output;
mod pacemaker;
mod program;
mod report;
mod resource;
mod roll;
mod schema;
mod secret;
mod sim;
mod status;
mod target;
mod text_file;
mod version;
mod witness;
mod words;

use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use exit::{Exit, Failure};
use output::Output;
use std::process::ExitCode;

/// Run a failover cluster, and arbitrate and inspect its quorum disks.
#[derive(Parser)]
#[command(name = "qctl", version, about, long_about = None, max_term_width = 100)]
#[command(propagate_version = true, after_help = manual::ROOT_EXAMPLES)]
struct Cli {
    #[command(flatten)]
    global: Global,
    #[command(subcommand)]
    command: Command,
}

/// Options that every command accepts.
#[derive(clap::Args, Clone, Debug)]
#[command(next_help_heading = "Global options")]
pub(crate) struct Global {
    /// Print JSON: one document, or one line for each event
    #[arg(long, global = true)]
    json: bool,
    /// Print every command that is sent, its data, status and time, to stderr
    #[arg(long, global = true)]
    trace: bool,
    /// Colours in text
    #[arg(long, global = true, value_name = "WHEN", default_value = "auto")]
    color: output::Colour,
    /// The name of this iSCSI initiator, for iscsi://… disks
    #[arg(long, global = true, value_name = "IQN", env = "QCTL_INITIATOR")]
    initiator: Option<String>,
    /// The file with CHAP names and secrets, for iscsi://… disks (its format:
    /// `qctl target serve --help`)
    #[arg(long, global = true, value_name = "FILE", env = "QCTL_CHAP_FILE")]
    chap_file: Option<std::path::PathBuf>,
    /// Ask the cluster node HOST (or USER@HOST) through ssh
    ///
    /// On a machine that is not a node, the variable `QCTL_SSH` sets a default.
    #[arg(long, global = true, value_name = "HOST")]
    ssh: Option<String>,
    /// Faults to inject between qctl and the disk, for tests
    #[arg(long, global = true, value_name = "SCHEDULE", hide = true)]
    fault: Option<String>,
}

#[derive(Subcommand)]
enum Command {
    /// Watch a failover on an emulated disk; needs no hardware and no root
    Demo(demo::Args),
    /// Inspect a shared disk, reserve it, reset it
    Disk(disk::Args),
    /// Create, inspect, verify and salvage the recovery log of a quorum disk
    Log(log::Args),
    /// Take ownership of a disk, and run a command while this host owns it
    Arbitrate(Box<arbitrate::Args>),
    /// Create a cluster, add machines, start and stop it
    Cluster(cluster::Args),
    /// Show the whole cluster on one page; exits with 36 if something is wrong
    Status(status::Args),
    /// Manage groups: the services that the cluster keeps running
    Group(group::Args),
    /// Manage resources: the addresses, file systems and programs of a group
    Resource(Box<resource::Args>),
    /// Manage passwords and keys for resources and power devices
    Secret(secret::Args),
    /// Manage the machines of the cluster
    Node(node::Args),
    /// Patch or reboot the nodes one after another, while the groups stay up
    Roll(roll::Args),
    /// Manage the networks that nodes and clients use
    Network(network::Args),
    /// Export and apply the configuration; read and set database keys
    Config(config::Args),
    /// List what has happened in the cluster
    Events(events::Args),
    /// Show when groups were down, for how long, and why
    History(status::history::Args),
    /// Manage the programs and URLs that are notified of events
    Alert(alert::Args),
    /// Explain the state of a group, a node, a resource or the disk
    Why(status::why::Args),
    /// Predict what a failure would do
    Plan(status::plan::Args),
    /// Show the cluster in a browser, and start, stop and move groups there
    Console(console::Args),
    /// Let other machines reach the cluster over HTTPS, with tokens
    Access(access::Args),
    /// For scripts that run as a group: check the lease, wait for a move
    App(app::Args),
    /// Run this node's cluster service; normally started by systemd
    Serve(cluster::Serve),
    /// Set up a third machine that lets two nodes fail over without a shared disk
    Witness(witness::Args),
    /// Import a Pacemaker configuration; fence and resource agents for Pacemaker
    Pacemaker(pacemaker::Args),
    /// Measure a disk, arbitration on it, and failover
    Bench(bench::Args),
    /// Serve an emulated shared disk over iSCSI
    Target(target::Args),
    /// Simulate arbitration with injected faults, and calculate its timeouts
    Sim(Box<sim::Args>),
    #[command(flatten)]
    Hidden(keeper::Role),
    /// Print the version, the commit and the protocol level
    Version(version::Args),
    /// Print a JSON schema of this program's output
    Schema(schema::Args),
    /// Print completions for a shell
    Completions(manual::CompletionsArgs),
    /// Print the manual page, or write one for each command into a directory
    Man(manual::ManArgs),
}

impl Command {
    fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        match self {
            Self::Demo(args) => args.run(context),
            Self::Disk(args) => args.run(context),
            Self::Log(args) => args.run(context),
            Self::Arbitrate(args) => args.run(context),
            Self::Cluster(args) => args.run(context),
            Self::Status(args) => args.run(context),
            Self::Group(args) => args.run(context),
            Self::Resource(args) => args.run(context),
            Self::Secret(args) => args.run(context),
            Self::Node(args) => args.run(context),
            Self::Roll(args) => args.run(context),
            Self::Network(args) => args.run(context),
            Self::Config(args) => args.run(context),
            Self::Events(args) => args.run(context),
            Self::History(args) => args.run(context),
            Self::Alert(args) => args.run(context),
            Self::Why(args) => args.run(context),
            Self::Plan(args) => args.run(context),
            Self::Console(args) => args.run(context),
            Self::Access(args) => args.run(context),
            Self::App(args) => args.run(context),
            Self::Serve(args) => args.run(context),
            Self::Witness(args) => args.run(context),
            Self::Pacemaker(args) => args.run(context),
            Self::Bench(args) => args.run(context),
            Self::Target(args) => args.run(context),
            Self::Sim(args) => args.run(context),
            Self::Hidden(role) => role.run(),
            Self::Version(args) => args.run(context),
            Self::Schema(args) => args.run(context),
            Self::Completions(args) => args.run(context),
            Self::Man(args) => args.run(context),
        }
    }
}

/// The context in which a command runs.
pub(crate) struct Context {
    /// The destination of results and messages.
    pub(crate) output: Output,
    /// The global options.
    pub(crate) global: Global,
}

fn main() -> ExitCode {
    let arguments = pacemaker::expand_agent_link(std::env::args_os().collect());
    if let Some(role) = keeper::Role::from_arguments(&arguments) {
        return Output::new(false, output::Colour::Auto).end(role.run());
    }
    // Agents and tools are child processes, whose status an inherited SIG_IGN would discard.
    let _cannot_fail = quorum::keeper::default_sigchld();
    if let Some(commit) = version::COMMIT {
        quorum::service::version::set_commit(commit);
    }
    let matches = manual::root_command().try_get_matches_from(&arguments);
    let cli = match matches.and_then(|mut matches| Cli::from_arg_matches_mut(&mut matches)) {
        Ok(cli) => cli,
        Err(error) if error.use_stderr() && status::nagios::is_requested(&arguments) => {
            return status::nagios::report_usage_error(&error);
        }
        Err(error) => return output::print_clap_error(&manual::without_global_options(error)),
    };
    let mut context = Context {
        output: Output::new(cli.global.json, cli.global.color),
        global: cli.global,
    };
    // Cannot fail: the arguments have already been parsed once.
    let typed = || Cli::command().get_matches_from(&arguments);
    if context.global.ssh.is_none() {
        context.global.ssh = client::remote::default_destination(typed);
    }
    let destination = context.global.ssh.as_deref();
    let redirection = destination.map(|host| client::Redirection::begin(host, &typed()));
    let result = match (redirection.transpose(), cli.command) {
        (Ok(_redirection), command) => command.run(&mut context),
        (Err(why), Command::Status(args)) if args.nagios => {
            status::nagios::report(&mut context.output, Err(why))
        }
        (Err(why), _) => Err(why),
    };
    context.output.end(result)
}
