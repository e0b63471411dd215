//! Applies replication messages, propagates the replica's changes locally, and reports to the
//! owner.

use super::local_replica::LocalReplica;
use super::message::Message;
use super::unstable::UnstableGroups;
use super::{CachedViews, Event, Node, Now, Output, assignments, continuity};
use crate::ids::NodeNumber;
use crate::level::Level;
use crate::membership::{NodeStanding, Role};
use crate::update::ReplicationMessage;
use crate::views::{self, Views};
use std::collections::BTreeMap;

impl Node {
    pub(super) fn on_replication_message(
        &mut self,
        now: Now,
        from: NodeNumber,
        message: ReplicationMessage,
    ) {
        let knows_same_disk = self.knows_same_disk(from);
        if let Some(ordering) = self.local_replica.ordering() {
            ordering.set_names_same_disk(from, knows_same_disk);
        }
        if let ReplicationMessage::Report(report) = &message {
            let is_shared = self.replica().database().includes(report.standing);
            let epoch = is_shared.then_some(report.standing.position.epoch);
            self.membership.set_shared_epoch(from, epoch);
        }
        if let LocalReplica::Reading(replica) = &mut self.local_replica
            && self.term.is_some_and(|term| term.has_asked_peers)
            && let ReplicationMessage::Records(_) | ReplicationMessage::Snapshot(_) = message
        {
            let _next_claim_shows_the_result = replica.receive(message);
            return;
        }
        match self.local_replica.receive(now.at, from, message) {
            Ok(received) => {
                if let Some(log) = received.contradicts {
                    self.on_contradiction(log);
                }
                if let Some(reply) = received.reply {
                    self.push(Output::Message(vec![from], Message::Replication(reply)));
                }
                if let Some(aside) = received.aside {
                    self.set_replica_aside(now, aside);
                }
            }
            Err(why) => self.push(Output::Event(Event::Unreadable { from, why })),
        }
    }

    /// Propagates any change of the replica to the local state machines.
    pub(super) fn sync_from_replica(&mut self, now: Now) {
        let position = self.local_replica.replica().position();
        if position == self.views.position {
            return;
        }
        if position.epoch == self.views.position.epoch && self.views_are_current() {
            self.views.position = position;
            self.membership.applied(now.at, position);
            self.runner.reassigned(now.at, position, []);
            return;
        }
        let views = self.local_replica.replica().database().views().clone();
        self.track_eviction(&views);
        self.track_cached_evictions(now, &views);
        self.unconfirmed = None;
        let (nodes, own) = (self.standings_in(&views), self.own_entry_in(&views));
        let successor = views.cluster.hand_over.as_ref();
        let successor = successor.filter(|order| order.since.epoch == position.epoch);
        let successor = successor.and_then(|order| views.nodes.get(&order.to));
        self.membership
            .set_handover_target(successor.map(|node| node.number));
        self.membership.quorum_disk(views.cluster.disk_since);
        self.pass_fencing_requests(now, &views);
        self.pass_absences(now, &views);
        // A node whose replica was set aside keeps its list of peers.
        if !nodes.is_empty() {
            self.membership.set_nodes(now.at, &nodes);
        }
        for node in views.nodes.values() {
            if let Some(incarnation) = node.incarnation {
                self.membership
                    .set_logged_incarnation(node.number, incarnation);
            }
        }
        let epochs = continuity::term_epochs(self.replica().database()).collect();
        self.membership.set_term_epochs(epochs);
        if position < self.views.position {
            self.membership.set_aside(now.at, position);
        } else {
            self.membership.applied(now.at, position);
        }
        if position.epoch != self.views.position.epoch
            && !self.membership.is_of_this_term(self.views.position.epoch)
        {
            self.on_new_term(now);
        }
        self.pass_health_checks(&views);
        self.hold = super::hold::HoldTimer::follow(self.hold, now.at, views.cluster.hold_countdown);
        self.states
            .start_times
            .on_views_changed(&self.views.views, &views);
        self.runner.recovered_from = views.cluster.recovered_from;
        self.block_next_resources(now, &views);
        let starts_from = self.first_startable_position(position);
        let present = own.filter(|own| self.runner.matches_node_and_start(&own.name, starts_from));
        if let Some(own) = present {
            let changed = views.groups.changes_since(&self.views.views.groups);
            let changed = changed.into_iter().flat_map(|(name, _, group)| {
                let assigned = group.and_then(|group| assignments::own_assignment(group, own));
                let endpoints =
                    super::migration_endpoints::assignments_for_group(&views, name, own);
                endpoints.into_iter().chain([(name.clone(), assigned)])
            });
            self.runner.reassigned(now.at, position, changed);
        } else {
            let named = assignments::groups_assigned_to(&views, own, position);
            let named = named.starting_from(starts_from);
            self.runner.set_assignments(now.at, named);
        }
        if views.open_roll().is_none() {
            self.unstable = UnstableGroups::default();
        }
        let must_leave = views.nodes.values().any(|node| {
            node.number == self.me && node.leaving && node.incarnation == Some(self.incarnation)
        });
        self.views = CachedViews {
            position,
            views,
            must_leave,
            situated: None,
        };
        self.plan_at = now.at;
    }

    /// Returns this node's entry. A program whose protocol level is below the cluster's does not
    /// know the cluster's rules, so it counts as evicted.
    fn own_entry_in<'a>(&self, views: &'a Views) -> Option<&'a views::Node> {
        let own = views.node_by_identity(self.me, &self.fingerprint);
        own.filter(|_| Level::new(views.cluster.level) <= Level::NEWEST)
    }

    pub(super) fn standings_in(&self, views: &Views) -> BTreeMap<NodeNumber, NodeStanding> {
        let mut nodes: BTreeMap<NodeNumber, NodeStanding> = views
            .nodes
            .values()
            .map(|node| (node.number, assignments::membership_status(node)))
            .collect();
        if self.own_entry_in(views).is_none()
            && let Some(standing) = nodes.get_mut(&self.me)
        {
            *standing = NodeStanding::Expelled;
        }
        nodes
    }

    /// Returns whether only application keys have changed since the views were read.
    pub(super) fn views_are_current(&self) -> bool {
        let records = self
            .local_replica
            .replica()
            .records_after(self.views.position);
        records.is_some_and(|mut records| {
            !records.any(|record| record.transaction().concerns_cluster())
        })
    }

    /// Reports this node's state to a new owner, and sends it the pending requests.
    pub(super) fn follow_owner(&mut self, now: Now) {
        let owner = match self.membership.role(now.at) {
            Role::Owner { ordering: true } => Some(self.me),
            Role::Member { owner } if self.links.contains(&owner) => Some(owner),
            Role::Owner { .. } | Role::Member { .. } | Role::Orphan | Role::Seeking => None,
        };
        let Some(owner) = owner else {
            self.requests.wait_for_an_owner(now.at);
            return;
        };
        self.belonged = true;
        let current_owner = Some((owner, self.membership.highest_epoch()));
        if self.reported_to != current_owner {
            self.reported_to = current_owner;
            self.requests.on_owner_changed();
            if owner != self.me {
                let report = Message::Replication(self.local_replica.replica().report());
                self.push(Output::Message(vec![owner], report));
                self.resync_states(owner);
            }
        }
        let follows = owner == self.me || self.lease.acts(now.at);
        let known = follows.then(|| self.local_replica.replica().position());
        for (ticket, request) in self.requests.due_requests(now.at, owner, known) {
            self.send_request(now, owner, ticket, request);
        }
    }

    /// Schedules another state report if `node` is the owner.
    pub(super) fn schedule_report(&mut self, node: NodeNumber) {
        self.reported_to = self.reported_to.filter(|(owner, _)| *owner != node);
    }

    /// Leaves the cluster once a leaving node has no groups left. An owner hands over the disk
    /// first.
    pub(super) fn leave_if_drained(&mut self, now: Now) {
        if self.left || !self.is_leaving() {
            return;
        }
        if self.term.is_some() {
            if self.has_successor() && !self.membership.is_clearing_marks() {
                self.start_hand_over();
            }
        } else if matches!(self.membership.role(now.at), Role::Member { .. }) {
            self.leave_now(now);
        }
    }

    /// Returns whether a leaving owner may hand over the disk. A newly admitted node cannot take
    /// the disk until the log records that all nodes know about its admission. The owner waits for
    /// that record unless another successor is available.
    fn has_successor(&self) -> bool {
        let nodes = self.views.views.nodes.values();
        let mut stay = nodes.filter(|node| {
            node.number != self.me && node.has_disk && !node.leaving && !node.evicted
        });
        let is_there = |number: NodeNumber| {
            let mut others = self.membership.others();
            others.any(|other| other.node == number && other.member)
        };
        stay.clone().all(|node| node.admitted.is_none())
            || stay.any(|node| node.admitted.is_none() && is_there(node.number))
    }

    /// Returns whether this node was asked to leave and has no groups left. A request to an earlier
    /// incarnation does not count, because restarting the service means that the node should
    /// rejoin.
    pub(super) fn is_leaving(&self) -> bool {
        if !self.views.must_leave {
            return false;
        }
        let views = &self.views.views;
        let own = views.nodes.values().find(|node| node.number == self.me);
        own.is_some_and(|own| views.groups_on(&own.name).next().is_none())
    }

    pub(super) fn leave_now(&mut self, now: Now) {
        self.left = true;
        self.membership.leave(now.at);
    }
}
