//! The conditions of the groups' storage.

use super::details::{Condition, DiskDetails, GroupDetails, NodeDetails};
use crate::data_disks::{DiskProblem, problems};
use crate::placement::Facts;
use crate::views::Views;

pub(super) fn conditions(views: &Views, seen: &Facts) -> impl Iterator<Item = Condition> {
    let gates = seen.nodes.iter().flat_map(|(node, facts)| {
        facts.closed_gates.iter().map(move |(group, why)| {
            let (node, why) = (node.clone(), why.clone());
            GroupDetails::GateClosed { node, why }.about(group)
        })
    });
    let disks = problems(views, |name| seen.is_member(name)).into_iter();
    gates.chain(disks.map(|problem| match problem {
        DiskProblem::NoPath { node, group, disks } => {
            NodeDetails::NoDataPath { group, disks }.about(&node)
        }
        DiskProblem::Gone { group, disk } => DiskDetails::DataDiskGone { group }.about(&disk),
        DiskProblem::Unprotected { group, why } => {
            GroupDetails::DisksUnprotected { why }.about(&group)
        }
        DiskProblem::Kept { group, node } => GroupDetails::ReservationKept { node }.about(&group),
    }))
}
