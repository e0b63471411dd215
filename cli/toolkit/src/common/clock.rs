//! Timestamps. This is the only place where `qctl` reads a clock for its output.

use std::time::Duration;
use time::OffsetDateTime;
use time::format_description::StaticFormatDescription;
use time::format_description::well_known::Rfc3339;
use time::macros::format_description;

/// A UTC time in RFC 3339, with exactly three decimals.
pub(crate) const UTC_MILLISECONDS: StaticFormatDescription =
    format_description!("[year]-[month]-[day]T[hour]:[minute]:[second].[subsecond digits:3]Z");

/// A timestamp in two forms: RFC 3339 for display, and monotonic nanoseconds for arithmetic.
#[derive(Clone, Debug, serde::Serialize, schemars::JsonSchema)]
pub struct Moment {
    /// Wall clock, UTC, RFC 3339.
    pub time: String,
    /// `CLOCK_BOOTTIME`, which never steps and includes time spent suspended.
    pub(crate) monotonic_ns: u64,
}

/// Returns the current time.
pub fn now() -> Moment {
    from_boot_time(since_boot())
}

/// Converts a recent time since boot to a timestamp.
pub(crate) fn from_boot_time(booted: Duration) -> Moment {
    Moment {
        time: format_time_ago(since_boot().saturating_sub(booted)),
        monotonic_ns: u64::try_from(booted.as_nanos()).unwrap_or(u64::MAX),
    }
}

/// Returns the wall-clock time `span` ago, in the format of [`Moment::time`].
pub fn format_time_ago(span: Duration) -> String {
    let utc = OffsetDateTime::now_utc() - span;
    utc.format(&Rfc3339).unwrap_or_else(|_| utc.to_string())
}

/// Returns the time since boot, including time spent suspended.
pub fn since_boot() -> Duration {
    nix::time::clock_gettime(nix::time::ClockId::CLOCK_BOOTTIME)
        .map(Duration::from)
        .unwrap_or_default()
}

/// Converts a duration to milliseconds, rounded to the microsecond.
pub fn ms(span: Duration) -> f64 {
    (span.as_secs_f64() * 1e6).round() / 1e3
}
