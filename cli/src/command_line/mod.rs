//! Adds the cluster commands to the toolkit's command line.

#[cfg(test)]
mod examples;
#[cfg(test)]
mod tests;

use crate::{
    access, alert, app, bench, client, cluster, config, console, demo, events, group, network,
    node, pacemaker, resource, roll, schema, secret, sim, status, witness,
};
use qctl_toolkit::common::exit::{Exit, Failure};
use qctl_toolkit::common::lazy::Lazy;
use qctl_toolkit::common::output::Output;
use qctl_toolkit::common::{Context, Run};
use qctl_toolkit::log::history::{DecodeChange, DecodedChange};
use qctl_toolkit::variant::Variant;
use quorum_arbiter::host::presence::Presence;
use quorum_core::update::Record;
use quorum_service::roles::Role;
use std::path::Path;

pub(crate) type Cli = qctl_toolkit::command_line::Cli<Full>;

/// The full program.
pub(crate) enum Full {}

impl Variant for Full {
    type Commands = Command;
    type DemoCluster = demo::Args;
    type BenchCluster = bench::Args;
    type PacemakerImport = pacemaker::import::Args;
    type SimArbitration = sim::arbitration::Args;
    type SimCluster = sim::cluster::Args;
    type SimGrowth = sim::growth::Args;
    type Schemas = schema::ClusterSchemas;

    const ABOUT: &str = env!("CARGO_PKG_DESCRIPTION");
    const DECODE_CHANGE: Option<DecodeChange> = Some(|bytes| {
        let record = Record::from_bytes(bytes).ok()?;
        let transaction = record.transaction();
        Some(DecodedChange {
            wall_ms: transaction.at_ms,
            author: transaction.who.clone(),
            text: quorum_service::describe_transaction(transaction),
        })
    });

    fn held_by_service(socket: &Path, _: &mut Output) -> Option<Presence> {
        client::held::held_by_service(socket)
    }
}

#[derive(clap::Subcommand)]
pub(crate) enum Command {
    /// Create a cluster, add machines, start and stop it
    Cluster(Lazy<cluster::Args>),
    /// Show the whole cluster on one page; exits with 36 if something is wrong
    Status(Lazy<status::Args>),
    /// Manage groups: the services that the cluster keeps running
    Group(Lazy<group::Args>),
    /// Manage resources: the addresses, file systems and programs of a group
    Resource(Lazy<resource::Args>),
    /// Manage passwords and keys for resources and power devices
    Secret(Lazy<secret::Args>),
    /// Manage the machines of the cluster
    Node(Lazy<node::Args>),
    /// Patch or reboot the nodes one after another, while the groups stay up
    Roll(Lazy<roll::Args>),
    /// Manage the networks that nodes and clients use
    Network(Lazy<network::Args>),
    /// Export and apply the configuration; read and set database keys
    Config(Lazy<config::Args>),
    /// List what has happened in the cluster
    Events(Lazy<events::Args>),
    /// Show when groups were down, for how long, and why
    History(Lazy<status::history::Args>),
    /// Manage the programs and URLs that are notified of events
    Alert(Lazy<alert::Args>),
    /// Explain the state of a group, a node, a resource or the disk
    Why(Lazy<status::why::Args>),
    /// Predict what a failure would do
    Plan(Lazy<status::plan::Args>),
    /// Show the cluster in a browser, and start, stop and move groups there
    Console(Lazy<console::Args>),
    /// Let other machines reach the cluster over HTTPS, with tokens
    Access(Lazy<access::Args>),
    /// For scripts that run as a group: check the lease, wait for a move
    App(Lazy<app::Args>),
    /// Run this node's cluster service; normally started by systemd
    Serve(Lazy<cluster::Serve>),
    /// Set up a third machine that lets two nodes fail over without a shared disk
    Witness(Lazy<witness::Args>),
    #[command(flatten)]
    Hidden(Role),
}

impl Run for Command {
    fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        match self {
            Self::Cluster(Lazy(args)) => args.run(context),
            Self::Status(Lazy(args)) => args.run(context),
            Self::Group(Lazy(args)) => args.run(context),
            Self::Resource(Lazy(args)) => args.run(context),
            Self::Secret(Lazy(args)) => args.run(context),
            Self::Node(Lazy(args)) => args.run(context),
            Self::Roll(Lazy(args)) => args.run(context),
            Self::Network(Lazy(args)) => args.run(context),
            Self::Config(Lazy(args)) => args.run(context),
            Self::Events(Lazy(args)) => args.run(context),
            Self::History(Lazy(args)) => args.run(context),
            Self::Alert(Lazy(args)) => args.run(context),
            Self::Why(Lazy(args)) => args.run(context),
            Self::Plan(Lazy(args)) => args.run(context),
            Self::Console(Lazy(args)) => args.run(context),
            Self::Access(Lazy(args)) => args.run(context),
            Self::App(Lazy(args)) => args.run(context),
            Self::Serve(Lazy(args)) => args.run(context),
            Self::Witness(Lazy(args)) => args.run(context),
            Self::Hidden(role) => Ok(role.run()?),
        }
    }
}
