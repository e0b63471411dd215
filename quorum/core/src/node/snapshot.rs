//! Read-only snapshots of a node.
//!
//! The thread that drives a node decides lease expiry and disk ownership, so queries must not delay
//! it. Taking a snapshot is cheap regardless of the number of groups, and its contents are
//! formatted on another thread.

use super::local_replica::LocalReplica;
use super::requests::Requests;
use super::scrub::Scrubber;
use super::state_exchange::StateExchange;
use super::unstable::UnstableGroups;
use super::{Node, Runner};
use crate::Instant;
use crate::update::DatabaseReplica;
use std::collections::VecDeque;
use std::ops::Deref;

/// A read-only snapshot of a [`Node`].
#[derive(Clone, Debug)]
pub struct NodeSnapshot(Node);

impl Deref for NodeSnapshot {
    type Target = Node;

    fn deref(&self) -> &Node {
        &self.0
    }
}

impl Node {
    /// Takes a snapshot of this node.
    #[must_use]
    pub fn take_snapshot(&self) -> NodeSnapshot {
        let empty_runner = Runner::new(Instant::ZERO, self.times.frozen_at_most);
        NodeSnapshot(Self {
            local_replica: LocalReplica::Follower(DatabaseReplica::new(
                self.local_replica.replica().database().reader_snapshot(),
            )),
            runner: empty_runner,
            requests: Requests::default(),
            scrubber: Scrubber::default(),
            unstable: UnstableGroups::default(),
            exchange: StateExchange::default(),
            outputs: VecDeque::new(),
            fingerprint: self.fingerprint.clone(),
            findings: self.findings.clone(),
            blocks: super::blocked::Blocks::default(),
            notices: self.notices.clone(),
            membership: self.membership.clone(),
            unconfirmed: None,
            views: self.views.clone(),
            states: self.states.clone(),
            links: self.links.clone(),
            levels: self.levels.clone(),
            unanswered: self.unanswered.clone(),
            backlogs: self.backlogs.clone(),
            unsettled: self.unsettled.clone(),
            power: self.power.clone(),
            profile: self.profile.clone(),
            silences: self.silences.clone(),
            failing_writes: self.failing_writes.clone(),
            yielding: self.yielding.clone(),
            boot: self.boot.clone(),
            ..*self
        })
    }
}
