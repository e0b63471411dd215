//! The cluster's verbs: `qctl cluster`, `node`, `network`, `group`, `resource`, `config`, `status`, `events`, `plan`, and the service itself.
//!
//! | file | what it is |
//! |---|---|
//! | [`host`] | which host's files, and the way to its service |
//! | [`remote`], [`ssh`] | the way to the service of another machine |
//! | [`create`], [`join`] | a cluster begins, and grows |
//! | [`place`], [`listen`] | the place that a machine has already; its name and addresses |
//! | [`recover`] | it begins again from one copy of its database, or does without its disk |
//! | [`witness`] | a third machine that hosts a quorum disk |
//! | [`disk`] | it goes to another quorum disk |
//! | [`hold`] | nobody touches its groups while a switch or an array is serviced |
//! | [`start`], [`figures`] | the service as a process, and its metrics |
//! | [`shutdown`], [`units`] | the end of a machine's groups when it shuts down, and the units of systemd for that |
//! | [`address`] | where the cluster itself is reached |
//! | [`upgrade`] | the cluster's protocol level, and mixed versions |
//! | [`check`] | what needs attention before a node fails |
//! | [`change`] | what every change may say, and how its outcome is told |
//! | [`apply`], [`dry_run`] | the configuration as a file, and the plan of a change |
//! | [`group`], [`resource`], [`node`], [`network`], [`config`] | the nouns that are changed |
//! | [`parts`], [`slips`] | what a new group is made of, and what was meant by a command that starts nowhere |
//! | [`mirrors`], [`copies`] | the devices of new mirrors; the copies of replicated groups |
//! | [`times`] | spans and hours as people type them |
//! | [`status`], [`events`], [`watch`], [`why`], [`plan`] | what is looked at |
//! | [`console`] | the page in a browser |
//! | [`access`] | HTTPS for other machines, and its tokens |
//! | [`app`] | what a script that runs as a group learns about itself |
//! | [`alert`], [`report`], [`destroy`] | who is notified of events; one file for support; the end of a cluster |
//! | [`moments`], [`printed`], [`scripts`] | times of events; the output of failed commands; scripts of several lines |
//! | [`advice`], [`quorum_advice`] | what to do about what is wrong |
//!
//! Every verb but `serve`, `create` and `join` asks the service of its own node over a Unix socket, and prints what that
//! returns.

pub(crate) mod access;
mod address;
mod advice;
pub(crate) mod alert;
pub(crate) mod app;
mod apply;
mod change;
mod check;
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
mod figures;
pub(crate) mod group;
mod guest;
mod hold;
mod host;
mod join;
mod kinds;
mod listen;
mod mirrors;
mod moments;
pub(crate) mod network;
pub(crate) mod node;
mod parts;
mod place;
pub(crate) mod plan;
mod printed;
mod quorum_advice;
mod reads;
mod recover;
mod remote;
mod report;
pub(crate) mod resource;
mod scripts;
mod shutdown;
mod slips;
pub(crate) mod ssh;
mod start;
pub(crate) mod status;
mod times;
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
    /// End the cluster on every node, and release its quorum disk (dangerous)
    Destroy(destroy::Args),
}

/// A verb about the whole cluster.
#[derive(clap::Args, Debug)]
struct Whole {
    #[command(flatten)]
    change: Change,
}

impl Args {
    /// Runs the verb.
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
