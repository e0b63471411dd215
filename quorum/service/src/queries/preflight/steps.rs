//! Preflight checks for a step of `config apply`, which changes several groups at once.
//!
//! This node queries every member about all groups in the step. It then validates each group
//! against the replies of the nodes that may run that group.

use super::super::preflight::planned_resources;
use super::super::preflight::planned_resources::{Prospect, ProspectSeen};
use super::super::preflight::units::{UnitSeen, unit_refusal};
use super::PreflightQuery;
use crate::base::Context;
use crate::groups::copies::Replication;
use crate::queries::preflight::is_group_running;
use quorum_api::admin::Problem;
use quorum_core::change::{Revision, code};
use quorum_core::database::Effect;
use quorum_core::kinds::TypeFacts;
use quorum_core::views::{Group, Resource};
use quorum_resources::kinds::vm::ImageOwners;
use std::ops::Range;

/// Replies by node name.
type NodeReplies<T> = [(String, Vec<T>)];

/// Returns the preflight query that this step needs, if any.
pub(super) fn step_preflight_query(
    cx: &Context,
    copies: &Replication,
    revisions: &[Revision],
) -> Result<Option<PreflightQuery>, Problem> {
    let mut all = PreflightQuery::default();
    for (_, query) in preflight_queries_by_group(cx, copies, revisions)? {
        all.units.extend(query.units);
        all.prospects.extend(query.prospects);
    }
    Ok((all != PreflightQuery::default()).then_some(all))
}

/// Returns the reason to refuse this step of `config apply`, if the nodes' replies reveal a
/// problem.
pub(super) fn step_refusal(
    cx: &Context,
    copies: &Replication,
    revisions: &[Revision],
    units: &NodeReplies<UnitSeen>,
    seen: &NodeReplies<ProspectSeen>,
    all_have_answered: bool,
) -> Option<Problem> {
    let groups = match preflight_queries_by_group(cx, copies, revisions) {
        Ok(groups) => groups,
        Err(problem) => return Some(problem),
    };
    let count = |of: fn(&PreflightQuery) -> usize| groups.iter().map(|(_, one)| of(one)).sum();
    let (unit_count, count): (usize, usize) = (
        count(|one| one.units.len()),
        count(|one| one.prospects.len()),
    );
    // Results are matched to the queried items by position.
    if units.iter().any(|(_, all)| all.len() != unit_count)
        || seen.iter().any(|(_, all)| all.len() != count)
    {
        let what = "the groups changed while the nodes were checking them";
        return Some(Problem::new(code::REFUSED, what, "try again"));
    }
    let (mut unit_range, mut resource_range) = (0..0, 0..0);
    for (group, query) in groups {
        unit_range = unit_range.end..unit_range.end + query.units.len();
        resource_range = resource_range.end..resource_range.end + query.prospects.len();
        let units = select_replies(units, &unit_range, &query.only);
        let seen = select_replies(seen, &resource_range, &query.only);
        let is_final = is_group_running(cx, &group) && all_are_members(cx, &query.only);
        let refusal = unit_refusal(&units).or_else(|| planned_resources::delegation_refusal(&seen));
        let refusal =
            refusal.or_else(|| super::new_copies::location_refusal(&seen, all_have_answered));
        let refusal = refusal.or_else(|| super::new_copies::stored_consent_refusal(&seen));
        let refusal = refusal.or_else(|| {
            let seen = all_have_answered.then_some(&seen)?;
            planned_resources::missing_script_refusal(seen).or_else(|| {
                planned_resources::missing_everywhere_refusal(seen).filter(|_| is_final)
            })
        });
        if let Some(problem) = refusal {
            return Some(with_group_prefix(&group, problem));
        }
    }
    None
}

fn preflight_queries_by_group(
    cx: &Context,
    copies: &Replication,
    revisions: &[Revision],
) -> Result<Vec<(String, PreflightQuery)>, Problem> {
    let effects: Vec<Effect> = revisions.iter().flat_map(Revision::effects).collect();
    let after = cx.node.replica().database().with(&effects);
    let images = ImageOwners::new(cx.node.views(), after.views());
    let mut groups = Vec::new();
    for name in revisions.iter().filter_map(Revision::group) {
        let Some(group) = after.views().configured_group(name) else {
            continue;
        };
        let before = cx.node.views().configured_group(name);
        Prospect::validate_group(before, group, &images)?;
        let mut prospects = Prospect::changed_between(before, group);
        if let Some(problem) = prospects.iter().find_map(Prospect::delegation_error) {
            return Err(with_group_prefix(name, problem));
        }
        prospects
            .retain(|one| one.needs_node_check() || is_group_running(cx, name) || one.is_guest());
        if prospects.iter().any(Prospect::makes_copies) {
            copies.may_replicate(cx, &group.only)?;
        }
        let query = PreflightQuery {
            units: new_units(before, group),
            prospects,
            only: group.only.clone(),
        };
        groups.push((name.to_owned(), query));
    }
    Ok(groups)
}

/// Returns whether all these nodes are online. An empty list means all nodes.
fn all_are_members(cx: &Context, only: &[String]) -> bool {
    let (nodes, members) = (&cx.node.views().nodes, cx.members());
    let is_member = |name: &String| {
        let node = nodes.get(name);
        node.is_some_and(|node| {
            node.evicted || node.number == cx.me || members.contains(&node.number)
        })
    };
    if only.is_empty() {
        nodes.keys().all(is_member)
    } else {
        only.iter().all(is_member)
    }
}

/// Returns the systemd services that the group did not have before.
fn new_units(before: Option<&Group>, after: &Group) -> Vec<String> {
    let unit = |one: &Resource| {
        one.parameters
            .get("unit")
            .filter(|_| TypeFacts::of(&one.kind).is_systemd_unit())
            .cloned()
    };
    let new = after.resources.values().filter_map(|one| {
        let known = before.and_then(|group| group.resources.get(&one.name));
        unit(one).filter(|new| known.and_then(unit).as_ref() != Some(new))
    });
    new.collect()
}

/// Returns the range of results that belongs to one group, from each node that may run that group.
fn select_replies<T: Clone>(
    all: &NodeReplies<T>,
    asked: &Range<usize>,
    only: &[String],
) -> Vec<(String, Vec<T>)> {
    let nodes = all.iter();
    let nodes = nodes.filter(|(node, _)| only.is_empty() || only.contains(node));
    nodes
        .filter_map(|(node, all)| Some((node.clone(), all.get(asked.clone())?.to_vec())))
        .collect()
}

fn with_group_prefix(group: &str, problem: Problem) -> Problem {
    let message = format!("group {group}: {}", problem.message);
    Problem { message, ..problem }
}
