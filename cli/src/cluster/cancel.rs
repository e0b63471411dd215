//! `qctl cluster cancel`: withdraws the changes that are queued on this node.

use crate::client::host::{Host, QUERY_TIMEOUT};
use qctl_toolkit::common::Context;
use qctl_toolkit::common::exit::{Exit, Failure};
use qctl_toolkit::common::output::Report;
use quorum_api::requests::{CancelQueued, Cancelled};
use serde_json::{Value, json};
use std::io::{self, Write};

/// `qctl cluster cancel`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
A change that has timed out stays queued on its node for five minutes, and
`qctl status` lists it there. A change that was already sent to an owner cannot
be cancelled; the exit code is then 36.")]
pub(super) struct Args {
    #[command(flatten)]
    host: Host,
}

impl Args {
    pub(super) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        let reply = self.host.ask(&CancelQueued::default(), QUERY_TIMEOUT)?;
        let exit = if reply.sent.is_empty() {
            Exit::Done
        } else {
            Exit::No
        };
        context.output.report(&Outcome(reply))?;
        Ok(exit)
    }
}

struct Outcome(Cancelled);

impl Report for Outcome {
    fn schema(&self) -> &'static str {
        "cluster-cancel"
    }

    fn json(&self) -> Value {
        json!(self.0)
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        if self.0 == Cancelled::default() {
            return writeln!(page, "no change is queued on this node");
        }
        for command in &self.0.cancelled {
            writeln!(page, "cancelled     {command}")?;
        }
        for command in &self.0.sent {
            writeln!(
                page,
                "already sent  {command}; qctl events reports the result"
            )?;
        }
        Ok(())
    }
}
