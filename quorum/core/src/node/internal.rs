//! Items for this project's own crates. They may change in any release.

pub use super::boot::{FreshBoot, PeerWait};
pub use super::consent::Consent;
pub use super::eviction::has_applied_eviction;
pub use super::hold::hold_left;
pub use super::profile::{
    Guard as ProfileGuard, Guards as ProfileGuards, Note as ProfileNote, Phase as ProfilePhase,
    ProfileChanges, Progress as ProfileProgress, Stage as ProfileStage,
    expiry_wait as profile_expiry_wait,
};
pub use super::report::{AgentReplies, Endpoint, Findings, NOT_SERVED, NodeReport};
pub use super::reporting::Reporting;
pub use super::requests::{Delivery, QUEUE_TIME_MAX};
pub use super::state_exchange::reported_nodes;
pub use super::unconfirmed::node_directory;

use super::Node;
use crate::Instant;
use crate::ids::{NodeNumber, Position};
use crate::level::Level;
use crate::views::Subset;

/// Returns the level of each node that has reported one.
pub fn reported_levels(node: &Node) -> impl Iterator<Item = (NodeNumber, Level)> {
    node.levels.iter().map(|(peer, level)| (*peer, *level))
}

/// Returns the longest start of `group` that the cluster has recorded, in seconds.
#[must_use]
pub fn longest_start_s(group: &crate::views::Group) -> Option<u32> {
    group.longest_start.map(|start| start.seconds)
}

/// Returns the nodes to which this one has a replication connection.
pub fn connected_nodes(node: &Node) -> impl Iterator<Item = NodeNumber> {
    node.links.iter().copied()
}

/// Returns whether all nodes' promises show that no group has left this node, although the quorum
/// disk is unresponsive.
#[must_use]
pub fn thaws_on_promises(node: &Node, now: Instant) -> bool {
    now < node.membership.thaws_until()
}

/// Returns whether those promises let one assignment continue.
#[must_use]
pub fn may_thaw(node: &Node, now: Instant, group: &str, assignment: Position) -> bool {
    node.runner.may_thaw(now, group, assignment)
}

/// Returns whether a mount of the quorum disk may appear on this host without another term. A new
/// arbiter must then treat the host as having old writes. The node may learn late that its term is
/// over, and a restarted service does not know yet what the monitors are doing.
#[must_use]
pub fn may_mount_quorum_disk(node: &Node) -> bool {
    let is_unknown = node.runner.is_awaiting_inventory() && !node.boot.is_fresh();
    let mut groups = node.views().groups_in(Subset::OnQuorumDisk);
    groups.any(|group| {
        node.term.is_some()
            || is_unknown && group.node() == node.name_of(node.me)
            || node.runner.may_be_mounting_quorum_disk(&group.name)
    })
}
