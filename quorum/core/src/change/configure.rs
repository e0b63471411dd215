//! One step of `qctl config apply`: several objects get a new configuration in one transaction.
//!
//! Each revision carries a digest of the configuration that it was planned from. The digest
//! excludes the object's state, so a failover after planning does not invalidate the step, but
//! another operator's change does.

use super::code;
use super::validator::{Validated, Validator, check_new_name, refuse};
use crate::database::{Database, Effect, Key, Value};
use crate::views::{FieldWriter, form_of};
use crate::wire;
use minicbor::{Decode, Encode};
use quorum_advice::{Step, advice};
use std::collections::BTreeSet;

/// The changes to one object's configuration.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub struct Revision {
    /// The key of the object, such as `groups/web`. Each key of an application is an object of its
    /// own.
    #[n(0)]
    pub object: String,
    /// The [`digest`] of the object when the plan was made.
    #[n(1)]
    pub seen: u32,
    /// Full keys with their new values. `None` removes a setting, a resource or the object itself.
    #[n(2)]
    pub changes: Vec<(String, Option<Value>)>,
}

impl Revision {
    /// Returns the object's name if it is a group.
    #[must_use]
    pub fn group(&self) -> Option<&str> {
        self.object.strip_prefix("groups/")
    }

    /// Returns the changes as unvalidated effects. Use them only to preview the result, never to
    /// write it.
    pub fn effects(&self) -> impl Iterator<Item = Effect> {
        self.changes.iter().filter_map(|(key, value)| {
            let key = key.parse().ok()?;
            Some(match value {
                Some(value) => Effect::Set(key, value.clone()),
                None => Effect::Delete(key),
            })
        })
    }

    pub(super) fn removes_object(&self) -> bool {
        matches!(&self.changes[..], [(key, None)] if *key == self.object)
    }

    /// Returns whether the revision reads and writes only its own object. Removing a group also
    /// edits the lists of other groups, and application keys can be below each other.
    fn is_self_contained(&self) -> bool {
        !self.removes_object() && !Key::is_application_change(&self.object)
    }
}

/// Returns whether the key is configuration, as opposed to state.
#[must_use]
pub fn is_configuration(key: &str) -> bool {
    Key::is_application_change(key)
        || form_of(key).is_some_and(|field| field.by != FieldWriter::Cluster)
}

/// Returns the configuration of one object, with full keys.
#[must_use]
pub fn configured<'a>(database: &'a Database, object: &'a str) -> Vec<(&'a Key, &'a Value)> {
    if Key::is_application_change(object) {
        return database.get_key_value(object).into_iter().collect();
    }
    let below = database.below(object);
    below
        .filter(|(key, _)| is_configuration(key.as_str()))
        .collect()
}

/// Returns a checksum of one object's configuration.
#[must_use]
pub fn digest(database: &Database, object: &str) -> u32 {
    crc32fast::hash(&wire::to_bytes(&configured(database, object)))
}

impl Validator<'_> {
    pub(super) fn configure(&self, revisions: &[Revision]) -> Validated {
        let mut effects = Vec::new();
        // Each revision must see the earlier ones. Every version of the views costs a copy of their
        // indexes, so effects are applied only before a revision that they can affect.
        let mut database = self.database.reader_snapshot();
        let (mut applied, mut unapplied_objects) = (0, BTreeSet::new());
        let mut was_self_contained = true;
        for revision in revisions {
            let is_self_contained = revision.is_self_contained();
            let is_repeated = unapplied_objects.contains(&revision.object);
            if is_repeated || !is_self_contained || !was_self_contained {
                database.apply_effects(&effects[applied..]);
                applied = effects.len();
                unapplied_objects.clear();
            }
            unapplied_objects.insert(&revision.object);
            was_self_contained = is_self_contained;
            let more = Validator::new(&database, self.seen, self.position).revise(revision)?;
            if more.is_empty() {
                continue;
            }
            if digest(self.database, &revision.object) != revision.seen {
                let object = &revision.object;
                let text = advice!(
                    "{object} has changed since the plan was made. Run {} again for a new plan",
                    Step::apply_config()
                );
                return Err(refuse(code::REFUSED, text));
            }
            effects.extend(more);
        }
        Ok(effects)
    }

    fn revise(&self, revision: &Revision) -> Validated {
        let object = parse_key(&revision.object)?;
        let names: Vec<&str> = object.names().collect();
        match names[..] {
            ["apps", ..] => self.revise_application(object.clone(), revision),
            ["groups", group] if revision.removes_object() => self.delete_group(group, true),
            ["groups", group] => self.revise_group(group, revision),
            ["networks" | "types" | "alerts", _] if revision.removes_object() => {
                let mut edit = self.edit();
                edit.delete(object.clone());
                Ok(edit.into_effects())
            }
            ["nodes", node] => {
                self.node(node)?;
                self.write_chosen_changes(revision, |_| true)
            }
            ["cluster"] | ["networks" | "types" | "alerts", _] => {
                self.write_chosen_changes(revision, |_| true)
            }
            _ => Err(non_config_key_refusal(object.as_str())),
        }
    }

    /// Sets or removes an application key. Unlike `config delete`, removing a key keeps its
    /// subkeys.
    fn revise_application(&self, key: Key, revision: &Revision) -> Validated {
        let mut edit = self.edit();
        match &revision.changes[..] {
            [(changed, Some(value))] if changed == key.as_str() => edit.set(key, value.clone()),
            [(changed, None)] if changed == key.as_str() => {
                if self.database.get(changed).is_some() {
                    edit.delete(key);
                    for (below, value) in self.database.below(changed) {
                        edit.set(below.clone(), value.clone());
                    }
                }
            }
            _ => return Err(non_config_key_refusal(key.as_str())),
        }
        Ok(edit.into_effects())
    }

    fn revise_group(&self, name: &str, revision: &Revision) -> Validated {
        check_new_name("group", name)?;
        if self.database.below(&revision.object).next().is_none() {
            return self.write_chosen_changes(revision, |_| true);
        }
        let group = self.group(name)?;
        let wanted = format!("groups/{name}/wanted");
        let resources = format!("groups/{name}/resources/");
        let mut effects = self.write_chosen_changes(revision, |key| key.starts_with(&resources))?;
        if !effects.is_empty() || group.deleting {
            self.changeable_group(name)?;
        }
        if !effects.is_empty() {
            effects.extend(self.reset_failures(group));
        }
        effects.extend(self.write_chosen_changes(revision, |key| {
            key != wanted && !key.starts_with(&resources)
        })?);
        let wanted_change = revision.changes.iter().find(|(key, _)| *key == wanted);
        match wanted_change.and_then(|(_, value)| value.as_ref()?.flag()) {
            Some(true) if !group.wanted => effects.extend(self.start_group(name)?),
            Some(false) if group.wanted => effects.extend(self.stop_group(name)?),
            Some(_) | None => {}
        }
        Ok(effects)
    }

    /// Writes the chosen changes, each checked against its field.
    fn write_chosen_changes(
        &self,
        revision: &Revision,
        is_chosen: impl Fn(&str) -> bool,
    ) -> Validated {
        let mut edit = self.edit();
        for (text, value) in revision.changes.iter().filter(|(key, _)| is_chosen(key)) {
            let key = parse_key(text)?;
            let rest = key.below(&revision.object);
            let rest = rest.ok_or_else(|| non_config_key_refusal(text))?;
            let is_resource = revision.group().is_some()
                && matches!(rest.split('/').collect::<Vec<_>>()[..], ["resources", _]);
            let field = form_of(text).filter(|field| field.by != FieldWriter::Cluster);
            match (value, field) {
                (None, None) if is_resource => edit.delete(key),
                (_, None) => return Err(non_config_key_refusal(text)),
                (None, Some(field)) => {
                    if let Some(resource) = text.strip_suffix("/follows")
                        && field.name == "follows"
                    {
                        edit.delete(parse_key(&format!("{resource}/files"))?);
                        edit.delete(parse_key(&format!("{resource}/unstored"))?);
                    }
                    edit.delete(key);
                }
                (Some(value), Some(field)) => {
                    let checked = field.form.check(value);
                    checked.map_err(|why| refuse(code::USAGE, format!("{key} {why}")))?;
                    edit.set(key, value.clone());
                }
            }
        }
        Ok(edit.into_effects())
    }
}

fn parse_key(key: &str) -> Validated<Key> {
    key.parse()
        .map_err(|why| refuse(code::USAGE, format!("{key:?} is not a valid key: {why}")))
}

fn non_config_key_refusal(key: &str) -> crate::database::Refusal {
    let text = format!("{key} is not a configuration key in this version");
    refuse(code::USAGE, text)
}
