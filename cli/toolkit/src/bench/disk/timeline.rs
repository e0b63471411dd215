//! A run of `bench disk` over time: its latency, its pauses, and what would have survived them.

use super::intervals::{Interval, Intervals};
use super::link::Lap;
use super::pauses::{Pause, Pauses};
use super::survival::Survival;
use crate::bench::report::quantity;
use crate::bench::series::format_value;
use crate::common::clock::ms;
use crate::common::table::{Column, Table};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::io::{self, Write};
use std::time::Duration;

/// Maximum number of intervals in the text.
const ROWS_MAX: usize = 12;

/// The course of a run of `bench disk`.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Timeline {
    /// The length of each of the `intervals`.
    pub(in crate::bench) interval_ms: f64,
    /// The latency over time, from the start of the run.
    pub(in crate::bench) intervals: Vec<Interval>,
    /// The time above which a command counts as paused.
    pause_threshold_ms: f64,
    /// Number of pauses, including those that are not listed.
    pause_count: u64,
    /// The 100 longest pauses, in the order of time.
    pub(in crate::bench) pauses: Vec<Pause>,
    pub(in crate::bench) survival: Survival,
}

impl Timeline {
    /// Sums the pauses up in one sentence.
    pub(in crate::bench) fn describe_pauses(&self) -> String {
        let threshold = quantity(self.pause_threshold_ms.round(), "ms");
        let longest = self.pauses.iter().map(|one| one.length_ms);
        let longest = quantity(longest.fold(0.0, f64::max), "ms");
        let mut text = match self.pause_count {
            0 => format!("no command took longer than {threshold}"),
            1 => format!("the disk paused once, for {longest}"),
            count => format!("the disk paused {count} times, for up to {longest}"),
        };
        if self.pause_count > self.pauses.len() as u64 {
            text += &format!("; the {} longest are listed", self.pauses.len());
        }
        if self.pauses.iter().any(|one| !one.ended) {
            text += "; the run ended during a pause, so more may be needed to survive it";
        }
        text
    }

    pub(in crate::bench) fn write_text(&self, page: &mut dyn Write) -> io::Result<()> {
        writeln!(page)?;
        let mut table = Table::new(&[
            Column::left(20),
            Column::right(10),
            Column::right(10),
            Column::right(10),
        ]);
        table.titles(&["latency over time", "commands", "mean (ms)", "max (ms)"]);
        let step = self.intervals.len().div_ceil(ROWS_MAX).max(1);
        for (row, intervals) in self.intervals.chunks(step).enumerate() {
            let from = quantity(self.interval_ms * (row * step) as f64, "ms");
            let sum = Interval::merged(intervals);
            let [mean, max] = [sum.mean_ms(), sum.mean_ms().map(|_| sum.max_ms)]
                .map(|value| value.map_or_else(|| "-".to_owned(), format_value));
            table.row(&[&format!("from {from}"), &sum.commands, &mean, &max]);
        }
        table.write(page)?;
        writeln!(page)?;
        for pause in &self.pauses {
            writeln!(page, "pause    {}", pause.describe())?;
        }
        for one in &self.survival.profiles {
            let text = self.survival.describe_profile(one);
            writeln!(page, "profile  {}: {text}", one.profile)?;
        }
        writeln!(page, "result   {}", self.describe_pauses())?;
        writeln!(page, "         {}\n", self.survival.describe())
    }
}

/// Builds a timeline in bounded memory.
pub(super) struct Recorder {
    began: Duration,
    intervals: Intervals,
    pauses: Pauses,
}

impl Recorder {
    pub(super) const fn new(began: Duration, pause_threshold: Duration) -> Self {
        Self {
            began,
            intervals: Intervals::new(),
            pauses: Pauses::new(began, pause_threshold),
        }
    }

    /// Adds a command, and returns the pause that it ends.
    pub(super) fn record(&mut self, lap: &Lap, timer_delay: Duration) -> Option<Pause> {
        let at = lap.sent.saturating_sub(self.began);
        self.intervals.record(at, lap.took());
        self.pauses.record(lap, timer_delay)
    }

    /// Completes the timeline of a disk that usually takes `round_trip`.
    pub(super) fn finish(mut self, round_trip: Duration) -> Timeline {
        self.pauses.close(false);
        Timeline {
            interval_ms: ms(self.intervals.length),
            intervals: self.intervals.all,
            pause_threshold_ms: ms(self.pauses.threshold),
            pause_count: self.pauses.count,
            pauses: self.pauses.kept,
            survival: Survival::of(round_trip, self.pauses.longest),
        }
    }
}
