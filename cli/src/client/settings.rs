//! Converts the names and settings on a command line to those of the database.

use qctl_toolkit::common::exit::Failure;
use quorum_api::admin::check_name;
use quorum_api::requests::Settings;
use quorum_api::units::{self, FAILBACK_DAYS};
use quorum_core::views::{fields_of, form_of};

/// Parses a `NAME=VALUE` argument. Converts the unit of a full key, and of a setting of the cluster
/// or of a resource.
pub(crate) fn parse_name_value(text: &str) -> Result<(String, String), String> {
    let pair = text.split_once('=').filter(|(name, _)| !name.is_empty());
    let (name, value) =
        pair.ok_or("expected NAME=VALUE without spaces around the \"=\", such as stop_s=20")?;
    let mut fields = fields_of("resources").iter().chain(fields_of("cluster"));
    let field = form_of(name).or_else(|| fields.find(|field| field.name == name).copied());
    let value = field.map_or_else(|| Ok(value.to_owned()), |one| units::normalize(&one, value));
    Ok((
        name.to_owned(),
        value.map_err(|why| format!("{name} {why}"))?,
    ))
}

/// Validates a name for use as a key segment, so that an invalid name cannot address another key.
pub(crate) fn validate_key_segment(name: &str) -> Result<&str, Failure> {
    check_name(name)
        .map(|()| name)
        .map_err(|problem| Failure::usage(problem.message, problem.next))
}

/// Converts the settings of one of `objects`, such as `groups`, to the database's units. The days in
/// `failback` become a setting of their own.
pub(crate) fn normalize(objects: &str, settings: &mut Settings) -> Result<(), Failure> {
    for field in fields_of(objects) {
        if let Some(typed) = settings.get_mut(field.name) {
            *typed = units::normalize(field, typed).map_err(|why| {
                Failure::usage(
                    format!("{} {why}", field.name),
                    "use a whole number and a unit",
                )
            })?;
        }
    }
    let failback = settings.get("failback");
    if let Some((hours, days)) = failback.and_then(|typed| units::split_failback(typed)) {
        settings.insert("failback".to_owned(), hours);
        settings.insert(FAILBACK_DAYS.to_owned(), days.to_string());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::{normalize, parse_name_value};

    fn value_of(name: &str, typed: &str) -> String {
        parse_name_value(&format!("{name}={typed}")).unwrap().1
    }

    #[test]
    fn times_and_sizes_are_normalized() {
        for (name, typed, wanted) in [
            ("stop_s", "20s", "20"),
            ("stop_s", "5m", "300"),
            ("stop_s", "20", "20"),
            ("promise_s", "2m", "120"),
            ("groups/web/resources/main/stop_s", "1h", "3600"),
            ("groups/web/failback", "22-5", "22:00-05:00"),
            ("nodes/a/memory", "1GiB", "1024"),
        ] {
            assert_eq!(value_of(name, typed), wanted, "{name}={typed}");
        }
    }

    #[test]
    fn settings_of_a_group_are_normalized() {
        for (name, typed, wanted) in [
            ("failback", "Sat 22:00-05:00", &["22:00-05:00", "Sat"][..]),
            ("failback", "fri-sun 22-5", &["22:00-05:00", "Fri,Sat,Sun"]),
            ("failback", "Sat, Sun", &["always", "Sat,Sun"]),
            ("failback", "22:00-05:00", &["22:00-05:00"]),
            ("failback", "22:30-5:00", &["22:30-05:00"]),
            ("failback", "22-24", &["22:00-00:00"]),
            ("failback", "always", &["always"]),
            ("failback", "never", &["never"]),
            ("failback", "now-then", &["now-then"]),
            ("lost_disk_s", "1m30s", &["90"]),
            ("memory", "4G", &["4096"]),
            ("memory", "512", &["512"]),
        ] {
            let mut settings = [(name.to_owned(), typed.to_owned())].into();
            assert!(normalize("groups", &mut settings).is_ok(), "{typed}");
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
            ("memory", "4G"),
        ] {
            assert_eq!(value_of(name, typed), typed, "{name}");
        }
    }
}
