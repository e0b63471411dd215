//! Declares the types `unit` and `timer`.

use crate::kinds::host_facts::{
    HostFacts, Prerequisite, PrerequisiteDirs, RestoreStage, ShutdownStage,
};
use crate::kinds::type_info::{Hooks, ResourceTypeInfo, optional_parameter, required_parameter};
use quorum_core::kinds::{TIMER, UNIT};
use quorum_core::views::Content::Harmless;

pub(in crate::kinds) const DECLARATION: ResourceTypeInfo = ResourceTypeInfo {
    name: UNIT.name,
    facts: UNIT,
    host: HostFacts {
        restore_stage: RestoreStage::Code,
        shutdown_stage: ShutdownStage::Programs,
        prerequisite: Prerequisite::Other,
        watches: &[PrerequisiteDirs::UNITS],
        may_use_group_files: false,
        may_provide_files: true,
        is_checked_by_table: true,
    },
    what: "a systemd service",
    parameters: &[required_parameter(
        "unit",
        Harmless,
        "its name, such as nginx or postgresql@sales",
    )],
    new: Some(super::new),
    hooks: Hooks {
        rehearse: Some(super::rehearsal::rehearse),
        ..Hooks::NONE
    },
};

pub(in crate::kinds) const TIMER_DECLARATION: ResourceTypeInfo = ResourceTypeInfo {
    name: TIMER.name,
    facts: TIMER,
    host: HostFacts {
        restore_stage: RestoreStage::Code,
        shutdown_stage: ShutdownStage::Programs,
        prerequisite: Prerequisite::Other,
        watches: &[PrerequisiteDirs::UNITS],
        may_use_group_files: false,
        may_provide_files: false,
        is_checked_by_table: true,
    },
    what: "a systemd timer, with the service that it starts",
    parameters: &[
        required_parameter("unit", Harmless, "its name, such as report.timer"),
        optional_parameter(
            "service",
            Harmless,
            "the service in its Unit=, if that has another name",
        ),
    ],
    new: Some(super::timer::new),
    hooks: Hooks {
        rehearse: Some(super::rehearsal::rehearse),
        ..Hooks::NONE
    },
};
