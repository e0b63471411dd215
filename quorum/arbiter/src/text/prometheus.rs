//! Prometheus' text format (version 0.0.4), in which each metric has a help line, a type and
//! samples.

use std::fmt::Write;
use std::time::Duration;

/// A builder for a page of metrics.
#[derive(Debug, Default)]
pub struct Page(String);

/// The labels that distinguish the samples of one metric.
type Labels<'a> = &'a [(&'a str, &'a str)];

impl Page {
    /// Adds a gauge, a value that can rise and fall.
    pub fn gauge(&mut self, name: &str, help: &str, samples: &[(Labels<'_>, f64)]) {
        self.write_metric(name, help, "gauge", samples);
    }

    /// Adds a counter, a value that only increases.
    pub fn counter(&mut self, name: &str, help: &str, samples: &[(Labels<'_>, f64)]) {
        self.write_metric(name, help, "counter", samples);
    }

    fn write_metric(&mut self, name: &str, help: &str, kind: &str, samples: &[(Labels<'_>, f64)]) {
        if samples.is_empty() {
            return;
        }
        self.write_metric_header(name, help, kind);
        for (labels, value) in samples {
            self.write_sample(name, labels, *value);
        }
    }

    /// Adds a histogram of durations.
    pub fn histogram(&mut self, name: &str, help: &str, spans: &Histogram) {
        self.write_metric_header(name, help, "histogram");
        let bucket = format!("{name}_bucket");
        let mut within = 0;
        for (bound, count) in BUCKET_BOUNDS_SECONDS.iter().zip(spans.counts) {
            within += count;
            self.write_sample(&bucket, &[("le", &bound.to_string())], as_f64(within));
        }
        self.write_sample(&bucket, &[("le", "+Inf")], as_f64(spans.total));
        self.write_sample(&format!("{name}_sum"), &[], spans.sum.as_secs_f64());
        self.write_sample(&format!("{name}_count"), &[], as_f64(spans.total));
    }

    fn write_metric_header(&mut self, name: &str, help: &str, kind: &str) {
        // Writing to memory cannot fail.
        let _written = writeln!(self.0, "# HELP {name} {help}\n# TYPE {name} {kind}");
    }

    fn write_sample(&mut self, name: &str, labels: Labels<'_>, value: f64) {
        self.0.push_str(name);
        for (index, (label, text)) in labels.iter().enumerate() {
            let start = if index == 0 { '{' } else { ',' };
            let text = text
                .replace('\\', "\\\\")
                .replace('"', "\\\"")
                .replace('\n', "\\n");
            let _written = write!(self.0, "{start}{label}=\"{text}\"");
        }
        let end = if labels.is_empty() { "" } else { "}" };
        let _written = writeln!(self.0, "{end} {value}");
    }

    /// Returns the finished page.
    #[must_use]
    pub fn into_text(self) -> String {
        self.0
    }
}

/// Converts a count to a sample value, exactly up to 2^53.
#[expect(clippy::cast_precision_loss, reason = "no counter reaches 2^53")]
#[must_use]
pub fn as_f64(count: u64) -> f64 {
    count as f64
}

/// Upper bucket bounds in seconds. They range from the latency of an in-memory disk to a latency so
/// high that the owner loses the disk.
const BUCKET_BOUNDS_SECONDS: [f64; 12] = [
    0.0005, 0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1.0, 5.0,
];

/// A histogram of durations.
#[derive(Clone, Copy, Default, Debug)]
pub struct Histogram {
    counts: [u64; BUCKET_BOUNDS_SECONDS.len()],
    total: u64,
    sum: Duration,
}

impl Histogram {
    /// Records one duration.
    pub fn add(&mut self, span: Duration) {
        let seconds = span.as_secs_f64();
        if let Some(bucket) = BUCKET_BOUNDS_SECONDS
            .iter()
            .position(|bound| seconds <= *bound)
        {
            self.counts[bucket] += 1;
        }
        self.total += 1;
        self.sum += span;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn page_follows_the_prometheus_text_format() {
        let mut page = Page::default();
        page.gauge(
            "a_seconds",
            "How long.",
            &[(&[("disk", "q\"\\\n"), ("node", "1")], 0.5)],
        );
        page.counter("nothing_total", "Never.", &[]);
        let mut spans = Histogram::default();
        for ms in [1, 3, 9000] {
            spans.add(Duration::from_millis(ms));
        }
        page.histogram("io_seconds", "Round trips.", &spans);
        let text = page.into_text();
        assert!(text.starts_with(
            "# HELP a_seconds How long.\n# TYPE a_seconds gauge\na_seconds{disk=\"q\\\"\\\\\\n\",node=\"1\"} 0.5\n"
        ));
        assert!(!text.contains("nothing_total"));
        for line in [
            "io_seconds_bucket{le=\"0.001\"} 1\n",
            "io_seconds_bucket{le=\"0.005\"} 2\n",
            "io_seconds_bucket{le=\"5\"} 2\n",
            "io_seconds_bucket{le=\"+Inf\"} 3\n",
            "io_seconds_sum 9.004\n",
            "io_seconds_count 3\n",
        ] {
            assert!(text.contains(line), "{line}{text}");
        }
    }
}
