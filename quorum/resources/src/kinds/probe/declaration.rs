//! Declares the type `probe`.

use crate::kinds::host_facts::{HostFacts, Prerequisite, RestoreStage, ShutdownStage};
use crate::kinds::type_info::{Hooks, ResourceTypeInfo, optional_parameter, required_parameter};
use quorum_core::kinds::PROBE;
use quorum_core::views::Content::Harmless;

pub(in crate::kinds) const DECLARATION: ResourceTypeInfo = ResourceTypeInfo {
    name: PROBE.name,
    facts: PROBE,
    host: HostFacts {
        restore_stage: RestoreStage::Clients,
        shutdown_stage: ShutdownStage::Programs,
        prerequisite: Prerequisite::Other,
        watches: &[],
        may_use_group_files: false,
        may_provide_files: true,
        is_checked_by_table: false,
    },
    what: "a TCP port that answers only where the group runs, for the health checks of a load balancer",
    parameters: &[
        required_parameter("port", Harmless, "the port, such as 61000"),
        optional_parameter(
            "address",
            Harmless,
            "the address to listen on; by default all addresses",
        ),
    ],
    new: Some(super::new),
    hooks: Hooks::NONE,
};
