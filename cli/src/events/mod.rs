//! `qctl events`: prints this node's event history.

pub(crate) mod timestamps;

use crate::client::host::Host;
use qctl_toolkit::common::Context;
use qctl_toolkit::common::exit::{Exit, Failure};
use qctl_toolkit::common::output::{DETAIL_STYLE, Report};
use qctl_toolkit::common::screen::Screen;
use qctl_toolkit::common::table::{Column, Table, styled};
use quorum_api::requests::GetEvents;
use quorum_service::base::journal::Event;
use serde_json::{Value, json};
use std::collections::VecDeque;
use std::io::{self, Write};
use timestamps::{Since, Timeline};

/// `qctl events`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Examples:
  qctl events -n 20
  qctl events web --since 2h
  qctl events --since 2026-01-31T14:05+01:00

Times are printed in local time with their offset, and in UTC with --json. A
terminal shows each date and offset once, as a heading.
Events are numbered without gaps. To resume after an interruption, pass the last
number that you received to --after.")]
pub(crate) struct Args {
    /// Only events about this node, group or resource
    #[arg(conflicts_with = "of")]
    name: Option<String>,
    /// Only the last COUNT events
    #[arg(short = 'n', long, value_name = "COUNT")]
    lines: Option<usize>,
    /// Keep printing events as they happen
    #[arg(long, short)]
    follow: bool,
    /// Only events after this number
    #[arg(
        long,
        value_name = "NUMBER",
        default_value_t = 0,
        hide_default_value = true
    )]
    after: u64,
    /// Only events since this time: 10m, 2h, 14:05, today, yesterday, or a time as it is printed; a
    /// date without an offset is in UTC
    #[arg(long, value_name = "TIME", value_parser = timestamps::parse_since)]
    since: Option<Since>,
    /// The same as NAME
    #[arg(long, value_name = "NAME")]
    of: Option<String>,
    #[command(flatten)]
    host: Host,
}

impl Args {
    /// Prints the events.
    pub(crate) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        if self.since.as_ref().is_some_and(|since| since.is_bare)
            && timestamps::local_differs_from_utc()
        {
            let text = "--since has no UTC offset, so it is read as UTC; for local time, add an offset like those in the timestamps below";
            context.output.message(text);
        }
        let mut wanted = GetEvents {
            after: self.after,
            follow: self.follow && self.lines.is_none(),
        };
        let mut printer = Printer {
            last: None,
            timeline: Timeline::new(Screen::of_stdout()),
        };
        let mut has_found = false;
        if let Some(count) = self.lines {
            let mut last = VecDeque::new();
            for event in self.host.stream_replies(&wanted)? {
                let event = event?;
                wanted.after = event.number;
                let is_repeat =
                    |one: &Event| !context.output.is_json() && is_repeated_failure(&event, one);
                if self.selects(&event) && !last.back().is_some_and(is_repeat) {
                    has_found = true;
                    last.push_back(event);
                    last.drain(..last.len().saturating_sub(count));
                }
            }
            for event in last {
                printer.print(context, event)?;
            }
            wanted.follow = self.follow;
        }
        if self.follow || self.lines.is_none() {
            for event in self.host.stream_replies(&wanted)? {
                let event = event?;
                if self.selects(&event) {
                    has_found = true;
                    printer.print(context, event)?;
                }
                if context.output.is_closed() {
                    break;
                }
            }
        }
        if let Some(name) = self.name().filter(|_| !has_found && !self.follow) {
            let text = format!("no events found for a group, node or resource named {name}");
            context.output.message(&text);
        }
        Ok(Exit::Done)
    }

    fn name(&self) -> Option<&String> {
        self.name.as_ref().or(self.of.as_ref())
    }

    fn selects(&self, event: &Event) -> bool {
        let since = self.since.as_ref();
        self.name().is_none_or(|name| event.of.contains(name))
            && since.is_none_or(|since| event.time >= since.utc)
    }
}

/// Returns whether `event` is a `group-failed` event with the same text as the preceding change
/// event. Text output prints that text only once.
pub(crate) fn is_repeated_failure(event: &Event, before: &Event) -> bool {
    event.kind == "group-failed" && before.kind == "change" && event.text == before.text
}

struct Printer {
    last: Option<Event>,
    timeline: Timeline,
}

impl Printer {
    fn print(&mut self, context: &mut Context, event: Event) -> Result<(), Failure> {
        let is_repeat = self
            .last
            .as_ref()
            .is_some_and(|last| is_repeated_failure(&event, last));
        let event = self.last.insert(event);
        if is_repeat && !context.output.is_json() {
            return Ok(());
        }
        let mut table = Table::new(&[Column::FIT]);
        let time = self.timeline.advance(&event.time, &mut table);
        let text = event.text.replace(char::is_control, " ");
        table.row(&[&styled(DETAIL_STYLE, time), &text]);
        context.output.event(&Line(event, table))
    }
}

/// An event and its text.
struct Line<'a>(&'a Event, Table);

impl Report for Line<'_> {
    fn schema(&self) -> &'static str {
        "cluster-event"
    }

    fn json(&self) -> Value {
        json!(self.0)
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        self.1.write_for(Screen::of_stdout(), page)
    }
}
