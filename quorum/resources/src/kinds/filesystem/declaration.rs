//! Declares the type `filesystem`.

use crate::kinds::host_facts::{
    HostFacts, Prerequisite, PrerequisiteDirs, RestoreStage, ShutdownStage,
};
use crate::kinds::type_info::{Hooks, ResourceTypeInfo, optional_parameter, required_parameter};
use quorum_core::kinds::FILESYSTEM;
use quorum_core::views::Content::{Harmless, Location, Secret};

pub(in crate::kinds) const DECLARATION: ResourceTypeInfo = ResourceTypeInfo {
    name: FILESYSTEM.name,
    facts: FILESYSTEM,
    host: HostFacts {
        restore_stage: RestoreStage::Disks,
        shutdown_stage: ShutdownStage::Disks,
        prerequisite: Prerequisite::Disk,
        watches: &[PrerequisiteDirs::ParentOf("disk")],
        may_use_group_files: true,
        may_provide_files: true,
        is_checked_by_table: true,
    },
    what: "a file system on a shared disk, written by one node at a time",
    parameters: &[
        required_parameter(
            "disk",
            Location,
            "the disk or partition, by a name that is valid on every node: /dev/disk/by-id/…",
        ),
        required_parameter("at", Harmless, "the mount point"),
        optional_parameter(
            "format",
            Harmless,
            "the file system to create if the disk is empty: ext4, xfs, btrfs or ntfs",
        ),
        optional_parameter("options", Secret, "mount options, such as noatime"),
        optional_parameter(
            "fence",
            Harmless,
            "further disks to reserve besides those below `disk`, or `none` to reserve none",
        ),
    ],
    new: Some(super::new),
    hooks: Hooks {
        rehearse: Some(super::rehearsal::rehearse),
        ..Hooks::NONE
    },
};
