//! Decides what may happen to the writes that a group has cached for unfenced storage.
//!
//! Those writes outlive the group's processes. Until the driver has drained them, the group does
//! not start here again, and is reported as stopped only if they can no longer leave the host.

use super::{Assigned, GroupReport, GroupRun, GroupStage, Runner, State};
use crate::Instant;
use crate::ids::Position;
use std::collections::BTreeSet;

/// Why a node cannot take a group back while an earlier assignment may still have cached writes.
pub(crate) const CLEANING_UP: &str = "its previous run there is still being cleaned up";

/// The beginning of the message about a storage gate that cannot be opened. Nodes below protocol
/// level 5 recognise it, so it must not change.
pub const DISCARD_FAILED: &str = "old writes to its unfenced storage cannot be discarded";

/// What an assignment may do with its unfenced storage.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StorageAccess {
    /// It is still this node's, under a current lease. Only this, or a thaw, opens a closed gate.
    Granted,
    /// It may continue later, so its cached writes must be kept.
    Suspended,
    /// It will not continue, but some of its resources remain.
    Ending,
    /// Nothing is left of its resources.
    Ended,
}

/// The state of unfenced storage for which a group may have cached writes.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct CachedWrites {
    /// Whether all those writes are behind a gate that will never open for them.
    pub is_held_back: bool,
    /// Why the drain has failed or is overdue.
    pub problem: Option<String>,
    /// Whether that problem keeps the storage gate closed. It then begins with [`DISCARD_FAILED`].
    pub is_gate_closed: bool,
}

impl Runner {
    /// Returns what an assignment may do with its unfenced storage.
    #[must_use]
    pub fn storage_access(&self, now: Instant, group: &str, assignment: Position) -> StorageAccess {
        let run = self
            .runs
            .get(group)
            .filter(|run| run.assignment == assignment);
        let named = self.named.groups.get(group);
        let is_assigned = named.is_some_and(|named| named.assignment == assignment);
        let may_act = now < self.acts_until && assignment >= self.named.starts_from;
        match run {
            _ if self.is_awaiting_inventory() => StorageAccess::Suspended,
            Some(run) if run.ending => StorageAccess::Ending,
            Some(_) if is_assigned && may_act => StorageAccess::Granted,
            Some(_) => StorageAccess::Suspended,
            None if self.leftover_of(group).is_some() => StorageAccess::Ending,
            None => StorageAccess::Ended,
        }
    }

    /// Sets the state of a group's unfenced storage. `None` means that it is drained.
    pub fn set_cached_writes(&mut self, now: Instant, group: &str, state: Option<CachedWrites>) {
        match state {
            Some(state) => self.undrained.insert(group.to_owned(), state),
            None => self.undrained.remove(group),
        };
        self.reconcile_groups(now, &BTreeSet::from([group.to_owned()]));
    }

    /// Terminates a group whose cached writes are being discarded. If it is still assigned to this
    /// node, it starts again once its storage is drained. Returns whether it was running.
    pub fn on_writes_lost(&mut self, group: &str) -> bool {
        let is_running = self.runs.get(group).is_some_and(|run| !run.ending);
        if is_running {
            self.terminate_group(group);
        }
        is_running
    }
}

impl Runner {
    pub(crate) fn may_be_running(&self, group: &str) -> bool {
        self.is_awaiting_inventory()
            || self.runs.contains_key(group)
            || self.leftover_of(group).is_some()
    }

    pub(crate) fn resource_states<'a>(
        &'a self,
        group: &str,
    ) -> impl Iterator<Item = (&'a String, &'a State)> + use<'a> {
        let assignment = self.named.groups.get(group).map(|named| named.assignment);
        let run = self
            .runs
            .get(group)
            .filter(|run| Some(run.assignment) == assignment);
        run.into_iter().flat_map(GroupRun::states)
    }

    pub(crate) fn set_reserving(&mut self, group: &str, is_reserving: bool) {
        if is_reserving {
            self.reserving.insert(group.to_owned());
        } else {
            self.reserving.remove(group);
        }
        self.dirty.insert(group.to_owned());
    }

    /// Builds the report that replaces "stopped" while a released group's writes can still arrive.
    pub(super) fn draining_report(&self, group: &str, named: &Assigned) -> Option<GroupReport> {
        let storage = self.undrained.get(group);
        let storage = storage.filter(|one| named.released && !one.is_held_back)?;
        let leftover = self.leftover_of(group).filter(|left| left.blocks_failover);
        let what = leftover.map(|left| &left.what).or(storage.problem.as_ref());
        let stage = what.map_or(GroupStage::Stopping, |_| GroupStage::Unable);
        Some(GroupReport {
            why: what.map(|what| self.blocked_message(group, what)),
            is_gate_closed: leftover.is_none() && storage.is_gate_closed,
            ..GroupReport::new(named.assignment, stage)
        })
    }

    /// Builds the report for a group that has moved away, and whose cleanup is still running.
    pub(super) fn cleanup_report(&self, group: &str) -> Option<GroupReport> {
        let has_moved = !self.named.groups.contains_key(group) && !self.runs.contains_key(group);
        let has_remains =
            self.undrained.contains_key(group) || self.overdue_teardowns.contains(group);
        (has_moved && has_remains)
            .then(|| GroupReport::for_unrunnable_group(Position::START, CLEANING_UP.to_owned()))
    }

    /// Builds the report for a group that cannot start here because its drain does not finish.
    pub(super) fn failed_drain_report(&self, group: &str) -> Option<GroupReport> {
        let storage = self.undrained.get(group)?;
        let problem = storage.problem.clone()?;
        let named = self.named.groups.get(group);
        let assignment = named.map_or(Position::START, |named| named.assignment);
        Some(GroupReport {
            is_gate_closed: storage.is_gate_closed,
            ..GroupReport::for_unrunnable_group(assignment, problem)
        })
    }
}

impl Runner {
    /// Sets the groups that must not return to this node, because their volumes are still active.
    /// Returns whether that is a change.
    pub fn set_overdue_teardowns(&mut self, groups: BTreeSet<String>) -> bool {
        let before = std::mem::replace(&mut self.overdue_teardowns, groups);
        let changed = before.symmetric_difference(&self.overdue_teardowns);
        self.dirty.extend(changed.cloned());
        before != self.overdue_teardowns
    }
}
