//! The top-level commands of `qctl`.

use crate::common::exit::{Exit, Failure};
use crate::common::{Context, Global};
use crate::{
    access, alert, app, arbitrate, bench, cluster, config, console, demo, disk, events, group,
    keeper, log, network, node, pacemaker, resource, roll, schema, secret, sim, status, target,
    version, witness,
};
use clap::{Parser, Subcommand};

/// Run a failover cluster, and arbitrate and inspect its quorum disks.
#[derive(Parser)]
#[command(name = "qctl", version, about, long_about = None, max_term_width = 100)]
#[command(propagate_version = true, after_help = super::ROOT_EXAMPLES)]
pub(crate) struct Cli {
    #[command(flatten)]
    pub(crate) global: Global,
    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Subcommand)]
pub(crate) enum Command {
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
    Completions(super::CompletionsArgs),
    /// Print the manual page, or write one for each command into a directory
    Man(super::ManArgs),
}

impl Command {
    /// Runs the command.
    pub(crate) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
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
            Self::Hidden(role) => keeper::run(role),
            Self::Version(args) => args.run(context),
            Self::Schema(args) => args.run(context),
            Self::Completions(args) => args.run(context),
            Self::Man(args) => args.run(context),
        }
    }
}
