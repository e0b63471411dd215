//! Declares the type `vm`.

use crate::kinds::host_facts::{
    HostFacts, Prerequisite, PrerequisiteDirs, RestoreStage, ShutdownStage,
};
use crate::kinds::type_info::{Hooks, ResourceTypeInfo, optional_parameter, required_parameter};
use crate::kinds::{Outcome, Place};
use quorum_core::kinds::VM;
use quorum_core::views::Content::{Harmless, Location, Secret};

pub(in crate::kinds) const DECLARATION: ResourceTypeInfo = ResourceTypeInfo {
    name: VM.name,
    facts: VM,
    host: HostFacts {
        restore_stage: RestoreStage::Code,
        shutdown_stage: ShutdownStage::Programs,
        prerequisite: Prerequisite::Other,
        watches: &[PrerequisiteDirs::LIBVIRT],
        may_use_group_files: false,
        may_provide_files: true,
        is_checked_by_table: false,
    },
    what: "a libvirt/QEMU virtual machine, with live migration",
    parameters: &[
        required_parameter(
            "definition",
            Secret,
            "the libvirt XML, set by `group create --vm`; a long one continues in definition2 and so on",
        ),
        required_parameter("name", Harmless, "the guest's name, as in its definition"),
        required_parameter(
            "memory",
            Harmless,
            "its memory in MiB, as in its definition",
        ),
        optional_parameter(
            "fence",
            Harmless,
            "extra disks to reserve, such as those backing a volume, or `none` to allow storage that cannot be reserved",
        ),
        optional_parameter(
            "within",
            Harmless,
            "directories and devices provided by other resources in the group",
        ),
        optional_parameter(
            "shared",
            Harmless,
            "if `yes`, assume that all nodes see the same files, on any type of file system",
        ),
        optional_parameter(
            "live",
            Harmless,
            "if `no`, move the guest by shutting it down and booting it",
        ),
        optional_parameter(
            "uri",
            Location,
            "the libvirt URI of the migration target: qemu+ssh://{address}/system by default",
        ),
        optional_parameter(
            "migrate_s",
            Harmless,
            "seconds after which a migration is aborted: 1800 by default",
        ),
        optional_parameter(
            "agent",
            Harmless,
            "if `yes`, treat an unresponsive guest agent as a failure",
        ),
        optional_parameter("network", Harmless, "the cluster network for migrations"),
        optional_parameter(
            "bandwidth",
            Harmless,
            "the bandwidth limit for migrations, in MiB/s",
        ),
        optional_parameter(
            "tls",
            Harmless,
            "how migrations are encrypted: by default through ssh, with `yes` by QEMU, and with `no` not at all",
        ),
        optional_parameter(
            "on_shutdown",
            Harmless,
            "if `stop`, a guest that shuts itself down stays off",
        ),
        optional_parameter(
            "boot_from",
            Harmless,
            "which images to use for the next boot, if an overlay is newer than its base image",
        ),
        optional_parameter(
            "origin",
            Harmless,
            "the node on which the guest was originally defined; `group create --vm NAME` sets it",
        ),
        optional_parameter(
            "adopt",
            Harmless,
            "the process of a running guest that is being handed over",
        ),
    ],
    new: Some(super::new),
    hooks: Hooks {
        check: Some(check),
        ..Hooks::NONE
    },
};

fn check(place: Place) -> Outcome {
    super::new(place.clone())?;
    super::check(&place.parameters)
}
