//! Renders arbitration events as a timeline, with one human-readable line per event.
//!
//! ```text
//!    0.812s  held        the disk refuses everybody else (key 0xa7…)
//!    1.115s  OWNER       what the disk cannot fence may start (key 0xa7…)
//! ```

use super::record::Record;
use crate::common::clock::UTC_MILLISECONDS;
use crate::common::output::{DETAIL_STYLE, Report};
use anstyle::Style;
use serde_json::Value;
use std::io::{self, Write};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// What the first column of a timeline shows.
#[derive(Clone, Copy)]
pub(crate) enum TimeColumn {
    /// The time since this start of the timeline, in nanoseconds on CLOCK_BOOTTIME.
    Since(u64),
    /// The date and the time of day, as `qctl log history` prints them.
    TimeOfDay,
}

/// An event record, as a line of a timeline.
pub(crate) struct Line<'a> {
    /// The event to print.
    pub(crate) record: &'a Record,
    /// How the line shows its time.
    pub(crate) time: TimeColumn,
    /// The label of the event's source, if several sources share a timeline.
    pub(crate) who: Option<(&'a str, Style)>,
}

impl Report for Line<'_> {
    fn schema(&self) -> &'static str {
        "arbitrate"
    }

    fn json(&self) -> Value {
        serde_json::to_value(self.record).unwrap_or_default()
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        let Some((label, style, words)) = self.record.what.line() else {
            return Ok(());
        };
        let (time, width) = match self.time {
            TimeColumn::Since(began_ns) => (format_offset(self.record.monotonic_ns, began_ns), 9),
            TimeColumn::TimeOfDay => (to_milliseconds(&self.record.time), 24),
        };
        write!(page, "{DETAIL_STYLE}{time:>width$}{DETAIL_STYLE:#}  ")?;
        if let Some((who, colour)) = self.who {
            write!(page, "{colour}{who:<7}{colour:#} ")?;
        }
        let (first, rest) = words.split_once('\n').unwrap_or((&words, ""));
        writeln!(page, "{style}{label:<11}{style:#} {first}")?;
        let indent = width + if self.who.is_some() { 22 } else { 14 };
        for line in rest.lines() {
            writeln!(page, "{:indent$}{line}", "")?;
        }
        Ok(())
    }
}

/// Gives a UTC time in RFC 3339 exactly three decimals.
fn to_milliseconds(time: &str) -> String {
    let moment = OffsetDateTime::parse(time, &Rfc3339).ok();
    let shown = moment.and_then(|moment| moment.format(UTC_MILLISECONDS).ok());
    shown.unwrap_or_else(|| time.to_owned())
}

/// Formats the time since `began_ns` as `1.234s`.
pub(crate) fn format_offset(at_ns: u64, began_ns: u64) -> String {
    let ms = at_ns.saturating_sub(began_ns) / 1_000_000;
    format!("{}.{:03}s", ms / 1000, ms % 1000)
}
