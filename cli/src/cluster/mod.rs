//! `qctl cluster` and `qctl serve`: creates, starts, maintains and destroys a cluster.

mod address;
mod cancel;
mod check;
pub(crate) mod create;
mod deletions;
pub(crate) mod destroy;
pub(crate) mod disk;
pub(crate) mod disk_set;
mod hold;
mod hosted;
pub(crate) mod join;
mod log;
mod lost_owners;
mod profile;
pub(crate) mod recover;
pub(crate) mod report;
mod set;
mod set_profile;
pub(crate) mod start;
mod units;
pub(crate) mod upgrade;

pub(crate) use start::Serve;

use crate::client::change::Change;
use qctl_toolkit::common::Context;
use qctl_toolkit::common::exit::{Exit, Failure};
use quorum_api::requests::{StopCluster, UnholdCluster};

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
    #[command(after_help = "\
Examples:
  qctl cluster create alpha --disk /dev/disk/by-id/wwn-0x6001405abc12
  qctl cluster create alpha --disk /dev/mapper/quorum --profile medium
      tolerates a slower disk, and fails over later
  qctl cluster create alpha --disk /dev/mapper/quorum \\
      --address 10.0.0.1 --address 10.0.1.1
      the nodes reach each other over two networks")]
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
    #[command(after_help = "\
Examples:
  qctl cluster stop --reason 'power maintenance'
  qctl cluster start")]
    Stop(Whole),
    /// Change a setting of the whole cluster
    Set(set::Args),
    /// Suspend checks and failovers while a switch or an array is serviced
    Hold(hold::Args),
    /// End the hold early
    Unhold(Whole),
    /// Withdraw the changes that have timed out on this node and were not sent
    Cancel(cancel::Args),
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
            Verb::Cancel(args) => args.run(context),
            Verb::Check(args) => args.run(context),
            Verb::Start(args) => args.run(context),
            Verb::Stop(args) => args.change.submit_and_print(context, &StopCluster {}),
            Verb::Upgrade(args) => args.run(context),
            Verb::Report(args) => args.run(context),
            Verb::Destroy(args) => args.run(context),
            Verb::Set(args) => args.run(context),
            Verb::Hold(args) => args.run(context),
            Verb::Unhold(args) => args.change.submit_and_print(context, &UnholdCluster {}),
        }
    }
}
