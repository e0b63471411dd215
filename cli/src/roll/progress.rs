//! Prints the progress of a roll.

use crate::client::host::{Host, QUERY_TIMEOUT};
use crate::status::halted_roll::next_steps;
use qctl_toolkit::common::Context;
use qctl_toolkit::common::exit::{Exit, Failure};
use qctl_toolkit::common::output::{ERROR_STYLE, HEALTHY_STYLE, Report, WARNING_STYLE};
use qctl_toolkit::common::table::{Column, Table};
use quorum_api::requests::{GetRoll, RollState, RollStatus};
use quorum_core::ids::Position;
use quorum_core::times::text::age_text;
use serde_json::{Value, json};
use std::io::{self, Write};
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Follows the current roll.
pub(super) fn watch(context: &mut Context, host: &Host) -> Result<Exit, Failure> {
    let roll = host.ask(&GetRoll::default(), QUERY_TIMEOUT)?;
    let id = roll
        .id
        .ok_or_else(|| Failure::new(Exit::NoSuch, roll.summary, "qctl roll start --help"))?;
    follow(context, host, &id)
}

/// Prints each change of the roll `id` until it ends or halts. Outlasts a restart of the service,
/// which the roll itself may cause.
pub(super) fn follow(context: &mut Context, host: &Host, id: &str) -> Result<Exit, Failure> {
    let position = |id: &str| id.parse::<Position>().ok();
    let mut shown = String::new();
    while !context.output.is_closed() {
        match host.client().read(&GetRoll::default(), QUERY_TIMEOUT) {
            Ok(reading) if reading.is_stale || reading.position < position(id) => {
                context
                    .output
                    .progress("waiting for this node to catch up with the cluster");
            }
            Ok(reading) => {
                context.output.progress("");
                let roll = reading.value;
                if roll.id.as_deref() != Some(id) {
                    return Err(Failure::new(
                        Exit::No,
                        "the roll is no longer on record",
                        "qctl events",
                    ));
                }
                if roll.state != RollState::Running {
                    context.output.event(&RollReport(&roll))?;
                    return Ok(if roll.state == RollState::Finished {
                        Exit::Done
                    } else {
                        Exit::No
                    });
                }
                if roll.summary != shown {
                    context.output.event(&Update(&roll))?;
                    shown = roll.summary;
                }
            }
            Err(why) => context.output.progress(&host.request_failure(why).message),
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(Exit::No)
}

/// A running roll, printed as one line.
struct Update<'a>(&'a RollStatus);

impl Report for Update<'_> {
    fn schema(&self) -> &'static str {
        RollReport(self.0).schema()
    }

    fn json(&self) -> Value {
        RollReport(self.0).json()
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        writeln!(page, "{}", self.0.summary)
    }
}

pub(super) struct RollReport<'a>(pub(super) &'a RollStatus);

impl Report for RollReport<'_> {
    fn schema(&self) -> &'static str {
        "cluster-roll"
    }

    fn json(&self) -> Value {
        json!(self.0)
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        let Self(roll) = self;
        let (style, state) = match roll.state {
            RollState::Running => (HEALTHY_STYLE, "running"),
            RollState::Finished => (HEALTHY_STYLE, "finished"),
            RollState::Cancelled => (WARNING_STYLE, "cancelled"),
            RollState::Halted => (ERROR_STYLE, "halted"),
            RollState::None | _ => return writeln!(page, "{}", roll.summary),
        };
        let why = roll
            .halted
            .as_ref()
            .map(|why| format!(": {why}"))
            .unwrap_or_default();
        writeln!(page, "ROLL      {style}{state}{style:#}{why}")?;
        for (heading, words) in [("COMMAND", &roll.command), ("CHECK", &roll.check)] {
            let line =
                Vec::from_iter(words.iter().map(qctl_toolkit::common::words::quoted)).join(" ");
            write_section(page, heading, (!line.is_empty()).then_some(line))?;
        }
        writeln!(page, "REBOOT    {}", roll.reboot)?;
        let mut nodes = Table::section(
            "NODES",
            &[Column::FIT, Column::left(8).gap(1), Column::right(8)],
        );
        for node in &roll.nodes {
            let age = node.for_ms.map(age_text).unwrap_or_default();
            let detail = node.detail.as_deref().unwrap_or_default();
            nodes.row(&[&node.name, &node.stage, &age, &detail.trim_end()]);
        }
        nodes.write(page)?;
        write_section(page, "NEXT", next_steps(roll))
    }
}

fn write_section(
    page: &mut dyn Write,
    heading: &'static str,
    lines: impl IntoIterator<Item = String>,
) -> io::Result<()> {
    let mut table = Table::section(heading, &[]);
    for line in lines {
        table.row(&[&line]);
    }
    table.write(page)
}
