//! The list of the resource types' declarations, and the lookups in it.

use super::standby::{gate::GatedResource, is_replicated};
use super::{Kind, Outcome, Place, ResourceTypeInfo, Trouble};
use super::{
    address, command, custom, filesystem, mirror, nfs, ocf, postgresql, probe, program, unit, vm,
    volume_group,
};
use crate::launch::account::Account;
use quorum_core::kinds::{ALL, TypeFacts};
use quorum_core::migration;
use quorum_core::nfs::EXPORT_PREFIX;
use quorum_core::views::{Content, Resource};
use std::collections::BTreeMap;

/// One entry for each type that the core knows. The array length enforces this.
static KINDS: [ResourceTypeInfo; ALL.len()] = [
    command::DECLARATION,
    address::DECLARATION,
    probe::DECLARATION,
    ocf::DECLARATION,
    program::DECLARATION,
    filesystem::DECLARATION,
    mirror::DECLARATION,
    postgresql::DECLARATION,
    unit::DECLARATION,
    unit::TIMER_DECLARATION,
    vm::DECLARATION,
    volume_group::DECLARATION,
    nfs::DECLARATION,
];

/// Returns all built-in resource types.
#[must_use]
pub fn kinds() -> &'static [ResourceTypeInfo] {
    &KINDS
}

/// Looks up a built-in type by the rules of [`TypeFacts::of`].
pub(super) fn declaration_of(kind: &str) -> Option<&'static ResourceTypeInfo> {
    let name = TypeFacts::of(kind).name;
    KINDS.iter().find(|about| about.facts.name == name)
}

/// Looks up a type by name.
///
/// # Errors
/// Fails if this version does not know the type.
pub fn look_up_type(kind: &str) -> Result<&'static ResourceTypeInfo, Trouble> {
    let family = kind.split(':').next().unwrap_or_default();
    let found = KINDS
        .iter()
        .chain([&*custom::DECLARATION])
        .find(|about| about.name == family);
    found.ok_or_else(|| {
        let names: Vec<&str> = KINDS.iter().map(|about| about.name).collect();
        let names = names.join(", ");
        Trouble(format!(
            "unknown resource type {kind:?}; this version of qctl supports {names}"
        ))
    })
}

/// Returns what a parameter of this type can hold. Unless the type declares it, that is anything.
#[must_use]
pub fn content_of(kind: &str, parameter: &str) -> Content {
    let facts = TypeFacts::of(kind);
    let is_from_cluster = matches!(parameter, migration::TARGET | migration::ADDRESS);
    if is_from_cluster || facts.address_parameter == Some(parameter) {
        return Content::Harmless;
    }
    let is_export = facts.name == nfs::DECLARATION.name && parameter.starts_with(EXPORT_PREFIX);
    let name = if is_export { EXPORT_PREFIX } else { parameter };
    let mut declared = declaration_of(kind)
        .into_iter()
        .flat_map(|it| it.parameters);
    let declared = declared.find(|one| one.name == name);
    declared.map_or(Content::Secret, |one| one.content)
}

/// Returns whether the parameter `user` names this user, or a process of the resource's unit on this
/// node belongs to it. The lookup may block.
#[must_use]
pub fn runs_as(resource: &Resource, uid: u32) -> bool {
    let is_named = |name: &String| {
        let (user, _group) = name.split_once(':').unwrap_or((name, ""));
        Account::find(user, "").is_ok_and(|account| account.uid().as_raw() == uid)
    };
    resource.parameters.get("user").is_some_and(is_named) || unit::runs_as(resource, uid)
}

/// Creates a resource without starting it.
///
/// # Errors
/// Fails if the type is unknown or the parameters are invalid.
pub fn open(place: Place) -> Result<Box<dyn Kind>, Trouble> {
    let about = look_up_type(&place.kind)?;
    let new = about.new.ok_or_else(|| {
        let text = format!("a resource of type {} has no worker", about.name);
        Trouble(text)
    })?;
    if is_replicated(&place.kind, &place.parameters) {
        return Ok(Box::new(GatedResource::new(place.clone(), new(place)?)));
    }
    new(place)
}

/// Validates the parameters for a resource of this type.
///
/// # Errors
/// Returns what is wrong with the parameters.
pub fn check(kind: &str, parameters: &BTreeMap<String, String>) -> Outcome {
    let place = Place {
        kind: kind.to_owned(),
        parameters: parameters.clone(),
        ..Place::default()
    };
    match look_up_type(kind)?.hooks.check {
        Some(check) => check(place),
        None => open(place).map(drop),
    }
}

/// Returns the parameters of the instance of a type that this host has configured as `name`.
///
/// # Errors
/// Fails if there is no such instance, or if it cannot be taken over.
pub fn existing_parameters(kind: &str, name: &str) -> Result<BTreeMap<String, String>, Trouble> {
    let unsupported = || Trouble(format!("a resource of type {kind} cannot be taken over"));
    look_up_type(kind)?.hooks.existing.ok_or_else(unsupported)?(name)
}

#[cfg(test)]
mod tests {
    use super::{check, kinds, look_up_type};
    use crate::kinds::COMMAND;
    use quorum_core::change::COMMAND_PARAMETERS;
    use quorum_core::kinds::LAUNCH_PARAMETERS;
    use quorum_core::views::Resource;
    use std::collections::BTreeMap;

    fn error_text(kind: &str, parameters: &[(&str, &str)]) -> String {
        let owned = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
        let parameters: BTreeMap<String, String> = parameters.iter().map(owned).collect();
        check(kind, &parameters).map_or_else(|why| why.0, |()| String::new())
    }

    #[test]
    fn invalid_types_and_parameters_are_reported() {
        assert_eq!(error_text("command", &[("command", "sleep 1")]), "");
        let odd = [("command", "sleep 1"), ("notify", "perhaps")];
        assert!(error_text("command", &odd).contains("yes or no"));
        assert!(error_text("command", &[("command", "'")]).contains("cannot parse"));
        assert!(error_text("command", &[]).contains("missing parameter"));
        assert!(error_text("teapot", &[]).contains("supports command"));
    }

    #[test]
    fn the_cluster_takes_every_parameter_of_a_command() {
        let parameters = look_up_type(COMMAND).unwrap().parameters.iter();
        let parameters: Vec<&str> = parameters.map(|one| one.name).collect();
        assert_eq!(
            parameters,
            [&COMMAND_PARAMETERS[..], &LAUNCH_PARAMETERS].concat()
        );
    }

    #[test]
    fn every_type_embeds_its_own_facts() {
        for (about, facts) in kinds().iter().zip(quorum_core::kinds::ALL) {
            assert_eq!((about.name, &about.facts), (facts.name, facts));
        }
    }

    #[test]
    fn exactly_the_replicated_types_declare_a_standby() {
        for about in kinds() {
            // Only with an agent is `ocf` a type.
            let kind = about.name.replace("ocf", "ocf:heartbeat:redis");
            let replicates = Resource::replicates(&kind, Some("yes"));
            assert_eq!(about.hooks.standby.is_some(), replicates, "{kind}");
        }
    }

    #[test]
    fn every_type_rejects_missing_required_parameters() {
        for about in kinds() {
            if about.parameters.iter().any(|one| one.is_needed) {
                assert_ne!(error_text(about.name, &[]), "", "{}", about.name);
            }
        }
    }
}
