//! Declares the type `postgresql`.

use crate::kinds::host_facts::{HostFacts, Prerequisite, RestoreStage, ShutdownStage};
use crate::kinds::type_info::{Hooks, ResourceTypeInfo, optional_parameter, required_parameter};
use quorum_core::kinds::POSTGRESQL;
use quorum_core::views::Content::Harmless;

pub(in crate::kinds) const DECLARATION: ResourceTypeInfo = ResourceTypeInfo {
    name: POSTGRESQL.name,
    facts: POSTGRESQL,
    host: HostFacts {
        restore_stage: RestoreStage::Clients,
        shutdown_stage: ShutdownStage::Programs,
        prerequisite: Prerequisite::Other,
        watches: &[],
        may_use_group_files: false,
        may_provide_files: true,
        is_checked_by_table: false,
    },
    what: "PostgreSQL 15 or later, with a synchronous standby on each other node",
    parameters: &[
        required_parameter("data", Harmless, "its data directory on each node"),
        optional_parameter(
            "port",
            Harmless,
            "its TCP port; by default the configured port",
        ),
        optional_parameter(
            "hba",
            Harmless,
            "its pg_hba.conf; by default the configured file",
        ),
        optional_parameter(
            "network",
            Harmless,
            "the cluster network for replication, such as 10.1.0.0/24",
        ),
        optional_parameter(
            "config",
            Harmless,
            "its postgresql.conf, if not in a standard location",
        ),
        optional_parameter(
            "programs",
            Harmless,
            "its bin directory, if not in a standard location",
        ),
        optional_parameter(
            "user",
            Harmless,
            "its system user and database superuser; by default postgres",
        ),
    ],
    new: Some(super::new),
    hooks: Hooks {
        survey: Some(super::copy::survey),
        standby: Some(super::copy::new_standby),
        ..Hooks::NONE
    },
};
