//! What the service sends to the thread of a replicated group.

use super::contents::Contents;
use super::report::Keys;
use quorum_core::copies::{Lineage, ReplicationContext};
use quorum_core::ids::Position;
use quorum_resources::kinds::Place;
use quorum_resources::kinds::standby::Site;
use std::collections::BTreeMap;

/// The state that the service passes to a group's thread.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct WorkerInput {
    pub(super) duty: ReplicationContext,
    pub(super) site: Site,
    /// Whether an operator has put the group on hold.
    pub(super) is_held: bool,
    /// Whether this node runs the group, and its side of a partition may be about to lose.
    pub(super) may_lose_partition: bool,
    /// The replicated resources.
    pub(super) places: Vec<Place>,
    /// The replication passwords of the primaries that are open to clients, on the node that runs
    /// the group.
    pub(super) keys: Keys,
    /// The replication passwords of the primaries that are running but not yet open to clients, on
    /// the node that runs the group.
    pub(super) closed_keys: Keys,
    /// The histories of all primaries on the group's node.
    pub(super) lineages: BTreeMap<String, String>,
    /// The id of the current query from the group's node.
    pub(super) query: Option<String>,
    /// The last reply of each other node: the query's id, and that node's histories by resource.
    pub(super) answers: BTreeMap<String, (String, BTreeMap<String, String>)>,
    /// What the copies of each other node hold.
    pub(super) contents: BTreeMap<String, Contents>,
    /// Another online node whose current copy was replaced while the group was stopped.
    pub(super) restored_on: Option<String>,
    /// Whether the primary runs under a qctl version that does not report its content.
    pub(super) has_older_primary: bool,
    /// Distinguishes this group from earlier ones of the same name, also of another cluster.
    pub(super) incarnation: String,
}

impl WorkerInput {
    pub(super) fn assignment(&self) -> Option<Position> {
        self.duty.assignment.as_ref().map(|one| one.at)
    }

    /// Returns the group's assignment as text, if the group is assigned to this node.
    pub(super) fn own_assignment(&self) -> Option<String> {
        let assignment = self.duty.assignment.as_ref();
        let own = assignment.filter(|one| one.node == self.duty.me);
        own.map(|one| one.at.to_string())
    }

    /// The history of this resource's primary on another node.
    pub(super) fn lineage(&self, resource: &str) -> Option<Lineage> {
        self.lineages.get(resource)?.parse().ok()
    }
}

pub(super) enum WorkerMessage {
    Input(Box<WorkerInput>),
    /// The reply to a proposal: the proposal's number and the position of its log entry. The
    /// position is `None` if the proposal was refused.
    Reply(u64, Option<Position>),
    /// This node no longer keeps a copy.
    Retire,
}
