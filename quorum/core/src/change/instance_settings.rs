//! Gives running instances the settings that restart no ordinary resource, without an update.
//!
//! An instance runs a copy of its parent's resources, and restarts when the two differ. A change
//! that affects only how a resource is supervised therefore goes into the copies as well. If an
//! instance differs in anything else, it keeps its whole copy until its update: a new check may fit
//! only the new command.

use super::validator::Validator;
use crate::database::{Database, Effect, Value};
use crate::health_check::is_check_setting;
use crate::views::{copied_values, key};
use std::collections::BTreeMap;

/// The settings, other than those of the health check, that apply to a running resource.
const SUPERVISION_SETTINGS: [&str; 8] = [
    "restart",
    "restarts_max",
    "restarts_within_s",
    "looks_alive_s",
    "is_alive_s",
    "start_s",
    "stop_s",
    "reload_signal",
];

impl Validator<'_> {
    /// Returns the effects that bring such settings from the parents in `after` to their instances.
    pub(super) fn pass_settings_to_instances(&self, after: &Database) -> Vec<Effect> {
        let views = after.views();
        let mut effects = Vec::new();
        for parent in views.parents.changed_since(&self.views().parents) {
            let wanted = BTreeMap::from_iter(copied_values(after, parent));
            // A failed instance needs the restart that its update brings.
            let instances = views.instances_of(parent);
            let sound = instances.filter(|one| one.failed.is_none() && !one.update.has_failed);
            for instance in sound.filter(|one| one.update.is_outdated) {
                let copy = BTreeMap::from_iter(copied_values(after, &instance.name));
                let Some(changes) = supervision_changes(&copy, &wanted) else {
                    continue;
                };
                for (resource, name, value) in changes {
                    let key = key(&["groups", &instance.name, "resources", resource, name]);
                    effects.push(match value {
                        Some(value) => Effect::Set(key, value.clone()),
                        None => Effect::Delete(key),
                    });
                }
            }
        }
        effects
    }
}

/// Returns each resource, setting and new value in which `copy` differs from `wanted`, or `None` if
/// one of the differences needs a restart.
fn supervision_changes<'a>(
    copy: &'a BTreeMap<String, Value>,
    wanted: &'a BTreeMap<String, Value>,
) -> Option<Vec<(&'a str, &'a str, Option<&'a Value>)>> {
    let removed = copy.keys().filter(|path| !wanted.contains_key(*path));
    let paths = wanted.keys().chain(removed);
    let differing = paths.filter(|path| copy.get(*path) != wanted.get(*path));
    differing
        .map(|path| {
            let (resource, name) = path.split_once('/')?;
            let applies = is_check_setting(name) || SUPERVISION_SETTINGS.contains(&name);
            applies.then(|| (resource, name, wanted.get(path)))
        })
        .collect()
}
