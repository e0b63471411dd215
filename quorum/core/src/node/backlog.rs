//! Detects members that exchange heartbeats but receive no changes.
//!
//! Heartbeats and changes use different ports, and changes need larger packets. A firewall or a
//! small MTU can therefore block changes while heartbeats still pass. An affected member keeps its
//! lease and its groups. It gets no new assignments, because it would never learn of them.
//!
//! An idle cluster sends no changes, so the fault would go unnoticed. When the owner loses a member
//! that has groups, it therefore probes the other members with a greeting. A member that does not
//! reply is marked as lagging before those groups are reassigned.
//!
//! A new owner extends a node's lease only if the node has received the new epoch. Otherwise the
//! lease expires and the node's groups are frozen. The node then counts as lost, so that its groups
//! fail over.

use super::{Message, Node, Now, Output};
use crate::Instant;
use crate::ids::{Incarnation, NodeNumber, Position};
use crate::membership::Role;
use crate::placement;
use std::collections::BTreeMap;

/// The nodes that are behind, this one included. Most catch up within a heartbeat.
pub(super) type Backlogs = BTreeMap<NodeNumber, Backlog>;

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) struct Backlog {
    incarnation: Option<Incarnation>,
    /// The node has caught up once its replica reaches this position and it is connected to the
    /// owner.
    target: Position,
    since: Instant,
}

impl Node {
    /// Updates the backlogs after a datagram from this peer.
    pub(super) fn track_backlog(&mut self, now: Now, from: NodeNumber) {
        let Some(peer) = self.membership.peer(from) else {
            return;
        };
        let (role, own) = (self.membership.role(now.at), self.views.position);
        let is_linked = self.links.contains(&from);
        if role == (Role::Member { owner: from }) {
            let me = (self.me, Some(self.incarnation));
            self.update_backlog(now.at, me, own, peer.applied, is_linked);
            let lags = self.lagging(now.at).any(|node| node == self.me);
            self.membership.set_lagging(lags, self.links.is_empty());
            self.membership.set_lacks_disks(!self.reaches_disks());
        } else {
            // A member reports a missing connection to another member as a gap.
            let answers = is_linked && !self.unanswered.contains(&from);
            let is_linked = answers || self.term.is_none();
            self.update_backlog(
                now.at,
                (from, peer.incarnation),
                peer.applied,
                own,
                is_linked,
            );
        }
        if self.relies_on_rosters() {
            // Only the owner sees the other members' positions often enough.
            self.backlogs.retain(|node, _| *node == self.me);
        }
        let has_owner = matches!(role, Role::Owner { .. } | Role::Member { .. });
        if !peer.member || !has_owner {
            self.backlogs.remove(&from);
        }
        if !matches!(role, Role::Member { .. }) {
            self.backlogs.remove(&self.me);
        }
    }

    /// Returns whether this member's own probes reach enough quorum disks for a takeover.
    fn reaches_disks(&self) -> bool {
        let cluster = &self.views().cluster;
        cluster.forms_quorum(|wwid| self.findings.reaches_disk(wwid))
    }

    /// Probes the members that may take over the lost node's groups, to check that they still
    /// receive messages. Members of every version answer the owner's greeting with a report.
    pub(super) fn probe_members(&mut self, lost: NodeNumber) {
        let name = self.name_of(lost);
        let has_groups = name.is_some_and(|name| self.views().index.group_count_on(name) > 0);
        let members = self.membership.others().filter(|peer| peer.member);
        let mut members: Vec<NodeNumber> = members.map(|peer| peer.node).collect();
        if self.membership.is_star() {
            // When a rack fails, one probe covers all of its nodes.
            members.retain(|member| !self.unanswered.contains(member));
        }
        if !members.is_empty() && has_groups {
            self.unanswered.extend(&members);
            self.push(Output::Message(members, Message::Greeting));
        }
    }

    fn update_backlog(
        &mut self,
        now: Instant,
        (node, incarnation): (NodeNumber, Option<Incarnation>),
        applied: Position,
        newest: Position,
        is_linked: bool,
    ) {
        let known = self
            .backlogs
            .get(&node)
            .filter(|known| known.incarnation == incarnation);
        if known.is_some_and(|known| applied < known.target.min(newest) || !is_linked) {
            return;
        }
        if applied < newest || !is_linked {
            let (target, since) = (newest, now);
            self.backlogs.insert(
                node,
                Backlog {
                    incarnation,
                    target,
                    since,
                },
            );
        } else {
            self.backlogs.remove(&node);
        }
    }

    /// Returns the members that have received no changes for half a lease. That is short enough to
    /// detect them before a failed node's groups are reassigned.
    pub fn lagging(&self, now: Instant) -> impl Iterator<Item = NodeNumber> {
        let owner = match self.membership.role(now) {
            Role::Member { owner } => Some(owner),
            Role::Owner { .. } => Some(self.me),
            Role::Orphan | Role::Seeking => None,
        };
        let is_member = move |node: NodeNumber| {
            node == self.me || self.peer(node).is_some_and(|peer| peer.member)
        };
        let backlogs = self.backlogs.iter();
        let lasting = backlogs.filter(move |(_, one)| now >= one.since + self.times.lease / 2);
        let listed = self
            .relies_on_rosters()
            .then(|| self.membership.listed_as_lagging());
        lasting
            .map(|(node, _)| *node)
            .chain(listed.into_iter().flatten())
            .filter(move |node| owner.is_some_and(|owner| owner != *node) && is_member(*node))
    }

    /// Passes the lagging members to membership, for the owner's next roster.
    pub(super) fn publish_lagging_members(&mut self, now: Instant) {
        if self.term.is_some() {
            let lagging = self.lagging(now).collect();
            self.membership.set_lagging_members(lagging);
        }
    }

    /// Marks the lagging members for the planner, including those that have lost their lease as a
    /// result.
    pub(super) fn mark_lagging(&self, now: Instant, seen: &mut placement::Facts) {
        for number in self.lagging(now) {
            let Some(node) = self
                .name_of(number)
                .and_then(|name| seen.nodes.get_mut(name))
            else {
                continue;
            };
            node.faults.is_lagging = true;
            if node.end_is_over {
                (node.member, node.incarnation) = (false, None);
            }
        }
    }

    /// Returns whether this node has a replication connection to `node`.
    #[must_use]
    pub fn is_connected(&self, node: NodeNumber) -> bool {
        self.links.contains(&node)
    }
}
