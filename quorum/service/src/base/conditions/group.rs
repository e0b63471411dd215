//! The conditions of a group. A field `state` is the phrase that the status shows for the group.

use super::{Condition, Details};
use quorum_core::conditions::{Kind, Subject};
use serde::Serialize;

#[derive(Clone, Debug, Serialize)]
#[serde(tag = "reason", rename_all = "kebab-case")]
pub(crate) enum GroupDetails {
    ClusterStopped {
        state: String,
    },
    Down {
        state: String,
    },
    /// The group stops or starts in a planned move or restart.
    Moving {
        state: String,
    },
    InstanceDown {
        state: String,
    },
    LastInstance {
        state: String,
    },
    UpdateHalted {
        state: String,
        instance: String,
    },
    ResourceStopped {
        state: String,
        resource: Option<String>,
    },
    ResourceFault {
        state: String,
        fault: ResourceFault,
    },
    NoTarget,
    /// A hold of the group or of the cluster prevents a failover.
    Held,
    /// An eviction has left the group a single node.
    Narrowed {
        only: String,
    },
    RequirementStopped {
        requirement: String,
    },
    CopyStale {
        node: String,
    },
    CopyNotReplicating {
        node: String,
    },
    CopyFault {
        node: String,
        why: String,
    },
    AdoptableGuest {
        node: String,
        why: String,
    },
    GuestUnreported {
        node: String,
    },
    GuestMissing {
        node: String,
    },
    GuestFault {
        node: String,
        why: String,
    },
    GateClosed {
        node: String,
        why: String,
    },
    DisksUnprotected {
        why: String,
    },
    ReservationKept {
        node: String,
    },
    FencingMissing {
        why: String,
        remedy: String,
    },
}

impl GroupDetails {
    pub(crate) fn about(self, group: &str) -> Condition {
        Condition::new(Subject::Group(group.to_owned()), Details::Group(self))
    }

    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "a subject has each of the others only once"
    )]
    pub(super) fn object(&self) -> &str {
        match self {
            Self::ResourceFault { fault, .. } => &fault.resource,
            Self::CopyStale { node }
            | Self::CopyNotReplicating { node }
            | Self::CopyFault { node, .. }
            | Self::AdoptableGuest { node, .. }
            | Self::GuestUnreported { node }
            | Self::GuestMissing { node }
            | Self::GuestFault { node, .. }
            | Self::GateClosed { node, .. } => node,
            _ => "",
        }
    }

    pub(super) const fn kind(&self) -> Kind {
        match self {
            Self::ClusterStopped { .. } => Kind::ClusterStopped,
            Self::Down { .. } | Self::Moving { .. } => Kind::GroupDown,
            Self::InstanceDown { .. } => Kind::InstanceDown,
            Self::LastInstance { .. } => Kind::LastInstance,
            Self::UpdateHalted { .. } => Kind::UpdateHalted,
            Self::ResourceStopped { .. } => Kind::ResourceStopped,
            Self::ResourceFault { fault, .. } => match fault.kind {
                FaultKind::Failed | FaultKind::LeftOver => Kind::ResourceFailed,
                FaultKind::Check => Kind::CheckFailing,
                FaultKind::Timer => Kind::JobFailing,
            },
            Self::NoTarget | Self::Held | Self::Narrowed { .. } => Kind::NoFailoverTarget,
            Self::RequirementStopped { .. } => Kind::RequirementStopped,
            Self::CopyStale { .. } | Self::CopyNotReplicating { .. } => Kind::CopyStale,
            Self::CopyFault { .. } => Kind::CopyFault,
            Self::AdoptableGuest { .. }
            | Self::GuestUnreported { .. }
            | Self::GuestMissing { .. }
            | Self::GuestFault { .. } => Kind::GuestFault,
            Self::GateClosed { .. } => Kind::GateClosed,
            Self::DisksUnprotected { .. } => Kind::DataDiskUnprotected,
            Self::ReservationKept { .. } => Kind::ReservationKept,
            Self::FencingMissing { .. } => Kind::FencingMissing,
        }
    }

    pub(crate) fn text(&self, name: &str) -> String {
        match self {
            Self::ClusterStopped { state }
            | Self::Down { state }
            | Self::Moving { state }
            | Self::InstanceDown { state }
            | Self::LastInstance { state }
            | Self::UpdateHalted { state, .. }
            | Self::ResourceStopped { state, .. }
            | Self::ResourceFault { state, .. } => format!("{name} {state}"),
            Self::NoTarget => format!("{name} has nowhere to go"),
            Self::Held => format!("{name} is held, so it does not fail over"),
            Self::Narrowed { only } => format!(
                "{name} has nowhere to go, because an eviction has left it with only={only}"
            ),
            Self::RequirementStopped { requirement } => {
                format!("{name} could not start again, because {requirement} is stopped")
            }
            Self::CopyStale { node } => format!("{name} has no current copy on {node}"),
            Self::CopyNotReplicating { node } => {
                format!("the asynchronous copy of {name} on {node} is not replicating")
            }
            Self::CopyFault { node, why } => format!("{name} on {node}: {why}"),
            Self::AdoptableGuest { why, .. } => {
                format!("{name}: {why}. To keep it: qctl group adopt {name}")
            }
            Self::GuestUnreported { node } => format!(
                "{name}: a guest that the cluster did not start may still run on {node}. If it \
                 does not: qctl group release {name} --node {node} --yes"
            ),
            Self::GuestMissing { node } => format!(
                "a guest of {name} was migrated by hand from {node}, and no node reports it. If \
                 it runs nowhere: qctl group release {name} --node {node} --yes"
            ),
            Self::GuestFault { why, .. }
            | Self::GateClosed { why, .. }
            | Self::DisksUnprotected { why } => format!("{name}: {why}"),
            Self::ReservationKept { node } => format!(
                "the deleted group {name} {}",
                quorum_core::data_disks::describe_kept_reservation(name, node)
            ),
            Self::FencingMissing { why, remedy } => format!("{name} {why}: {remedy}"),
        }
    }
}

#[derive(Clone, Debug, Serialize)]
pub(crate) struct ResourceFault {
    pub(crate) kind: FaultKind,
    pub(crate) resource: String,
    pub(crate) reason: String,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(into = "&str")]
pub(crate) enum FaultKind {
    Failed,
    LeftOver,
    Check,
    Timer,
}

impl From<FaultKind> for &str {
    fn from(kind: FaultKind) -> Self {
        match kind {
            FaultKind::Failed => "failed",
            FaultKind::LeftOver => "left-over",
            FaultKind::Check => "check",
            FaultKind::Timer => "timer",
        }
    }
}

impl std::fmt::Display for ResourceFault {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (name, why) = (&self.resource, &self.reason);
        match self.kind {
            FaultKind::Failed => write!(f, "{name} has failed: {why}"),
            FaultKind::LeftOver => write!(f, "{name} has not stopped completely: {why}"),
            FaultKind::Check => write!(f, "the health check of {name} is failing: {why}"),
            FaultKind::Timer => write!(f, "the timer {name} is failing: {why}"),
        }
    }
}
