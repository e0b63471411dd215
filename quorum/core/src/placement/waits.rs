//! Conditions that delay a group's start even though a node could run it.

use super::board::Board;
use super::{Clock, Facts, Guard, Guards, Obstacle, Wait};
use crate::database::Database;
use crate::foreign_guests::missing_from;
use crate::guest::Notice;
use crate::views::Group;
use std::collections::BTreeSet;

/// Returns the subset of `groups` that must wait for another group.
pub(crate) fn blocked_by_start_order(
    database: &Database,
    seen: &Facts,
    clock: Clock,
    mut groups: BTreeSet<String>,
) -> BTreeSet<String> {
    let board = Board::new(database, seen, database.position(), clock, Guards::ALL_ON);
    groups.retain(|name| {
        let group = board.views.groups.get(name);
        group.is_some_and(|group| board.waits_for_group(group).is_some())
    });
    groups
}

impl Board<'_> {
    /// Returns whether the group must wait before it starts. Unlike [`Self::start_blocker`], this
    /// need not predict whether a requirement will come online.
    pub(super) fn must_wait(&self, group: &Group) -> bool {
        self.lacks_requirement(group) || self.start_blocker(group).is_some()
    }

    /// Returns what the group must wait for before it starts.
    pub(super) fn start_blocker(&self, group: &Group) -> Option<Wait> {
        if let Some(wait) = self.waits_for_foreign_guest(group) {
            return Some(wait);
        }
        if group.is_on_quorum_disk()
            && let Some(to) = self.hand_over_target()
        {
            return Some(Wait::QuorumDisk(to.to_owned()));
        }
        if let Some(node) = self
            .awaited_node(group)
            .filter(|_| self.is_enabled(Guard::ColdStartWaits))
        {
            return Some(Wait::Node(node.to_owned()));
        }
        self.waits_for_group(group)
    }

    /// Returns the first node on which the group's guest runs outside the cluster's control.
    pub(super) fn waits_for_foreign_guest(&self, group: &Group) -> Option<Wait> {
        group.guests().next()?;
        if let Some(node) = missing_from(group) {
            return Some(Wait::MissingGuest(node.to_owned()));
        }
        let reported = self.seen.notices(Notice::Foreign, &group.name);
        let logged = group.sightings().map(|one| one.name(self.views));
        let mut nodes = logged.chain(reported.iter().map(|(node, _)| *node));
        let adopted = group.sightings().find(|one| one.is_adopted);
        let adopter = adopted.map(|one| one.name(self.views));
        let node = nodes.find(|node| adopter != Some(*node) || !self.seen.is_member(node))?;
        Some(Wait::ForeignGuest(node.to_owned()))
    }

    /// Returns a stray that keeps a resource of the group from starting on `node`.
    pub(super) fn waits_for_stray(&self, group: &Group, node: &str) -> Option<Wait> {
        let nodes = self.seen.nodes.iter();
        let mut others = nodes.filter(|(name, facts)| facts.member && *name != node);
        others.find_map(|(name, facts)| {
            let (_, resource) = facts.strays.iter().find(|(of, resource)| {
                *of == group.name && group.is_blocked_by_stray(self.views, resource)
            })?;
            Some(Wait::Stray {
                resource: resource.clone(),
                node: name.clone(),
            })
        })
    }

    /// Keeps a group from being stopped for a move to a node on which a stray would block it.
    pub(super) fn stray_obstacle(&self, group: &Group, node: &str) -> Option<Obstacle> {
        let is_move = |from: &&str| *from != node && self.seen.is_member(from);
        group
            .node()
            .filter(is_move)
            .filter(|_| group.may_be_blocked_by_stray())?;
        let wait = self.waits_for_stray(group, node)?;
        Some(Obstacle::Unable(format!("it would wait for {wait}")))
    }

    /// Returns the group's preferred node if that node may still be booting in a cold start.
    ///
    /// The node on which the group last ran does not count as a preferred node. The group starts
    /// there if the node is back, but waits for it only if it would lose data elsewhere.
    fn awaited_node<'g>(&self, group: &'g Group) -> Option<&'g str> {
        let last = group.latest_node();
        let needed = last.filter(|_| group.node().is_none() && self.move_loss(group).is_some());
        if needed.is_none() && last.is_some_and(|last| self.seen.is_member(last)) {
            return None;
        }
        let mut awaited = None;
        let preferred = group.first_choices().filter(|_| needed.is_none());
        for name in preferred.chain(needed).filter(|_| self.seen.cold) {
            let node = self.views.nodes.get(name)?;
            if node.is_withdrawn() && needed.is_none() || node.evicted {
                continue;
            }
            // A node that has left was shut down cleanly, like most nodes before a cold start. Its
            // return is logged first.
            let seen = self.seen.nodes.get(name);
            let returns =
                node.leaving && seen.is_some_and(|seen| seen.incarnation != node.incarnation);
            if self.seen.is_member(name) && !returns {
                return None;
            }
            awaited = awaited.or(Some(name));
        }
        awaited
    }
}
