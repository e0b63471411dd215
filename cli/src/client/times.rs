//! Converts times such as `stop_s=5m` and `failback=22-5` to the database's canonical form, which
//! every version can read.

use crate::common::args::parse_duration;
use quorum::service::requests::Settings;
use quorum_core::views::{Days, fields_of};

/// Returns the canonical form of a setting. A value that is not a valid time is returned unchanged.
pub(crate) fn normalize(name: &str, value: &str) -> String {
    let is_of_cluster = !name.contains('/') || name.starts_with("groups/");
    let field = name.rsplit('/').next().unwrap_or(name);
    let is_seconds = || {
        let mut fields = fields_of("resources").iter();
        field.ends_with("_s") && fields.any(|one| one.name == field)
    };
    let plain = if !is_of_cluster || name.contains("/parameters/") {
        None
    } else if field == "failback" {
        normalize_hour_range(value)
    } else if name == "promise_s" || is_seconds() {
        normalize_seconds(value)
    } else {
        None
    };
    plain.unwrap_or_else(|| value.to_owned())
}

/// Splits `failback=Sat 22-5` into the database's two settings. Returns whether the value included
/// days. Days without hours mean the whole day.
pub(crate) fn split_failback(settings: &mut Settings) -> bool {
    let Some(typed) = settings.get("failback") else {
        return false;
    };
    let (days, hours) = typed.split_at(
        typed
            .find(|c: char| c.is_ascii_digit())
            .unwrap_or(typed.len()),
    );
    let Ok(days) = days.trim().parse::<Days>() else {
        return false;
    };
    let hours = normalize("failback", if hours.is_empty() { "always" } else { hours });
    settings.insert("failback".to_owned(), hours);
    settings.insert("failback_days".to_owned(), days.to_string());
    true
}

fn normalize_seconds(typed: &str) -> Option<String> {
    let span = parse_duration(typed).ok()?;
    (span.subsec_nanos() == 0).then(|| span.as_secs().to_string())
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

#[cfg(test)]
mod tests {
    use super::{normalize, split_failback};

    #[test]
    fn times_are_normalized() {
        for (name, typed, wanted) in [
            ("stop_s", "20s", "20"),
            ("stop_s", "5m", "300"),
            ("stop_s", "20", "20"),
            ("promise_s", "2m", "120"),
            ("groups/web/resources/main/stop_s", "1h", "3600"),
            ("failback", "22-5", "22:00-05:00"),
            ("failback", "22:30-5:00", "22:30-05:00"),
            ("failback", "22:00-05:00", "22:00-05:00"),
            ("failback", "22-24", "22:00-00:00"),
            ("failback", "always", "always"),
        ] {
            assert_eq!(normalize(name, typed), wanted, "{name}={typed}");
        }
    }

    #[test]
    fn days_before_the_hours_are_a_setting_of_their_own() {
        for (typed, wanted) in [
            ("Sat 22:00-05:00", &["22:00-05:00", "Sat"][..]),
            ("fri-sun 22-5", &["22:00-05:00", "Fri,Sat,Sun"]),
            ("Sat, Sun", &["always", "Sat,Sun"]),
            ("22:00-05:00", &["22:00-05:00"]),
            ("never", &["never"]),
        ] {
            let mut settings = [("failback".to_owned(), typed.to_owned())].into();
            assert_eq!(split_failback(&mut settings), wanted.len() == 2);
            assert_eq!(settings.values().collect::<Vec<_>>(), wanted);
        }
    }

    #[test]
    fn other_values_are_left_unchanged() {
        for (name, typed) in [
            ("stop_s", "soon"),
            ("stop_s", "1500ms"),
            ("apps/shop/stop_s", "5m"),
            ("groups/web/resources/main/parameters/stop_s", "5m"),
            ("timeout_s", "5m"),
            ("failback", "now-then"),
        ] {
            assert_eq!(normalize(name, typed), typed, "{name}");
        }
    }
}
