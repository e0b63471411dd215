//! Prints lengths of time, each as precisely as its reader needs it.

use std::time::Duration;

/// Converts a length to whole milliseconds, as documents and records have it.
#[must_use]
pub fn whole_ms(span: Duration) -> u64 {
    u64::try_from(span.as_millis()).unwrap_or(u64::MAX)
}

/// Formats a measurement that is compared with a limit: `640 us`, `1350 ms`.
#[must_use]
pub fn exact(span: Duration) -> String {
    let micros = span.as_micros();
    if micros < 10_000 && !micros.is_multiple_of(1000) {
        format!("{micros} us")
    } else {
        format!("{} ms", micros / 1000)
    }
}

/// Formats a step of a takeover, which is read beside other steps: `2.3 ms`, `1350 ms`.
#[must_use]
pub fn step(ms: f64) -> String {
    format!("{ms:.0$} ms", usize::from(ms < 10.0))
}

/// Like [`step`], but in seconds from one second on: `2.3 ms`, `1.4 s`.
#[must_use]
pub fn brief(ms: f64) -> String {
    if ms < 1000.0 {
        step(ms)
    } else {
        format!("{:.1} s", ms / 1000.0)
    }
}

/// Formats a configured wait: `1.35 s`, `30 s`.
#[must_use]
pub fn seconds(span: Duration) -> String {
    format!("{} s", (span.as_secs_f64() * 100.0).round() / 100.0)
}

/// Formats the length of an outage or a term: `84 ms`, `2.6 s`, `3 h 5 min`.
#[must_use]
pub fn span_text(ms: u64) -> String {
    let seconds = ms / 1000;
    match seconds {
        0 if ms < 100 => format!("{ms} ms"),
        0..120 => format!("{:.1} s", ms as f64 / 1000.0),
        120..3600 => format!("{} min {} s", seconds / 60, seconds % 60),
        3600..259_200 => format!("{} h {} min", seconds / 3600, seconds / 60 % 60),
        _ => format!("{} days", seconds / 86_400),
    }
}

/// Formats an age in its largest unit: `59 s`, `3 h`.
#[must_use]
pub fn age_text(ms: u64) -> String {
    let seconds = ms / 1000;
    match seconds {
        0..60 => format!("{seconds} s"),
        60..3600 => format!("{} min", seconds / 60),
        3600..86_400 => format!("{} h", seconds / 3600),
        _ => format!("{} days", seconds / 86_400),
    }
}
