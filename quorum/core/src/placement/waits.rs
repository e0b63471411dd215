//! What a group waits for before it starts or stops, though a node could run it.

use super::board::Board;
use super::{Clock, Guard, Guards, Seen, Wait};
use crate::database::Database;
use crate::guest::Notice;
use crate::views::Group;
use std::collections::BTreeSet;

/// Those of these groups that must wait for a group of their `after`.
pub(crate) fn waiting_for_order(
    database: &Database,
    seen: &Seen,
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
    /// What this group waits for before it starts.
    pub(super) fn waits(&self, group: &Group) -> Option<Wait> {
        if let Some(wait) = self.waits_for_foreign_guest(group) {
            return Some(wait);
        }
        if group.is_on_quorum_disk()
            && let Some(to) = self.hand_over()
        {
            return Some(Wait::QuorumDisk(to.to_owned()));
        }
        if let Some(node) = self
            .expected(group)
            .filter(|_| self.stands(Guard::ColdStartWaits))
        {
            return Some(Wait::Node(node.to_owned()));
        }
        self.waits_for_group(group)
    }

    /// The first node on which its guest runs outside the cluster's control.
    pub(super) fn waits_for_foreign_guest(&self, group: &Group) -> Option<Wait> {
        group.guests().next()?;
        let nodes = self.seen.notices(Notice::Foreign, &group.name);
        Some(Wait::ForeignGuest(nodes.first()?.0.to_owned()))
    }

    /// The first group of its `after` that is about to be online.
    pub(super) fn waits_for_group(&self, group: &Group) -> Option<Wait> {
        let first = group.after.iter().find(|name| self.is_on_its_way(name));
        let first = first.filter(|_| self.stands(Guard::StartsAfter));
        first.map(|name| Wait::Group(name.clone()))
    }

    /// The node that people prefer for it, when that may still be starting like the rest of the cluster. Where it last ran is no
    /// preference: a group that ran on a node which is back starts there again, and any other as soon as it may.
    fn expected<'g>(&self, group: &'g Group) -> Option<&'g str> {
        let last = group.node().or(group.last.as_deref());
        if last.is_some_and(|last| self.seen.is_member(last)) {
            return None;
        }
        let name = group.prefer.first()?;
        let node = self.views.nodes.get(name)?;
        // One that has left was shut down in good order, as most machines of a cluster that starts were. When it is back, that is written
        // down first.
        let seen = self.seen.nodes.get(name);
        let returns = node.leaving && seen.is_some_and(|seen| seen.life != node.life);
        let is_there = self.seen.is_member(name) && !returns;
        let comes = !(node.paused || node.evicted || is_there);
        (self.seen.cold && comes).then_some(name.as_str())
    }

    /// Will this group be online soon, as far as anybody can tell? Nobody waits for one that is stopped on purpose, that has
    /// failed, or that has nowhere to go.
    fn is_on_its_way(&self, name: &str) -> bool {
        let Some(group) = self.views.groups.get(name) else {
            return false;
        };
        let is_barred = self.waits_for_foreign_guest(group).is_some();
        if !self.should_run(group) || group.failed.is_some() || group.held || is_barred {
            return false;
        }
        match &group.assignment {
            Some(present) if !present.released && self.seen.is_member(&present.node) => {
                let failed = self
                    .seen
                    .groups
                    .get(name)
                    .and_then(|seen| seen.failed.as_ref());
                let failed = failed.is_some_and(|failed| failed.assignment == present.at);
                !failed && !self.is_online(group, present)
            }
            Some(_) | None => !self.choices(group).is_empty(),
        }
    }

    /// A group that has to stop before this one when the whole cluster stops.
    pub(super) fn stops_later(&self, group: &Group) -> Option<&str> {
        let mut others = self.views.groups.values();
        let first = others.find(|other| {
            let runs = other.node().is_some_and(|node| self.seen.is_member(node));
            runs && !other.held && other.after.contains(&group.name)
        })?;
        let waits = self.views.cluster.stopped && self.stands(Guard::StopsBefore);
        waits.then_some(first.name.as_str())
    }
}
