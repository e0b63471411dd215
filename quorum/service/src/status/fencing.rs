//! Describes each group's fencing method, for the status, for plans and for the cluster check.

use crate::power::status::test_warnings;
use quorum_api::documents::GroupFencing;
use quorum_api::extensible::Fields;
use quorum_core::fencing::{FencingMethod, FencingWait, all_storage};
use quorum_core::node::{Node, Now};
use quorum_core::placement::{Facts, State, Wait, tolerance};
use quorum_core::times::ClusterTimes;
use quorum_core::times::text::whole_ms;
use quorum_core::verdict::{failover_time, shortfall};
use quorum_core::views::{Group, Views};
use std::collections::BTreeMap;

/// Returns the name and the fencing of each of `groups`.
pub(crate) fn documents<'a>(
    node: &Node,
    times: &ClusterTimes,
    now: Now,
    groups: impl Iterator<Item = &'a Group>,
) -> impl Iterator<Item = (String, GroupFencing)> {
    let (views, seen) = (node.views(), node.node_facts(now.at));
    let members = views.nodes.keys().filter(|name| seen.is_member(name));
    let obstacles: BTreeMap<&str, String> = members
        .filter_map(|name| Some((name.as_str(), seen.power_off_obstacle(views, name)?)))
        .collect();
    let unproven: BTreeMap<&str, _> = views
        .nodes
        .values()
        .filter_map(|one| Some((one.name.as_str(), test_warnings(one).into_iter().next()?)))
        .collect();
    groups.map(move |group| {
        let mut document = document(node, &seen, times, now, group);
        if group.fencing_wait == Some(FencingWait::Power)
            && let Some(why) = group.node().and_then(|on| obstacles.get(on))
        {
            document
                .warning
                .get_or_insert(format!("may not fail over by itself, because {why}"));
        }
        if group.fencing_wait == Some(FencingWait::Power)
            && let Some((what, next)) = group.node().and_then(|on| unproven.get(on))
        {
            document
                .warning
                .get_or_insert(format!("relies on power fencing, but {what}: {next}"));
        }
        let of_disks = quorum_core::data_disks::warnings(views, group);
        let all = document.warning.take().into_iter().chain(of_disks);
        document.warning = all.reduce(|first, next| format!("{first}. It also {next}"));
        (group.name.clone(), document)
    })
}

fn document(
    node: &Node,
    seen: &Facts,
    times: &ClusterTimes,
    now: Now,
    group: &Group,
) -> GroupFencing {
    let setting = group.proof_setting();
    let method = group.node().map(|_| group.assigned_fencing_method());
    let after = failover_time(times, node.views(), Some(group));
    let mut text = match method {
        Some(FencingMethod::Power) => {
            format!("power, after about {after:.1?} plus the time to power off")
        }
        Some(method) => format!("{method}, after about {after:.1?}"),
        None => format!("{setting}, from the next start"),
    };
    let tolerance = tolerance(node.views(), group);
    if method.is_some() && tolerance > times.lease {
        text += &format!(" (tolerate_s={})", tolerance.as_secs());
    }
    let awaits_power_off = method == Some(FencingMethod::Power)
        && group.node().is_some_and(|on| !seen.is_member(on))
        && matches!(
            node.state_of(now, &group.name),
            Some(State::Waiting(Wait::Fencing { .. }))
        );
    Fields::<GroupFencing> {
        setting: setting.to_owned(),
        method: method.map(|method| method.to_string()),
        after_ms: method.map(|_| whole_ms(after)),
        text,
        unfenced_storage: storage_names(node.views(), group),
        warning: shortfall(node.views(), group).map(|(what, next)| format!("{what}: {next}")),
        awaits_power_off,
    }
    .into()
}

pub(crate) fn storage_names(views: &Views, group: &Group) -> Vec<String> {
    all_storage(views, group)
        .iter()
        .map(ToString::to_string)
        .collect()
}
