//! `qctl group reload`.

use crate::client::host::Host;
use crate::status::instances::belongs_to;
use qctl_toolkit::common::Context;
use qctl_toolkit::common::exit::{Exit, Failure};
use qctl_toolkit::common::output::{HEALTHY_STYLE, Report};
use quorum_api::requests::{ReloadGroup, Reloaded};
use serde_json::{Value, json};
use std::io::{self, Write};
use std::time::Duration;

#[derive(clap::Args, Debug)]
#[command(after_help = "\
A unit runs its ExecReload=. A command gets a signal, once you have chosen one:
  qctl resource set web.service reload_signal=HUP
The exit code is 36 if a reload fails.")]
pub(super) struct Reload {
    /// The group
    group: String,
    /// How long to wait for the result
    #[arg(long, value_name = "DURATION", default_value = "120s")]
    #[arg(value_parser = qctl_toolkit::common::args::parse_duration)]
    wait: Duration,
    #[command(flatten)]
    host: Host,
}

impl Reload {
    pub(super) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        let reload = |name: &String| self.host.ask(&ReloadGroup::new(name.clone()), self.wait);
        let mut groups = self.host.status()?.groups;
        groups.retain(|one| belongs_to(&one.name, &self.group) && one.state == "online");
        // Instances reload one at a time, up to the first failure.
        let mut reloaded = reload(groups.first().map_or(&self.group, |one| &one.name))?;
        for instance in groups.iter().skip(1) {
            reloaded.node += &format!(", {}", reload(&instance.name)?.node);
        }
        reloaded.group = self.group;
        context.output.report(&ReloadReport(&reloaded))?;
        Ok(Exit::Done)
    }
}

struct ReloadReport<'a>(&'a Reloaded);

impl Report for ReloadReport<'_> {
    fn schema(&self) -> &'static str {
        "cluster-reload"
    }

    fn json(&self) -> Value {
        json!(self.0)
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        let Self(reloaded) = self;
        let Reloaded { group, node, .. } = reloaded;
        writeln!(
            page,
            "{HEALTHY_STYLE}done{HEALTHY_STYLE:#}: reloaded {group} on {node}"
        )?;
        for (names, result) in [
            (&reloaded.reloaded, "has reloaded"),
            (&reloaded.signalled, "was sent its reload signal"),
            (
                &reloaded.skipped,
                "was skipped: it has no ExecReload= or reload_signal",
            ),
        ] {
            for name in names {
                writeln!(page, "      {group}.{name} {result}")?;
            }
        }
        Ok(())
    }
}
