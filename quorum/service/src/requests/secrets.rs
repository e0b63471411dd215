//! Hides secrets from ordinary users. Every user of a machine may inspect its cluster, but only
//! operators may see passwords in the parameters of resources and alerts. Secrets under `apps/`
//! are for the programs on a node, whichever user runs them, so they are hidden only from tokens.
//!
//! This module recognizes secret parameters by name. If a secret's parameter name is not
//! recognized, the documentation advises keeping the secret in a file.

use crate::base::client::Ask;
use quorum_api::documents::Group;
use quorum_core::database::Key;
use std::collections::BTreeMap;

/// The placeholder for a secret.
const SECRET_PLACEHOLDER: &str = "(only root sees this)";

/// Substrings that mark a parameter's name as secret, based on the existing agents.
const SECRET_NAME_MARKERS: [&str; 4] = ["pass", "secret", "token", "credential"];

/// Returns whether a parameter with this name holds a secret.
#[must_use]
pub fn is_secret(parameter: &str) -> bool {
    let name = parameter.to_ascii_lowercase();
    SECRET_NAME_MARKERS.iter().any(|word| name.contains(word))
}

/// Returns whether the key's name marks its value as a secret.
pub(crate) fn holds_secret(key: &str) -> bool {
    let Some((above, name)) = key.rsplit_once('/') else {
        return false;
    };
    (above.ends_with("/parameters") || Key::is_application_change(key)) && is_secret(name)
}

/// The class of a caller, which decides the secrets that it may read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reader {
    /// Root, or an `administer` token.
    Administrator,
    /// Any other user of the Unix socket.
    LocalUser,
    /// A `look` or `operate` token.
    Token,
}

impl Reader {
    pub(crate) fn of(ask: &Ask) -> Self {
        if ask.who.is_operator() {
            Self::Administrator
        } else if ask.is_remote() {
            Self::Token
        } else {
            Self::LocalUser
        }
    }
}

/// Hides the database values that `reader` may not see.
pub(crate) fn hide(values: &mut BTreeMap<String, String>, reader: Reader) {
    if reader == Reader::Administrator {
        return;
    }
    for (key, value) in values {
        let parameter = key.rsplit_once("/parameters/").map(|(_, name)| name);
        let is_hash_of_token = key.starts_with("tokens/") && key.ends_with("/sha256");
        if parameter.is_some_and(is_secret)
            || is_hash_of_token
            || (reader == Reader::Token && holds_secret(key))
        {
            SECRET_PLACEHOLDER.clone_into(value);
        }
    }
}

/// Hides the secrets among the parameters of a group's resources.
pub(crate) fn hide_in_group(group: &mut Group) {
    let resources = group.resources.values_mut();
    for (name, value) in resources.flat_map(|one| &mut one.parameters) {
        if is_secret(name) {
            SECRET_PLACEHOLDER.clone_into(value);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Reader, SECRET_PLACEHOLDER, hide};
    use std::collections::BTreeMap;

    #[test]
    fn a_password_is_hidden_and_all_else_is_not() {
        let values = [
            (
                "groups/db/resources/server/parameters/test_passwd",
                SECRET_PLACEHOLDER,
            ),
            ("alerts/mail/parameters/SMTP_PASSWORD", SECRET_PLACEHOLDER),
            ("groups/db/resources/server/parameters/user", "x"),
            ("tokens/anna/sha256", SECRET_PLACEHOLDER),
            ("apps/password", "x"),
        ];
        let key = |(key, _): &(&str, &str)| ((*key).to_owned(), "x".to_owned());
        let mut seen: BTreeMap<String, String> = values.iter().map(key).collect();
        hide(&mut seen, Reader::LocalUser);
        for (key, value) in values {
            assert_eq!(seen[key], value, "{key}");
        }
    }
}
