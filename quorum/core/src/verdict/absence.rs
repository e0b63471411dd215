//! Reports what absence marks and `disk=no` mean for a failover.

use super::details::{ClusterDetails, Condition, NodeDetails};
use crate::node::{Node, Now};
use crate::placement::Facts;

/// Returns a condition if the owner places no group yet because of its absence mark.
pub(super) fn owner_wait(node: &Node, now: Now) -> Option<Condition> {
    let (owner, left) = node.absence_wait(now.at)?;
    let left_s = left.as_secs() + 1;
    Some(NodeDetails::OwnsWhileAbsent { left_s }.about(owner))
}

pub(super) fn conditions(node: &Node, seen: &Facts, now: Now) -> Vec<Condition> {
    let mut found = Vec::from_iter(owner_wait(node, now));
    let nodes = node.views().nodes.values();
    let others = nodes.filter(|one| one.name != seen.owner && seen.is_member(&one.name));
    let (with_disk, without): (Vec<_>, Vec<_>) = others.partition(|one| one.has_disk);
    found.extend(with_disk.iter().filter_map(|one| {
        let delay_s = one.takeover_delay()?.as_secs();
        Some(NodeDetails::MarkedAbsent { delay_s }.about(&one.name))
    }));
    if with_disk.is_empty() && !without.is_empty() {
        let owner = seen.owner.clone();
        found.push(ClusterDetails::NoSuccessor { owner }.into_condition());
    }
    found
}
