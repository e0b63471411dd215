//! The cluster commands: `qctl cluster`, `node`, `network`, `group`, `resource`, `config`,
//! `status`, `events`, `plan`, and the service itself.
//!
//! * [`host`]: a host's files, and the connection to its service.
//! * [`remote`], [`ssh`]: the connection to another machine's service.
//! * [`create`], [`join`]: creating a cluster and adding nodes.
//! * [`local_seat`], [`listen`]: a machine's existing membership; its name and addresses.
//! * [`recover`]: restarting a cluster from one database replica, or running without its disk.
//! * [`witness`]: a third machine that hosts a quorum disk.
//! * [`disk`]: moving to another quorum disk.
//! * [`hold`]: suspending group management while a switch or an array is serviced.
//! * [`start`], [`node_metrics`]: the service process and its metrics.
//! * [`shutdown`], [`units`]: stopping a machine's groups at shutdown, and the systemd units for
//!   that.
//! * [`address`]: the cluster's own address.
//! * [`upgrade`]: the cluster's protocol level, and mixed versions.
//! * [`check`]: checking readiness for a node failure.
//! * [`change`]: the options and output shared by all changes.
//! * [`apply`], [`dry_run`]: the configuration as a file, and the plan of a change.
//! * [`group`], [`resource`], [`node`], [`network`], [`config`]: commands that change these
//!   objects.
//! * [`parts`], [`command_check`]: a new group's resources; hints for a command that cannot start.
//! * [`mirrors`], [`copies`]: the devices of new mirrors; the copies of replicated groups.
//! * [`times`]: parsing durations and hours.
//! * [`status`], [`events`], [`watch`], [`why`], [`plan`]: read-only commands.
//! * [`console`]: the web console.
//! * [`access`]: HTTPS for other machines, and its tokens.
//! * [`app`]: state queries for a script that runs in a group.
//! * [`alert`], [`report`], [`destroy`]: event notifications; a support file; destroying a cluster.
//! * [`timestamps`], [`failure_output`], [`scripts`]: event times; the output of failed commands;
//!   multi-line scripts.
//! * [`advice`], [`quorum_advice`]: next steps for problems.
//!
//! Every command except `serve`, `create` and `join` sends a request to the local node's service
//! over a Unix socket and prints the reply.

pub(crate) mod access;
mod address;
mod advice;
pub(crate) mod alert;
pub(crate) mod app;
mod apply;
mod change;
mod check;
mod command_check;
pub(crate) mod config;
pub(crate) mod console;
mod copies;
mod create;
mod definition;
mod destroy;
mod disk;
mod disk_set;
mod dry_run;
pub(crate) mod events;
mod failure_output;
pub(crate) mod group;
mod guest;
mod hold;
mod host;
mod join;
mod kinds;
mod listen;
mod local_seat;
mod mirrors;
pub(crate) mod network;
pub(crate) mod node;
mod node_metrics;
mod parts;
pub(crate) mod plan;
mod quorum_advice;
mod reads;
mod recover;
mod remote;
mod report;
pub(crate) mod resource;
mod scripts;
mod shutdown;
pub(crate) mod ssh;
mod start;
pub(crate) mod status;
mod times;
mod timestamps;
mod units;
mod upgrade;
mod watch;
pub(crate) mod why;
pub(crate) mod witness;

pub(crate) use remote::Redirection;
pub(crate) use start::Serve;

use crate::Context;
use crate::exit::{Exit, Failure};
use change::Change;
use quorum::service::requests::{StopCluster, UnholdCluster};

/// `qctl cluster`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Two machines, one shared disk:
  qctl cluster create alpha --disk /dev/disk/by-id/wwn-0x6001405abc12
  qctl cluster invite | ssh b qctl cluster join
  qctl group create web -- /usr/local/bin/web
  qctl group move web b
  qctl status")]
pub(crate) struct Args {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(clap::Subcommand, Debug)]
enum Verb {
    /// Create a cluster on a shared disk, with this machine as its first node
    Create(create::Args),
    /// Print a token that lets one more machine join
    Invite(join::InviteArgs),
    /// Join a cluster; reads the token from standard input
    Join(join::Join),
    /// Give the cluster an address that always leads to a running node
    Address(address::Args),
    /// List, add, remove or replace quorum disks while everything runs
    Disk(disk::Args),
    /// Create a new log from one copy of the database, after the log was lost
    Recover(recover::Args),
    /// Check that every node is ready for a failover
    Check(check::Args),
    /// Start this node, and the groups that ran before the cluster was stopped
    Start(start::Args),
    /// Stop all groups in order, until `cluster start`
    Stop(Whole),
    /// Suspend checks and failovers while a switch or an array is serviced
    Hold(hold::Args),
    /// End the hold early
    Unhold(Whole),
    /// Raise the cluster's protocol level, once every machine runs the new qctl
    Upgrade(upgrade::Args),
    /// Write one file for support: versions, configuration, events and timings of all nodes
    Report(report::Args),
    /// Destroy the cluster on every node, and release its quorum disk (dangerous)
    Destroy(destroy::Args),
}

/// Arguments of a subcommand that acts on the whole cluster.
#[derive(clap::Args, Debug)]
struct Whole {
    #[command(flatten)]
    change: Change,
}

impl Args {
    /// Runs the subcommand.
    pub(crate) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        match self.verb {
            Verb::Create(args) => args.run(context),
            Verb::Invite(args) => args.run(context),
            Verb::Join(args) => args.run(context),
            Verb::Address(args) => args.run(context),
            Verb::Disk(args) => args.run(context),
            Verb::Recover(args) => args.run(context),
            Verb::Check(args) => args.run(context),
            Verb::Start(args) => args.run(context),
            Verb::Stop(args) => args.change.make(context, &StopCluster {}),
            Verb::Upgrade(args) => args.run(context),
            Verb::Report(args) => args.run(context),
            Verb::Destroy(args) => args.run(context),
            Verb::Hold(args) => args.run(context),
            Verb::Unhold(args) => args.change.make(context, &UnholdCluster {}),
        }
    }
}
