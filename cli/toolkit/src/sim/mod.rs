//! `qctl sim`. The toolkit computes the waiting [`times`], and the full program adds the
//! simulations.

pub(crate) mod times;

use crate::common::exit::{Exit, Failure};
use crate::common::{Context, Run};
use clap::Subcommand;

/// `qctl sim`. The type parameters are the subcommands that need the simulator.
#[derive(clap::Args, Debug)]
pub(crate) struct Args<A: clap::Args, C: clap::Args, G: clap::Args> {
    #[command(subcommand)]
    what: What<A, C, G>,
}

#[derive(Subcommand, Debug)]
enum What<A: clap::Args, C: clap::Args, G: clap::Args> {
    /// Simulate contenders for one disk, with everything that may go wrong
    Arbitration(A),
    /// Simulate whole clusters, with everything that may go wrong
    Cluster(C),
    /// What a change, a join and a failover cost in larger and larger clusters
    Growth(G),
    /// The waiting times for a profile or a takeover target, each inequality with its slack
    Times(times::Args),
}

impl<A: clap::Args + Run, C: clap::Args + Run, G: clap::Args + Run> Args<A, C, G> {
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
