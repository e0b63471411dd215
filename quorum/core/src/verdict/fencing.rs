//! How long a failover waits for fencing, and where a group lacks the method that it should have.

use super::details::{Condition, GroupDetails};
use crate::Step;
use crate::fencing::{FencingMethod, capabilities, unaccepted_lease};
use crate::level::Level;
use crate::placement::tolerance;
use crate::power::HEARTBEAT_WAIT;
use crate::times::ClusterTimes;
use crate::views::{Group, Views};
use std::time::Duration;

/// Returns the time from the loss of a group's node until the group may start elsewhere, excluding
/// the time that a power device takes.
pub fn failover_time(times: &ClusterTimes, views: &Views, group: Option<&Group>) -> Duration {
    let wait = group.and_then(|group| group.fencing_wait);
    let wait = wait.map(|wait| wait.duration().unwrap_or(HEARTBEAT_WAIT));
    let tolerance = group.map(|group| tolerance(views, group));
    let longest = (times.lease + wait.unwrap_or_default()).max(tolerance.unwrap_or_default());
    times.with_drift_margin(longest) + times.stop(true)
}

/// Returns how the current assignment falls short of the protection that was set up, and the next
/// step. The first text follows the group's name.
pub fn shortfall(views: &Views, group: &Group) -> Option<(String, String)> {
    let node = views.nodes.get(group.node()?)?;
    let (name, on, assigned) = (&group.name, &node.name, group.assigned_fencing_method());
    if assigned == FencingMethod::Power && !capabilities::can_power_off(views, node) {
        let what = format!("cannot fail over by itself, because {on} has no usable power device");
        return Some((what, Step::test_fencing(on).to_string()));
    }
    match group.fencing_wait_on(views, node) {
        Err(method) => (method != assigned).then(|| {
            let what = format!("has proof={method}, which {on} cannot provide");
            (
                what,
                format!(
                    "set up the device, or run {}",
                    Step::set_group(name, "proof=auto")
                ),
            )
        }),
        Ok(next) => {
            let next = next?.method();
            let is_weaker = group.fencing_wait.is_none_or(|wait| wait.method() < next);
            is_weaker.then(|| {
                let what = format!("is not yet protected by {next} fencing");
                (what, format!("{}, or move it", Step::restart_group(name)))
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
