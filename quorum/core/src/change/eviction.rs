//! Evicts a node, and removes its name from the settings that list it.
//!
//! A group whose `only` allows a single node is taken to need no failover target. If an eviction
//! has caused that, the group is marked as *narrowed* until an operator sets `only` again.

use super::moves::group_key;
use super::validator::{Validated, Validator, format_name_list, refuse};
use super::{Verb, code};
use crate::database::{Effect, Key, Refusal, Value};
use crate::views::{Edit, FieldWriter, Group, Instances, ReferenceTarget, form_of, key};
use quorum_advice::{Advice, Step, advice};

/// Returns the group's setting `only`, if an eviction has left it a single node and no operator has
/// confirmed that.
#[must_use]
pub fn narrowed_setting(group: &Group) -> Option<&str> {
    let is_narrow = group.only.len() == 1 && group.bound_node().is_none();
    group.narrowed.as_deref().filter(|_| is_narrow)
}

impl Validator<'_> {
    pub(super) fn evict(&self, name: &str, yes: bool) -> Validated {
        let Some(node) = self.views().nodes.get(name) else {
            let known = self
                .database
                .below(&format!("nodes/{name}"))
                .next()
                .is_some();
            let broken = known.then(|| self.missing_object_refusal("node", "nodes", name));
            return broken.map_or(Ok(Vec::new()), Err);
        };
        if node.evicted {
            return Ok(Vec::new());
        }
        if name == self.seen.owner {
            let text = advice!(
                "{name} owns the quorum disk. Run {} first, then evict it from another node",
                Step::leave_cluster(name)
            );
            return Err(refuse(code::REFUSED, text));
        }
        let mut edit = self.edit();
        edit.delete(key(&["nodes", name, "fingerprint"]));
        edit.set(key(&["nodes", name, "evicted"]), true);
        self.forget_copies_on(&mut edit, name);
        let narrowed = self.remove_from_settings(&mut edit, name)?;
        let effects = edit.into_effects();
        if yes {
            return Ok(effects);
        }
        let movable = self
            .groups_on(name)
            .filter(|one| one.bound_node().is_none());
        let assigned = format_name_list(movable.map(|group| &group.name));
        let settings = self.settings_warning(name, &effects, &narrowed);
        let (copies, quorum) = (self.last_copies_on(name), self.write_quorum_warning(name));
        let power = self.power_off_warning(name);
        let mut risk = advice!(
            "{name} would need a new invitation to rejoin. Groups that would start elsewhere: \
             {assigned}. {}{copies}{}{power}",
            settings,
            quorum
        );
        risk.text
            .truncate(risk.text.trim_end_matches(['.', ' ']).len());
        Err(Refusal::unconfirmed(risk))
    }

    /// Removes the node from every list of nodes, and returns the groups that this narrows.
    fn remove_from_settings(&self, edit: &mut Edit<'_>, name: &str) -> Validated<Vec<String>> {
        let views = self.views();
        let naming = ReferenceTarget::Node(name.to_owned());
        let naming = views.index.referrers(&naming);
        let naming = naming.filter_map(|group| views.configured_group(group));
        let mut narrowed = Vec::new();
        for group in naming.filter(|group| group.parent().is_none()) {
            if group.only == [name] {
                let group = &group.name;
                let text = advice!(
                    "{group} can run only on {name}. First run: {}",
                    Step::set_group(group, "only=OTHERS")
                );
                return Err(refuse(code::REFUSED, text));
            }
            self.remove_from_node_list(edit, group_key(group, "only"), name);
            self.remove_from_node_list(edit, group_key(group, "prefer"), name);
            let is_one_of_two = group.only.len() == 2 && group.only.iter().any(|one| one == name);
            if is_one_of_two && group.instances != Some(Instances::All) {
                narrowed.push(group.name.clone());
                edit.set(group_key(group, "narrowed"), true);
            }
        }
        for kind in views.types.values() {
            self.remove_from_node_list(edit, key(&["types", &kind.name, "only"]), name);
        }
        Ok(narrowed)
    }

    /// Removes `name` from the stored list, which unlike its view still contains the labels.
    fn remove_from_node_list(&self, edit: &mut Edit<'_>, key: Key, name: &str) {
        let stored = self.database.get(key.as_str()).and_then(Value::list);
        self.remove_from_list(edit, key, stored.unwrap_or_default(), name);
    }

    /// Describes the settings that `effects` change, and the failover that the eviction ends.
    fn settings_warning(&self, name: &str, effects: &[Effect], narrowed: &[String]) -> Advice {
        let changes = Vec::from_iter(effects.iter().filter_map(|one| self.describe_setting(one)));
        let mut text = String::new();
        if !changes.is_empty() {
            let listed = format_name_list(&changes);
            let rest = if changes.iter().all(|one| listed.contains(one)) {
                ""
            } else {
                ", which --dry-run lists"
            };
            text += &format!("Settings that would change: {listed}{rest}. ");
        }
        let remaining = self.views().nodes.values().filter(|node| !node.evicted);
        if !narrowed.is_empty() {
            let groups = format_name_list(narrowed);
            text += &format!("Groups that would have no failover target: {groups}. ");
        } else if remaining.count() == 2 {
            text += "Only one node would remain, so nothing could fail over. ";
        }
        if text.is_empty() {
            return Advice::default();
        }
        let replace = Step::invite_replacement(name);
        advice!(
            "{text}To replace {name} instead, which keeps all settings: {}. ",
            replace
        )
    }

    /// Describes an effect on a setting of a group or type, and returns `None` for any other.
    fn describe_setting(&self, effect: &Effect) -> Option<String> {
        let (Effect::Set(key, _) | Effect::Delete(key)) = effect;
        let field = form_of(key.as_str()).filter(|field| field.by == FieldWriter::People)?;
        let object = match Vec::from_iter(key.names())[..] {
            ["groups", group, _] => group.to_owned(),
            ["types", kind, _] => format!("the type {kind}"),
            _ => return None,
        };
        let (field, old) = (field.name, self.database.get(key.as_str())?);
        Some(match effect {
            Effect::Set(_, new) => format!("{field}={old} of {object} becomes {field}={new}"),
            Effect::Delete(_) => format!("{field}={old} of {object} is removed"),
        })
    }

    /// Returns the effects that unmark each narrowed group whose `only` an operator has changed.
    pub(super) fn unmark_narrowed(&self, verb: &Verb, effects: &[Effect]) -> Vec<Effect> {
        if matches!(verb, Verb::EvictNode { .. } | Verb::RenameNode { .. }) {
            return Vec::new();
        }
        let mut edit = self.edit();
        for effect in effects {
            let (Effect::Set(changed, _) | Effect::Delete(changed)) = effect;
            let group = changed.as_str().strip_prefix("groups/");
            if let Some(group) = group.and_then(|rest| rest.strip_suffix("/only")) {
                edit.delete(key(&["groups", group, "narrowed"]));
            }
        }
        let mut unmarks = edit.into_effects();
        unmarks.retain(|one| !effects.contains(one));
        unmarks
    }
}
