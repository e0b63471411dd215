//! `qctl sim`: runs the production state machines on a virtual clock, and computes their waiting
//! times. No disk is accessed.
//!
//! | module | purpose |
//! |---|---|
//! | [`arbitration`] | simulates many random worlds from one seed, with all checkers |
//! | [`cluster`] | simulates many whole clusters from one seed, with all checkers |
//! | [`growth`] | the cost of a change, a join and a failover by cluster size |
//! | [`report`] | the statistics, as text and JSON |
//! | [`times`] | the waiting times for a profile or takeover target, and each inequality's slack |

mod arbitration;
pub(crate) mod cluster;
pub(crate) mod growth;
pub(crate) mod report;
pub(crate) mod times;

use crate::common::Context;
use crate::common::exit::{Exit, Failure};
use clap::Subcommand;

/// `qctl sim`.
#[derive(clap::Args, Debug)]
pub(crate) struct Args {
    #[command(subcommand)]
    what: What,
}

#[derive(Subcommand, Debug)]
enum What {
    /// Simulate contenders for one disk, with everything that may go wrong
    Arbitration(arbitration::Args),
    /// Simulate whole clusters, with everything that may go wrong
    Cluster(cluster::Args),
    /// What a change, a join and a failover cost in larger and larger clusters
    Growth(growth::Args),
    /// The waiting times for a profile or a takeover target, each inequality with its slack
    Times(times::Args),
}

impl Args {
    /// Runs the subcommand.
    pub(crate) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        match self.what {
            What::Arbitration(args) => args.run(context),
            What::Cluster(args) => args.run(context),
            What::Growth(args) => args.run(context),
            What::Times(args) => args.run(context),
        }
    }
}
