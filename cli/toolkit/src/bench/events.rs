//! The events that a benchmark prints: its start, each run, and the complete outcome.

use super::conditions::Conditions;
use super::disk::timeline::Timeline;
use super::peer::Figure;
use super::series::{Series, Summary, format_value};
use crate::common::clock::{self, Moment};
use crate::common::output::{
    DETAIL_STYLE, ERROR_STYLE, HEADING_STYLE, HEALTHY_STYLE, Report, WARNING_STYLE,
};
use crate::common::table::{Column, Table, styled};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::io::{self, Write};

/// The JSON schema name of all benchmark events.
const SCHEMA: &str = "bench";

const BENCHMARKS: [&str; 4] = ["disk", "arbitration", "failover", "cluster"];

/// One line of `qctl --json bench`. The last line has all results, and is the input of
/// `qctl bench report`.
#[derive(Serialize, JsonSchema)]
#[serde(tag = "event", rename_all = "kebab-case")]
pub(crate) enum Document<'a> {
    /// A benchmark has started.
    Began {
        #[serde(flatten)]
        at: Moment,
        #[serde(flatten)]
        started: &'a BenchStarted<'a>,
    },
    /// A run has finished.
    Run {
        #[serde(flatten)]
        at: Moment,
        #[serde(flatten)]
        run: &'a Run<'a>,
    },
    /// All measurements and safety checks.
    Outcome {
        #[serde(flatten)]
        at: Moment,
        #[schemars(extend("enum" = BENCHMARKS))]
        bench: &'a str,
        conditions: &'a Conditions,
        series: Vec<SummarizedSeries<'a>>,
        /// The latency over time and the pauses. Only `bench disk` has them.
        #[serde(skip_serializing_if = "Option::is_none")]
        timeline: Option<&'a Timeline>,
        checks: &'a [Check],
        peers: &'a [Figure],
        remarks: &'a [String],
    },
}

#[derive(Serialize, JsonSchema)]
pub(crate) struct SummarizedSeries<'a> {
    #[serde(flatten)]
    series: &'a Series,
    summary: Option<Summary>,
}

/// The event for the start of a benchmark.
#[derive(Serialize, JsonSchema)]
pub struct BenchStarted<'a> {
    /// The benchmark's name.
    #[schemars(extend("enum" = BENCHMARKS))]
    pub bench: &'static str,
    /// The conditions at the start.
    pub conditions: &'a Conditions,
}

impl Report for BenchStarted<'_> {
    fn schema(&self) -> &'static str {
        SCHEMA
    }

    fn json(&self) -> Value {
        let document = Document::Began {
            at: clock::now(),
            started: self,
        };
        json!(document)
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        writeln!(
            page,
            "{HEADING_STYLE}{}{HEADING_STYLE:#} on {}",
            self.bench,
            self.conditions.describe()
        )
    }
}

/// The event for a completed run.
#[derive(Serialize, JsonSchema)]
pub struct Run<'a> {
    /// The measured operation.
    pub name: &'a str,
    /// The run's number, starting at 1.
    #[schemars(range(min = 1))]
    pub run: usize,
    /// Total number of runs.
    #[schemars(range(min = 1))]
    pub of: usize,
    /// The measured value.
    pub value: f64,
    /// The unit of `value`.
    pub unit: &'static str,
    /// The worst timer delay during the run, on this host or that of `--with`.
    #[schemars(range(min = 0))]
    pub lateness_ms: f64,
    /// Whether `lateness_ms` is too high to count as normal for this host.
    pub late: bool,
}

impl Report for Run<'_> {
    fn schema(&self) -> &'static str {
        SCHEMA
    }

    fn json(&self) -> Value {
        let document = Document::Run {
            at: clock::now(),
            run: self,
        };
        json!(document)
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        let late = if self.late {
            format!(
                "  {WARNING_STYLE}late: timers {:.1} ms{WARNING_STYLE:#}",
                self.lateness_ms
            )
        } else {
            String::new()
        };
        writeln!(
            page,
            "{DETAIL_STYLE}{:>5}/{:<5}{DETAIL_STYLE:#} {:<24} {:>9.1} {}{late}",
            self.run, self.of, self.name, self.value, self.unit
        )
    }
}

/// A property that must hold in every run.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Check {
    /// A description of the property.
    pub(super) name: String,
    /// Number of runs in which the property held.
    pub(super) passed: usize,
    /// Number of runs that violated the property.
    pub(super) failed: usize,
    /// A description of the first violation.
    pub(super) seen: Option<String>,
}

impl Check {
    /// Creates a check with no results.
    pub fn new(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            passed: 0,
            failed: 0,
            seen: None,
        }
    }

    /// Records the result of one run.
    pub fn record_run(&mut self, held: Result<(), String>) {
        match held {
            Ok(()) => self.passed += 1,
            Err(seen) => {
                self.failed += 1;
                self.seen.get_or_insert(seen);
            }
        }
    }
}

/// The complete result of a benchmark.
#[derive(Clone, PartialEq, Debug, Deserialize)]
pub struct Outcome {
    /// The benchmark's name.
    pub bench: String,
    /// The conditions under which the benchmark ran.
    pub conditions: Conditions,
    /// The measurements.
    pub series: Vec<Series>,
    /// The latency over time and the pauses, for `bench disk`.
    pub timeline: Option<Timeline>,
    /// The safety checks.
    pub checks: Vec<Check>,
    /// Measurements of other systems.
    pub peers: Vec<Figure>,
    /// Notes on what was omitted and why.
    pub remarks: Vec<String>,
}

impl Outcome {
    /// Returns whether every check passed in every run.
    pub(super) fn passed(&self) -> bool {
        self.checks.iter().all(|check| check.failed == 0)
    }
}

impl Report for Outcome {
    fn schema(&self) -> &'static str {
        SCHEMA
    }

    fn json(&self) -> Value {
        let series = self.series.iter().map(|series| SummarizedSeries {
            series,
            summary: series.summary(),
        });
        let document = Document::Outcome {
            at: clock::now(),
            bench: &self.bench,
            conditions: &self.conditions,
            series: series.collect(),
            timeline: self.timeline.as_ref(),
            checks: &self.checks,
            peers: &self.peers,
            remarks: &self.remarks,
        };
        json!(document)
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        writeln!(page)?;
        let mut columns = vec![Column::left(44).gap(1)];
        columns.extend([7, 5, 10, 10, 10, 10, 10].map(|width| Column::right(width).gap(1)));
        let mut table = Table::new(&columns);
        table.titles(&["", "n", "late", "min", "p50", "p99", "p99.9", "max"]);
        for series in &self.series {
            let name = format!("{} ({})", series.name, series.unit);
            if let Some(summary) = series.summary() {
                add_summary_row(&mut table, &name, &summary);
            } else {
                table.row(&[&name, &0]);
            }
        }
        table.write(page)?;
        if let Some(timeline) = &self.timeline {
            timeline.write_text(page)?;
        }
        for check in &self.checks {
            let (mark, style) = if check.failed == 0 {
                ("ok", HEALTHY_STYLE)
            } else {
                ("FAILED", ERROR_STYLE)
            };
            let (name, passed, failed) = (&check.name, check.passed, check.failed);
            write!(
                page,
                "{style}{mark:<6}{style:#} {name}: {passed} passed, {failed} failed"
            )?;
            match &check.seen {
                Some(seen) => writeln!(page, " ({seen})")?,
                None => writeln!(page)?,
            }
        }
        for peer in &self.peers {
            writeln!(page, "peer   {}", peer.describe())?;
        }
        for remark in &self.remarks {
            writeln!(page, "note   {remark}")?;
        }
        let [before, ..] = self.conditions.load_start;
        let [after, ..] = self.conditions.load_end;
        writeln!(
            page,
            "{DETAIL_STYLE}load {before:.2} at the start, {after:.2} at the end{DETAIL_STYLE:#}"
        )
    }
}

fn add_summary_row(table: &mut Table, name: &str, summary: &Summary) {
    let maybe = |value: Option<f64>| value.map_or_else(|| "-".to_owned(), format_value);
    table.row(&[
        &name,
        &summary.n,
        &summary.late,
        &format_value(summary.min),
        &styled(HEADING_STYLE, format_value(summary.p50)),
        &maybe(summary.p99),
        &maybe(summary.p999),
        &format_value(summary.max),
    ]);
}
