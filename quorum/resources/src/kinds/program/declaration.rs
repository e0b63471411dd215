//! Declares the type `program`.

use crate::kinds::host_facts::{
    HostFacts, Prerequisite, PrerequisiteDirs, RestoreStage, ShutdownStage,
};
use crate::kinds::rehearsal::Rehearsal;
use crate::kinds::type_info::{Hooks, ResourceTypeInfo, optional_parameter, required_parameter};
use crate::kinds::{Outcome, command};
use quorum_core::kinds::PROGRAM;
use quorum_core::views::Content::{Command, Harmless};

pub(in crate::kinds) const DECLARATION: ResourceTypeInfo = ResourceTypeInfo {
    name: PROGRAM.name,
    facts: PROGRAM,
    host: HostFacts {
        restore_stage: RestoreStage::Clients,
        shutdown_stage: ShutdownStage::Programs,
        prerequisite: Prerequisite::Other,
        watches: &[
            PrerequisiteDirs::ParentOf("command"),
            PrerequisiteDirs::PROGRAMS,
        ],
        may_use_group_files: true,
        may_provide_files: true,
        is_checked_by_table: false,
    },
    what: "a third-party type: a program that is called with an action and its own parameters",
    parameters: &[
        required_parameter(
            "command",
            Command,
            "the program's absolute path and initial arguments",
        ),
        optional_parameter(
            "standbys",
            Harmless,
            "yes: each node of its group keeps a copy of its data",
        ),
    ],
    new: Some(super::new),
    hooks: Hooks {
        rehearse: Some(rehearse),
        standby: Some(|place, _| super::standby::new_standby(place)),
        ..Hooks::NONE
    },
};

/// Checks the program of a resource whose dependencies may provide its files, because the service
/// skips `fits` for it.
fn rehearse(of: &Rehearsal<'_>) -> Outcome {
    if of.is_above_volume() {
        command::rehearse(of)
    } else {
        Ok(())
    }
}
