//! Preflight checks of systemd services. The cluster takes control of a service on every node that
//! may run the service's group. This module queries those nodes before the change, and rejects the
//! change if any of them lacks the service.

use quorum_api::admin::Problem;
use quorum_core::change::{Setting, Verb, code};
use quorum_core::kinds::TypeFacts;
use quorum_core::views::Views;
use quorum_resources::kinds::unit;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The parameter that names a resource's systemd service.
const UNIT_PARAMETER: &str = "unit";

/// One node's findings for a service.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct UnitSeen {
    unit: String,
    is_there: bool,
    /// Why the service cannot be used even though it exists.
    trouble: Option<String>,
    /// Whether the service starts at boot.
    is_enabled: bool,
    /// An explanation and a suggested alternative. Set if the service would delegate its work to
    /// another daemon, where the cluster could not stop the work in time.
    handed_on: Option<(String, String)>,
}

/// Returns the services that this change would turn into resources.
#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "no other change names services"
)]
pub(crate) fn units_named_by(verb: &Verb, views: &Views) -> Vec<String> {
    let unit_in = |settings: &[Setting]| value_of(settings, UNIT_PARAMETER);
    let units: Vec<Option<String>> = match verb {
        // Repeating the command that created a resource changes nothing.
        Verb::CreateGroup { group, .. } if views.configured_group(group).is_some() => Vec::new(),
        Verb::AddResource { group, resource }
            if views
                .configured_group(group)
                .is_some_and(|known| known.resources.contains_key(&resource.name)) =>
        {
            Vec::new()
        }
        Verb::CreateGroup { resources, .. } => {
            let units = resources
                .iter()
                .filter(|one| TypeFacts::of(&one.kind).is_systemd_unit());
            units.map(|one| unit_in(&one.settings)).collect()
        }
        Verb::AddResource { resource, .. } if TypeFacts::of(&resource.kind).is_systemd_unit() => {
            vec![unit_in(&resource.settings)]
        }
        Verb::SetResource {
            group,
            resource,
            settings,
        } => {
            let known = views.configured_group(group);
            let known = known.and_then(|group| group.resources.get(resource));
            let is_unit = known.is_some_and(|known| TypeFacts::of(&known.kind).is_systemd_unit());
            vec![unit_in(settings).filter(|_| is_unit)]
        }
        Verb::SetConfig { entries } => {
            let units = entries.iter().map(|(key, value)| {
                let names: Vec<&str> = key.split('/').collect();
                let [
                    "groups",
                    group,
                    "resources",
                    name,
                    "parameters",
                    UNIT_PARAMETER,
                ] = names[..]
                else {
                    return None;
                };
                let known = views.configured_group(group)?.resources.get(name)?;
                value
                    .text()
                    .filter(|_| TypeFacts::of(&known.kind).is_systemd_unit())
                    .map(str::to_owned)
            });
            units.collect()
        }
        _ => return Vec::new(),
    };
    units.into_iter().flatten().collect()
}

pub(crate) fn value_of(settings: &[Setting], name: &str) -> Option<String> {
    let found = settings.iter().find(|setting| setting.name == name);
    found
        .map(|setting| setting.value.clone())
        .filter(|value| !value.is_empty())
}

pub(crate) fn inspect(name: &str) -> UnitSeen {
    let seen = UnitSeen {
        unit: name.to_owned(),
        ..UnitSeen::default()
    };
    match unit::exists(name) {
        Ok(is_there) => UnitSeen {
            is_there,
            is_enabled: is_there && unit::is_enabled(name).unwrap_or(false),
            handed_on: unit::detect_delegation(name)
                .map(|handed_on| (handed_on.why(), handed_on.instead)),
            ..seen
        },
        Err(why) => UnitSeen {
            trouble: Some(why.0),
            ..seen
        },
    }
}

/// Returns an error, with advice, if a service is missing or unusable on any node.
pub(crate) fn unit_refusal(seen: &[(String, Vec<UnitSeen>)]) -> Option<Problem> {
    let all = seen
        .iter()
        .flat_map(|(node, units)| units.iter().map(move |unit| (node, unit)));
    let handed_on = all
        .clone()
        .find_map(|(_, unit)| Some((&unit.unit, unit.handed_on.as_ref()?)));
    if let Some((unit, (why, instead))) = handed_on {
        return Some(Problem::new(
            code::REFUSED,
            format!("{unit}: {why}"),
            instead.clone(),
        ));
    }
    let missing = all
        .filter(|(_, unit)| !unit.is_there)
        .map(|(node, unit)| match &unit.trouble {
            Some(trouble) => format!("{node}: {trouble}"),
            None => format!("{node} has no unit {}", unit.unit),
        });
    let missing: Vec<String> = missing.collect();
    if missing.is_empty() {
        return None;
    }
    let has_all = |units: &Vec<UnitSeen>| units.iter().all(|unit| unit.is_there);
    let able = seen.iter().filter(|(_, units)| has_all(units));
    let able: Vec<&str> = able.map(|(node, _)| node.as_str()).collect();
    let next = if able.is_empty() {
        "install the script on every node that can run the group".to_owned()
    } else {
        format!(
            "install the unit there too, or restrict the group to the other nodes: only={}",
            able.join(",")
        )
    };
    Some(Problem::new(code::REFUSED, missing.join("; "), next))
}

/// Returns a remark for each service that will no longer start at boot.
pub(crate) fn boot_remarks(seen: &[(String, Vec<UnitSeen>)]) -> Vec<String> {
    let mut nodes: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (node, units) in seen {
        for unit in units.iter().filter(|unit| unit.is_enabled) {
            nodes.entry(&unit.unit).or_default().push(node);
        }
    }
    let text = nodes.into_iter().map(|(unit, nodes)| {
        let nodes = nodes.join(", ");
        format!("{unit} no longer starts at boot on {nodes}; the cluster starts it instead")
    });
    text.collect()
}

#[cfg(test)]
mod tests {
    use super::{UnitSeen, boot_remarks, unit_refusal};

    fn unit_inspection(unit: &str, is_there: bool, is_enabled: bool) -> UnitSeen {
        UnitSeen {
            unit: unit.to_owned(),
            is_there,
            is_enabled,
            ..UnitSeen::default()
        }
    }

    #[test]
    fn refusal_names_the_nodes_with_and_without_the_service() {
        let all = [
            (
                "a".to_owned(),
                vec![unit_inspection("db@sales", true, true)],
            ),
            (
                "b".to_owned(),
                vec![unit_inspection("db@sales", false, false)],
            ),
            (
                "c".to_owned(),
                vec![unit_inspection("db@sales", true, true)],
            ),
        ];
        let problem = unit_refusal(&all).unwrap();
        assert_eq!(problem.message, "b has no unit db@sales");
        assert!(problem.next.ends_with("only=a,c"), "{}", problem.next);
        let mut handed_on = unit_inspection("docker", true, true);
        handed_on.handed_on = Some(("another".to_owned(), "podman".to_owned()));
        let problem = unit_refusal(&[("a".to_owned(), vec![handed_on])]).unwrap();
        let text = (problem.message.as_str(), problem.next.as_str());
        assert_eq!(text, ("docker: another", "podman"));
        let able = [all[0].clone(), all[2].clone()];
        assert_eq!(unit_refusal(&able), None);
        let text = "db@sales no longer starts at boot on a, c; the cluster starts it instead";
        assert_eq!(boot_remarks(&able), [text]);
    }
}
