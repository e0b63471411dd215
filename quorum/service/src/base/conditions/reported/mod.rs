//! The kinds of faults that a node reports. All but warnings make the cluster degraded.

pub(crate) mod contention;
pub(crate) mod data_path;
mod exposed_writes;
pub(crate) mod followed;
pub(crate) mod host_rule;
pub(crate) mod late_profile;
pub(crate) mod log_damage;
pub(crate) mod lost_changes;
pub(crate) mod network;
pub(crate) mod overdue;
pub(crate) mod quorum_disk;
mod resource_type;
pub(crate) mod slow_disk;
pub(crate) mod standby;
pub(crate) mod stray;
pub(crate) mod takeover;
pub(crate) mod teardown;

use crate::base::event_text::new_event;
use crate::base::journal::NewJournalEvent;
use quorum_core::conditions::{Kind, Probe};
use quorum_core::verdict::{Condition, HostFault};
use quorum_resources::kinds::TypeFault;
use quorum_resources::unfenced::ExposedWrites;
use serde::{Deserialize, Deserializer, Serialize};
use std::any::Any;

/// A part of the service that reports faults.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Reporter {
    QuorumDisks,
    Contention,
    Barriers,
    OldWrites,
    Twins,
    Initiators,
    Rehearsals,
    Takeovers,
    Strays,
    Delegations,
    FollowedFiles,
    HostRules,
    OpenFiles,
    DataDisks,
    ResourceTypes,
    Evidence,
    Profile,
    Networks,
    PacketSizes,
    Replica,
    LogKey,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(tag = "reason", rename_all = "kebab-case")]
pub(crate) enum NodeFault {
    QuorumDisk(quorum_disk::Fault),
    Contention(contention::Fault),
    LogDamage(log_damage::Fault),
    SlowDisk(slow_disk::Fault),
    Takeover(takeover::Fault),
    FollowedFiles(followed::Fault),
    Standby(standby::Fault),
    DataPath(data_path::Fault),
    Stray(stray::Fault),
    HostRule(host_rule::Fault),
    ExposedWrites(ExposedWrites),
    Teardown(teardown::Fault),
    Overdue(overdue::Fault),
    LateProfile(late_profile::Fault),
    Network(network::Fault),
    LostChanges(lost_changes::Fault),
    /// A fault that a later version reports.
    Unknown,
    /// A fault whose `reason` is the name of the resource type that found it.
    #[serde(untagged)]
    ResourceType(TypeFault),
}

impl HostFault for NodeFault {
    fn kind(&self) -> Kind {
        match self {
            Self::QuorumDisk(_) => Kind::QuorumDiskPath,
            Self::LogDamage(_) => Kind::LogDamaged,
            Self::SlowDisk(_) => Kind::DiskSlow,
            Self::Takeover(_) => Kind::TakeoverFails,
            Self::FollowedFiles(_) => Kind::FollowedFiles,
            Self::Contention(fault) => fault.kind(),
            Self::Standby(_) => Kind::StandbyNotReady,
            Self::DataPath(_) => Kind::DataDiskPath,
            Self::Stray(_) => Kind::Stray,
            Self::HostRule(_) => Kind::HostRule,
            Self::ExposedWrites(_) => Kind::ExposedWrites,
            Self::Teardown(_) => Kind::TeardownFailed,
            Self::ResourceType(fault) => fault.kind(),
            Self::Overdue(fault) => fault.probe.declaration().kind,
            Self::LateProfile(_) => Kind::ProfileChanging,
            Self::Network(network::Fault::LargePacketsDropped { .. }) => Kind::PacketsDropped,
            Self::Network(_) => Kind::NetworkLost,
            Self::LostChanges(_) => Kind::ChangesLost,
            Self::Unknown => Kind::Unrecognized,
        }
    }

    fn sentence(&self, node: &str) -> String {
        self.wording().problem(node)
    }

    fn object(&self) -> Option<&str> {
        let Self::SlowDisk(fault) = self else {
            return None;
        };
        Some(&fault.disk)
    }

    fn defender(&self) -> Option<&str> {
        let Self::Contention(contention::Fault::Waits { defender, .. }) = self else {
            return None;
        };
        defender.as_deref()
    }

    fn damaged_disk(&self) -> Option<&str> {
        let Self::LogDamage(fault) = self else {
            return None;
        };
        fault.damaged_disk()
    }

    fn blocks_takeover(&self) -> bool {
        matches!(self, Self::LogDamage(fault) if fault.blocks_takeover())
    }
}

impl NodeFault {
    /// Returns the fault behind `condition`, if a node has reported it.
    pub(crate) fn of(condition: &Condition) -> Option<&Self> {
        let fault: &dyn Any = condition.host_fault()?;
        fault.downcast_ref()
    }

    pub(crate) fn wording(&self) -> &dyn Describe {
        match self {
            Self::QuorumDisk(fault) => fault,
            Self::LogDamage(fault) => fault,
            Self::SlowDisk(fault) => fault,
            Self::Takeover(fault) => fault,
            Self::FollowedFiles(fault) => fault,
            Self::Contention(fault) => fault,
            Self::Standby(fault) => fault,
            Self::DataPath(fault) => fault,
            Self::Stray(fault) => fault,
            Self::HostRule(fault) => fault,
            Self::ExposedWrites(fault) => fault,
            Self::Teardown(fault) => fault,
            Self::ResourceType(fault) => fault,
            Self::Overdue(fault) => fault,
            Self::LateProfile(fault) => fault,
            Self::Network(fault) => fault,
            Self::LostChanges(fault) => fault,
            Self::Unknown => &Unknown,
        }
    }

    /// Returns the probe that finds this kind of fault.
    pub(crate) const fn probe(&self) -> Option<Probe> {
        Some(match self {
            Self::QuorumDisk(_) => Probe::QuorumPaths,
            Self::Takeover(_) => Probe::QuorumDisk,
            Self::FollowedFiles(_) => Probe::FollowedFiles,
            Self::Standby(_) => Probe::Prerequisites,
            Self::DataPath(_) => Probe::DataDisks,
            Self::Stray(_) => Probe::Stray,
            Self::HostRule(_) => Probe::HostRules,
            Self::ExposedWrites(_) => Probe::OpenFiles,
            Self::Teardown(_) => Probe::DataDisks,
            Self::ResourceType(_) => Probe::Monitors,
            Self::Overdue(fault) => fault.probe,
            Self::Contention(_)
            | Self::LogDamage(_)
            | Self::SlowDisk(_)
            | Self::LateProfile(_)
            | Self::Network(_)
            | Self::LostChanges(_)
            | Self::Unknown => {
                return None;
            }
        })
    }

    /// Returns whether the node has neither found the fault nor ruled it out.
    pub(crate) const fn lacks_evidence(&self) -> bool {
        if let Self::Stray(fault) = self {
            return matches!(fault.symptom, stray::Symptom::Unknown { .. });
        }
        if let Self::LogDamage(fault) = self {
            return matches!(fault.stage, log_damage::Stage::Unverified);
        }
        matches!(self, Self::Overdue(_))
    }

    /// Returns whether both are the same fault, possibly for different reasons.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::QuorumDisk(one), Self::QuorumDisk(other)) => one.is_same(other),
            (Self::SlowDisk(one), Self::SlowDisk(other)) => one.disk == other.disk,
            (Self::Takeover(one), Self::Takeover(other)) => one.is_same(other),
            _ => self == other,
        }
    }

    pub(crate) fn is_among(&self, faults: &[Self]) -> bool {
        faults.iter().any(|other| self.is_same(other))
    }
}

/// The wording of one kind of fault.
pub(crate) trait Describe {
    /// Returns the topic in `cluster check` and in events.
    fn topic(&self) -> &str;

    /// Returns a sentence that names the node.
    fn describe(&self, node: &str) -> String;

    fn next_step(&self, node: &str) -> String;

    /// Returns the line in `status`.
    fn problem(&self, node: &str) -> String {
        format!("{}: {}", self.describe(node), self.next_step(node))
    }

    /// Returns whether only events and `cluster check` report the fault.
    fn is_warning(&self) -> bool {
        false
    }

    /// Returns whether `status` lists the fault after the others.
    fn is_minor(&self) -> bool {
        false
    }

    fn event(&self, node: &str) -> NewJournalEvent {
        new_event("trouble", &[self.topic(), node], self.problem(node))
    }

    fn end_event(&self, node: &str) -> NewJournalEvent {
        let text = format!("no longer reported: {}", self.describe(node));
        NewJournalEvent {
            text,
            ..self.event(node)
        }
    }
}

struct Unknown;

impl Describe for Unknown {
    fn topic(&self) -> &str {
        "nodes"
    }

    fn describe(&self, node: &str) -> String {
        format!("{node} reports a fault that this version does not know")
    }

    fn next_step(&self, node: &str) -> String {
        format!("qctl status   (on {node})")
    }
}

/// Reads a list of faults, in which one of an unknown kind must not hide the others.
pub(crate) fn deserialize_all<'de, D: Deserializer<'de>>(
    from: D,
) -> Result<Vec<NodeFault>, D::Error> {
    let values = Vec::<serde_json::Value>::deserialize(from)?.into_iter();
    Ok(values
        .map(|one| serde_json::from_value(one).unwrap_or(NodeFault::Unknown))
        .collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_fault_counts_and_hides_no_other() {
        let sent = serde_json::json!([
            {"reason": "fan", "speed": 0},
            {"reason": "overdue", "probe": "fan"},
            {"reason": "overdue", "probe": "mounts"},
        ]);
        let known = NodeFault::Overdue(overdue::Fault {
            probe: Probe::Mounts,
            target: None,
        });
        let expected = [NodeFault::Unknown, NodeFault::Unknown, known];
        assert_eq!(deserialize_all(sent).unwrap(), expected);
    }
}
