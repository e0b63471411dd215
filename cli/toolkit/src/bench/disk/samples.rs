//! Keeps a bounded selection of one command's round trips: evenly spaced ones, and the slowest.

use crate::bench::series::Series;
use std::time::Duration;

/// The round trips of one command.
pub(super) struct Samples {
    series: Series,
    limit: usize,
    /// Every sample whose number is a multiple of this is kept.
    stride: u64,
    succeeded: u64,
    failed: u64,
    /// The slowest sample's number, value and lateness.
    slowest: (u64, f64, bool),
}

impl Samples {
    pub(super) fn new(name: &str, limit: usize) -> Self {
        Self {
            series: Series::new(name, "us"),
            limit,
            stride: 1,
            succeeded: 0,
            failed: 0,
            slowest: (0, 0.0, false),
        }
    }

    pub(super) fn name(&self) -> &str {
        &self.series.name
    }

    pub(super) fn push(&mut self, took: Duration, late: bool) {
        let micros = (took.as_secs_f64() * 1e9).round() / 1e3;
        if micros > self.slowest.1 {
            self.slowest = (self.succeeded, micros, late);
        }
        if self.succeeded.is_multiple_of(self.stride) {
            self.series.push(micros, late);
        }
        self.succeeded += 1;
        if self.series.samples.len() >= self.limit {
            self.series.samples = self.series.samples.drain(..).step_by(2).collect();
            self.stride *= 2;
        }
    }

    pub(super) const fn count_failure(&mut self) {
        self.failed += 1;
    }

    pub(super) const fn is_thinned(&self) -> bool {
        self.stride > 1
    }

    pub(super) fn describe_failures(&self) -> Option<String> {
        let (name, failed, runs) = (self.name(), self.failed, self.failed + self.succeeded);
        (failed > 0).then(|| format!("{name} failed in {failed} of {runs} runs"))
    }

    pub(super) fn into_series(mut self) -> Series {
        let (number, micros, late) = self.slowest;
        if !number.is_multiple_of(self.stride) {
            self.series.push(micros, late);
        }
        self.series
    }
}

#[cfg(test)]
mod tests {
    use super::{Duration, Samples};

    #[test]
    fn a_long_run_keeps_its_median_and_its_slowest_sample() {
        let mut samples = Samples::new("READ", 100);
        for number in 0..100_000 {
            let micros = if number == 77_777 { 9_000_000 } else { number };
            samples.push(Duration::from_micros(micros), false);
        }
        let summary = samples.into_series().summary().unwrap();
        assert!(summary.n <= 100, "{summary:?}");
        assert!((48_000.0..52_000.0).contains(&summary.p50), "{summary:?}");
        assert_eq!(summary.max, 9e6);
    }
}
