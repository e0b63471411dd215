//! Describes each group's fencing method, for the status, for plans and for the cluster check.

use crate::base::conditions::{Condition, GroupDetails};
use crate::power::status::test_warnings;
use quorum_api::documents::GroupFencing;
use quorum_api::extensible::Fields;
use quorum_core::fencing::{
    FencingMethod, FencingWait, all_storage, capabilities, unaccepted_lease,
};
use quorum_core::level::Level;
use quorum_core::node::{Node, Now};
use quorum_core::placement::{Facts, State, Wait, tolerance};
use quorum_core::power::HEARTBEAT_WAIT;
use quorum_core::times::ClusterTimes;
use quorum_core::views::{Group, Views};
use std::collections::BTreeMap;
use std::time::Duration;

/// Returns the time from the loss of a group's node until the group may start elsewhere, excluding
/// the time that a power device takes.
pub(super) fn failover_time(
    times: &ClusterTimes,
    views: &Views,
    group: Option<&Group>,
) -> Duration {
    let wait = group.and_then(|group| group.fencing_wait);
    let wait = wait.map(|wait| wait.duration().unwrap_or(HEARTBEAT_WAIT));
    let tolerance = group.map(|group| tolerance(views, group));
    let longest = (times.lease + wait.unwrap_or_default()).max(tolerance.unwrap_or_default());
    times.with_drift_margin(longest) + times.stop(true)
}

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
        after_ms: method.map(|_| super::view::ms(after)),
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

/// Returns how the current assignment falls short of the protection that was set up, and the next
/// step. The first text follows the group's name.
pub(crate) fn shortfall(views: &Views, group: &Group) -> Option<(String, String)> {
    let node = views.nodes.get(group.node()?)?;
    let (name, on, assigned) = (&group.name, &node.name, group.assigned_fencing_method());
    if assigned == FencingMethod::Power && !capabilities::can_power_off(views, node) {
        let what = format!("cannot fail over by itself, because {on} has no usable power device");
        return Some((what, format!("qctl node fence {on} --test")));
    }
    match group.fencing_wait_on(views, node) {
        Err(method) => (method != assigned).then(|| {
            let what = format!("has proof={method}, which {on} cannot provide");
            (
                what,
                format!("set up the device, or run qctl group set {name} proof=auto"),
            )
        }),
        Ok(next) => {
            let next = next?.method();
            let is_weaker = group.fencing_wait.is_none_or(|wait| wait.method() < next);
            is_weaker.then(|| {
                let what = format!("is not yet protected by {next} fencing");
                (what, format!("qctl group restart {name}, or move it"))
            })
        }
    }
}

/// Returns a condition for each group that runs without a watchdog or power device that it should
/// have. Below level 7 only `proof` can require one, because an upgrade waits for a healthy cluster.
pub(super) fn conditions(views: &Views) -> impl Iterator<Item = Condition> {
    let is_auto_binding = views.cluster.has_level(Level::SEVEN);
    views.groups.values().filter_map(move |group| {
        let method = group.fencing_method;
        if !method.map_or(is_auto_binding, FencingMethod::stops_hung_host) {
            return None;
        }
        let (why, remedy) = unaccepted_lease(views, group).or_else(|| shortfall(views, group))?;
        Some(GroupDetails::FencingMissing { why, remedy }.about(&group.name))
    })
}
