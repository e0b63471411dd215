//! Finds the pauses and the slow stretches among a run's commands.
//!
//! A few slow commands in a row are one pause, because an owner needs several to prove its
//! ownership. More are a slow stretch, in which only a command that stands out is a pause.

use super::link::{Lap, PAUSE_MIN, ROUND_TRIPS_MAX, STATE_READ};
use super::worst::SLOW_COMMANDS_MIN;
use crate::bench::report::quantity;
use crate::common::clock::{self, ms};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// Maximum number of pauses, and of slow stretches, that are kept. The mildest are dropped.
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

/// A time in which the disk served every command, but slowly.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize, JsonSchema)]
pub(in crate::bench) struct SlowStretch {
    /// The beginning, since the start of the run.
    at_ms: f64,
    length_ms: f64,
    /// The mean time of a command, without the pauses.
    pub(super) round_trip_ms: f64,
    /// Whether the disk became quick again before the run ended.
    ended: bool,
}

impl SlowStretch {
    pub(in crate::bench) fn describe(&self) -> String {
        format!(
            "{} a command for {}{}, {} into the run",
            quantity(self.round_trip_ms, "ms"),
            if self.ended { "" } else { "at least " },
            quantity(self.length_ms, "ms"),
            quantity(self.at_ms, "ms"),
        )
    }
}

/// A slow stretch in progress.
struct OpenStretch {
    from: Duration,
    to: Duration,
    /// The median of the latest commands.
    median: Duration,
    commands: u32,
    total: Duration,
}

/// The pauses and slow stretches of a run.
pub(super) struct Pauses {
    began: Duration,
    /// The round trip before the run.
    usual: Duration,
    /// The shortest round trip of each command.
    quickest: BTreeMap<&'static str, Duration>,
    /// The slow commands that are not classified yet, each with this host's timer delay.
    pending: Vec<(Lap, Duration)>,
    stretch: Option<OpenStretch>,
    pub(super) count: u64,
    pub(super) longest: Duration,
    /// The longest pauses, in the order of time.
    pub(super) kept: Vec<Pause>,
    /// The time of a command in the slowest stretch.
    pub(super) slowest: Duration,
    /// The slowest stretches, in the order of time.
    pub(super) stretches: Vec<SlowStretch>,
}

impl Pauses {
    pub(super) const fn new(began: Duration, usual: Duration) -> Self {
        Self {
            began,
            usual,
            quickest: BTreeMap::new(),
            pending: Vec::new(),
            stretch: None,
            count: 0,
            longest: Duration::ZERO,
            kept: Vec::new(),
            slowest: Duration::ZERO,
            stretches: Vec::new(),
        }
    }

    /// Adds a command, and returns the pauses that are now known.
    pub(super) fn record(&mut self, lap: &Lap, timer_delay: Duration) -> Vec<Pause> {
        let expected = self.usual * round_trips_of(lap);
        let quickest = self.quickest.entry(lap.name).or_insert(expected);
        *quickest = lap.took().min(*quickest);
        if lap.took() <= *quickest + PAUSE_MIN {
            let pauses = self.classify(true);
            self.close_stretch(true);
            return pauses;
        }
        self.pending.push((lap.clone(), timer_delay));
        if self.pending.len() < SLOW_COMMANDS_MIN {
            return Vec::new();
        }
        let mut times = Vec::from_iter(self.pending.iter().map(|(lap, _)| lap.took()));
        times.sort();
        let from = self.pending[0].0.sent;
        let stretch = self.stretch.get_or_insert(OpenStretch {
            from,
            to: from,
            median: Duration::ZERO,
            commands: 0,
            total: Duration::ZERO,
        });
        stretch.median = times[times.len() / 2];
        self.classify(true)
    }

    /// Ends the run. `unanswered` is the command that the disk still owes.
    pub(super) fn finish(&mut self, unanswered: Option<(Lap, Duration)>) {
        let has_ended = unanswered.is_none();
        self.pending.extend(unanswered);
        self.classify(has_ended);
        self.close_stretch(false);
    }

    /// Assigns the pending commands to pauses or to the current stretch.
    fn classify(&mut self, has_last_ended: bool) -> Vec<Pause> {
        let mut held_up: Vec<(Lap, Duration)> = Vec::new();
        let mut pauses = Vec::new();
        for (lap, timer_delay) in std::mem::take(&mut self.pending) {
            if let Some(stretch) = &mut self.stretch {
                stretch.to = lap.ended;
                let limit = stretch.median * round_trips_of(&lap) * 3 / 2 + PAUSE_MIN;
                if lap.error.is_none() && lap.took() <= limit {
                    stretch.commands = stretch.commands.saturating_add(1);
                    stretch.total += lap.took();
                    pauses.extend(self.add_pause(&std::mem::take(&mut held_up), true));
                    continue;
                }
            }
            held_up.push((lap, timer_delay));
        }
        pauses.extend(self.add_pause(&held_up, has_last_ended));
        pauses
    }

    /// Records consecutive commands as one pause.
    fn add_pause(&mut self, laps: &[(Lap, Duration)], has_ended: bool) -> Option<Pause> {
        let (first, last) = (&laps.first()?.0, &laps.last()?.0);
        let length = last.ended.saturating_sub(first.sent);
        let pause = Pause {
            time: clock::from_boot_time(first.sent).time,
            at_ms: ms(first.sent.saturating_sub(self.began)),
            length_ms: ms(length),
            command: first.name.to_owned(),
            error: laps.iter().find_map(|(lap, _)| lap.error.clone()),
            ended: has_ended,
            late: laps.iter().any(|(_, delay)| *delay >= length / 2),
        };
        (self.count, self.longest) = (self.count + 1, self.longest.max(length));
        keep_worst(&mut self.kept, pause.clone(), |one| one.length_ms);
        Some(pause)
    }

    fn close_stretch(&mut self, has_ended: bool) {
        let Some(open) = self.stretch.take().filter(|open| open.commands > 0) else {
            return;
        };
        let round_trip = open.total / open.commands;
        self.slowest = self.slowest.max(round_trip);
        let stretch = SlowStretch {
            at_ms: ms(open.from.saturating_sub(self.began)),
            length_ms: ms(open.to.saturating_sub(open.from)),
            round_trip_ms: ms(round_trip),
            ended: has_ended,
        };
        keep_worst(&mut self.stretches, stretch, |one| one.round_trip_ms);
    }
}

/// Returns how many round trips a command may need.
fn round_trips_of(lap: &Lap) -> u32 {
    if lap.name == STATE_READ {
        ROUND_TRIPS_MAX
    } else {
        1
    }
}

/// Appends `new`, and drops the least severe item if there are too many.
fn keep_worst<T>(kept: &mut Vec<T>, new: T, severity: impl Fn(&T) -> f64) {
    kept.push(new);
    if kept.len() > PAUSES_MAX
        && let Some(least) =
            (0..kept.len()).min_by(|a, b| severity(&kept[*a]).total_cmp(&severity(&kept[*b])))
    {
        kept.remove(least);
    }
}
