//! Converts the names and settings on a command line to those of the database.

use super::times;
use crate::common::exit::Failure;
use quorum::service::admin::check_name;
use quorum::service::requests::Settings;

/// Parses a `NAME=VALUE` argument.
pub(crate) fn parse_name_value(text: &str) -> Result<(String, String), String> {
    let pair = text.split_once('=').filter(|(name, _)| !name.is_empty());
    let (name, value) =
        pair.ok_or("expected NAME=VALUE without spaces around the \"=\", such as stop_s=20")?;
    Ok((name.to_owned(), times::normalize(name, value)))
}

/// Validates a name for use as a key segment, so that an invalid name cannot address another key.
pub(crate) fn validate_key_segment(name: &str) -> Result<&str, Failure> {
    check_name(name)
        .map(|()| name)
        .map_err(|problem| Failure::usage(problem.message, problem.next))
}

/// Converts a `memory` setting with a unit to MiB, which the database uses.
pub(crate) fn normalize_memory(settings: &mut Settings) -> Result<(), Failure> {
    let has_unit = |typed: &&mut String| typed.ends_with(char::is_alphabetic);
    if let Some(typed) = settings.get_mut("memory").filter(has_unit) {
        let bytes = crate::common::args::parse_size(typed)
            .map_err(|why| Failure::usage(format!("memory: {why}"), "use a size such as 4GiB"))?;
        *typed = bytes.div_ceil(1 << 20).to_string();
    }
    Ok(())
}
