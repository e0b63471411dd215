//! The runs of a node's groups, with an index of those that need attention as time passes.
//!
//! Almost all groups of a node just run. Looking at each of them for every heartbeat would be most
//! of an idle node's work.

use super::run::GroupRun;
use crate::Instant;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{Hash, Hasher};
use std::ops::Deref;

/// The runs by the names of their groups.
#[derive(Clone, Debug, Default)]
pub(super) struct Runs {
    all: BTreeMap<String, GroupRun>,
    /// Contains every run that is not [steady](GroupRun::is_steady). A run gets here whenever it
    /// is borrowed mutably, and leaves only through [`Self::settle`].
    unsteady: BTreeSet<String>,
}

impl Runs {
    pub(super) fn get_mut(&mut self, group: &str) -> Option<&mut GroupRun> {
        let run = self.all.get_mut(group)?;
        if !self.unsteady.contains(group) {
            self.unsteady.insert(group.to_owned());
        }
        Some(run)
    }

    pub(super) fn entry(&mut self, group: String) -> Entry<'_, String, GroupRun> {
        self.unsteady.insert(group.clone());
        self.all.entry(group)
    }

    pub(super) fn insert(&mut self, group: String, run: GroupRun) {
        self.unsteady.insert(group.clone());
        self.all.insert(group, run);
    }

    pub(super) fn remove(&mut self, group: &str) -> Option<GroupRun> {
        self.unsteady.remove(group);
        self.all.remove(group)
    }

    /// Returns all runs that are not steady, and possibly some others.
    pub(super) fn unsteady(&self) -> impl Iterator<Item = &GroupRun> {
        self.unsteady.iter().filter_map(|group| self.all.get(group))
    }

    /// Takes a group out of the index if its run is steady.
    pub(super) fn settle(&mut self, now: Instant, group: &str) {
        if self.all.get(group).is_none_or(|run| run.is_steady(now)) {
            self.unsteady.remove(group);
        }
    }
}

impl Deref for Runs {
    type Target = BTreeMap<String, GroupRun>;

    fn deref(&self) -> &Self::Target {
        &self.all
    }
}

// The index changes no decision, so it must not multiply the states of a model.
impl PartialEq for Runs {
    fn eq(&self, other: &Self) -> bool {
        self.all == other.all
    }
}

impl Eq for Runs {}

impl Hash for Runs {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.all.hash(state);
    }
}
