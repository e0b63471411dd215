//! Installs, extends and removes the gates of this node's groups, and drains their storage.
//!
//! The node decides what each assignment may do ([`StorageAccess`]), and
//! [`quorum_resources::unfenced`] acts on the kernel. Whatever may block runs on another thread.

mod drain;
mod entry;
pub(crate) mod locations;

use crate::base::schedule::{Part, Topics, Wait};
use crate::base::{Context, clock, event_text};
use entry::Entry;
use quorum_arbiter::host::now;
use quorum_core::Instant;
use quorum_core::resource::{CachedWrites, StepAnswer, StorageAccess, Unit};
use quorum_host::mounts::MountChanges;
use quorum_resources::unfenced::{Gate, Record, drain_all, start_flush};
use std::collections::BTreeMap;
use std::io;
use std::path::Path;

const WRITES_LOST: &str =
    "it is terminated, because cached writes on its file system were discarded";

/// The unfenced storage of all groups that may have cached writes on this host.
pub(crate) struct StorageGuard {
    entries: BTreeMap<String, Entry>,
    lease_end: Option<Instant>,
    /// The last end of a lease after which the storage was flushed.
    flushed_after: Option<Instant>,
    /// The groups without a gate that wait for the drain of their mount, as reported to the node.
    ungated_neighbours: BTreeMap<String, CachedWrites>,
    mount_changes: MountChanges,
}

impl StorageGuard {
    /// Takes over the records and gates that an earlier service left.
    pub(crate) fn open(run_dir: &Path) -> io::Result<Self> {
        let mut entries = BTreeMap::new();
        for record in Record::list(run_dir)? {
            let entry = Entry {
                group: record.group.clone(),
                assignment: record.assignment(),
                gate: Gate::find(run_dir, &record.group)?,
                has_started: true,
                record,
                ..Entry::default()
            };
            entries.insert(entry.group.clone(), entry);
        }
        Ok(Self {
            entries,
            lease_end: None,
            flushed_after: None,
            ungated_neighbours: BTreeMap::new(),
            mount_changes: MountChanges::watch(),
        })
    }

    /// Extends the gates to the new end of the lease.
    pub(super) fn extend_lease(&mut self, cx: &Context, until: Instant) {
        self.lease_end = Some(until);
        let have_mounts_changed = !self.entries.is_empty() && self.mount_changes.take();
        for entry in self.entries.values_mut() {
            entry.follow_lease(cx, until);
            // A group that is starting is checked again when its resource is online.
            if have_mounts_changed && !entry.is_awaited(cx) {
                entry.update_locations(cx);
                entry.is_stale = true;
            }
        }
    }

    /// Begins the gate's step of a start. Returns `None` if a poll will answer it.
    pub(super) fn begin_preparing(&mut self, cx: &Context, unit: &Unit) -> Option<StepAnswer> {
        if !self.entries.contains_key(&unit.group) && locations::of_group(cx, &unit.group).is_none()
        {
            return Some(StepAnswer::NotNeeded);
        }
        let entry = self.entries.entry(unit.group.clone()).or_default();
        (entry.group, entry.assignment) = (unit.group.clone(), unit.assignment);
        entry.update_locations(cx);
        entry.is_stale = true;
        None
    }

    /// Opens a group's gate for a thaw. Returns `false` if the group has lost writes: it must then
    /// stay frozen, and the next poll has it terminated.
    pub(super) fn reopen(&mut self, cx: &Context, group: &str) -> bool {
        let Some((entry, until)) = self.entries.get_mut(group).zip(self.lease_end) else {
            return true;
        };
        entry.follow_lease(cx, until);
        entry.update_locations(cx);
        // The watchdog keeper may have installed a gate during the freeze.
        entry.is_stale = true;
        !entry.has_lost_writes
    }

    /// Checks a group's mounts again, because one of its resources has started.
    pub(crate) fn on_resource_online(&mut self, group: &str) {
        if let Some(entry) = self.entries.get_mut(group) {
            entry.is_stale = true;
        }
    }

    /// Applies changes of the groups' storage and of the quorum disks.
    pub(crate) fn on_database_change(&mut self, cx: &Context) {
        for entry in self.entries.values_mut() {
            entry.update_locations(cx);
        }
    }

    /// Advances all entries. Returns whether the node may have new outputs.
    fn advance(&mut self, cx: &mut Context) -> bool {
        let waiting = self.count_awaited(cx);
        for entry in self.entries.values_mut() {
            entry.advance(cx, self.lease_end);
        }
        self.flush_if_expired();
        self.permit_discards(cx);
        let mut has_changed = self.restart_ungated_neighbours(cx);
        self.entries.retain(|group, entry| {
            let is_running = matches!(
                entry.access(cx),
                StorageAccess::Granted | StorageAccess::Suspended
            );
            if entry.has_lost_writes && is_running && cx.node.on_writes_lost(clock(), group) {
                log(cx, group, WRITES_LOST);
                has_changed = true;
            }
            let state = entry.state(cx);
            if state != entry.reported {
                if let Some(problem) = state.as_ref().and_then(|one| one.problem.as_ref()) {
                    log(cx, group, problem);
                }
                entry.reported.clone_from(&state);
                cx.node.set_cached_writes(clock(), group, state);
                has_changed = true;
            }
            entry.reported.is_some()
        });
        self.answer_ready_steps(cx);
        has_changed || waiting != self.count_awaited(cx)
    }

    fn count_awaited(&self, cx: &Context) -> usize {
        let entries = self.entries.values();
        entries.filter(|entry| entry.is_awaited(cx)).count()
    }

    fn flush_if_expired(&mut self) {
        if self.flushed_after != self.lease_end && self.lease_end <= Some(now()) {
            self.flushed_after = self.lease_end;
            let gated = self.entries.values().filter(|entry| entry.gate.is_some());
            gated.for_each(|entry| start_flush(&entry.record));
        }
    }

    /// Lets drains discard writes. That affects a whole mount, so every group on it must restart.
    fn permit_discards(&mut self, cx: &mut Context) {
        let drains = self.entries.values().filter_map(|entry| {
            let drain = entry.drain.clone()?;
            let record = drain.progress().to_discard.clone()?;
            Some((drain, record, entry.state(cx)?.problem))
        });
        for (drain, record, problem) in drains.collect::<Vec<_>>() {
            let (was_permitted, mut is_safe) = (drain.progress().may_discard, true);
            for entry in self.entries.values_mut() {
                let is_own = entry.group == record.group;
                if !is_own && !record.shares_mount_with(&entry.record) {
                    continue;
                }
                if !was_permitted && (is_own || entry.has_started) {
                    is_safe &= entry.give_up_writes(cx).is_ok();
                }
                if let Some(problem) = &problem {
                    entry.answer_steps(cx, &StepAnswer::Failed(problem.clone()));
                }
            }
            drain.progress().may_discard = is_safe;
        }
    }

    /// Terminates the groups without a gate whose writes a drain discards, and lets them start
    /// again after it. Returns whether anything has changed.
    fn restart_ungated_neighbours(&mut self, cx: &mut Context) -> bool {
        let mut waiting = BTreeMap::new();
        for entry in self.entries.values() {
            let Some(drain) = &entry.drain else { continue };
            let state = CachedWrites {
                is_held_back: true,
                ..entry.state(cx).unwrap_or_default()
            };
            let groups = drain.progress().ungated_neighbours.clone();
            waiting.extend(groups.into_iter().map(|group| (group, state.clone())));
        }
        waiting.retain(|group, _| !self.entries.contains_key(group));
        if waiting == self.ungated_neighbours {
            return false;
        }
        for group in self.ungated_neighbours.keys().chain(waiting.keys()) {
            let state = waiting.get(group).cloned();
            if state.is_some() && cx.node.on_writes_lost(clock(), group) {
                log(cx, group, WRITES_LOST);
            }
            cx.node.set_cached_writes(clock(), group, state);
        }
        self.ungated_neighbours = waiting;
        true
    }

    /// Answers the steps whose storage is ready.
    fn answer_ready_steps(&mut self, cx: &mut Context) {
        let lost = self.entries.values().filter(|entry| entry.has_lost_writes);
        let lost: Vec<Record> = lost.map(|entry| entry.record.clone()).collect();
        for entry in self.entries.values_mut() {
            let is_prepared = !entry.is_stale && entry.preparing.is_none();
            if entry.is_awaited(cx)
                && is_prepared
                && !entry.has_lost_writes
                && entry.access(cx) == StorageAccess::Granted
                && !lost.iter().any(|one| one.shares_mount_with(&entry.record))
            {
                entry.has_started = true;
                entry.answer_steps(cx, &StepAnswer::Done);
            }
        }
    }
}

impl Part for StorageGuard {
    type Uses<'a> = ();

    fn handle(&mut self, cx: &mut Context, (): Self::Uses<'_>, wait: &mut Wait<'_>) {
        let has_changed = self.advance(cx);
        cx.changed |= Topics::INPUT.only_if(has_changed);
        if !self.entries.is_empty() || !self.ungated_neighbours.is_empty() {
            // What an entry may do follows the node's runner, lease and steps.
            wait.on(Topics::INPUT);
            let drains = self
                .entries
                .values()
                .filter_map(|entry| entry.drain.as_ref());
            wait.until(drains.map(|drain| drain.overdue_at).chain(self.lease_end));
        }
    }
}

/// Drains all storage before this machine leaves its cluster, so that no gate stays behind.
pub(crate) fn drain_before_leaving(cx: &Context) {
    if !drain_all(&cx.places.monitor(), drain::DRAIN_TIMEOUT) {
        let why = "old writes could not be drained; reboot this machine".to_owned();
        cx.journal
            .log_event(event_text::trouble_event("unfenced storage", why));
    }
}

fn log(cx: &Context, group: &str, text: &str) {
    cx.journal
        .log_event(event_text::trouble_event(group, text.to_owned()));
}
