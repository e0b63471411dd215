//! Checks that a standby has the programs, environment files and user of a service.

use super::adopt::QUERY_TIMEOUT;
use super::systemd::Systemd;
use super::{TimerUnits, full_service_name};
use crate::kinds::rehearsal::Rehearsal;
use crate::kinds::{Outcome, Trouble};
use crate::launch::account::Account;
use quorum_core::kinds::TypeFacts;
use std::collections::BTreeMap;
use std::fs::read_to_string;
use std::path::Path;

/// The settings with which a service sees other files or users than the host.
const SANDBOXES: [&str; 6] = [
    "RootDirectory",
    "RootImage",
    "BindPaths",
    "BindReadOnlyPaths",
    "MountImages",
    "DynamicUser",
];

pub(super) fn rehearse(of: &Rehearsal<'_>) -> Outcome {
    let parameters = &of.place.parameters;
    let name = if TypeFacts::of(&of.place.kind).is_timer() {
        TimerUnits::of(parameters)?.service
    } else {
        full_service_name(parameters.get("unit").map_or("", String::as_str))?
    };
    // `fits` reports a unit that cannot be loaded.
    let files = Systemd::connect_with_timeout(QUERY_TIMEOUT)
        .and_then(|systemd| systemd.files(&systemd.load(&name)?));
    let texts = files
        .iter()
        .flatten()
        .filter_map(|file| read_to_string(file).ok());
    let text = Vec::from_iter(texts).join("\n");
    let settings = first_words(&text);
    let all = |key| settings.get(key).into_iter().flatten().copied();
    if SANDBOXES.into_iter().any(|key| all(key).next().is_some()) {
        return Ok(());
    }
    // A leading hyphen makes a path optional, and another unit may create one below /run.
    let is_required = |path: &&str| {
        path.starts_with('/') && !path.starts_with("/run/") && !path.contains(['%', '*', '\\'])
    };
    let programs = all("ExecStartPre").chain(all("ExecStart"));
    programs
        .filter(is_required)
        .try_for_each(|program| of.require_program(program))?;
    let mut files = all("EnvironmentFile").filter(is_required);
    if let Some(file) = files.find(|one| !of.comes_with_group(one) && !Path::new(one).exists()) {
        return Err(Trouble(format!(
            "{name} needs {file}; copy it to this node"
        )));
    }
    let user = all("User")
        .next_back()
        .filter(|user| !user.contains('%') && user.parse::<u32>().is_err());
    user.map_or(Ok(()), |user| Account::find(user, "").map(drop))
}

/// Returns the first word of each value in a unit's files, by key. An empty value resets a list.
fn first_words(text: &str) -> BTreeMap<&str, Vec<&str>> {
    let mut settings: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (key, value) in text.lines().filter_map(|line| line.split_once('=')) {
        let words = settings.entry(key.trim()).or_default();
        match value.split_whitespace().next() {
            Some(word) => words.push(word),
            None => words.clear(),
        }
    }
    settings
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_drop_in_replaces_the_program() {
        let text = "ExecStart=/old -v\n#ExecStart=/not\nExecStart=\nExecStart = /new --a=b\n";
        assert_eq!(super::first_words(text)["ExecStart"], ["/new"]);
    }
}
