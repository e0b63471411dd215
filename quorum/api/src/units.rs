//! Durations, sizes and hours as operators write them, in commands and in the configuration file.
//!
//! A setting such as `stop_s=5m`, `memory=1GiB` or `failback=Sat 22-5` is converted before it is
//! sent, because the database has only the forms that every version can read.

use quorum_core::views::{Days, Field, Form};

pub use quorum_arbiter::text::units::{parse_duration, parse_size};

/// The setting that stores the days of a `failback` value.
pub const FAILBACK_DAYS: &str = "failback_days";

/// Converts a value to the unit of its field. Anything else is returned unchanged, for the field's
/// own validation.
///
/// # Errors
/// Returns the reason why a size is invalid, phrased to follow the field's name.
pub fn normalize(field: &Field, typed: &str) -> Result<String, String> {
    let plain = if field.form == Form::Failback {
        normalize_hour_range(typed)
    } else if field.name.ends_with("_s") {
        let span = parse_duration(typed).ok();
        let span = span.filter(|span| span.subsec_nanos() == 0);
        span.map(|span| span.as_secs().to_string())
    } else if field.name == "memory" && typed.ends_with(char::is_alphabetic) {
        let wrong = |_| format!("must be a size such as 4GiB or 1536MiB, not {typed:?}");
        let bytes = parse_size(typed).map_err(wrong)?;
        Some(bytes.div_ceil(1 << 20).to_string())
    } else {
        None
    };
    Ok(plain.unwrap_or_else(|| typed.to_owned()))
}

/// Splits a `failback` value such as `Sat 22-5` into its hours and its days, if it has days. Days
/// without hours mean the whole day.
#[must_use]
pub fn split_failback(typed: &str) -> Option<(String, Days)> {
    let first_digit = typed.find(|c: char| c.is_ascii_digit());
    let (days, hours) = typed.split_at(first_digit.unwrap_or(typed.len()));
    let days = days.trim().parse().ok()?;
    let hours = if hours.is_empty() { "always" } else { hours };
    let hours = normalize_hour_range(hours).unwrap_or_else(|| hours.to_owned());
    Some((hours, days))
}

/// Normalises a range of hours such as `22-5` or `22:00-5:00`.
fn normalize_hour_range(typed: &str) -> Option<String> {
    let time = |text: &str| {
        let (hour, minute) = text.trim().split_once(':').unwrap_or((text.trim(), "0"));
        let (hour, minute): (u8, u8) = (hour.parse().ok()?, minute.parse().ok()?);
        let hour = if (hour, minute) == (24, 0) { 0 } else { hour };
        Some(format!("{hour:02}:{minute:02}"))
    };
    let (from, until) = typed.split_once('-')?;
    Some(format!("{}-{}", time(from)?, time(until)?))
}
