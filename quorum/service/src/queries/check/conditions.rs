//! Adds the cluster's conditions to the findings, so that the check passes only if it is healthy.

use super::Finding;
use super::findings::Comparison;
use crate::base::node_faults::NodeFault;
use quorum_arbiter::disk::disk_fit::Fit;
use quorum_core::conditions::{Kind, Subject};
use quorum_core::verdict::{Condition, Details, NodeDetails};
use std::time::Duration;

/// Maximum number of findings that repeat the status. The nodes' own faults are all listed.
const REPEATED_MAX: usize = 20;

impl Comparison<'_> {
    pub(super) fn add_conditions(&self, findings: &mut Vec<Finding>, conditions: &[Condition]) {
        let mut others = Vec::new();
        for condition in conditions {
            let name = condition.subject.name();
            if let Some(fault) = NodeFault::of(condition) {
                if condition.kind == Kind::DiskSlow && self.has_found_slow_disk(name)
                    || self.has_rehearsed(name, fault)
                {
                    continue;
                }
                let wording = fault.wording();
                findings.push(failure(
                    wording.topic(),
                    wording.describe(name),
                    wording.next_step(name),
                ));
            } else if condition.is_problem() && !self.has_found(condition) {
                others.push(condition);
            }
        }
        for condition in others.iter().take(REPEATED_MAX) {
            let next = if let Subject::Group(name) = &condition.subject {
                format!("qctl why {name}")
            } else {
                "qctl status".to_owned()
            };
            findings.push(failure("status", condition.text(), next));
        }
        if others.len() > REPEATED_MAX {
            let text = format!("the status has {} conditions in all", others.len());
            findings.push(failure("status", text, "qctl why".to_owned()));
        }
    }

    /// Returns whether the self-check of `node` has found the only quorum disk too slow.
    fn has_found_slow_disk(&self, node: &str) -> bool {
        let took = self.replies.get(node).map(|reply| reply.self_check.disk_us);
        let fit = took.map(|us| Fit::of(&self.times.arbitration, Duration::from_micros(us)));
        self.views.cluster.disks.is_none() && fit == Some(Fit::TooSlow)
    }

    /// Returns whether the nodes' self-checks have a finding of their own for the same fault.
    fn has_found(&self, condition: &Condition) -> bool {
        // Each node has just rehearsed its takeover, or is reported for its lack of a reply.
        if condition.is_pending() {
            return true;
        }
        let Some(reply) = self.replies.get(condition.subject.name()) else {
            return condition.kind == Kind::NodeOffline;
        };
        let check = &reply.self_check;
        let expiry = check.certificate.and_then(|one| one.fault(check.clock_ms));
        let is_of_disk = matches!(
            condition.details,
            Details::Node(NodeDetails::DiskUnreachable { .. })
        );
        condition.kind == Kind::StateDirectory && check.state_fault.is_some()
            || is_of_disk && (check.disk_trouble.is_some() || !check.unseen.is_empty())
            || condition.kind == Kind::Certificate
                && (expiry.is_some() || check.https_failure.is_some())
    }
}

fn failure(topic: &str, text: String, next: String) -> Finding {
    Finding {
        about: topic.to_owned(),
        good: false,
        text,
        next: Some(next),
    }
}
