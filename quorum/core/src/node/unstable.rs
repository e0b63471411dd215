//! Tracks the groups for which a roll may have to wait.
//!
//! A roll advances only while every group is stable. A stable group stays so until its entry or one
//! of its reports changes, so the owner examines it again only then.

use super::report::NodeReport;
use crate::SharedMap;
use crate::ids::NodeNumber;
use crate::placement::{Facts, is_stable, longest_wait_for_group};
use crate::resource::GroupReport;
use crate::views::{Group, Views};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A superset of the assigned groups that are not stable.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct UnstableGroups {
    names: BTreeSet<String>,
    /// How long a group must be online to be stable.
    period: Duration,
    /// The groups at the last update.
    groups: SharedMap<String, Group>,
    /// The reports of each node's current incarnation at the last update.
    reports: BTreeMap<NodeNumber, SharedMap<String, GroupReport>>,
}

impl UnstableGroups {
    /// Adds the groups that have changed since the last call, and returns the whole set. `seen`
    /// needs no groups.
    pub(super) fn update<'a>(
        &mut self,
        views: &'a Views,
        seen: &Facts,
        states: &BTreeMap<NodeNumber, NodeReport>,
    ) -> Vec<&'a Group> {
        let period = longest_wait_for_group(views);
        if period != self.period {
            *self = Self {
                period,
                ..Self::default()
            };
        }
        self.names.extend(
            views
                .groups
                .changed_since(&self.groups)
                .into_iter()
                .cloned(),
        );
        self.groups = views.groups.clone();
        for node in views.nodes.values() {
            let incarnation = seen.nodes.get(&node.name).and_then(|one| one.incarnation);
            let state = states
                .get(&node.number)
                .filter(|state| Some(state.incarnation) == incarnation);
            let reports = state.map(|state| state.groups.clone()).unwrap_or_default();
            let known = self.reports.entry(node.number).or_default();
            self.names
                .extend(reports.changed_since(known).into_iter().cloned());
            *known = reports;
        }
        self.names
            .iter()
            .filter_map(|name| views.groups.get(name))
            .collect()
    }

    /// Removes the groups that are unassigned, or stable according to `seen`.
    pub(super) fn prune(&mut self, seen: &Facts) {
        self.names.retain(|name| {
            let group = self.groups.get(name);
            group
                .is_some_and(|group| group.node().is_some() && !is_stable(seen, group, self.period))
        });
    }
}
