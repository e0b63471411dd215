//! The two endpoints of a migration, which a node runs like groups.

use super::assignments::spec;
use crate::SharedMap;
use crate::guest::NETWORK;
use crate::kinds::TypeFacts;
use crate::migration::{self, GUEST, ObservedStep, Stage, Step};
use crate::resource::{Assigned, Checks, GroupReport, Remark, Restart, Spec};
use crate::views::{Group, Node, Resource, Views};
use std::collections::BTreeMap;
use std::time::Duration;

/// Always restart a migration step that dies, because the migration cannot end until the step
/// reports a result.
const STEP_RESTART_POLICY: Restart = Restart {
    times: u32::MAX,
    within: Duration::from_mins(1),
    moves_group: false,
};
/// A step that reports no progress for this long is started again.
const PROGRESS_TIMEOUT: Duration = Duration::from_mins(2);
/// A migration step needs no health checks once it has reported its result.
const STEP_CHECKS: Checks = Checks {
    quick: Duration::from_hours(1),
    thorough: Duration::from_hours(1),
};

/// Returns the names of a group's migration endpoints, each with this node's assignment for it. A
/// deleted group has no assignments.
pub(super) fn assignments_for_group(
    views: &Views,
    name: &str,
    own: &Node,
) -> [(String, Option<Assigned>); 2] {
    let group = views.groups.get(name);
    let stage = group.and_then(|group| Some((group, group.migration.as_ref()?)));
    let source = stage.filter(|(group, _)| group.node() == Some(&own.name));
    let source =
        source.and_then(|(group, open)| endpoint_assignment(views, group, open.stage.steps()));
    let target = stage.filter(|(_, open)| open.to == own.name && open.stage != Stage::Resume);
    let target = target.and_then(|(group, _)| endpoint_assignment(views, group, &[Step::Receive]));
    [
        (migration::source_side(name), source),
        (migration::target_side(name), target),
    ]
}

fn endpoint_assignment(views: &Views, group: &Group, steps: &[Step]) -> Option<Assigned> {
    let (open, guest) = (group.migration.as_ref()?, group.live_guest()?);
    let mut parameters = guest.effective_parameters();
    let mut put = |name: &str, value| parameters.insert(name.to_owned(), value);
    // The target's parameters must not change when the guest is reassigned to it, because that
    // would restart the target's step and destroy the copy.
    if steps != [Step::Receive] {
        put(migration::ADDRESS, target_address(views, guest, &open.to));
        put(migration::TARGET, open.to.clone());
        put(
            migration::ASSIGNMENT,
            group.assignment.as_ref()?.at.to_string(),
        );
    }
    let resources = steps.iter().map(|step| {
        let spec = Spec {
            kind: format!("{GUEST}:{}", step.name()),
            parameters: parameters.clone(),
            restart: STEP_RESTART_POLICY,
            start_within: PROGRESS_TIMEOUT,
            stop_within: Duration::from_secs(5),
            checks: STEP_CHECKS,
            own_monitor: false,
            cleared: None,
            ..spec(guest)
        };
        (step.name().to_owned(), spec)
    });
    let resources: BTreeMap<String, Spec> = resources.collect();
    (!resources.is_empty()).then_some(Assigned {
        assignment: open.since,
        released: false,
        held: false,
        resources,
    })
}

/// Returns the address to which the guest is copied, or an empty string if the target has none in
/// the chosen network.
fn target_address(views: &Views, guest: &Resource, to: &str) -> String {
    let mut all = views.nodes.get(to).into_iter().flat_map(Node::ips);
    let Some(network) = guest.parameters.get(NETWORK) else {
        return all
            .next()
            .map_or_else(|| to.to_owned(), |ip| ip.to_string());
    };
    let network = views.networks.get(network);
    let found = all.find(|ip| network.is_some_and(|network| network.prefix.has(*ip)));
    found.map(|ip| ip.to_string()).unwrap_or_default()
}

/// Adjusts the group's own assignment for a migration.
pub(super) fn adjust_group_assignment(group: &Group, assigned: &mut Assigned) {
    let stage = group.migration.as_ref().map(|open| open.stage);
    if stage.is_some_and(|stage| stage == Stage::Quiet || stage.has_begun()) {
        assigned
            .resources
            .retain(|_, spec| TypeFacts::of(&spec.kind).is_guest());
    }
    // Once the migration may be under way, do not restart a missing guest: it could be running on
    // the target.
    assigned.held |= stage.is_some_and(Stage::has_begun);
    if let Some(since) = group.continues {
        let guests = assigned.resources.values_mut();
        for guest in guests.filter(|spec| TypeFacts::of(&spec.kind).is_guest()) {
            let name = migration::MIGRATION_ID_PARAMETER.to_owned();
            guest.parameters.insert(name, since.to_string());
        }
    }
}

/// Extracts the results of the migration steps from an endpoint's report. `all` contains the
/// reports that arrived together with that report.
pub(super) fn extract_verdicts<'a>(
    group: &str,
    endpoint: &'a GroupReport,
    all: &SharedMap<String, GroupReport>,
) -> impl Iterator<Item = ObservedStep> + use<'a> {
    let is_alone = all.get(group).is_none_or(|own| own.resources.len() <= 1);
    endpoint.resources.keys().filter_map(move |name| {
        let Remark::Verdict(verdict) = endpoint.remark_if_online(name)? else {
            return None;
        };
        Some(ObservedStep {
            migration: endpoint.assignment,
            step: Step::of(name)?,
            verdict: verdict.clone(),
            is_alone,
        })
    })
}
