//! Maps the resources of groups to a monitor's commands.
//!
//! A monitor tracks commands by name. Each command is started with a tag, which the monitor reports
//! back. The tag identifies the unit and its assignment, so a restarted service can find out what
//! is running.

use super::ResourceContext;
use quorum_api::published::fence;
use quorum_core::Instant;
use quorum_core::kinds::TypeFacts;
use quorum_core::resource::{Checks, Restart, Spec, Unit};
use quorum_core::secret::SPEC_PARAMETER;
use quorum_core::times::text::whole_ms;
use quorum_resources::kinds::worker::{CHARGE, Charge, ROLE};
use quorum_resources::kinds::{COMMAND, Place, Trouble, argv, look_up_type, notifies};
use quorum_resources::launch;
use quorum_resources::monitor::Start;
use quorum_resources::secrets::DIRECTORY_VAR;
use std::collections::BTreeMap;
use std::time::Duration;

/// Returns what a monitor must start for this unit: the unit's command, or a worker.
pub(super) fn build_start_request(
    unit: &Unit,
    spec: &Spec,
    context: &ResourceContext,
    until: Instant,
) -> Result<Start, Trouble> {
    let is_command = TypeFacts::of(look_up_type(&spec.kind)?.name).is_command();
    let has_launcher = is_command && launch::is_needed(&spec.parameters);
    let command = if has_launcher {
        vec!["/proc/self/exe".to_owned(), launch::ROLE.to_owned()]
    } else if is_command {
        argv(&spec.parameters)?
    } else {
        // Run the worker from the monitor's own executable, so that the monitor knows the type of
        // the resource that it must hide from clients and clean up.
        vec!["/proc/self/exe".to_owned(), ROLE.to_owned()]
    };
    let place = unit_place(unit, spec, context);
    let mut start = Start::new(name_of(unit), tag_of(unit), command, until);
    start.notifies = !is_command || has_launcher || notifies(&spec.parameters)?;
    start.environment = [
        ("QCTL_CLUSTER", &context.cluster),
        ("QCTL_NODE", &context.node),
        ("QCTL_GROUP", &unit.group),
        ("QCTL_RESOURCE", &unit.resource),
        ("QCTL_FENCE", &fence(unit.assignment).to_string()),
    ]
    .into_iter()
    .map(|(name, value)| (name, value.as_str()))
    .chain(quorum_resources::kinds::instance_variable(&unit.group))
    .map(|(name, value)| (name.to_owned(), value.to_owned()))
    .collect();
    if has_launcher {
        let parameters = serde_json::json!(spec.parameters).to_string();
        start
            .environment
            .insert(launch::PARAMETERS_VAR.to_owned(), parameters);
    }
    if let Some(directory) = &place.secrets {
        start
            .environment
            .insert(DIRECTORY_VAR.to_owned(), directory.display().to_string());
    }
    if !is_command {
        let charge = Charge {
            place: place.clone(),
            quick_ms: whole_ms(spec.checks.quick),
            thorough_ms: whole_ms(spec.checks.thorough),
            patience_ms: whole_ms(spec.start_within),
            held: Some(context.held.join(&unit.group)),
        };
        let charge = serde_json::to_string(&charge).map_err(|why| Trouble(why.to_string()))?;
        start.environment.insert(CHARGE.to_owned(), charge);
    }
    start.place = Some(place);
    Ok(start)
}

fn unit_place(unit: &Unit, spec: &Spec, context: &ResourceContext) -> Place {
    let mut place = Place::of_resource(
        &context.cluster,
        &context.node,
        &unit.group,
        &unit.resource,
        &spec.kind,
    );
    place.assignment = unit.assignment.to_string();
    place.parameters.clone_from(&spec.parameters);
    if place.parameters.remove(SPEC_PARAMETER).is_some() {
        place.secrets = Some(context.secrets.join(&unit.group).join(&unit.resource));
    }
    place.last_run_s = spec.last_run_s;
    place.silent.clone_from(&context.unreachable);
    place.folder = quorum_resources::kinds::standby::is_replicated(&spec.kind, &spec.parameters)
        .then(|| context.copies.join(&unit.group).join(&unit.resource));
    place
}

/// Returns the monitor's name for a unit. Monitors accept only plain names, so a checksum
/// distinguishes names that are equal after sanitizing.
pub(crate) fn name_of(unit: &Unit) -> String {
    let whole = format!("{}/{}", unit.group, unit.resource);
    let plain = |c: char| if c.is_ascii_alphanumeric() { c } else { '-' };
    let readable: String = whole.chars().map(plain).take(40).collect();
    format!("{readable}-{:08x}", crc32fast::hash(whole.as_bytes()))
}

/// Returns the tag with which a unit is started.
pub(crate) fn tag_of(unit: &Unit) -> String {
    format!("{} {} {}", unit.assignment, unit.group, unit.resource)
}

pub(crate) fn parse_tag(text: &str) -> Option<Unit> {
    let mut words = text.split(' ');
    let (assignment, group, resource) = (words.next()?, words.next()?, words.next()?);
    Some(Unit {
        group: group.to_owned(),
        assignment: assignment.parse().ok()?,
        resource: resource.to_owned(),
    })
}

/// Returns a placeholder spec for a running unit that the database has not described yet.
pub(super) fn unknown_spec() -> Spec {
    Spec {
        kind: COMMAND.to_owned(),
        parameters: BTreeMap::new(),
        needs: Vec::new(),
        restart: Restart::default(),
        start_within: Duration::from_mins(3),
        stop_within: Duration::from_secs(10),
        checks: Checks::default(),
        own_monitor: false,
        cleared: None,
        last_run_s: None,
    }
}

#[cfg(test)]
mod tests {
    use super::{name_of, parse_tag, tag_of};
    use quorum_core::resource::Unit;

    #[test]
    fn tag_round_trips_and_similar_names_stay_distinct() {
        let unit = |group: &str| Unit {
            group: group.into(),
            assignment: "7.12".parse().expect("a position"),
            resource: "postgresql@sales".into(),
        };
        assert_eq!(parse_tag(&tag_of(&unit("db"))), Some(unit("db")));
        assert_ne!(name_of(&unit("a.b")), name_of(&unit("a-b")));
    }
}
