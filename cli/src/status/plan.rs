//! `qctl plan`: predicts the effect of a failure, using the cluster's real planner.

use crate::client::host::{Host, QUERY_TIMEOUT};
use qctl_toolkit::common::Context;
use qctl_toolkit::common::exit::{Exit, Failure};
use qctl_toolkit::common::output::{ERROR_STYLE, Report};
use quorum_api::documents::Plan;
use quorum_api::requests::{PlanDiskFails, PlanNetworkFails, PlanNodeFails};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};
use std::io::{self, Write};
use std::time::Duration;

/// `qctl plan`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Examples:
  qctl plan node-fails b            where each group would go, how soon, and
                                    which groups have nowhere to go
  qctl plan node-fails rack:r1      the same for all nodes with a label
  qctl plan network-fails eth0      the same for a whole network
  qctl plan network-fails eth0 --on b   if only b loses its link
  qctl plan disk-fails              which groups would stop")]
pub(crate) struct Args {
    #[command(subcommand)]
    what: What,
}

#[derive(clap::Subcommand, Debug)]
enum What {
    /// This node fails
    #[command(name = "node-fails")]
    #[command(after_help = "\
Examples:
  qctl plan node-fails b
  qctl plan node-fails rack:r1")]
    Node {
        /// The node, or a label such as rack:r1 for all its nodes
        node: String,
        #[command(flatten)]
        host: Host,
    },
    /// This network fails
    #[command(name = "network-fails")]
    #[command(after_help = "\
Examples:
  qctl plan network-fails eth0
  qctl plan network-fails eth0 --on b")]
    Network {
        /// The network
        network: String,
        /// Only for this node
        #[arg(long, value_name = "NODE")]
        on: Option<String>,
        #[command(flatten)]
        host: Host,
    },
    /// The quorum disk stops responding
    #[command(name = "disk-fails")]
    Disk {
        #[command(flatten)]
        host: Host,
    },
}

impl Args {
    /// Prints the prediction.
    pub(crate) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        let plan = match self.what {
            What::Node { node, host } => host.ask(&PlanNodeFails { node }, QUERY_TIMEOUT),
            What::Network { network, on, host } => {
                host.ask(&PlanNetworkFails { network, on }, QUERY_TIMEOUT)
            }
            What::Disk { host } => host.ask(&PlanDiskFails {}, QUERY_TIMEOUT),
        }?;
        if let Some(worst) = plan
            .conditions
            .first()
            .filter(|_| !context.output.is_json())
        {
            let note = format!("the cluster is not healthy (qctl status): {}", worst.text);
            context.output.message(&note);
        }
        context.output.report(&Forecast { plan })?;
        Ok(Exit::Done)
    }
}

/// The predicted effect of a failure.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Forecast {
    #[serde(flatten)]
    plan: Plan,
}

impl Forecast {
    /// Returns the wait for the next owner, which the plan's times include and the fencing's do not.
    fn takeover_delay(&self) -> Option<Duration> {
        let delays = self.plan.groups.iter().filter_map(|fate| {
            let fencing_ms = self.plan.fencing.get(&fate.group)?.after_ms?;
            Some(fate.after_ms?.saturating_sub(fencing_ms))
        });
        delays.min().filter(|ms| *ms > 0).map(Duration::from_millis)
    }
}

impl Report for Forecast {
    fn schema(&self) -> &'static str {
        "cluster-plan"
    }

    fn json(&self) -> Value {
        json!(self)
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        writeln!(page, "if {}:", self.plan.what)?;
        for remark in &self.plan.remarks {
            writeln!(page, "  {remark}")?;
        }
        if self.plan.groups.is_empty() {
            if !self.plan.remarks.is_empty() {
                return writeln!(page, "  running groups continue");
            }
            return writeln!(page, "  nothing changes for any group");
        }
        for placement in &self.plan.groups {
            let from = placement.from.as_deref().unwrap_or("nowhere");
            match (&placement.to, &placement.why) {
                (Some(to), _) if placement.from == placement.to => {
                    writeln!(page, "  {}  restarts on {to}", placement.group)?;
                }
                (Some(to), _) => {
                    write!(page, "  {}  {from} -> {to}", placement.group)?;
                    match placement.after_ms.map(Duration::from_millis) {
                        Some(after) => match self.plan.fencing.get(&placement.group) {
                            Some(fencing) => writeln!(page, "   fencing: {}", fencing.text)?,
                            None => writeln!(page, "   after about {after:.1?}")?,
                        },
                        None => writeln!(page)?,
                    }
                }
                (None, Some(why)) => {
                    writeln!(
                        page,
                        "  {}  {from} -> {ERROR_STYLE}nowhere{ERROR_STYLE:#}: it {why}",
                        placement.group
                    )?;
                }
                (None, None) => writeln!(page, "  {}  {from} -> nowhere", placement.group)?,
            }
        }
        if let Some(delay) = self.takeover_delay() {
            writeln!(
                page,
                "each failover takes {ERROR_STYLE}{} s longer{ERROR_STYLE:#}, because the next \
                 owner is marked absent",
                delay.as_secs()
            )?;
        }
        match self.plan.absorbed {
            Some(true) => writeln!(page, "the other nodes can absorb this loss"),
            Some(false) => writeln!(
                page,
                "the other nodes {ERROR_STYLE}cannot absorb{ERROR_STYLE:#} this loss"
            ),
            None => Ok(()),
        }
    }
}
