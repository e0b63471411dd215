//! Shows the nodes' memory and processors, and whether they suffice for a failover.

use super::findings::Findings;
use quorum::service::node::{NodeStatus, Status};
use quorum_core::views::memory_text;
use std::io::{self, Write};

/// Writes how much of a node's capacity its groups use, for the node's line in `status`.
pub(crate) fn write_capacity(node: &NodeStatus, page: &mut dyn Write) -> io::Result<()> {
    let Some(room) = node.room.as_ref().filter(|room| room.memory_mib > 0) else {
        return Ok(());
    };
    let (taken, all) = (
        memory_text(room.memory_taken_mib),
        memory_text(room.memory_mib),
    );
    write!(page, "  {taken} of {all}")?;
    if room.processors_taken > 0 {
        write!(
            page,
            ", {} of {} processors",
            room.processors_taken, room.processors
        )?;
    }
    Ok(())
}

/// Writes whether the remaining nodes could take over the groups of any one failed node. Writes
/// nothing unless the cluster tracks capacity.
pub(super) fn write_failover_capacity(
    status: &Status,
    findings: &Findings,
    page: &mut dyn Write,
) -> io::Result<()> {
    if !status.nodes.iter().any(|node| node.room.is_some()) {
        return Ok(());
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
    match nodes.first() {
        None => writeln!(page, "\nROOM      enough capacity to lose any one node"),
        Some(first) => {
            let nodes = nodes.join(" or ");
            writeln!(
                page,
                "\nROOM      the other nodes could not take all groups of {nodes}: qctl plan node-fails {first}"
            )
        }
    }
}
