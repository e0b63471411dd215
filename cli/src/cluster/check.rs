//! `qctl cluster check`: verifies that the cluster is ready for a node failure.

use crate::client::host::Host;
use qctl_toolkit::common::Context;
use qctl_toolkit::common::exit::{Exit, Failure};
use qctl_toolkit::common::output::{
    DETAIL_STYLE, ERROR_STYLE, HEADING_STYLE, HEALTHY_STYLE, Report, WARNING_STYLE,
};
use qctl_toolkit::common::table::{Column, Table, styled};
use quorum_api::documents::{Check, Finding};
use quorum_api::requests::GetCheck;
use serde_json::{Value, json};
use std::io::{self, Write};
use std::time::Duration;

/// Timeout for the check. A node needs several seconds to report a hung disk.
const CHECK_TIMEOUT: Duration = Duration::from_secs(20);

/// `qctl cluster check`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Every node checks the quorum disk, its timers, its clock, its networks, and the
programs that groups need, and rehearses a takeover. The check changes no data
and stops nothing. Exits with 0 if all is well, and with 36 if something needs
attention (marked !).
A warning (marked ~) names a risk, and does not change the exit code.

Examples:
  qctl cluster check")]
pub(super) struct Args {
    #[command(flatten)]
    host: Host,
}

impl Args {
    /// Prints every node's findings.
    pub(super) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        context.output.progress("running checks on every node");
        let check = self.host.ask(&GetCheck::default(), CHECK_TIMEOUT);
        context.output.progress("");
        let check = check?;
        let exit = if check.good { Exit::Done } else { Exit::No };
        context.output.report(&CheckReport(check))?;
        Ok(exit)
    }
}

struct CheckReport(Check);

impl Report for CheckReport {
    fn schema(&self) -> &'static str {
        "cluster-check"
    }

    fn json(&self) -> Value {
        json!(self.0)
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        let Check {
            cluster,
            seen_by,
            good,
            findings,
        } = &self.0;
        write!(page, "{HEADING_STYLE}{cluster}{HEADING_STYLE:#}  ")?;
        let warnings = findings.iter().filter(|one| one.next.is_some()).count();
        if *good && warnings > 0 {
            let plural = if warnings == 1 { "" } else { "s" };
            write!(
                page,
                "{WARNING_STYLE}works, with {warnings} warning{plural}{WARNING_STYLE:#}"
            )?;
        } else if *good {
            write!(page, "{HEALTHY_STYLE}healthy{HEALTHY_STYLE:#}")?;
        } else {
            write!(page, "{ERROR_STYLE}needs attention{ERROR_STYLE:#}")?;
        }
        writeln!(
            page,
            "   {DETAIL_STYLE}as seen by {seen_by}{DETAIL_STYLE:#}\n"
        )?;
        let mut table = Table::new(&[Column::left(1).gap(1), Column::left(10).gap(0)]);
        for Finding {
            about,
            good,
            text,
            next,
        } in findings
        {
            let (mark, style) = match (good, next) {
                (true, None) => (" ", HEALTHY_STYLE),
                (true, Some(_)) => ("~", WARNING_STYLE),
                (false, _) => ("!", ERROR_STYLE),
            };
            table.row(&[&mark, &styled(style, about), text]);
            if let Some(next) = next {
                table.row(&[&"", &"", &format!("next: {next}")]);
            }
        }
        table.write(page)
    }
}
