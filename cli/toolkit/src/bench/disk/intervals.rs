//! Sums up the commands of a run in a bounded number of equal intervals.

use crate::common::clock::ms;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// Maximum number of intervals. Their length doubles whenever a run needs more.
const INTERVALS_MAX: u128 = 512;

const LENGTH_MIN: Duration = Duration::from_millis(10);

/// The commands that were sent in one interval. A repeated one counts once, with its whole wait.
#[derive(Clone, Copy, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub(in crate::bench) struct Interval {
    /// Number of commands, which is zero within a pause.
    pub(in crate::bench) commands: u64,
    /// The sum of their round trips.
    pub(in crate::bench) total_ms: f64,
    /// The longest of their round trips.
    pub(in crate::bench) max_ms: f64,
}

impl Interval {
    /// Combines adjacent intervals.
    pub(super) fn merged(all: &[Self]) -> Self {
        all.iter().fold(Self::default(), |sum, one| Self {
            commands: sum.commands.saturating_add(one.commands),
            total_ms: sum.total_ms + one.total_ms,
            max_ms: sum.max_ms.max(one.max_ms),
        })
    }

    pub(in crate::bench) fn mean_ms(&self) -> Option<f64> {
        (self.commands > 0).then(|| self.total_ms / self.commands as f64)
    }
}

/// The intervals since the start of a run.
pub(super) struct Intervals {
    pub(super) length: Duration,
    pub(super) all: Vec<Interval>,
}

impl Intervals {
    pub(super) const fn new() -> Self {
        Self {
            length: LENGTH_MIN,
            all: Vec::new(),
        }
    }

    /// Adds a command that was sent `at` this time since the start.
    pub(super) fn record(&mut self, at: Duration, took: Duration) {
        self.extend_to(at + took);
        let command = Interval {
            commands: 1,
            total_ms: ms(took),
            max_ms: ms(took),
        };
        let index = self.index_of(at);
        self.all[index] = Interval::merged(&[self.all[index], command]);
    }

    fn extend_to(&mut self, end: Duration) {
        while end.as_nanos() / self.length.as_nanos() >= INTERVALS_MAX {
            self.all = self.all.chunks(2).map(Interval::merged).collect();
            self.length *= 2;
        }
        let count = self.all.len().max(self.index_of(end) + 1);
        self.all.resize(count, Interval::default());
    }

    fn index_of(&self, at: Duration) -> usize {
        usize::try_from(at.as_nanos() / self.length.as_nanos()).unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_of_days_keeps_every_command_in_few_intervals() {
        let mut intervals = Intervals::new();
        for second in 0..200_000 {
            let took = Duration::from_millis(if second == 100_000 { 900 } else { 1 });
            intervals.record(Duration::from_secs(second), took);
        }
        assert!(intervals.all.len() <= 512);
        assert_eq!(Interval::merged(&intervals.all).commands, 200_000);
        let slow = intervals.index_of(Duration::from_secs(100_000));
        assert_eq!(intervals.all[slow].max_ms, 900.0);
        assert_eq!(intervals.all[slow + 1].max_ms, 1.0);
    }
}
