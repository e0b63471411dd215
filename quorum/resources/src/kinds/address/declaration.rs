//! Declares the type `address`.

use crate::kinds::host_facts::{HostFacts, Prerequisite, RestoreStage, ShutdownStage};
use crate::kinds::type_info::{Hooks, ResourceTypeInfo, optional_parameter, required_parameter};
use quorum_core::kinds::ADDRESS;
use quorum_core::views::Content::Harmless;

pub(in crate::kinds) const DECLARATION: ResourceTypeInfo = ResourceTypeInfo {
    name: ADDRESS.name,
    facts: ADDRESS,
    host: HostFacts {
        restore_stage: RestoreStage::Clients,
        shutdown_stage: ShutdownStage::Addresses,
        prerequisite: Prerequisite::Network,
        watches: &[],
        may_use_group_files: false,
        may_provide_files: false,
        is_checked_by_table: true,
    },
    what: "an IPv4 or IPv6 address that moves with the group",
    parameters: &[
        required_parameter(
            "address",
            Harmless,
            "the address and prefix length, such as 10.0.0.50/24",
        ),
        optional_parameter(
            "interface",
            Harmless,
            "the network interface; by default the one on the same subnet",
        ),
    ],
    new: Some(super::new),
    hooks: Hooks::NONE,
};
