//! The page's headline, and the explanations of its terms.

use crate::bench::events::Outcome;
use crate::bench::series::{Series, Summary, format_value};
use crate::contest::phases::NAMES;

/// The meaning of each phase, in the order of [`NAMES`].
pub(super) const PHASES: [&str; NAMES.len()] = [
    "until the successor starts its challenge",
    "the old owner's time to defend the disk",
    "the command that takes the disk",
    "aborting the old owner's queued commands",
    "reading back that the disk is held",
    "claiming the quorum log",
    "the old owner's time to stop its work",
];

/// The meanings of metrics.
pub(super) const METRICS: [(&str, &str); 8] = [
    (
        "downtime",
        "from the old node's last reply to the new node's first, as a client received them",
    ),
    ("held", "until a node has reserved a free disk"),
    (
        "next held",
        "until the successor holds the disk, which then refuses the old owner's writes",
    ),
    ("next owner", "until the successor may start its service"),
    (
        "beyond the wait",
        "the cost of commands and wake-ups: from the challenge until the disk is held, minus the protocol's fixed wait",
    ),
    (
        "uncertainty",
        "the possible error of a time that spans two hosts",
    ),
    (
        "age of a proof",
        "the time since the owner last confirmed that it holds the disk",
    ),
    (
        "lateness of this host's timers",
        "how late a sleeping thread woke up; high values mean a busy host",
    ),
];

/// Splits a series' name into its scenario and its metric. A name with one part is both.
pub(super) fn scenario_and_metric(series: &Series) -> (&str, &str) {
    let name = series.name.as_str();
    name.split_once(": ").unwrap_or((name, name))
}

/// What a reader should know first.
pub(super) struct Headline<'a> {
    pub(super) is_good: bool,
    pub(super) verdict: String,
    /// What the main figures measure.
    pub(super) subject: &'static str,
    pub(super) figures: Vec<(&'a Series, Summary)>,
}

impl<'a> Headline<'a> {
    pub(super) fn of(outcome: &'a Outcome) -> Self {
        let (subject, metric) = match outcome.bench.as_str() {
            "cluster" => ("downtime", Some("downtime")),
            "disk" => ("round trip", None),
            _ => ("time to the next owner", Some("next owner")),
        };
        let figures: Vec<_> = outcome
            .series
            .iter()
            .filter(|series| series.is_measurement())
            .filter(|series| metric.is_none_or(|metric| metric == scenario_and_metric(series).1))
            .filter_map(|series| Some((series, series.summary()?)))
            .collect();
        let longest = figures
            .iter()
            .max_by(|(_, a), (_, b)| a.max.total_cmp(&b.max));
        let (checks, failed) = (
            outcome.checks.len(),
            outcome
                .checks
                .iter()
                .filter(|check| check.failed > 0)
                .count(),
        );
        let paused = outcome.timeline.as_ref();
        let paused = paused
            .filter(|timeline| !timeline.pauses.is_empty() || !timeline.slow_stretches.is_empty());
        let verdict = match longest {
            _ if failed > 0 => format!("Failed: {failed} of {checks} safety checks did not hold"),
            None => format!("Incomplete: no {subject} was measured"),
            Some((series, summary)) => format!(
                "{}: the longest {subject} was {}",
                if checks == 0 { "Measured" } else { "Passed" },
                quantity(summary.max, &series.unit)
            ),
        };
        let verdict = paused.map_or(verdict, |one| {
            format!("Measured: {}", one.describe_pauses())
        });
        Self {
            is_good: failed == 0 && !figures.is_empty(),
            verdict,
            subject,
            figures,
        }
    }
}

/// Returns the usual symbol of a unit.
pub(super) fn symbol(unit: &str) -> &str {
    if unit == "us" { "µs" } else { unit }
}

/// Formats a value with its unit.
pub(in crate::bench) fn quantity(value: f64, unit: &str) -> String {
    if unit == "ms" && value >= 1000.0 {
        return format!("{:.2} s", value / 1000.0);
    }
    format!("{} {}", format_value(value), symbol(unit))
}

/// Shortens an RFC 3339 time in UTC to the minute.
pub(super) fn date(time: &str) -> String {
    let minute = time.get(..16).filter(|_| time.ends_with('Z'));
    minute.map_or_else(
        || time.to_owned(),
        |minute| minute.replace('T', " ") + " UTC",
    )
}
