//! `qctl cluster upgrade`: raises the protocol level.

use crate::client::change::Change;
use crate::client::host::QUERY_TIMEOUT;
use qctl_toolkit::common::Context;
use qctl_toolkit::common::exit::{Exit, Failure};
use qctl_toolkit::common::output::Report;
use qctl_toolkit::common::table::{Column, Table};
use quorum_api::documents::Versions;
use quorum_api::requests::{GetVersions, UpgradeCluster};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};
use std::io::{self, Write};

/// `qctl cluster upgrade`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Install the new qctl on every node and witness first. Until the level is raised,
the cluster uses the old protocol and any machine can go back to the old qctl.
Afterwards an older qctl cannot take part. No groups are restarted.

Examples:
  qctl cluster upgrade          prints the plan and exits with 107
  qctl cluster upgrade --yes")]
pub(crate) struct Args {
    /// Raise the level; without this, the plan is printed and nothing is changed
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    change: Change,
}

impl Args {
    /// Prints the plan, or raises the level.
    pub(crate) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        let host = &self.change.host;
        let plan = Plan(host.ask(&GetVersions::default(), QUERY_TIMEOUT)?);
        let is_done = plan.0.level >= plan.0.newest_level;
        if is_done && !self.yes || self.change.is_dry_run() && (is_done || plan.0.upgrade_pending) {
            context.output.report(&plan)?;
            return Ok(Exit::Done);
        }
        // Send the request even without `--yes`. The service then reports the first obstacle to the
        // upgrade. If there is no obstacle, it reports that the upgrade needs confirmation.
        let request = if self.yes {
            UpgradeCluster::confirmed()
        } else {
            UpgradeCluster::default()
        };
        let made = self.change.submit_and_print(context, &request);
        made.map_err(|why| {
            if why.exit == Exit::Unsafe {
                why.with_report(plan)
            } else {
                why
            }
        })
    }
}

struct Plan(Versions);

/// The plan of qctl cluster upgrade.
#[derive(Serialize, JsonSchema)]
pub(crate) struct PlanDocument<'a> {
    versions: &'a Versions,
}

impl Report for Plan {
    fn schema(&self) -> &'static str {
        "cluster-upgrade"
    }

    fn json(&self) -> Value {
        json!(PlanDocument { versions: &self.0 })
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        let Versions {
            level,
            newest_level,
            machines,
            ..
        } = &self.0;
        let mut table = Table::section("MACHINES", &[Column::FIT]);
        for machine in machines {
            let mut facts = vec![machine.label()];
            facts.extend(machine.level.map(|level| format!("level {level}")));
            for (applies, word) in [
                (machine.is_witness, "witness"),
                (!machine.reachable, "unreachable"),
            ] {
                if applies {
                    facts.push(word.to_owned());
                }
            }
            table.row(&[&machine.name, &facts.join(", ")]);
        }
        table.write(page)?;
        if level >= newest_level {
            return writeln!(
                page,
                "LEVEL     {level}, the newest that this node supports"
            );
        }
        writeln!(page, "LEVEL     {level} -> {newest_level}")?;
        writeln!(
            page,
            "          No group restarts. This cannot be undone: an older qctl can no longer take part."
        )
    }
}
