//! Renders arbitration events as a timeline, with one human-readable line per event.
//!
//! ```text
//!    0.812s  held        the disk refuses everybody else (key 0xa7…)
//!    1.115s  OWNER       what the disk cannot fence may start (key 0xa7…)
//! ```

use super::record::Record;
use crate::common::output::{DETAIL_STYLE, Report};
use anstyle::Style;
use serde_json::Value;
use std::io::{self, Write};

/// An event record, together with the time at which its timeline started.
pub(crate) struct Line<'a> {
    /// The event to print.
    pub(crate) record: &'a Record,
    /// The start of the timeline, on CLOCK_BOOTTIME.
    pub(crate) began_ns: u64,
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
        let offset = format_offset(self.record.monotonic_ns, self.began_ns);
        write!(page, "{DETAIL_STYLE}{offset:>9}{DETAIL_STYLE:#}  ")?;
        if let Some((who, colour)) = self.who {
            write!(page, "{colour}{who:<7}{colour:#} ")?;
        }
        let (first, rest) = words.split_once('\n').unwrap_or((&words, ""));
        writeln!(page, "{style}{label:<11}{style:#} {first}")?;
        let indent = if self.who.is_some() { 31 } else { 23 };
        for line in rest.lines() {
            writeln!(page, "{:indent$}{line}", "")?;
        }
        Ok(())
    }
}

/// Formats the time since `began_ns` as `1.234s`.
pub(crate) fn format_offset(at_ns: u64, began_ns: u64) -> String {
    let ms = at_ns.saturating_sub(began_ns) / 1_000_000;
    format!("{}.{:03}s", ms / 1000, ms % 1000)
}
