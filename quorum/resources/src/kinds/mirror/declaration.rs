//! Declares the type `mirror`.

use crate::kinds::Trouble;
use crate::kinds::host_facts::{HostFacts, Prerequisite, RestoreStage, ShutdownStage};
use crate::kinds::type_info::{Hooks, ResourceTypeInfo, optional_parameter, required_parameter};
use quorum_core::kinds::MIRROR;
use quorum_core::views::Content::Harmless;
use std::collections::BTreeMap;

pub(in crate::kinds) const DECLARATION: ResourceTypeInfo = ResourceTypeInfo {
    name: MIRROR.name,
    facts: MIRROR,
    host: HostFacts {
        restore_stage: RestoreStage::Clients,
        shutdown_stage: ShutdownStage::Programs,
        prerequisite: Prerequisite::Other,
        watches: &[],
        may_use_group_files: false,
        may_provide_files: true,
        is_checked_by_table: false,
    },
    what: "a volume that DRBD keeps on two nodes; only a current copy is promoted",
    parameters: &[
        required_parameter(
            "volume",
            Harmless,
            "the block device on both nodes, such as /dev/vg0/db",
        ),
        required_parameter(
            "minor",
            Harmless,
            "the device's minor number: 100 for /dev/drbd100",
        ),
        optional_parameter(
            "port",
            Harmless,
            "its TCP port; by default 7700 plus the minor",
        ),
        optional_parameter(
            "network",
            Harmless,
            "the cluster network for replication, such as 10.1.0.0/24",
        ),
        optional_parameter(
            "resource",
            Harmless,
            "the name of an existing DRBD resource to take over",
        ),
        optional_parameter(
            "from",
            Harmless,
            "when reusing the volumes of an earlier mirror, the node whose data to keep",
        ),
    ],
    new: Some(super::new),
    hooks: Hooks {
        survey: Some(super::volume::survey),
        standby: Some(super::copy::new_standby),
        existing: Some(existing),
        ..Hooks::NONE
    },
};

fn existing(name: &str) -> Result<BTreeMap<String, String>, Trouble> {
    let found = super::query_drbd_resource(name)?;
    Ok(BTreeMap::from([
        ("volume".into(), found.volume),
        ("minor".into(), found.minor.to_string()),
    ]))
}
