//! Declares the type `ocf`.

use crate::kinds::host_facts::{
    HostFacts, Prerequisite, PrerequisiteDirs, RestoreStage, ShutdownStage,
};
use crate::kinds::type_info::{Hooks, ResourceTypeInfo, optional_parameter};
use quorum_core::kinds::OCF;
use quorum_core::views::Content::Harmless;

pub(in crate::kinds) const DECLARATION: ResourceTypeInfo = ResourceTypeInfo {
    name: OCF.name,
    facts: OCF,
    host: HostFacts {
        restore_stage: RestoreStage::Clients,
        shutdown_stage: ShutdownStage::Programs,
        prerequisite: Prerequisite::Other,
        watches: &[PrerequisiteDirs::Provider, PrerequisiteDirs::PROGRAMS],
        may_use_group_files: false,
        may_provide_files: true,
        is_checked_by_table: false,
    },
    what: "an OCF agent, such as ocf:heartbeat:nginx, with its own parameters",
    parameters: &[
        optional_parameter(
            "promotable",
            Harmless,
            "if `true`, promote the resource after starting it",
        ),
        optional_parameter(
            "standbys",
            Harmless,
            "if `yes`, also run an unpromoted instance on the group's other nodes",
        ),
        optional_parameter(
            "check-level",
            Harmless,
            "the depth of thorough checks, such as 10",
        ),
        optional_parameter(
            "start-timeout",
            Harmless,
            "the time limit for start; likewise for stop, monitor, promote and demote",
        ),
    ],
    new: Some(super::new),
    hooks: Hooks {
        rehearse: Some(super::rehearsal::rehearse),
        survey: Some(super::redis::survey),
        standby: Some(|place, notes| super::standby::new_standby(place, &notes)),
        ..Hooks::NONE
    },
};
