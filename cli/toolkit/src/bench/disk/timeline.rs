//! A run of `bench disk` over time: its latency, its pauses, and what would have survived them.

use super::intervals::{Interval, Intervals};
use super::link::Lap;
use super::pauses::{Pause, Pauses, SlowStretch};
use super::survival::Survival;
use super::worst::Worst;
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
    /// Number of pauses, including those that are not listed.
    pause_count: u64,
    /// The 100 longest pauses, in the order of time.
    pub(in crate::bench) pauses: Vec<Pause>,
    /// The 100 slowest stretches, in the order of time.
    pub(in crate::bench) slow_stretches: Vec<SlowStretch>,
    /// Null if the disk refused the commands that an owner depends on.
    pub(in crate::bench) survival: Option<Survival>,
}

impl Timeline {
    /// Sums the pauses up in one sentence.
    pub(in crate::bench) fn describe_pauses(&self) -> String {
        let longest = self.pauses.iter().map(|one| one.length_ms);
        let longest = quantity(longest.fold(0.0, f64::max), "ms");
        let mut text = match self.pause_count {
            0 => "the disk did not pause".to_owned(),
            1 => format!("the disk paused once, for {longest}"),
            count => format!("the disk paused {count} times, for up to {longest}"),
        };
        if self.pause_count > self.pauses.len() as u64 {
            text += &format!("; the {} longest are listed", self.pauses.len());
        }
        let round_trips = self.slow_stretches.iter().map(|one| one.round_trip_ms);
        if let Some(slowest) = round_trips.reduce(f64::max) {
            text += &format!("; it slowed down to {} a command", quantity(slowest, "ms"));
        }
        if self.pauses.iter().any(|one| !one.ended) {
            text += "; the run ended during a pause, so more may be needed to survive it";
        }
        text
    }

    /// Returns what would have survived, in one sentence.
    pub(in crate::bench) fn describe_survival(&self) -> String {
        let unknown = "the profiles cannot be judged, because the disk accepted only INQUIRY; if \
            another host holds a SCSI-2 reservation, measure a spare disk of the same array";
        self.survival
            .as_ref()
            .map_or_else(|| unknown.to_owned(), Survival::describe)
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
        for stretch in &self.slow_stretches {
            writeln!(page, "slow     {}", stretch.describe())?;
        }
        if let Some(survival) = &self.survival {
            for one in &survival.profiles {
                let text = survival.describe_profile(one);
                writeln!(page, "profile  {}: {text}", one.profile)?;
            }
        }
        writeln!(page, "result   {}", self.describe_pauses())?;
        writeln!(page, "         {}\n", self.describe_survival())
    }
}

/// Builds a timeline in bounded memory.
pub(super) struct Recorder {
    began: Duration,
    intervals: Intervals,
    pauses: Pauses,
    worst: Worst,
    /// The command during which the run gave up, and this host's timer delay.
    unanswered: Option<(Lap, Duration)>,
}

impl Recorder {
    /// Begins a run on a disk whose round trip is `usual`.
    pub(super) fn new(began: Duration, usual: Duration) -> Self {
        Self {
            began,
            intervals: Intervals::new(),
            pauses: Pauses::new(began, usual),
            worst: Worst::default(),
            unanswered: None,
        }
    }

    /// Adds a command that the disk answered, and returns the pauses that are now known.
    pub(super) fn record(&mut self, lap: &Lap, timer_delay: Duration) -> Vec<Pause> {
        self.record_time(lap);
        self.pauses.record(lap, timer_delay)
    }

    /// Adds the command during which the run ends.
    pub(super) fn record_unanswered(&mut self, lap: Lap, timer_delay: Duration) {
        self.record_time(&lap);
        self.unanswered = Some((lap, timer_delay));
    }

    fn record_time(&mut self, lap: &Lap) {
        let at = lap.sent.saturating_sub(self.began);
        self.intervals.record(at, lap.took());
        self.worst.record(lap.took());
    }

    /// Completes the timeline. `median` is `None` if no command that matters was measured.
    pub(super) fn finish(mut self, median: Option<Duration>) -> Timeline {
        self.pauses.finish(self.unanswered);
        let survival = median.map(|median| {
            let round_trip = median.max(self.worst.lasting).max(self.pauses.slowest);
            let longest_wait = self.worst.command.max(self.pauses.longest);
            Survival::of(round_trip, longest_wait, self.worst.check)
        });
        Timeline {
            interval_ms: ms(self.intervals.length),
            intervals: self.intervals.all,
            pause_count: self.pauses.count,
            pauses: self.pauses.kept,
            slow_stretches: self.pauses.stretches,
            survival,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the timeline of a run that consists of (number of commands, ms for each).
    fn run(usual_ms: u64, parts: &[(usize, u64)]) -> Timeline {
        let usual = Duration::from_millis(usual_ms);
        let (mut recorder, mut sent) = (Recorder::new(Duration::ZERO, usual), Duration::ZERO);
        for took in parts.iter().flat_map(|(count, took)| vec![*took; *count]) {
            let lap = Lap {
                name: "READ",
                sent,
                ended: sent + Duration::from_millis(took),
                error: None,
            };
            recorder.record(&lap, Duration::ZERO);
            sent = lap.ended;
        }
        recorder.finish(Some(usual))
    }

    fn assert_prints(timeline: &Timeline, parts: &[&str]) {
        let mut text = Vec::new();
        timeline.write_text(&mut text).unwrap();
        let text = String::from_utf8(text).unwrap();
        for part in parts {
            assert!(text.contains(part), "{part}\n{text}");
        }
    }

    fn lengths(timeline: &Timeline) -> Vec<f64> {
        Vec::from_iter(timeline.pauses.iter().map(|one| one.length_ms))
    }

    #[test]
    fn a_slow_stretch_is_no_pause_however_long_it_lasts() {
        for count in [27, 2700] {
            let timeline = run(1, &[(50, 1), (count, 300), (50, 1)]);
            assert_eq!(
                (timeline.pause_count, timeline.slow_stretches.len()),
                (0, 1)
            );
            let verdict = "--profile medium would have survived this run\n";
            assert_prints(
                &timeline,
                &["a command for", "allows 77 ms a command", verdict],
            );
        }
        let lasting = run(1, &[(50, 1), (99, 200)]);
        assert_prints(&lasting, &["for at least 19.80 s", "medium: survives"]);
    }

    #[test]
    fn a_pause_stands_out_on_a_slow_disk() {
        for usual_ms in [1, 200] {
            let timeline = run(usual_ms, &[(21, 200), (1, 700), (20, 200)]);
            assert_eq!(lengths(&timeline), [700.0]);
            assert_prints(&timeline, &["medium: survives", "expects 50 ms a command"]);
            let timeline = run(usual_ms, &[(21, 200), (1, 800), (20, 200)]);
            assert_prints(&timeline, &["medium: needs --freeze-for 3s"]);
        }
    }

    #[test]
    fn delays_that_are_too_short_for_a_pause_count_in_the_verdict() {
        let single = run(28, &[(9, 28), (1, 68), (9, 28)]);
        assert_prints(
            &single,
            &["did not pause", "fast: needs --freeze-for 1s for"],
        );
        let several = run(1, &[(9, 1), (3, 60), (9, 1)]);
        assert_prints(
            &several,
            &["fast: needs --freeze-for 1s, because 4 commands"],
        );
    }

    #[test]
    fn a_few_slow_commands_are_one_pause_that_an_answer_ends() {
        let timeline = run(1, &[(1, 100), (2, 400), (1, 1), (1, 2000)]);
        assert_eq!(lengths(&timeline), [800.0, 2000.0]);
        assert!(timeline.pauses.iter().all(|one| one.ended));
    }

    #[test]
    fn all_pauses_are_counted_and_the_longest_are_kept() {
        let parts = (0..1000).flat_map(|number| [(1, 2000 - number), (1, 1)]);
        let timeline = run(1, &Vec::from_iter(parts));
        assert_eq!((timeline.pause_count, timeline.pauses.len()), (1000, 100));
        assert!(lengths(&timeline).iter().all(|length| *length > 1900.0));
    }
}
