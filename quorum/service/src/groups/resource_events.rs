//! Logs the state changes of local resources.

use super::{Resources, followed, guests};
use crate::base::Context;
use crate::base::event_text::resource_event;
use quorum_arbiter::host::now;
use quorum_core::resource::{ResourceUpdate, State};

/// Logs a state change of a local resource, with the operation that caused it and its duration.
pub(crate) fn report_resource_event(
    cx: &Context,
    resources: &mut Resources,
    update: &ResourceUpdate,
) {
    let awaits_check =
        matches!(update, ResourceUpdate::Online(unit) if cx.node.awaits_health_check(unit));
    if awaits_check || guests::report_migration(cx, update) {
        return;
    }
    let name = cx.name_of(cx.me);
    let Some((unit, mut happening)) = resource_event(update, &name) else {
        return;
    };
    let details = &mut happening.details;
    let ordered_at = resources
        .pending_since
        .remove(&(unit.group.clone(), unit.resource.clone()));
    // A monitor repeats `Online` with each new status message of the resource.
    let is_repeated = matches!(update, ResourceUpdate::Online(_))
        && followed::local_resource_state(cx, unit) == Some(&State::Online);
    if is_repeated && ordered_at.is_none() {
        return;
    }
    if let Some(ordered_at) = ordered_at {
        let took = now().saturating_since(ordered_at).as_millis();
        details.insert(
            "took_ms".into(),
            u64::try_from(took).unwrap_or(u64::MAX).into(),
        );
    }
    let has_failed = happening.kind == "resource-failed";
    if has_failed && followed::local_resource_state(cx, unit) == Some(&State::Starting) {
        details.insert("task".into(), "start".into());
    } else if has_failed {
        let group = cx.node.views().groups.get(&unit.group);
        let resource = group.and_then(|group| group.resources.get(&unit.resource));
        let interval = resource.map_or(0, |resource| resource.looks_alive_interval.as_secs());
        details.insert("interval_ms".into(), (interval * 1000).into());
    }
    cx.journal.log_event(happening);
}
