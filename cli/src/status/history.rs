//! `qctl history`: prints the outages and the availability of groups.

use crate::client::reads::Read;
use crate::events::timestamps::format_local_time;
use qctl_toolkit::common::Context;
use qctl_toolkit::common::exit::{Exit, Failure};
use qctl_toolkit::common::output::{DETAIL_STYLE, ERROR_STYLE, HEADING_STYLE, Report};
use quorum::service::requests::{GetHistory, GroupHistory, History, Outage};
use quorum_core::history::span_text;
use serde_json::{Value, json};
use std::io::{self, Write};

/// The number of entries printed for each group unless one group is named.
const OVERVIEW_ENTRIES: usize = 5;

/// `qctl history`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Examples:
  qctl history
  qctl history shop

Each line has the start of an outage in local time, its length, its cause, and
its phases in seconds. \"at most\" or \"at least\" marks a length that is only a
bound. Planned moves count as downtime; a deliberate stop does not.")]
pub(crate) struct Args {
    /// Only this group, with all of its retained entries
    group: Option<String>,
    #[command(flatten)]
    read: Read,
}

impl Args {
    /// Prints the history.
    pub(crate) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        let mut request = GetHistory::default();
        request.group = self.group;
        let report = HistoryReport {
            history: self.read.ask(context, &request)?,
            is_overview: request.group.is_none(),
        };
        context.output.report(&report)?;
        Ok(Exit::Done)
    }
}

struct HistoryReport {
    history: History,
    is_overview: bool,
}

impl Report for HistoryReport {
    fn schema(&self) -> &'static str {
        "cluster-history"
    }

    fn json(&self) -> Value {
        json!(self.history)
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        if self.history.groups.is_empty() {
            return writeln!(page, "no groups; to create one: qctl group create --help");
        }
        let mut all = Vec::from_iter(self.history.parents.iter().chain(&self.history.groups));
        all.sort_by_key(|group| &group.name);
        for group in &all {
            let (name, totals) = (&group.name, totals_text(group));
            if !self.is_overview {
                if all.len() > 1 {
                    writeln!(page, "{HEADING_STYLE}{name}{HEADING_STYLE:#}")?;
                }
                write_entries(page, "", &group.entries)?;
                writeln!(page, "{totals}")?;
                continue;
            }
            writeln!(page, "{HEADING_STYLE}{name}{HEADING_STYLE:#}  {totals}")?;
            let earlier = group.entries.len().saturating_sub(OVERVIEW_ENTRIES);
            if earlier > 0 {
                writeln!(
                    page,
                    "  {DETAIL_STYLE}{earlier} more: qctl history {name}{DETAIL_STYLE:#}"
                )?;
            }
            write_entries(page, "  ", &group.entries[earlier..])?;
        }
        Ok(())
    }
}

fn write_entries(page: &mut dyn Write, indent: &str, entries: &[Outage]) -> io::Result<()> {
    let lengths: Vec<String> = entries.iter().map(length_text).collect();
    let width = lengths.iter().map(String::len).max().unwrap_or(0);
    for (entry, length) in entries.iter().zip(lengths) {
        let start = format_local_time(&entry.start).replace('T', " ");
        let start = start.split('.').next().unwrap_or_default();
        let cause = entry.cause.replace(char::is_control, " ");
        write!(
            page,
            "{indent}{DETAIL_STYLE}{start}{DETAIL_STYLE:#}  {length:width$}  {cause}"
        )?;
        if entry.ongoing {
            write!(page, "; {ERROR_STYLE}ongoing{ERROR_STYLE:#}")?;
        }
        // Omit phases that round to zero, and a single one, which would repeat the length.
        let phases: Vec<String> = (entry.phases.iter().filter(|phase| phase.ms >= 50))
            .map(|phase| format!("{} {:.1}", phase.name, phase.ms as f64 / 1000.0))
            .collect();
        if phases.len() > 1 {
            write!(
                page,
                "   {DETAIL_STYLE}{}{DETAIL_STYLE:#}",
                phases.join("  ")
            )?;
        }
        writeln!(page)?;
    }
    Ok(())
}

fn length_text(entry: &Outage) -> String {
    let bound = match entry.bound.as_deref() {
        Some("lower") => "at least ",
        Some(_) => "at most ",
        None => "",
    };
    format!("down {bound}{}", span_text(entry.length_ms))
}

fn totals_text(group: &GroupHistory) -> String {
    if group.period_s == 0 && group.entries.is_empty() {
        return "nothing recorded yet".to_owned();
    }
    let count = |count: u64, noun| format!("{count} {noun}{}", if count == 1 { "" } else { "s" });
    format!(
        "{} % available in the last {}; {}, {}",
        // Round down, so that only a period without downtime reads as 100 %.
        (group.availability * 1e4).floor() / 1e4,
        span_text(group.period_s.saturating_mul(1000)),
        count(group.outages, "outage"),
        count(group.moves, "planned move"),
    )
}
