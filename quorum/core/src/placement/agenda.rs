//! Selects the groups that a planning round must examine.
//!
//! In a large cluster almost every group is *at rest*: it is stopped, or runs where it should. Such
//! a group gets an order only if its node is disturbed or reports a problem with it, so a round can
//! skip it otherwise.
//!
//! Invariant: a round over the agenda makes the same orders as a round over all groups. The
//! simulator compares the two in every round. A new rule that acts on a running group needs its
//! condition in [`Group::is_at_rest`] or [`is_disturbed`].

use super::{Facts, needed_for};
use crate::fencing::FencingMethod;
use crate::views::{Group, Subset, Views, allows_node};
use std::collections::BTreeSet;
use std::time::Duration;

/// The groups that the planner examines.
#[derive(Clone, Copy)]
pub(super) enum Scope<'a> {
    All,
    /// The groups of an [`agenda`], which may stem from an earlier version of the database.
    Agenda(&'a [&'a Group]),
}

impl<'a> Scope<'a> {
    /// Returns the groups as they are in `views`, by name.
    pub(super) fn groups(self, views: &'a Views) -> impl Iterator<Item = &'a Group> {
        let (all, listed) = match self {
            Self::All => (Some(views.groups.values()), &[][..]),
            Self::Agenda(groups) => (None, groups),
        };
        let listed = listed
            .iter()
            .filter_map(|group| views.groups.get(&group.name));
        all.into_iter().flatten().chain(listed)
    }
}

/// Returns whether groups that are at rest may have to leave the node `name`.
pub(super) fn is_disturbed(views: &Views, seen: &Facts, name: &str) -> bool {
    let Some((node, observed)) = views.nodes.get(name).zip(seen.nodes.get(name)) else {
        return true;
    };
    let lacks_fencing = |method| {
        let example = views.groups_in(Subset::Fenced(method)).next();
        example.is_some_and(|group| group.fencing_wait_on(views, node).is_err())
    };
    !observed.member
        || node.is_withdrawn()
        || node.leaving
        || node.evicted
        || super::data_disks::lacks_any(views, node)
        || views.cluster.stopped
        || views.priorities.has_reservation_on(name)
        || views
            .networks
            .keys()
            .any(|network| observed.unanswered(network).is_some())
        || views
            .types
            .values()
            .any(|kind| !allows_node(&kind.only, name))
        || lacks_fencing(FencingMethod::Watchdog)
        || lacks_fencing(FencingMethod::Power)
}

/// Returns the groups for which an order may be due, by name. `seen` needs no groups, and
/// `troubled` must include every group whose node reports a failure, an obstacle or a stop.
///
/// While a roll is open, `troubled` must also include the result of [`super::roll_agenda`], and
/// every assigned group that is not [stable](is_stable) for [`super::longest_wait_for_group`].
pub(crate) fn agenda<'a>(
    views: &'a Views,
    seen: &Facts,
    troubled: impl Iterator<Item = &'a Group>,
) -> Vec<&'a Group> {
    let disturbed = views
        .index
        .nodes_with_groups()
        .filter(|node| is_disturbed(views, seen, node));
    let mut groups: Vec<&Group> = disturbed
        .flat_map(|node| views.groups_on(node))
        .chain(views.groups_in(Subset::Watched))
        .chain(troubled)
        .collect();
    groups.sort_by_key(|group| &group.name);
    groups.dedup_by(|one, other| one.name == other.name);
    groups
}

/// Returns whether the group has been online for `period`, and is not failing.
pub(crate) fn is_stable(seen: &Facts, group: &Group, period: Duration) -> bool {
    let both = group.assignment.as_ref().zip(seen.groups.get(&group.name));
    both.is_some_and(|(present, report)| {
        report.online == Some(present.at)
            && report.online_for >= period
            && !seen.is_failing(&group.name, &present.node)
    })
}

/// Returns the names of the reports that the planner reads to decide about `groups`.
pub(crate) fn reports_needed(views: &Views, groups: &[&Group]) -> BTreeSet<String> {
    let mut names = needed_for(views, groups.iter().map(|group| group.configured_name()));
    for group in groups {
        names.insert(group.name.clone());
        names.extend(group.with.first().cloned());
    }
    names
}
