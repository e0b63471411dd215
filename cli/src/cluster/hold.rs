//! `qctl cluster hold`: suspends group management during maintenance of the infrastructure.

use crate::client::change::Change;
use qctl_toolkit::common::Context;
use qctl_toolkit::common::exit::{Exit, Failure};
use quorum_api::requests::HoldCluster;
use quorum_core::times::text::whole_ms;
use std::time::Duration;

/// `qctl cluster hold`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
During the hold no group is checked, restarted or moved, whatever fails, so a
switch or an array can be serviced. Running groups continue. A node that is cut
off still loses its lease: its groups are frozen until it is back.

The hold expires automatically. `qctl status` shows it, and this ends it early:
  qctl cluster unhold

Examples:
  qctl cluster hold --for 2h --reason 'array firmware'")]
pub(super) struct Args {
    /// How long, at most 7 days; repeat the command to change it
    #[arg(long = "for", value_name = "DURATION", value_parser = qctl_toolkit::common::args::parse_duration)]
    span: Duration,
    #[command(flatten)]
    change: Change,
}

impl Args {
    pub(super) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        let for_ms = whole_ms(self.span);
        self.change
            .submit_and_print(context, &HoldCluster { for_ms })
    }
}
