//! The conditions of a group. A field `state` is the phrase that the status shows for the group.

use super::{Condition, Details};
use crate::conditions::{Kind, Subject};
use crate::{Advice, Step, advice};
use serde::Serialize;

#[derive(Clone, Debug, Serialize)]
#[serde(tag = "reason", rename_all = "kebab-case")]
pub enum GroupDetails {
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
    /// This node may win the quorum disk, which the group or one that it needs must follow.
    StrandedBy {
        node: String,
    },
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
    pub fn about(self, group: &str) -> Condition {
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
            Self::NoTarget | Self::StrandedBy { .. } | Self::Held | Self::Narrowed { .. } => {
                Kind::NoFailoverTarget
            }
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

    pub fn advice(&self, name: &str) -> Advice {
        match self {
            Self::ClusterStopped { state }
            | Self::Down { state }
            | Self::Moving { state }
            | Self::InstanceDown { state }
            | Self::LastInstance { state }
            | Self::UpdateHalted { state, .. }
            | Self::ResourceStopped { state, .. }
            | Self::ResourceFault { state, .. } => advice!("{name} {state}"),
            Self::NoTarget => advice!("{name} has nowhere to go"),
            Self::StrandedBy { node } => {
                advice!("{name} has nowhere to go if {node} wins the quorum disk")
            }
            Self::Held => advice!("{name} is held, so it does not fail over"),
            Self::Narrowed { only } => advice!(
                "{name} has nowhere to go, because an eviction has left it with only={only}"
            ),
            Self::RequirementStopped { requirement } => {
                advice!("{name} could not start again, because {requirement} is stopped")
            }
            Self::CopyStale { node } => advice!("{name} has no current copy on {node}"),
            Self::CopyNotReplicating { node } => {
                advice!("the asynchronous copy of {name} on {node} is not replicating")
            }
            Self::CopyFault { node, why } => advice!("{name} on {node}: {why}"),
            Self::AdoptableGuest { why, .. } => {
                advice!("{name}: {why}. To keep it: {}", Step::adopt_guest(name))
            }
            Self::GuestUnreported { node } => advice!(
                "{name}: a guest that the cluster did not start may still run on {node}. If it \
                 does not: {}",
                Step::release_group_confirmed(name, node)
            ),
            Self::GuestMissing { node } => advice!(
                "a guest of {name} was migrated by hand from {node}, and no node reports it. If \
                 it runs nowhere: {}",
                Step::release_group_confirmed(name, node)
            ),
            Self::GuestFault { why, .. }
            | Self::GateClosed { why, .. }
            | Self::DisksUnprotected { why } => advice!("{name}: {why}"),
            Self::ReservationKept { node } => advice!(
                "the deleted group {name} {}",
                crate::data_disks::describe_kept_reservation(name, node)
            ),
            Self::FencingMissing { why, remedy } => advice!("{name} {why}: {remedy}"),
        }
    }
}

#[derive(Clone, Debug, Serialize)]
pub struct ResourceFault {
    pub kind: FaultKind,
    pub resource: String,
    pub reason: String,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(into = "&str")]
pub enum FaultKind {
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
