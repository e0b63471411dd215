//! Parses durations and sizes as operators write them.

use std::time::Duration;

/// Parses a duration with a unit: `500ms`, `2s`, `1m`, `1h`, `1d`.
///
/// This is not `humantime`, which takes `1M` for a month and `1 30m` for 130 minutes.
///
/// # Errors
/// Returns what was expected.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    let wrong = || "expected a number with a unit, such as 500ms, 2s, 1m, 1h or 1d".to_owned();
    let (mut rest, mut millis) = (text.trim(), Some(0_u64));
    loop {
        let (number, tail) = rest.split_at(rest.bytes().take_while(u8::is_ascii_digit).count());
        let (unit, tail) = tail.split_at(
            tail.find(|c: char| c.is_ascii_digit())
                .unwrap_or(tail.len()),
        );
        let number: u64 = number.parse().map_err(|_| wrong())?;
        let unit: u64 = match unit.trim() {
            "ms" | "msec" => 1,
            "s" | "sec" | "secs" | "second" | "seconds" => 1000,
            "m" | "min" | "mins" | "minute" | "minutes" => 60_000,
            "h" | "hr" | "hour" | "hours" => 3_600_000,
            "d" | "day" | "days" => 24 * 3_600_000,
            "w" | "week" | "weeks" => 7 * 24 * 3_600_000,
            _ => return Err(wrong()),
        };
        millis = millis.and_then(|sum| sum.checked_add(number.checked_mul(unit)?));
        rest = tail;
        if rest.is_empty() {
            break;
        }
    }
    // The one-year limit keeps any sum of durations from overflowing `Instant`.
    match millis {
        Some(millis) if millis <= 366 * 24 * 3_600_000 => Ok(Duration::from_millis(millis)),
        _ => Err("longer than a year".to_owned()),
    }
}

/// Parses a human-readable size, which must be a multiple of 512 bytes.
///
/// # Errors
/// Returns what was expected.
pub fn parse_size(text: &str) -> Result<u64, String> {
    scsi::size::parse(text)
        .filter(|bytes| *bytes > 0 && bytes.is_multiple_of(512) && *bytes <= 1 << 50)
        .ok_or_else(|| {
            "expected a multiple of 512 bytes, such as 64M, 64MiB or 67108864".to_owned()
        })
}
