//! The resources and power devices that use secrets.

use crate::database::Database;
use crate::kinds::TypeFacts;
use crate::views::{Resource, check_name};
use std::collections::BTreeSet;

/// Maximum length of a variable's name, in bytes.
const VARIABLE_BYTES_MAX: usize = 128;

/// One entry of [`SETTING`](super::SETTING): `SECRET` for a file, or `VARIABLE=SECRET`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SecretUse<'a> {
    /// The environment variable, or `None` for a file.
    pub variable: Option<&'a str>,
    /// The secret's name.
    pub secret: &'a str,
}

impl<'a> SecretUse<'a> {
    /// Parses an entry.
    ///
    /// # Errors
    /// Returns the reason without the entry, which may be a password that was typed by mistake.
    pub fn parse(entry: &'a str) -> Result<Self, &'static str> {
        let (variable, secret) = match entry.split_once('=') {
            Some((variable, secret)) => (Some(variable), secret),
            None => (None, entry),
        };
        check_name(secret)
            .map_err(|_| "expected SECRET or VARIABLE=SECRET, with a secret's name")?;
        if let Some(name) = variable {
            let is_valid = name.starts_with(|c: char| !c.is_ascii_digit())
                && name.len() <= VARIABLE_BYTES_MAX
                && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
            if !is_valid {
                return Err(
                    "a variable needs a short name of letters, digits and _, with no digit first",
                );
            }
            if name.starts_with("QCTL_") || name == "NOTIFY_SOCKET" {
                return Err("the cluster reserves this variable; choose another name");
            }
        }
        Ok(Self { variable, secret })
    }

    /// Iterates over the secrets that a resource uses.
    pub fn of(resource: &'a Resource) -> impl Iterator<Item = Self> {
        resource
            .secrets()
            .iter()
            .flat_map(|entry| Self::parse(entry))
    }
}

/// Checks that the resource's entries are valid, and that its type can receive them.
pub(crate) fn check_resource(resource: &Resource) -> Result<(), &'static str> {
    let facts = TypeFacts::of(&resource.kind);
    let has_environment = facts.is_command() || facts.is_third_party();
    let mut variables = BTreeSet::new();
    for entry in resource.secrets() {
        let variable = SecretUse::parse(entry)?.variable;
        if resource.is_replicated() {
            return Err("a replicated resource cannot use secrets");
        }
        if !has_environment && !facts.is_systemd_unit() && !facts.is_timer() {
            return Err("only commands, units, timers, agents and programs can use secrets");
        }
        if variable.is_some() && !has_environment {
            return Err(
                "a unit gets secrets only as files; leave out VARIABLE=, and name the file in the \
                 unit's LoadCredential= or EnvironmentFile=",
            );
        }
        if variable.is_some_and(|name| !variables.insert(name)) {
            return Err("a variable is listed twice");
        }
    }
    Ok(())
}

/// Describes everything that uses the named secret.
#[must_use]
pub fn users(database: &Database, name: &str) -> Vec<String> {
    let views = database.views();
    let outdated = views.groups.values().filter(|one| one.update.is_outdated);
    let resources = views.configured_groups().chain(outdated).flat_map(|group| {
        let resources = group.resources.values();
        resources
            .filter(|resource| SecretUse::of(resource).any(|one| one.secret == name))
            .map(|resource| format!("{}.{}", group.name, resource.name))
    });
    let nodes = power_users(database, name).into_iter();
    resources
        .chain(nodes.map(|node| format!("a power device of {node}")))
        .collect()
}

/// Returns the nodes with a power device that refers to `secret:NAME`.
#[must_use]
pub fn power_users<'a>(database: &'a Database, name: &str) -> BTreeSet<&'a str> {
    let ends_name = |c: char| !c.is_ascii_alphanumeric() && !"-_.".contains(c);
    let refers = |text: &str| {
        let mut references = text.split("secret:").skip(1);
        references.any(|rest| rest.split(ends_name).next() == Some(name))
    };
    let values = database.below("nodes");
    values
        .filter(|(_, value)| refers(&value.to_string()))
        .filter_map(|(key, _)| key.names().nth(1))
        .collect()
}
