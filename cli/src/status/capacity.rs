//! Shows the nodes' memory and processors, and whether they suffice for a failover.

use super::findings::Findings;
use qctl_toolkit::common::table::Table;
use quorum_api::documents::{Node as NodeStatus, Status};
use quorum_core::views::memory_text;

/// Describes how much of a node's capacity its groups use, for the node's line in `status`.
pub(super) fn usage(node: &NodeStatus) -> Option<String> {
    let room = node.room.as_ref().filter(|room| room.memory_mib > 0)?;
    let (taken, all) = (
        memory_text(room.memory_taken_mib),
        memory_text(room.memory_mib),
    );
    let mut text = format!("{taken} of {all}");
    if room.processors_taken > 0 {
        text += &format!(
            ", {} of {} processors",
            room.processors_taken, room.processors
        );
    }
    Some(text)
}

/// Shows whether the remaining nodes could take over the groups of any one failed node. The section
/// is empty unless the cluster tracks capacity.
pub(super) fn failover_section(status: &Status, findings: &Findings<'_>) -> Table {
    let mut table = Table::section("ROOM", &[]);
    if !status.nodes.iter().any(|node| node.room.is_some()) {
        return table;
    }
    let stranded = status
        .groups
        .iter()
        .filter(|group| {
            let displaces = findings
                .facts(group)
                .is_some_and(|one| !one.displaces.is_empty());
            group.state == "online" && (group.next.is_none() || displaces)
        })
        .filter(|group| !crate::status::instances::is_instance(group));
    let mut nodes: Vec<&str> = stranded.filter_map(|group| group.node.as_deref()).collect();
    nodes.sort_unstable();
    nodes.dedup();
    let text = match nodes.first() {
        None => "enough capacity to lose any one node".to_owned(),
        Some(first) => format!(
            "the other nodes could not take all groups of {}: qctl plan node-fails {first}",
            nodes.join(" or ")
        ),
    };
    table.row(&[&text]);
    table
}
