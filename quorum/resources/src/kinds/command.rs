//! `command`: a program that stays in the foreground. The monitor starts it without a worker.

use super::host_facts::{HostFacts, Prerequisite, PrerequisiteDirs, RestoreStage, ShutdownStage};
use super::rehearsal::Rehearsal;
use super::type_info::{Hooks, ResourceTypeInfo, optional_parameter, required_parameter};
use super::{Outcome, Place, Trouble};
use crate::launch::Launch;
use quorum_core::kinds;
use quorum_core::views::Content::{Command, Harmless};
use std::collections::BTreeMap;

/// The type that needs no worker.
pub const COMMAND: &str = kinds::COMMAND.name;

pub(super) const DECLARATION: ResourceTypeInfo = ResourceTypeInfo {
    name: kinds::COMMAND.name,
    facts: kinds::COMMAND,
    host: HostFacts {
        restore_stage: RestoreStage::Clients,
        shutdown_stage: ShutdownStage::Programs,
        prerequisite: Prerequisite::Other,
        watches: &[
            PrerequisiteDirs::ParentOf("env_file"),
            PrerequisiteDirs::ParentOf("directory"),
        ],
        may_use_group_files: false,
        may_provide_files: true,
        is_checked_by_table: true,
    },
    what: "a program that stays in the foreground",
    parameters: &[
        required_parameter(
            "command",
            Command,
            "the program and its arguments, with shell quoting",
        ),
        optional_parameter(
            "notify",
            Harmless,
            "if `yes`, the resource is online only after the program sends READY=1 to NOTIFY_SOCKET",
        ),
        optional_parameter("user", Harmless, "the user that runs it; by default root"),
        optional_parameter(
            "env_file",
            Harmless,
            "a file of NAME=VALUE lines for its environment",
        ),
        optional_parameter("directory", Harmless, "its working directory; by default /"),
    ],
    new: None,
    hooks: Hooks {
        check: Some(check),
        rehearse: Some(rehearse),
        ..Hooks::NONE
    },
};

fn check(place: Place) -> Outcome {
    notifies(&place.parameters)?;
    Launch::of(&place.parameters).validate()?;
    argv(&place.parameters).map(drop)
}

/// Checks that the program in the parameter `command` exists.
pub(super) fn rehearse(of: &Rehearsal<'_>) -> Outcome {
    let words = argv(&of.place.parameters).unwrap_or_default();
    words
        .first()
        .map_or(Ok(()), |program| of.require_program(program))
}

/// Splits the parameter `command` into words by shell rules, without running a shell.
///
/// # Errors
/// Fails if the command is missing, empty or malformed.
pub fn argv(parameters: &BTreeMap<String, String>) -> Result<Vec<String>, Trouble> {
    let command = parameters.get("command");
    let command = command.ok_or_else(|| Trouble("missing parameter \"command\"".into()))?;
    let argv = shlex::split(command).filter(|argv| !argv.is_empty());
    argv.ok_or_else(|| {
        let text = format!("cannot parse the command: {command}");
        Trouble(text)
    })
}

/// Returns whether a command reports its own readiness.
///
/// # Errors
/// Fails if `notify` is neither `yes` nor `no`.
pub fn notifies(parameters: &BTreeMap<String, String>) -> Result<bool, Trouble> {
    match parameters.get("notify").map(String::as_str) {
        None | Some("no") => Ok(false),
        Some("yes") => Ok(true),
        Some(other) => Err(Trouble(format!("notify must be yes or no, not {other:?}"))),
    }
}
