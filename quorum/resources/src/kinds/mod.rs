//! The built-in resource types: addresses, file systems, units, agents.
//!
//! ```text
//!   node ──► monitor ──► worker of a resource, in its group's control group
//!              │           start, check periodically, stop
//!              └─ silence, restore, clear: must work while the group is frozen or dead
//! ```
//!
//! A worker is a separate process, so a resource type may block there on the kernel or a program
//! for as long as necessary. This delays only its own resource. The monitor runs outside the groups
//! and depends on nothing that is frozen. It calls `silence` and `restore` on one of its own
//! threads, so these two must not start programs. It calls `clear` in a separate process, similar
//! to a worker.
//!
//! Each type exports one `DECLARATION`, a [`ResourceTypeInfo`], and `table.rs` lists them. Its
//! constructor validates only the parameters and never inspects the host, so the operator gets
//! errors at once.
//!
//! Invariants:
//! * a program that a type starts leads its own process group, because the SIGTERM of a stop is
//!   only for the worker;
//! * `start`, `stop`, `silence` and `clear` are idempotent;
//! * after `silence`, no client can reach the resource on this node;
//! * after `clear`, nothing of the resource is left on this node, or the error names what is.

pub mod address;
mod command;
pub mod custom;
mod data_disks;
pub mod description;
mod faults;
pub mod filesystem;
pub mod handed_on;
mod host_facts;
mod mask;
mod mirror;
mod nfs;
mod note;
pub mod ocf;
mod poll_timeout;
mod postgresql;
pub mod probe;
pub mod program;
mod rehearsal;
mod spelling;
pub mod standby;
mod subprocess;
mod table;
mod type_info;
pub mod unit;
mod updates;
pub mod vm;
mod volume_group;
pub mod worker;

pub use command::{COMMAND, argv, notifies};
pub use data_disks::*;
pub use faults::{TypeFault, has_probe, type_faults};
pub use filesystem::lost_mounts::GroupMount;
pub use host_facts::{HostFacts, Prerequisite, prerequisite_dirs};
pub(crate) use host_facts::{RestoreStage, ShutdownStage};
pub use ocf::external::{external_work, probe_agent};
pub use ocf::meta_data::parse_duration as parse_pacemaker_duration;
pub use rehearsal::{Finding, has_rehearsal, rehearse};
pub use table::{check, content_of, existing_parameters, kinds, look_up_type, open, runs_as};
pub use type_info::{ParameterInfo, ResourceTypeInfo};
pub use unit::stamp::last_run_s;
pub use unit::stray::probe_service;
pub use updates::ParameterUpdates;

pub use quorum_host::{Outcome, Trouble};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

/// A resource's definition and the context in which it runs.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Place {
    /// The resource type, as the operator writes it: `address`, `ocf:heartbeat:apache`.
    pub kind: String,
    /// The cluster's name.
    pub cluster: String,
    /// This node's name.
    pub node: String,
    /// The group's name.
    pub group: String,
    /// The resource's name within the group.
    pub resource: String,
    /// The log position, as text, of the entry that assigned the group to this node. It grows with
    /// each assignment.
    pub assignment: String,
    /// The type-specific parameters.
    pub parameters: BTreeMap<String, String>,
    /// The addresses of the cluster's unreachable nodes. The kernel of a hung node may still reply
    /// for addresses that the node no longer owns.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub silent: Vec<IpAddr>,
    /// For a replicated resource, the directory that holds its state until the next boot. Both the
    /// worker and the node service use it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub folder: Option<std::path::PathBuf>,
    /// The directory with the resource's secrets, if it uses any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub secrets: Option<std::path::PathBuf>,
    /// For a persistent timer, the time after which runs are still due, in seconds since 1970.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_run_s: Option<u32>,
}

/// Returns `QCTL_INSTANCE` with its value, if the group is an instance.
#[doc(hidden)]
#[must_use]
pub fn instance_variable(group: &str) -> Option<(&'static str, &str)> {
    Some((
        "QCTL_INSTANCE",
        quorum_core::views::split_instance_name(group)?.1,
    ))
}

impl Place {
    /// Creates a value that only identifies a resource on a node. It has no parameters or
    /// assignment.
    #[doc(hidden)]
    #[must_use]
    pub fn of_resource(cluster: &str, node: &str, group: &str, resource: &str, kind: &str) -> Self {
        Self {
            kind: kind.to_owned(),
            cluster: cluster.to_owned(),
            node: node.to_owned(),
            group: group.to_owned(),
            resource: resource.to_owned(),
            ..Self::default()
        }
    }
}

/// The exit status by which a command reports that it cannot run on this node at all
/// (`EX_UNAVAILABLE` in sysexits).
pub const CANNOT_RUN_HERE: u8 = 69;

/// A callback that makes the worker check its resource at once.
pub type CheckTrigger = Arc<dyn Fn() + Send + Sync>;

/// A resource of a particular type. The worker process calls `start`, `check` and `stop`. The
/// monitor process calls the other methods.
pub trait Kind: Send {
    /// Checks that this node has everything that the resource needs. Runs on every candidate node,
    /// and changes nothing.
    fn fits(&mut self) -> Outcome {
        Ok(())
    }

    /// Brings the resource online, and blocks until it is. `report` receives progress messages.
    fn start(&mut self, report: &mut dyn FnMut(&str)) -> Outcome;

    /// Checks that the resource is online. A thorough check queries the service itself and may take
    /// longer.
    fn check(&mut self, thorough: bool) -> Outcome;

    /// Registers a callback with which the resource can request an immediate check.
    fn listen(&mut self, _ring: CheckTrigger) {}

    /// Returns a message for the operator about the online resource, if any.
    fn remark(&self) -> Option<String> {
        None
    }

    /// Returns whether the failure of the last start is permanent on this node. If so, the group
    /// moves at once.
    fn cannot_run_here(&self) -> bool {
        false
    }

    /// Takes the resource offline cleanly.
    fn stop(&mut self, report: &mut dyn FnMut(&str)) -> Outcome;

    /// Hides the resource from clients within milliseconds, for as long as its group is frozen.
    fn silence(&mut self) -> Outcome {
        Ok(())
    }

    /// Undoes [`Self::silence`] before the group resumes.
    fn restore(&mut self) -> Outcome {
        Ok(())
    }

    /// Removes what is left of the resource after every process of its group has died.
    fn clear(&mut self) -> Outcome {
        Ok(())
    }
}
