//! `qctl roll`: runs a command on one node after another, and reboots them.

pub(crate) mod progress;
mod start;

use crate::client::change::Change;
use crate::client::host::Host;
use crate::client::reads::Read;
use qctl_toolkit::common::Context;
use qctl_toolkit::common::exit::{Exit, Failure};
use quorum_api::requests::{CancelRoll, GetRoll, HaltRoll, RetryRoll, RollState, SkipInRoll};

/// `qctl roll`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Each node is drained, runs the command, reboots, and is healthy again before the
next one begins. The roll halts at the first failure.

Examples:
  qctl roll start --reboot -- \\
      apt-get -y -o Dpkg::Options::=--force-confold full-upgrade
  qctl roll status
  qctl roll retry")]
pub(crate) struct Args {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(clap::Subcommand, Debug)]
enum Verb {
    /// Start a roll, and watch it
    Start(start::Args),
    /// Show the current or the last roll; exits with 36 if it has halted
    Status(Read),
    /// Print the roll's progress until it ends or halts; exits with 36 unless it has finished
    Watch(Host),
    /// Begin no further drain, command or reboot; a running command continues
    Halt(Change),
    /// Resume a halted roll, and repeat what has failed
    Retry {
        /// Also accept the faults that the cluster has now; --dry-run lists them
        #[arg(long)]
        yes: bool,
        #[command(flatten)]
        change: Change,
    },
    /// Leave a node out; if its turn has begun, put it back in service and resume the roll
    Skip {
        /// The node
        node: String,
        /// Even if the node may be running the command or rebooting
        #[arg(long)]
        yes: bool,
        #[command(flatten)]
        change: Change,
    },
    /// End the roll, and put all its nodes back in service
    Cancel {
        /// Even if a node may be running the command or rebooting
        #[arg(long)]
        yes: bool,
        #[command(flatten)]
        change: Change,
    },
}

impl Args {
    pub(crate) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        match self.verb {
            Verb::Start(args) => args.run(context),
            Verb::Status(read) => {
                let roll = read.ask(context, &GetRoll::default())?;
                context.output.report(&progress::RollReport(&roll))?;
                Ok(if roll.state == RollState::Halted {
                    Exit::No
                } else {
                    Exit::Done
                })
            }
            Verb::Watch(host) => progress::watch(context, &host),
            Verb::Halt(change) => change.submit_and_print(context, &HaltRoll::default()),
            Verb::Retry { yes, change } => {
                let mut request = RetryRoll::default();
                request.yes = yes;
                change.submit_and_print(context, &request)
            }
            Verb::Skip { node, yes, change } => {
                change.submit_and_print(context, &SkipInRoll::new(node, yes))
            }
            Verb::Cancel { yes, change } => {
                let mut request = CancelRoll::default();
                request.yes = yes;
                change.submit_and_print(context, &request)
            }
        }
    }
}
