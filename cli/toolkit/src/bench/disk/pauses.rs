//! Finds the pauses among a run's commands.
//!
//! A pause begins with a command that takes too long, and lasts until one is quick again. Several
//! slow commands in a row are one pause, because an owner needs several to prove its ownership.

use super::link::Lap;
use crate::bench::report::quantity;
use crate::common::clock::{self, ms};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// Maximum number of pauses that are kept. The shortest are dropped first.
const PAUSES_MAX: usize = 100;

/// A time in which the disk served no command promptly.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize, JsonSchema)]
pub(in crate::bench) struct Pause {
    /// The beginning: wall clock, UTC, RFC 3339.
    pub(in crate::bench) time: String,
    /// The beginning, since the start of the run.
    pub(in crate::bench) at_ms: f64,
    pub(in crate::bench) length_ms: f64,
    /// The first command that was held up.
    command: String,
    /// The first error, or null if the commands only took long.
    error: Option<String>,
    /// Whether the pause ended before the run did. Otherwise its length is a lower limit.
    pub(super) ended: bool,
    /// Whether this host's own timers were delayed for at least half of the pause.
    late: bool,
}

impl Pause {
    /// Describes the pause, beginning with its length.
    pub(in crate::bench) fn describe(&self) -> String {
        let mut text = format!(
            "{}{}, {} into the run ({}): {}",
            if self.ended { "" } else { "at least " },
            quantity(self.length_ms, "ms"),
            quantity(self.at_ms, "ms"),
            self.time
                .get(11..19)
                .map_or_else(|| self.time.clone(), |time| format!("{time} UTC")),
            self.command
        );
        match &self.error {
            Some(error) => text += &format!(": {error}"),
            None => text += " was slow",
        }
        if self.late {
            text += "; this host itself was stalled";
        }
        text
    }
}

/// The pauses of a run.
pub(super) struct Pauses {
    began: Duration,
    pub(super) threshold: Duration,
    /// The slow commands since the last quick one, as one, and this host's worst timer delay.
    open: Option<(Lap, Duration)>,
    pub(super) count: u64,
    pub(super) longest: Duration,
    /// The longest pauses, in the order of time.
    pub(super) kept: Vec<Pause>,
}

impl Pauses {
    pub(super) const fn new(began: Duration, threshold: Duration) -> Self {
        Self {
            began,
            threshold,
            open: None,
            count: 0,
            longest: Duration::ZERO,
            kept: Vec::new(),
        }
    }

    /// Adds a command, and returns the pause that it ends.
    pub(super) fn record(&mut self, lap: &Lap, timer_delay: Duration) -> Option<Pause> {
        if lap.took() <= self.threshold {
            return self.close(true);
        }
        let (open, worst_delay) = self.open.get_or_insert_with(|| (lap.clone(), timer_delay));
        open.ended = lap.ended;
        open.error = open.error.take().or_else(|| lap.error.clone());
        *worst_delay = timer_delay.max(*worst_delay);
        None
    }

    /// Ends the current pause, if there is one.
    pub(super) fn close(&mut self, has_ended: bool) -> Option<Pause> {
        let (lap, timer_delay) = self.open.take()?;
        let length = lap.took();
        let pause = Pause {
            time: clock::from_boot_time(lap.sent).time,
            at_ms: ms(lap.sent.saturating_sub(self.began)),
            length_ms: ms(length),
            command: lap.name.to_owned(),
            error: lap.error,
            ended: has_ended,
            late: timer_delay >= length / 2,
        };
        (self.count, self.longest) = (self.count + 1, self.longest.max(length));
        self.kept.push(pause.clone());
        if self.kept.len() > PAUSES_MAX {
            let length_of = |index: &usize| self.kept[*index].length_ms;
            let shortest =
                (0..self.kept.len()).min_by(|a, b| length_of(a).total_cmp(&length_of(b)));
            self.kept.remove(shortest?);
        }
        Some(pause)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pauses_of(round_trips_ms: impl IntoIterator<Item = u64>) -> Pauses {
        let mut pauses = Pauses::new(Duration::ZERO, Duration::from_millis(100));
        let mut sent = Duration::ZERO;
        for took in round_trips_ms {
            let lap = Lap {
                name: "READ",
                sent,
                ended: sent + Duration::from_millis(took),
                error: None,
            };
            pauses.record(&lap, Duration::ZERO);
            sent = lap.ended;
        }
        pauses.close(false);
        pauses
    }

    #[test]
    fn slow_commands_in_a_row_are_one_pause() {
        let pauses = pauses_of([100, 400, 400, 1, 2000]).kept;
        let found = Vec::from_iter(
            pauses
                .iter()
                .map(|one| (one.at_ms, one.length_ms, one.ended)),
        );
        assert_eq!(found, [(100.0, 800.0, true), (901.0, 2000.0, false)]);
    }

    #[test]
    fn all_pauses_are_counted_and_the_longest_are_kept() {
        let pauses = pauses_of((0..1000).flat_map(|number| [2000 - number, 1]));
        assert_eq!((pauses.count, pauses.kept.len()), (1000, PAUSES_MAX));
        assert_eq!(pauses.longest, Duration::from_secs(2));
        assert!(pauses.kept.iter().all(|one| one.length_ms > 1900.0));
    }
}
