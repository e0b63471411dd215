//! Declares the type `volume-group`.

use crate::kinds::host_facts::{
    HostFacts, Prerequisite, PrerequisiteDirs, RestoreStage, ShutdownStage,
};
use crate::kinds::type_info::{Hooks, ResourceTypeInfo, optional_parameter, required_parameter};
use quorum_core::data_disks::VOLUME_GROUP;
use quorum_core::views::Content::Harmless;

pub(in crate::kinds) const DECLARATION: ResourceTypeInfo = ResourceTypeInfo {
    name: VOLUME_GROUP.name,
    facts: VOLUME_GROUP,
    host: HostFacts {
        restore_stage: RestoreStage::Disks,
        shutdown_stage: ShutdownStage::Volumes,
        prerequisite: Prerequisite::Other,
        watches: &[PrerequisiteDirs::PROGRAMS],
        may_use_group_files: false,
        may_provide_files: true,
        is_checked_by_table: true,
    },
    what: "an LVM volume group on shared disks, active on one node at a time",
    parameters: &[
        required_parameter("name", Harmless, "the volume group's name"),
        optional_parameter(
            "uuid",
            Harmless,
            "its UUID; another volume group of that name is then refused",
        ),
    ],
    new: Some(super::new),
    hooks: Hooks::NONE,
};
