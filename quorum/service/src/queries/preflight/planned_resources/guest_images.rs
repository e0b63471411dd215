//! Keeps `config set` from returning a guest to an abandoned image.

use super::{Parameters, conflict};
use quorum_api::admin::Problem;
use quorum_core::change::Verb;
use quorum_core::views::Views;
use quorum_resources::kinds::vm::check_not_outdated;
use std::collections::BTreeMap;

pub(super) fn check_raw_change(verb: &Verb, views: &Views) -> Result<(), Problem> {
    let (Verb::SetConfig { entries } | Verb::ImportConfig { entries }) = verb else {
        return Ok(());
    };
    let mut changed = BTreeMap::new();
    for (key, value) in entries {
        let names = Vec::from_iter(key.split('/'));
        if let [
            "groups",
            name,
            "resources",
            resource,
            "parameters",
            parameter,
        ] = names[..]
            && let Some(group) = views.groups.get(name)
            && let Some(guest) = group.guests().find(|one| one.name == resource)
            && let Some(text) = value.text()
        {
            let entry = changed.entry((name, resource));
            let after: &mut Parameters =
                &mut entry.or_insert_with(|| (group, guest.parameters.clone())).1;
            after.insert(parameter.to_owned(), text.to_owned());
        }
    }
    for ((name, resource), (group, after)) in changed {
        check_not_outdated(group, resource, &after).map_err(|why| conflict(name, why))?;
    }
    Ok(())
}
