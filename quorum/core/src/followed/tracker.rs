//! Tracks the followed files of all resources on one node.

use super::sync::FileSync;
use super::{Action, Reading, Request, holder, unstored};
use crate::Instant;
use crate::database::Database;
use crate::node::Answer;
use crate::resource::{Runner, Unit};
use crate::timers::Timed;
use crate::views::{Group, Views};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The state machine for a node's followed files. The driver polls it at its timers,
/// and after every input to it or to the runner.
#[derive(Debug, Default)]
pub struct Tracker {
    resources: BTreeMap<Unit, FileSync>,
    /// The groups whose unstored files the log places on this node. `None` before the first views.
    recorded: Option<BTreeSet<String>>,
    outbox: VecDeque<(Unit, Action)>,
}

impl Tracker {
    /// Applies a change of the database. `node` is this node's name.
    pub fn set_views(&mut self, views: &Views, node: &str) {
        let mut before = std::mem::take(&mut self.resources);
        for group in views.groups_on(node) {
            let Some(assignment) = &group.assignment else {
                continue;
            };
            let resources = group.resources.values();
            for resource in resources.filter(|one| !one.follows.is_empty()) {
                let unit = Unit {
                    group: group.name.clone(),
                    assignment: assignment.at,
                    resource: resource.name.clone(),
                };
                let mut sync = before.remove(&unit).unwrap_or_else(FileSync::new);
                sync.set_paths(&resource.follows);
                self.resources.insert(unit, sync);
            }
        }
        let all = || views.groups.keys().cloned().collect();
        let mut recorded = self.recorded.take().unwrap_or_else(all);
        let units = self.resources.keys().chain(before.keys());
        recorded.extend(units.map(|unit| unit.group.clone()));
        let is_here = |one: &Group| holder(one) == Some(node) && unstored(one).next().is_some();
        recorded.retain(|name| views.groups.get(name).is_some_and(is_here));
        self.recorded = Some(recorded);
    }

    /// Returns whether no resource on this node has followed files.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.resources.is_empty()
    }

    /// Handles the result of [`Action::Read`].
    pub fn on_reading(&mut self, unit: &Unit, reading: Reading) {
        if let Some(sync) = self.resources.get_mut(unit) {
            sync.on_reading(reading);
        }
    }

    /// Handles the answer to [`Action::Ask`].
    pub fn on_answer(&mut self, unit: &Unit, request: Request, answer: Answer) {
        let sync = self.resources.get_mut(unit);
        let action = sync.and_then(|sync| sync.on_answer(request, answer));
        self.outbox.extend(action.map(|one| (unit.clone(), one)));
    }

    /// Decides what is due, and sets what the runner's stops wait for. Returns whether that changed.
    pub fn poll(&mut self, now: Instant, database: &Database, runner: &mut Runner) -> bool {
        let mut waits: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        for (unit, sync) in &mut self.resources {
            if !runner.is_awaiting_inventory() {
                let mut states = runner.resource_states(&unit.group);
                let state = states.find(|(name, _)| **name == unit.resource);
                let actions = sync.poll(now, database, unit, state.map(|(_, state)| state));
                let actions = actions.into_iter().flatten();
                self.outbox.extend(actions.map(|one| (unit.clone(), one)));
            }
            sync.has_failed = runner.has_failed(unit).unwrap_or(sync.has_failed);
            let group = database.views().groups.get(&unit.group);
            let is_planned = group.is_some_and(|one| !one.fails_over && !one.deleting);
            if is_planned && !sync.has_failed && !sync.is_settled(database.position()) {
                let unread = waits.entry(unit.group.clone()).or_default();
                unread.extend(sync.is_unread().then(|| unit.resource.clone()));
            }
        }
        runner.set_unsaved_files(now, waits)
    }

    /// Returns the next task for the driver.
    pub fn poll_output(&mut self) -> Option<(Unit, Action)> {
        self.outbox.pop_front()
    }

    /// Returns why files on this node are not replicated, by group and resource.
    #[must_use]
    pub fn failures(&self, views: &Views) -> BTreeMap<(String, String), String> {
        let mut failures = BTreeMap::new();
        let names = self.recorded.iter().flatten();
        for group in names.filter_map(|name| views.groups.get(name)) {
            for (resource, why) in unstored(group) {
                failures.insert((group.name.clone(), resource.to_owned()), why.to_owned());
            }
        }
        for (unit, sync) in &self.resources {
            if let Some(why) = sync.failure() {
                failures.insert((unit.group.clone(), unit.resource.clone()), why.clone());
            }
        }
        failures
    }
}

impl Timed for Tracker {
    fn timers(&self) -> impl Iterator<Item = Instant> {
        self.resources.values().flat_map(FileSync::timers)
    }
}
