//! `qctl witness leave`: frees a witness whose cluster no longer needs it.

use crate::client::host::Host;
use qctl_toolkit::common::Context;
use qctl_toolkit::common::exit::{Exit, Failure};
use qctl_toolkit::common::output::{HEALTHY_STYLE, Report};
use quorum_service::membership::witness;
use quorum_service::membership::witness::leave_and_wait;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};
use std::io::{self, Write};

#[derive(clap::Args, Debug)]
#[command(after_help = "\
Use it after `qctl witness remove`, or if `qctl cluster destroy` could not
reach this machine. It can then become a witness of any cluster.

Examples:
  qctl witness leave --yes")]
pub(super) struct Args {
    /// Confirm that no cluster needs this witness
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    host: Host,
}

impl Args {
    pub(super) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        let places = self.host.places();
        let seat = super::seat(&self.host)?;
        if let Some(seat) = &seat {
            let (name, cluster) = (&seat.name, &seat.cluster);
            let status = witness::status(&places).ok();
            if status.is_some_and(|one| one.nodes.values().any(|is_in_contact| *is_in_contact)) {
                let message =
                    format!("a node of {cluster} has used this witness in the last seconds");
                let next = format!(
                    "on a node: qctl witness remove {name}; then wait ten seconds, and try again"
                );
                return Err(Failure::new(Exit::Unsafe, message, next));
            }
            if !self.yes {
                let message =
                    format!("this would delete the quorum disk that {name} hosts for {cluster}");
                return Err(Failure::new(
                    Exit::Unsafe,
                    message,
                    "qctl witness leave --yes",
                ));
            }
            leave_and_wait(&places).map_err(|why| {
                let message = format!("cannot remove the witness: {why}");
                Failure::new(
                    Exit::CannotOpen,
                    message,
                    "correct that as root, then try again",
                )
            })?;
        }
        context.output.report(&LeaveDocument {
            changed: seat.is_some(),
            cluster: seat.map(|seat| seat.cluster),
        })?;
        Ok(Exit::Done)
    }
}

/// A machine that is no longer a witness.
#[derive(Serialize, JsonSchema)]
pub(crate) struct LeaveDocument {
    /// The name of the cluster that it was a witness of.
    cluster: Option<String>,
    /// False if the machine was no witness.
    changed: bool,
}

impl Report for LeaveDocument {
    fn schema(&self) -> &'static str {
        "witness-leave"
    }

    fn json(&self) -> Value {
        json!(self)
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        match &self.cluster {
            Some(cluster) => writeln!(
                page,
                "{HEALTHY_STYLE}left{HEALTHY_STYLE:#}      this machine is no longer a witness of {cluster}"
            ),
            None => writeln!(page, "unchanged this machine is not a witness"),
        }
    }
}
