//! A series of samples and its summary statistics.
//!
//! Percentiles use the nearest-rank method, so each is an actual sample. A percentile is reported
//! only if at least one sample ranks above it, because it would otherwise just repeat the maximum.

use crate::common::timer_probe::TimerProbe;
use crate::contest::phases::Phases;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

const TIMER_DELAYS: &str = "lateness of this host's timers";

/// One measurement.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize, JsonSchema)]
pub(super) struct Sample {
    /// The value, in the series' unit.
    pub(super) value: f64,
    /// Whether this host's timer delay exceeded the allowed maximum during the measurement.
    pub(super) late: bool,
    /// The time spent in each phase, if the sample is a takeover.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub(super) phases: Option<Phases>,
}

/// The samples of one metric.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Series {
    /// The name of the metric.
    pub(super) name: String,
    /// `ms`, `us`, or the name of the counted item.
    pub(super) unit: String,
    /// The samples, in the order of measurement.
    pub(super) samples: Vec<Sample>,
}

/// Formats a value with a precision that suits its magnitude.
pub(super) fn format_value(value: f64) -> String {
    if value.fract() == 0.0 && value.abs() < 1e6 || value.abs() >= 1000.0 {
        format!("{value:.0}")
    } else if value.abs() >= 10.0 {
        format!("{value:.1}")
    } else {
        format!("{value:.3}")
    }
}

/// Summary statistics of a series.
#[derive(Clone, PartialEq, Debug, Serialize, JsonSchema)]
pub(super) struct Summary {
    #[schemars(range(min = 1))]
    pub(super) n: usize,
    /// Number of late samples.
    pub(super) late: usize,
    pub(super) min: f64,
    pub(super) p50: f64,
    /// Null with fewer than 100 samples.
    pub(super) p99: Option<f64>,
    /// Null with fewer than 1000 samples.
    pub(super) p999: Option<f64>,
    pub(super) max: f64,
}

impl Series {
    /// Returns the delays that `probe` has recorded.
    pub fn timer_delays(probe: &TimerProbe) -> Self {
        let mut series = Self::new(TIMER_DELAYS, "us");
        for delay in probe.delays_us() {
            series.push(f64::from(delay), false);
        }
        series
    }

    /// Returns the median of a series of milliseconds, in seconds.
    pub(super) fn median_s(&self) -> Option<f64> {
        self.summary().map(|summary| summary.p50 / 1e3)
    }

    /// Returns whether the series has samples of the benchmark's subject, rather than of this host.
    pub(super) fn is_measurement(&self) -> bool {
        !self.samples.is_empty() && self.name != TIMER_DELAYS
    }

    /// Creates an empty series.
    pub fn new(name: impl Into<String>, unit: impl Into<String>) -> Self {
        Self {
            name: name.into(),
            unit: unit.into(),
            samples: Vec::new(),
        }
    }

    /// Adds a sample.
    pub fn push(&mut self, value: f64, late: bool) {
        self.samples.push(Sample {
            value,
            late,
            phases: None,
        });
    }

    /// Returns the summary, or `None` if the series is empty.
    pub(super) fn summary(&self) -> Option<Summary> {
        let sorted = self.sorted();
        Some(Summary {
            n: sorted.len(),
            late: self.samples.iter().filter(|sample| sample.late).count(),
            min: *sorted.first()?,
            p50: percentile(&sorted, 500)?,
            p99: (sorted.len() >= 100)
                .then(|| percentile(&sorted, 990))
                .flatten(),
            p999: (sorted.len() >= 1000)
                .then(|| percentile(&sorted, 999))
                .flatten(),
            max: *sorted.last()?,
        })
    }

    /// Returns the values in ascending order.
    pub(super) fn sorted(&self) -> Vec<f64> {
        let mut values: Vec<f64> = self.samples.iter().map(|sample| sample.value).collect();
        values.sort_by(f64::total_cmp);
        values
    }
}

/// Returns the nearest-rank percentile, given in thousandths.
fn percentile(sorted: &[f64], thousandths: usize) -> Option<f64> {
    let rank = (sorted.len() * thousandths).div_ceil(1000).max(1);
    sorted.get(rank - 1).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn series(values: impl Iterator<Item = u32>) -> Series {
        let mut series = Series::new("x", "ms");
        values.for_each(|value| series.push(f64::from(value), value % 10 == 0));
        series
    }

    #[test]
    fn percentiles_are_samples() {
        let summary = series((1..=1000).rev()).summary().unwrap();
        assert_eq!((summary.n, summary.late), (1000, 100));
        assert_eq!(
            (summary.min, summary.p50, summary.max),
            (1.0, 500.0, 1000.0)
        );
        assert_eq!((summary.p99, summary.p999), (Some(990.0), Some(999.0)));
    }

    #[test]
    fn a_percentile_that_would_be_the_maximum_is_not_given() {
        let summary = series(1..=99).summary().unwrap();
        assert_eq!((summary.p99, summary.p999), (None, None));
        assert_eq!(series(0..0).summary(), None);
    }
}
