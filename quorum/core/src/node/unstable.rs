//! Tracks the groups for which a roll may have to wait.
//!
//! A roll advances only while every group is stable. A stable group stays so until its entry or one
//! of its reports changes, so the owner examines it again only then.

use super::NodeState;
use crate::SharedMap;
use crate::ids::NodeNumber;
use crate::placement::{Seen, is_stable};
use crate::resource::Report;
use crate::views::{Group, Views};
use std::collections::{BTreeMap, BTreeSet};

/// A superset of the assigned groups that are not stable.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct UnstableGroups {
    names: BTreeSet<String>,
    /// The groups at the last update.
    groups: SharedMap<String, Group>,
    /// The reports of each node's current incarnation at the last update.
    reports: BTreeMap<NodeNumber, SharedMap<String, Report>>,
}

impl UnstableGroups {
    /// Adds the groups that have changed since the last call, and returns the whole set. `seen`
    /// needs no groups.
    pub(super) fn update<'a>(
        &mut self,
        views: &'a Views,
        seen: &Seen,
        states: &BTreeMap<NodeNumber, NodeState>,
    ) -> Vec<&'a Group> {
        self.names.extend(
            views
                .groups
                .changed_since(&self.groups)
                .into_iter()
                .cloned(),
        );
        self.groups = views.groups.clone();
        for node in views.nodes.values() {
            let incarnation = seen.nodes.get(&node.name).and_then(|one| one.life);
            let state = states
                .get(&node.number)
                .filter(|state| Some(state.life) == incarnation);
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
    pub(super) fn prune(&mut self, seen: &Seen) {
        self.names.retain(|name| {
            let group = self.groups.get(name);
            group.is_some_and(|group| group.node().is_some() && !is_stable(seen, group))
        });
    }
}

#[cfg(test)]
mod tests {
    use super::{BTreeMap, Seen, UnstableGroups};
    use crate::database::{Database, Effect};
    use std::time::Duration;

    fn assign(database: &Database, group: &str, at: &str) -> Database {
        database.with(&[("node", "a"), ("assigned", at)].map(|(field, value)| {
            Effect::Set(crate::views::key(&["groups", group, field]), value.into())
        }))
    }

    #[test]
    fn a_stable_group_is_examined_again_only_after_a_change() {
        let database = assign(&assign(&Database::new(), "new", "1.1"), "old", "1.1");
        let mut seen = Seen::default();
        for (group, uptime) in [("new", Duration::ZERO), ("old", Duration::MAX)] {
            let report = seen.groups.entry(group.to_owned()).or_default();
            (report.online, report.online_for) = ("1.1".parse().ok(), uptime);
        }
        let mut unstable = UnstableGroups::default();
        let mut round = |database: &Database| {
            let groups = unstable.update(database.views(), &seen, &BTreeMap::new());
            unstable.prune(&seen);
            Vec::from_iter(groups.iter().map(|group| group.name.clone()))
        };
        assert_eq!(round(&database), ["new", "old"]);
        assert_eq!(round(&database), ["new"]);
        assert_eq!(round(&assign(&database, "old", "1.2")), ["new", "old"]);
    }
}
