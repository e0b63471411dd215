//! Formats event times in local time with their offset, and parses times given by the user.

use qctl_toolkit::common::args::parse_duration;
use qctl_toolkit::common::clock;
use qctl_toolkit::common::screen::Screen;
use qctl_toolkit::common::table::Table;
use time::macros::format_description;
use time::{OffsetDateTime, PrimitiveDateTime, Time, UtcOffset};

/// The start of the requested period.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Since {
    /// A UTC time in the events' format, or a prefix of one. These strings sort chronologically.
    pub(crate) utc: String,
    /// Whether the input had a date but no offset, and was therefore read as UTC.
    pub(crate) is_bare: bool,
}

/// Formats an event's time in this machine's time zone, such as `2026-01-31T14:05:09.123+01:00`.
pub(crate) fn format_local_time(utc: &str) -> String {
    let moment = parse_zoned_timestamp(utc);
    let shown = moment.and_then(|moment| format_at_offset(moment, offset_at(moment)));
    shown.unwrap_or_else(|| utc.to_owned())
}

/// Formats the times of successive rows. A terminal gets each date once, as a heading.
pub(crate) struct Timeline {
    screen: Screen,
    heading: String,
}

impl Timeline {
    pub(crate) const fn new(screen: Screen) -> Self {
        Self {
            screen,
            heading: String::new(),
        }
    }

    /// Returns the time for the next row of `table`, after adding a heading if the date or the
    /// offset has changed.
    pub(crate) fn advance(&mut self, utc: &str, table: &mut Table) -> String {
        let local = format_local_time(utc);
        let parts = local
            .split_once('T')
            .and_then(|(date, rest)| Some((date, rest.split_at(rest.find(['+', '-'])?))));
        let Some((date, (time, offset))) = parts.filter(|_| self.screen.is_terminal()) else {
            return local;
        };
        let heading = format!("{date} (UTC{offset})");
        if heading != self.heading {
            table.note("", &heading);
            self.heading = heading;
        }
        time.to_owned()
    }
}

/// Returns whether local time currently differs from UTC.
pub(crate) fn local_differs_from_utc() -> bool {
    !offset_at(OffsetDateTime::now_utc()).is_utc()
}

fn offset_at(moment: OffsetDateTime) -> UtcOffset {
    UtcOffset::local_offset_at(moment).unwrap_or(UtcOffset::UTC)
}

fn format_at_offset(moment: OffsetDateTime, offset: UtcOffset) -> Option<String> {
    let format = format_description!(
        "[year]-[month]-[day]T[hour]:[minute]:[second].[subsecond digits:3][offset_hour sign:mandatory]:[offset_minute]"
    );
    moment.checked_to_offset(offset)?.format(format).ok()
}

/// Parses the value of `--since`.
pub(crate) fn parse_since(text: &str) -> Result<Since, String> {
    let text = text
        .trim()
        .replacen(' ', "T", usize::from(text.contains('-')));
    let exact = |utc| Since {
        utc,
        is_bare: false,
    };
    if let Ok(span) = parse_duration(text.trim_end_matches("ago").trim_end()) {
        return Ok(exact(clock::format_time_ago(span)));
    }
    if is_timestamp_prefix(text.trim_end_matches('Z')) {
        return Ok(Since {
            utc: text.trim_end_matches('Z').to_owned(),
            is_bare: !text.ends_with('Z'),
        });
    }
    let moment = parse_zoned_timestamp(&text)
        .or_else(|| parse_recent_time(&text, OffsetDateTime::now_utc()));
    let utc = moment.and_then(|moment| format_at_offset(moment, UtcOffset::UTC));
    let utc = utc.map(|utc| utc.trim_end_matches("+00:00").to_owned());
    utc.map(exact).ok_or_else(|| {
        "expected an age (10m, 2h, 1d), a time of day (14:05), today, yesterday, or a \
         timestamp as printed by qctl events, such as 2026-01-31T14:05+01:00"
            .to_owned()
    })
}

/// Returns whether `text` is a prefix of an event timestamp with at least a complete date.
fn is_timestamp_prefix(text: &str) -> bool {
    const TIMESTAMP_PATTERN: &str = "0000-00-00T00:00:00.000";
    let is_like = |(byte, form): (u8, u8)| match form {
        b'0' => byte.is_ascii_digit(),
        other => byte == other,
    };
    let has_a_day = ("0000-00-00".len()..=TIMESTAMP_PATTERN.len()).contains(&text.len());
    has_a_day && text.bytes().zip(TIMESTAMP_PATTERN.bytes()).all(is_like)
}

/// Parses `2026-01-31T14:05[:09[.123]]` followed by `Z` or an offset.
pub(crate) fn parse_zoned_timestamp(text: &str) -> Option<OffsetDateTime> {
    let format = format_description!(
        version = 2,
        "[year]-[month padding:none]-[day padding:none]T[hour padding:none]:[minute padding:none]\
         [optional [:[second padding:none][optional [.[subsecond]]]]][optional [ ]]\
         [offset_hour sign:mandatory][optional [:]][optional [[offset_minute]]]"
    );
    OffsetDateTime::parse(&text.replace('Z', "+00"), format).ok()
}

fn parse_time_of_day(text: &str) -> Option<Time> {
    let format = format_description!(
        version = 2,
        "[hour padding:none]:[minute padding:none]\
         [optional [:[second padding:none][optional [.[subsecond]]]]]"
    );
    Time::parse(text, format).ok()
}

/// Parses `today`, `yesterday`, or a local time such as `14:05`. A time of day refers to its most
/// recent occurrence.
fn parse_recent_time(text: &str, now: OffsetDateTime) -> Option<OffsetDateTime> {
    let now = now.checked_to_offset(offset_at(now))?;
    let (time, is_yesterday) = match text {
        "today" => (Time::MIDNIGHT, false),
        "yesterday" => (Time::MIDNIGHT, true),
        _ => parse_time_of_day(text).map(|time| (time, time > now.time()))?,
    };
    let date = if is_yesterday {
        now.date().previous_day()?
    } else {
        now.date()
    };
    // Use the UTC offset that applied at the given time. Daylight saving time may have started or
    // ended since then.
    let then = PrimitiveDateTime::new(date, time);
    Some(then.assume_offset(offset_at(then.assume_offset(now.offset()))))
}

#[cfg(test)]
mod tests {
    use super::{Screen, Table, Timeline, format_at_offset, parse_since, parse_zoned_timestamp};
    use time::UtcOffset;

    #[test]
    fn terminal_gets_one_heading_for_each_date() {
        let mut timeline = Timeline::new(Screen::Terminal {
            columns: 80,
            rows: 24,
        });
        let mut table = Table::new(&[]);
        for utc in [
            "2026-01-10T12:00:01Z",
            "2026-01-10T12:00:02Z",
            "2026-01-11T12:00:01Z",
        ] {
            assert_eq!(
                timeline.advance(utc, &mut table).len(),
                "12:00:01.000".len()
            );
        }
        assert_eq!(timeline.advance("no time", &mut table), "no time");
        let mut page = Vec::new();
        table.write(&mut page).unwrap();
        assert_eq!(String::from_utf8(page).unwrap().lines().count(), 2);
    }

    #[test]
    fn since_defaults_to_utc_and_converts_offsets() {
        for (typed, utc) in [
            ("2026-01-31", "2026-01-31"),
            ("2026-01-31 13:05", "2026-01-31T13:05"),
            ("2026-01-31T13:05:09.123Z", "2026-01-31T13:05:09.123"),
            ("2026-01-31T00:05+01:00", "2026-01-30T23:05:00.000"),
            ("2026-1-31T9:05-00:30", "2026-01-31T09:35:00.000"),
            ("2026-01-31T13:05:09.1239+02", "2026-01-31T11:05:09.123"),
            ("2026-01-31 13:05:09.5 -0330", "2026-01-31T16:35:09.500"),
        ] {
            assert_eq!(parse_since(typed).unwrap().utc, utc);
        }
        let utc = |typed| parse_since(typed).unwrap().utc;
        assert!(utc("1d") < utc("1 min ago"));
        assert!(utc("yesterday") < utc("today") && utc("yesterday") < utc("13:05"));
        for wrong in [
            "",
            "5",
            "25:05",
            "2026-1-31",
            "31.01.2026",
            "2026-01-31T13:05+ä",
        ] {
            assert!(parse_since(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn printed_time_round_trips_in_any_zone() {
        let moment = parse_zoned_timestamp("2026-01-31T23:05:09.123Z").unwrap();
        for minutes in [-600, -30, 0, 345, 780] {
            let offset = UtcOffset::from_whole_seconds(minutes * 60).unwrap();
            let printed = format_at_offset(moment, offset).unwrap();
            assert_eq!(
                parse_since(&printed).unwrap().utc,
                "2026-01-31T23:05:09.123"
            );
        }
    }
}
