//! The preflight of health checks that a change sets.

use super::{Kinds, Parameters, Prospect, dependencies_in, is_provided_by_group, kinds_in};
use quorum_core::change::{Setting, Verb};
use quorum_core::health_check::{Target, is_check_setting};
use quorum_core::views::{Group, Resource, Views, is_resource_setting};
use quorum_resources::kinds::COMMAND;

/// The check settings of a change, each with its resource's name.
struct CheckSettings<'a> {
    group: &'a str,
    kinds: Kinds<'a>,
    settings: Vec<(&'a str, &'a Setting)>,
}

#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "no other change has resource settings"
)]
fn check_settings<'a>(
    verb: &'a Verb,
    views: &'a Views,
    is_selected: fn(&str) -> bool,
) -> Option<CheckSettings<'a>> {
    let (group, new, changed) = match verb {
        Verb::CreateGroup {
            group, resources, ..
        } => (group, &resources[..], None),
        Verb::AddResource { group, resource } => (group, std::slice::from_ref(resource), None),
        Verb::SetResource {
            group,
            resource,
            settings,
        } => (group, &[][..], Some((resource, settings))),
        _ => return None,
    };
    let mut kinds = views
        .configured_group(group)
        .map(kinds_in)
        .unwrap_or_default();
    for one in new {
        kinds.insert(&one.name, (&one.kind, dependencies_in(&one.settings)));
    }
    let all = new
        .iter()
        .map(|one| (&one.name, &one.settings))
        .chain(changed);
    let all = all.flat_map(|(name, settings)| settings.iter().map(|one| (name.as_str(), one)));
    let settings = all.filter(|(resource, Setting { name, value })| {
        let is_setting = kinds
            .get(resource)
            .is_some_and(|(kind, _)| is_resource_setting(kind, name));
        is_setting && is_selected(name) && !value.is_empty()
    });
    Some(CheckSettings {
        settings: settings.collect(),
        group,
        kinds,
    })
}

/// Returns the check programs that a change sets.
pub(super) fn programs_of(verb: &Verb, views: &Views) -> Vec<Prospect> {
    let Some(CheckSettings {
        group,
        kinds,
        settings,
    }) = check_settings(verb, views, is_check_setting)
    else {
        return Vec::new();
    };
    let checks = settings.into_iter().filter(|(_, one)| one.name == "check");
    checks
        .filter_map(|(name, one)| program(group, name, one.value.parse().ok()?, &kinds))
        .collect()
}

/// Returns the check programs that differ between two states of a group.
pub(super) fn programs_between(before: Option<&Group>, after: &Group) -> Vec<Prospect> {
    let target = |one: &Resource| Some(one.check.as_ref()?.target.clone());
    let kinds = kinds_in(after);
    let changed = after.resources.iter().filter(|(name, one)| {
        before.and_then(|group| target(group.resources.get(*name)?)) != target(one)
    });
    changed
        .filter_map(|(name, one)| program(&after.name, name, target(one)?, &kinds))
        .collect()
}

/// Describes a check program as an unchanged command, so that nodes test only whether it exists.
fn program(group: &str, resource: &str, target: Target, kinds: &Kinds<'_>) -> Option<Prospect> {
    let Target::Program(line) = target else {
        return None;
    };
    let parameters = Parameters::from([("command".to_owned(), line)]);
    Some(Prospect {
        group: group.to_owned(),
        name: format!("the check of {resource}"),
        kind: COMMAND.to_owned(),
        before: Some(parameters.clone()),
        parameters,
        is_brought: is_provided_by_group(resource, kinds),
        ..Prospect::default()
    })
}
