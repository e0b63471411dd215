//! Removes the global options from the usage line of an error.
//!
//! In an error's usage line, clap repeats every option that was set, including options set through
//! the environment.

use clap::builder::StyledStr;
use clap::error::{ContextKind, ContextValue};

/// `--host-files` as it appears in a usage line. It is removed along with the global options. It is
/// not global, but it is hidden and set through the environment.
const HOST_FILES_USAGE: &str = " --host-files <DIR>";

/// Returns `error` without the global options in its usage line.
pub fn without_global_options(root: &clap::Command, mut error: clap::Error) -> clap::Error {
    let Some(ContextValue::StyledStr(usage)) = error.get(ContextKind::Usage) else {
        return error;
    };
    let whole = usage.to_string();
    let mut plain = whole.replace(HOST_FILES_USAGE, "");
    for option in root.get_arguments().filter(|one| one.is_global_set()) {
        let name = option.get_long().unwrap_or_default();
        let value = option.get_value_names().and_then(<[_]>::first);
        let value = value.filter(|_| option.get_action().takes_values());
        let shown = value.map_or_else(
            || format!(" --{name} "),
            |value| format!(" --{name} <{value}> "),
        );
        plain = format!("{plain} ")
            .replace(&shown, " ")
            .trim_end()
            .to_owned();
    }
    if plain != whole {
        error.insert(
            ContextKind::Usage,
            ContextValue::StyledStr(StyledStr::from(plain)),
        );
    }
    error
}
