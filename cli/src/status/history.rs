//! `qctl history`: prints the outages and the availability of groups.

use crate::client::reads::Read;
use crate::events::timestamps::Timeline;
use qctl_toolkit::common::Context;
use qctl_toolkit::common::exit::{Exit, Failure};
use qctl_toolkit::common::output::{DETAIL_STYLE, ERROR_STYLE, HEADING_STYLE, Report};
use qctl_toolkit::common::screen::Screen;
use qctl_toolkit::common::table::{Column, Table, styled};
use quorum_api::requests::{GetHistory, GroupHistory, History, Outage};
use quorum_core::times::text::span_text;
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
        let screen = Screen::of_stdout();
        let mut all = Vec::from_iter(self.history.parents.iter().chain(&self.history.groups));
        all.sort_by_key(|group| &group.name);
        for group in &all {
            let (name, totals) = (&group.name, totals_text(group));
            if !self.is_overview {
                if all.len() > 1 {
                    writeln!(page, "{HEADING_STYLE}{name}{HEADING_STYLE:#}")?;
                }
                entry_table(0, &group.entries, screen).write_for(screen, page)?;
                screen.write_line(page, "", &totals)?;
                continue;
            }
            screen.write_line(page, &(styled(HEADING_STYLE, name) + "  "), &totals)?;
            let earlier = group.entries.len().saturating_sub(OVERVIEW_ENTRIES);
            if earlier > 0 {
                let hint = format!("{earlier} more: qctl history {name}");
                screen.write_line(page, "  ", &styled(DETAIL_STYLE, hint))?;
            }
            entry_table(2, &group.entries[earlier..], screen).write_for(screen, page)?;
        }
        Ok(())
    }
}

fn entry_table(indent: usize, entries: &[Outage], screen: Screen) -> Table {
    let mut table = Table::indented(indent, &[Column::FIT; 2]);
    let mut timeline = Timeline::new(screen);
    for entry in entries {
        let start = timeline.advance(&entry.start, &mut table).replace('T', " ");
        let start = start.split('.').next().unwrap_or_default();
        let mut text = entry.cause.replace(char::is_control, " ");
        if entry.ongoing {
            text += &format!("; {}", styled(ERROR_STYLE, "ongoing"));
        }
        // Omit phases that round to zero, and a single one, which would repeat the length.
        let phases: Vec<String> = (entry.phases.iter().filter(|phase| phase.ms >= 50))
            .map(|phase| format!("{} {:.1}", phase.name, phase.ms as f64 / 1000.0))
            .collect();
        if phases.len() > 1 {
            text += &format!("   {}", styled(DETAIL_STYLE, phases.join("  ")));
        }
        table.row(&[&styled(DETAIL_STYLE, start), &length_text(entry), &text]);
    }
    table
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
