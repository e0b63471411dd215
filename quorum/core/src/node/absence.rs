//! Logs absence marks, and hands the disk on if this owner is marked itself.
//!
//! `membership/absence.rs` has the rules.

use super::{Node, Now};
use crate::Instant;
use crate::database::Database;
use crate::ids::NodeNumber;
use crate::membership::{AbsenceGuards, MarkChange, Role};
use crate::placement::{self, Facts, Gap};
use crate::views::{self, AbsenceMark, Edit};
use std::time::Duration;

/// The largest cluster in which every node keeps a close watch on the hosted disks.
const SMALL_CLUSTER_MAX: usize = 5;
/// The number of nodes that contend first when the owner fails.
const SUCCESSORS: usize = 2;

impl Node {
    /// Replaces the guards of absence marks, to test that a disabled guard is detected.
    pub const fn set_absence_guards(&mut self, guards: AbsenceGuards) {
        self.membership.set_absence_guards(guards);
    }

    /// Returns `false` for a node of a large cluster that has a lease, and neither contends for the
    /// disks nor is next in line. Such nodes must not swamp the disks' hosts during a failover.
    #[must_use]
    pub fn may_need_disks_soon(&self, now: Instant) -> bool {
        let (nodes, membership) = (&self.views().nodes, &self.membership);
        let is_follower = matches!(self.role(now), Role::Member { .. } | Role::Orphan);
        if nodes.len() <= SMALL_CLUSTER_MAX || !is_follower || membership.contends() {
            return true;
        }
        let own_place = (membership.is_marked_absent(self.me), self.me);
        let ahead = nodes.values().filter(|node| {
            let is_owner = Some(node.number) == membership.last_owner();
            let is_in_line = node.has_disk && node.incarnation.is_some() && !is_owner;
            is_in_line && (node.absence.is_some(), node.number) < own_place
        });
        self.uses_disk() && ahead.take(SUCCESSORS).count() < SUCCESSORS
    }

    /// Returns `false` if this node has `disk=no`.
    #[must_use]
    pub fn uses_disk(&self) -> bool {
        self.membership.has_disk(self.me)
    }

    /// Returns the owner if it won the disk while marked absent, and an upper bound on the time
    /// until it places groups.
    #[must_use]
    pub fn absence_wait(&self, now: Instant) -> Option<(&str, Duration)> {
        let owner = match self.role(now) {
            Role::Owner { .. } => self.me,
            Role::Member { owner } => owner,
            Role::Orphan | Role::Seeking => return None,
        };
        let end = self.membership.excused_groups_stop_at()?;
        (now < end).then_some((self.name_of(owner)?, end.saturating_since(now)))
    }
}

impl Node {
    /// Stops relying on absence marks, because this node has agreed to a recovery.
    pub(crate) fn end_excuses(&mut self) {
        self.membership.end_excuses();
    }

    pub(super) fn drive_absences(&mut self, now: Now) {
        if !self.may_change_membership(now.at) || self.term.is_some_and(|term| term.parks) {
            return;
        }
        for (node, change) in self.membership.take_mark_changes() {
            self.log_mark_change(now, node, change);
        }
        self.hand_over_if_marked(now);
    }

    fn log_mark_change(&mut self, now: Now, number: NodeNumber, change: MarkChange) -> Option<()> {
        let durable = node_numbered(&self.views.views, number)?.absence;
        let ordering = self.local_replica.ordering()?;
        let newest = ordering.newest();
        let node = node_numbered(newest.views(), number).filter(|node| node.absence == durable)?;
        let (name, mut edit) = (&node.name, Edit::new(newest));
        let reason = match (change, durable) {
            (MarkChange::Write(limit), None) => {
                let at = newest.position().next();
                AbsenceMark { at, limit }.write(&mut edit, name);
                if node.has_disk {
                    format!("{name} is marked absent")
                } else {
                    format!("{name} is marked absent, because it has disk=no")
                }
            }
            (MarkChange::Remove, Some(_)) => {
                AbsenceMark::remove(&mut edit, name);
                format!("{name} is no longer marked absent")
            }
            (MarkChange::Write(_), Some(_)) | (MarkChange::Remove, None) => return None,
        };
        let effects = edit.into_effects();
        ordering.append_automatic_change(now.clock.wall_ms, "membership", reason, effects)?;
        Some(())
    }

    /// Hands the disk over if this owner has to wait for its mark, or should not use the disk, and
    /// a member could do better. It does so only once, because that member may fail to take it.
    fn hand_over_if_marked(&mut self, now: Now) {
        let waits = self.membership.awaits_earlier_excuses() && !self.unsettled.is_empty();
        let is_unfit = waits || !self.membership.has_disk(self.me);
        if !is_unfit || self.has_offered_disk || !self.may_park() {
            return;
        }
        let (views, seen) = (self.views(), self.node_facts(now.at));
        let is_successor = |node: &views::Node| {
            let may_own = node.admitted.is_none() && !node.leaving && !node.evicted;
            // A node that has only just joined may still be withdrawing its own challenge.
            let observed = seen.nodes.get(&node.name);
            node.number != self.me
                && observed.is_some_and(|node| node.up_for >= self.times.discovery)
                && may_own
                && node.absence.is_none()
                && placement::can_own(views, &seen, &node.name)
        };
        let keeps_disk = views
            .groups_on(&seen.owner)
            .any(views::Group::is_on_quorum_disk);
        if views.nodes.values().any(is_successor) && !keeps_disk {
            self.has_offered_disk = true;
            self.start_hand_over();
        }
    }

    /// Passes the marks in `views` to membership.
    pub(super) fn pass_absences(&mut self, now: Now, views: &views::Views) {
        self.membership.set_absences(now.at, views);
        self.has_offered_disk &=
            self.membership.is_marked_absent(self.me) || !self.membership.has_disk(self.me);
    }
}

/// Records that the nodes with `disk=no` reach no quorum disk, so that no forecast relies on them.
pub(super) fn add_disk_gaps(views: &views::Views, seen: &mut Facts) {
    let cluster = &views.cluster;
    for node in views.nodes.values().filter(|node| !node.has_disk) {
        let Some(observed) = seen.nodes.get_mut(&node.name) else {
            continue;
        };
        let voters = cluster.disks.iter().flat_map(views::DiskSet::voters);
        for wwid in voters.map(|disk| &disk.wwid).chain(&cluster.disk) {
            observed
                .faults
                .gaps
                .insert(Gap::Disk(wwid.clone()), "it has disk=no".to_owned());
        }
    }
}

/// Returns whether the log's last owner is marked, so that earlier leases may have outlasted it.
pub(super) fn is_last_owner_marked(log: &Database) -> bool {
    log.epochs()
        .last()
        .and_then(|epoch| node_numbered(log.views(), epoch.owner))
        .is_some_and(|node| node.absence.is_some())
}

fn node_numbered(views: &views::Views, number: NodeNumber) -> Option<&views::Node> {
    views.nodes.values().find(|node| node.number == number)
}
