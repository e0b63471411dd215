//! Declares the type `nfs`.

use super::faults::NfsFault;
use crate::kinds::faults::FaultProbe;
use crate::kinds::host_facts::{
    HostFacts, Prerequisite, PrerequisiteDirs, RestoreStage, ShutdownStage,
};
use crate::kinds::type_info::{Hooks, ResourceTypeInfo, optional_parameter, required_parameter};
use quorum_core::nfs::{EXPORT_PREFIX, FACTS};
use quorum_core::views::Content::Harmless;

pub(in crate::kinds) const DECLARATION: ResourceTypeInfo = ResourceTypeInfo {
    name: FACTS.name,
    facts: FACTS,
    host: HostFacts {
        restore_stage: RestoreStage::Clients,
        shutdown_stage: ShutdownStage::Programs,
        prerequisite: Prerequisite::Network,
        watches: &[PrerequisiteDirs::PROGRAMS],
        may_use_group_files: false,
        may_provide_files: false,
        is_checked_by_table: false,
    },
    what: "a kernel NFS server with its own address, whose clients keep their locks",
    parameters: &[
        required_parameter(
            "address",
            Harmless,
            "the server's address and prefix length, such as 10.0.0.51/24",
        ),
        required_parameter(
            "mounts",
            Harmless,
            "the mount points of the file systems with exports; the first has the client records",
        ),
        optional_parameter(
            EXPORT_PREFIX,
            Harmless,
            "DIRECTORY:CLIENTS[,OPTIONS]; likewise each name that begins with export",
        ),
        optional_parameter(
            "interface",
            Harmless,
            "the network interface; by default the one on the same subnet",
        ),
        optional_parameter(
            "gateway",
            Harmless,
            "the default router; by default the host's on that interface",
        ),
        optional_parameter(
            "threads",
            Harmless,
            "the number of kernel threads: 16 by default",
        ),
        optional_parameter(
            "lease_s",
            Harmless,
            "the lease of a client in seconds: 90 by default",
        ),
        optional_parameter(
            "grace_s",
            Harmless,
            "the longest wait for clients to reclaim their locks; by default lease_s",
        ),
    ],
    new: Some(super::new),
    hooks: Hooks {
        update: Some(super::updates::publish),
        probe: Some(FaultProbe::of::<NfsFault>()),
        ..Hooks::NONE
    },
};
