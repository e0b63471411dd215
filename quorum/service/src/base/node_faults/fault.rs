//! The kinds of faults that a node reports. All but warnings make the cluster degraded.

use crate::base::event_text::new_event;
use crate::base::journal::NewJournalEvent;
use serde::{Deserialize, Deserializer, Serialize};

/// A part of the service that reports faults.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Reporter {
    QuorumDisks,
    Strays,
    Delegations,
    FollowedFiles,
    HostRules,
    DataDisks,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum NodeFault {
    QuorumDisk(crate::probes::disk_health::Fault),
    FollowedFiles(crate::groups::followed::Fault),
    Stray(crate::groups::strays::Fault),
    HostRule(crate::probes::host_rules::Fault),
    DataDisks(crate::groups::data_disks::Fault),
    /// A fault that a later version reports.
    Unknown,
}

impl NodeFault {
    pub(super) fn wording(&self) -> &dyn Describe {
        match self {
            Self::QuorumDisk(fault) => fault,
            Self::FollowedFiles(fault) => fault,
            Self::Stray(fault) => fault,
            Self::HostRule(fault) => fault,
            Self::DataDisks(fault) => fault,
            Self::Unknown => &Unknown,
        }
    }

    /// Returns whether `faults` has this fault, possibly for another reason.
    pub(super) fn is_among(&self, faults: &[Self]) -> bool {
        faults.iter().any(|other| match (self, other) {
            (Self::QuorumDisk(one), Self::QuorumDisk(other)) => one.is_same(other),
            _ => self == other,
        })
    }

    /// Returns whether a report with `faults` shows that this fault is over.
    pub(super) fn has_ended(&self, faults: &[Self]) -> bool {
        // A stalled probe says nothing about a path.
        let is_stalled = |one: &Self| matches!(one, Self::QuorumDisk(fault) if fault.is_stall());
        let is_hidden = matches!(self, Self::QuorumDisk(_)) && faults.iter().any(is_stalled);
        !is_hidden && !self.is_among(faults)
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
pub(super) fn deserialize_all<'de, D: Deserializer<'de>>(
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
    use crate::probes::host_rules::Fault;

    #[test]
    fn unknown_fault_counts_and_hides_no_other() {
        let sent = serde_json::json!([{"fan": {"speed": 0}}, {"host-rule": "stalled"}]);
        let expected = [NodeFault::Unknown, NodeFault::HostRule(Fault::Stalled)];
        assert_eq!(deserialize_all(sent).unwrap(), expected);
    }
}
