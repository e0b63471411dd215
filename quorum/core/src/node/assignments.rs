//! Derives this node's assignments from the database.

use crate::database::{Effect, Key};
use crate::ids::Position;
use crate::kinds::TypeFacts;
use crate::membership::NodeStanding;
use crate::resource::{Assigned, Checks, LocalAssignments, Restart, Spec};
use crate::views::{CLONE_PARAMETER, Group, Node, OnFailure, Resource, Subset, Views};

/// Returns a node's membership status, which determines whether the node may access the quorum
/// disk.
pub(super) fn membership_status(node: &Node) -> NodeStanding {
    match node.admitted {
        _ if node.evicted => NodeStanding::Expelled,
        Some(admitted) => NodeStanding::New { admitted },
        None => NodeStanding::Full,
    }
}

/// Returns the effects that make a newly admitted node a regular one.
pub(super) fn complete_admission(node: &str) -> Vec<Effect> {
    let key = Key::of(&["nodes", node, "admitted"]);
    key.map(Effect::Delete).into_iter().collect()
}

/// Returns the groups assigned to this node.
pub(super) fn groups_assigned_to(
    views: &Views,
    own: Option<&Node>,
    applied: Position,
) -> LocalAssignments {
    let mut named = LocalAssignments {
        applied,
        ..LocalAssignments::default()
    };
    let Some(own) = own else {
        return named;
    };
    named.node.clone_from(&own.name);
    let groups = views.groups_on(&own.name);
    let groups = groups.filter_map(|group| Some((group.name.clone(), own_assignment(group, own)?)));
    named.groups = groups.collect();
    let migrating = views
        .groups_in(Subset::Watched)
        .filter(|one| one.migration.is_some());
    let endpoints = migrating.flat_map(|group| {
        super::migration_endpoints::assignments_for_group(views, &group.name, own)
    });
    named
        .groups
        .extend(endpoints.filter_map(|(name, endpoint)| Some((name, endpoint?))));
    named
}

/// Returns the group's assignment if it is assigned to this node.
pub(super) fn own_assignment(group: &Group, own: &Node) -> Option<Assigned> {
    let assignment = group.assignment.as_ref();
    let assignment = assignment.filter(|one| one.node == own.name)?;
    let mut assigned = Assigned {
        assignment: assignment.at,
        released: assignment.released,
        held: group.held,
        resources: specs(group),
    };
    super::migration_endpoints::adjust_group_assignment(group, &mut assigned);
    Some(assigned)
}

fn specs(group: &Group) -> std::collections::BTreeMap<String, Spec> {
    let wanted = group.resources.values().filter(|resource| resource.wanted);
    wanted
        .map(|resource| {
            let mut spec = spec(resource);
            if let Some(numbers) = &group.clone_numbers
                && TypeFacts::of(&resource.kind).is_agent()
            {
                spec.parameters
                    .insert(CLONE_PARAMETER.to_owned(), numbers.clone());
            }
            (resource.name.clone(), spec)
        })
        .collect()
}

pub(super) fn spec(resource: &Resource) -> Spec {
    let times = match resource.on_failure {
        OnFailure::Never => 0,
        OnFailure::Move | OnFailure::Stay => resource.restarts_max,
    };
    Spec {
        kind: resource.kind.clone(),
        parameters: resource.effective_parameters(),
        needs: resource.needs.clone(),
        restart: Restart {
            times,
            within: resource.restarts_within,
            moves_group: resource.on_failure == OnFailure::Move,
        },
        start_within: resource.start_max,
        stop_within: resource.stop_max,
        checks: Checks {
            quick: resource.looks_alive_interval,
            thorough: resource.is_alive_interval,
        },
        own_monitor: resource.own_monitor,
        cleared: resource.cleared,
        last_run_s: resource.last_run_s(),
    }
}
