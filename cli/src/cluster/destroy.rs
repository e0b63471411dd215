//! `qctl cluster destroy`: destroys a cluster and releases its quorum disk.

use super::deletions::{Deletions, shortened};
use super::lost_owners::{LostOwners, OldWrites};
use crate::client::host::{Host, QUERY_TIMEOUT};
use crate::node::service_exit::ServiceExit;
use qctl_toolkit::common::Context;
use qctl_toolkit::common::exit::{Exit, Failure, Outcome};
use qctl_toolkit::common::output::{HEALTHY_STYLE, Report};
use qctl_toolkit::common::words::quoted;
use quorum_api::requests::{DestroyCluster, Destruction, StopCluster};
use quorum_net::hosted::DiskName;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};
use std::io::{self, Write};
use std::time::Duration;

/// Timeout for stopping the cluster. It is long because each resource has its own stop timeout.
const STOP_TIMEOUT: Duration = Duration::from_mins(30);

/// Timeout for the destroy request. The service times out sooner and reports the reason.
const DESTROY_TIMEOUT: Duration = Duration::from_secs(90);

/// `qctl cluster destroy`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Stops every group, releases the quorum disk, and makes every node and witness
forget the cluster. Data on disks is kept, but all secrets are deleted.
Every node must be online, or evicted first.
It refuses while an owner that lost the disk may still have queued writes,
or if the log cannot show that none has.

Examples:
  qctl cluster destroy               prints the plan and exits with 107
  qctl cluster destroy alpha --yes")]
pub(super) struct Args {
    /// Only if the cluster has this name
    name: Option<String>,
    /// Destroy the cluster; without this, the plan is printed and nothing is changed
    #[arg(long)]
    yes: bool,
    /// Print the plan and exit with 0
    #[arg(long, conflicts_with = "yes")]
    dry_run: bool,
    #[command(flatten)]
    old_writes: OldWrites,
    #[command(flatten)]
    host: Host,
}

impl Args {
    /// Prints the plan, or carries it out.
    pub(super) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        // Request the plan first, so that any refusal comes before groups are stopped.
        let plan = self.host.ask(&DestroyCluster::default(), QUERY_TIMEOUT)?;
        let cluster = plan.cluster.clone();
        if let Some(name) = self.name.as_ref().filter(|name| **name != cluster) {
            let message = format!("this is the cluster {cluster}, not {name}");
            return Err(Failure::new(Exit::Unsafe, message, "qctl status"));
        }
        let lost = LostOwners::find(context, &self.host, &self.host.status()?);
        if self.yes {
            lost.allow_release(context, &self.old_writes)?;
        }
        let deletions = Deletions::find(&self.host)?;
        let report = |destruction| DestroyReport {
            destruction,
            deletions,
            lost,
        };
        if self.dry_run {
            context.output.report(&report(plan))?;
            return Ok(Exit::Done);
        }
        if !self.yes {
            let message = format!("nothing was changed: destroying {cluster} requires --yes");
            let next = format!("qctl cluster destroy {cluster} --yes");
            return Err(Failure::new(Exit::Unsafe, message, next).with_report(report(plan)));
        }
        let done = self.destroy(context);
        context.output.progress("");
        context.output.report(&report(done?))?;
        Ok(Exit::Done)
    }

    fn destroy(&self, context: &mut Context) -> Result<Destruction, Failure> {
        context.output.progress("stopping the groups");
        let reason = "the cluster is being destroyed";
        self.host.change(&StopCluster {}, reason, STOP_TIMEOUT)?;
        context.output.progress("releasing the quorum disk");
        let exit = ServiceExit::watch(&self.host);
        let done = self
            .host
            .ask(&DestroyCluster { yes: true }, DESTROY_TIMEOUT);
        // The service also exits after a failure that took effect, such as a disk that it could not
        // release. Wait for that, because the next command may be `cluster create`.
        let failure = done.as_ref().err();
        if failure.is_none_or(|why| why.outcome == Outcome::Done) {
            exit.wait(&self.host);
        }
        done.map_err(|mut why| {
            if why.outcome == Outcome::None {
                why.message += "; the cluster was stopped but not destroyed";
                why.next += "\nto run the groups again: qctl cluster start";
                why.outcome = Outcome::Done;
            }
            why
        })
    }
}

/// What destroying a cluster affects.
#[derive(Serialize, JsonSchema)]
pub(crate) struct DestroyReport {
    #[serde(flatten)]
    destruction: Destruction,
    #[serde(flatten)]
    deletions: Deletions,
    #[serde(flatten)]
    lost: LostOwners,
}

impl Report for DestroyReport {
    fn schema(&self) -> &'static str {
        "cluster-destroy"
    }

    fn json(&self) -> Value {
        json!(self)
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        let Destruction {
            cluster,
            groups,
            disk,
            ..
        } = &self.destruction;
        let nodes = self.destruction.nodes.join(", ");
        if self.destruction.done {
            // A node-hosted quorum disk is removed together with its cluster.
            let (disk, again) = match DiskName::parse(disk) {
                Some(hosted) => (format!("the disk on {}", hosted.machine()), String::new()),
                None => (disk.clone(), format!(" --disk {} --yes", quoted(disk))),
            };
            writeln!(
                page,
                "{HEALTHY_STYLE}destroyed{HEALTHY_STYLE:#} cluster {cluster} with {nodes}; {disk} is released"
            )?;
            self.deletions.write_result(page)?;
            return writeln!(
                page,
                "next      qctl cluster create NAME{again}   (creates a new cluster)"
            );
        }
        let named = if groups.is_empty() {
            "no group".to_owned()
        } else {
            shortened(groups)
        };
        writeln!(page, "would stop     {named}")?;
        writeln!(
            page,
            "would release  {disk}; data on this and other disks is kept"
        )?;
        writeln!(page, "would forget   the cluster {cluster}, on {nodes}")?;
        self.deletions.write_plan(page)?;
        let warning = self.lost.warning();
        warning.map_or(Ok(()), |text| writeln!(page, "warning        {text}"))
    }
}
