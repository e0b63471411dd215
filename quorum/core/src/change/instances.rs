//! Keeps the instances of each parent in step with its settings and with the cluster's nodes.

use super::moves::group_key;
use super::validator::{Validated, Validator, refuse};
use super::{Change, Verb, code};
use crate::database::{Database, Key};
use crate::history;
use crate::kinds::TypeFacts;
use crate::views::{
    Edit, FieldWriter, Group, Instances, NAME_BYTES_MAX, Resource, Views, copied_values, fields_of,
    instance_name, key, split_instance_name,
};
use quorum_advice::{Step, advice};
use std::collections::BTreeSet;

/// An upper bound on the encoded size of `groups/PARENT@KEY/resources/` in an effect.
const KEY_PREFIX_BYTES_MAX: usize = 2 * NAME_BYTES_MAX + 32;

impl Validator<'_> {
    /// Refuses a verb that would configure a single instance.
    pub(super) fn check_configures_no_instance(&self, verb: &Verb) -> Validated<()> {
        if let Verb::SetGroup { group, .. }
        | Verb::RenameGroup { group, .. }
        | Verb::AddResource { group, .. }
        | Verb::SetResource { group, .. }
        | Verb::RemoveResource { group, .. }
        | Verb::StartResource { group, .. }
        | Verb::StopResource { group, .. }
        | Verb::Follow { group, .. }
        | Verb::Unfollow { group, .. } = verb
            && let Some(parent) = self.views().groups.get(group).and_then(Group::parent)
        {
            let text = format!("{group} is an instance: make this change to {parent} instead");
            return Err(refuse(code::REFUSED, text));
        }
        Ok(())
    }

    /// Refuses to delete a single instance, or a parent with a held instance.
    pub(super) fn check_instances_deletable(&self, group: &Group) -> Validated<()> {
        let name = &group.name;
        if let Some(parent) = group.parent() {
            let setting = group.bound_node().map_or("instances=N", |_| "only=NODES");
            let text = advice!(
                "{name} is an instance. Use {}, or {}",
                Step::stop_group(name),
                Step::set_group(parent, setting)
            );
            return Err(refuse(code::REFUSED, text));
        }
        let mut held = self.views().instances_of(name).filter(|one| one.held);
        held.try_for_each(|instance| self.changeable_group(&instance.name).map(drop))
    }

    /// Refuses to move a parent, or an instance that is bound to its node.
    pub(super) fn check_movable(&self, group: &Group) -> Validated<()> {
        let name = group.configured_name();
        let text = match group.instances {
            Some(Instances::All) => advice!(
                "{name} runs on every node and does not move. To stop it on one: {}",
                Step::stop_group(format!("{name}@NODE"))
            ),
            Some(Instances::Count(_)) if group.is_parent() => {
                advice!(
                    "{name} has instances. To move one: {}",
                    Step::move_group(format!("{name}@1"))
                )
            }
            Some(Instances::Count(_)) | None => return Ok(()),
        };
        Err(refuse(code::REFUSED, text))
    }

    /// Refuses `start` or `unhold` of an instance while its parent is stopped or held.
    pub(super) fn check_parent_allows(&self, verb: &Verb) -> Validated<()> {
        let parent_of = |name| self.views().parents.get(split_instance_name(name)?.0);
        let is_held = |one: &&Group| self.database.get(group_key(one, "hold").as_str()).is_some();
        let text = if let Verb::StartGroup { group } = verb
            && let Some(Group { name, .. }) = parent_of(group).filter(|one| !one.wanted)
        {
            advice!("all of {name} is stopped: {}", Step::start_group(name))
        } else if let Verb::UnholdGroup { group } = verb
            && let Some(Group { name, .. }) = parent_of(group).filter(is_held)
        {
            advice!("all of {name} is held: {}", Step::unhold_group(name))
        } else {
            return Ok(());
        };
        Err(refuse(code::REFUSED, text))
    }

    /// Returns the effects of `edit`, followed by those of `verb` for each instance of the group.
    pub(super) fn with_instances(
        &self,
        name: &str,
        edit: Edit<'_>,
        verb: impl Fn(&Self, &str) -> Validated,
    ) -> Validated {
        let mut effects = edit.into_effects();
        for instance in self.views().instances_of(name).filter(|one| !one.deleting) {
            effects.extend(verb(self, &instance.name)?);
        }
        Ok(effects)
    }

    /// Returns the effects that create and remove instances after a change has led to `after`.
    pub(super) fn reconcile_instances(&self, after: &Views) -> Validated {
        let before = self.views();
        let mut names = BTreeSet::from_iter(after.parents.changed_since(&before.parents));
        if !after.nodes.changed_since(&before.nodes).is_empty() {
            names.extend(after.parents.keys());
        }
        let mut effects = Vec::new();
        for name in names {
            let (old, new) = (before.configured_group(name), after.configured_group(name));
            let mut edit = self.edit();
            if let Some((old, new)) = old.zip(new) {
                self.change_mode(&mut edit, old, new)?;
                if has_new_shared_values(old, new) {
                    let instances = before.instances_of(name);
                    effects.extend(instances.flat_map(|one| self.reset_failures(one)));
                }
            }
            let due = new.map(|new| due_instances(after, new)).unwrap_or_default();
            for instance in before.instances_of(name) {
                if due.contains(&instance.name) {
                    edit.delete(group_key(instance, "deleting"));
                } else if instance.assignment.is_some() {
                    edit.set(group_key(instance, "deleting"), true);
                } else {
                    edit.delete(key(&["groups", &instance.name]));
                    edit.delete(key(&[history::ROOT, &instance.name]));
                }
            }
            let [was_wanted, wanted] = [old, new].map(|one| one.is_some_and(|one| one.wanted));
            for name in &due {
                let is_stale =
                    |one: &Group| one.wanted != wanted && (one.deleting || was_wanted != wanted);
                if after.groups.get(name).is_none_or(is_stale) {
                    edit.set(key(&["groups", name, "wanted"]), wanted);
                }
            }
            effects.extend(edit.into_effects());
        }
        Ok(effects)
    }

    /// Checks that the planner will be able to copy each changed parent's resources.
    pub(super) fn check_room_for_copies(&self, after: &Database) -> Validated<()> {
        let views = after.views();
        for name in views.parents.changed_since(&self.views().parents) {
            let values = copied_values(after, name).into_iter();
            let each: usize = values
                .map(|(path, value)| KEY_PREFIX_BYTES_MAX + path.len() + value.bytes())
                .sum();
            let instances = views
                .instances_of(name)
                .filter(|one| one.wanted && !one.deleting);
            let copies = instances
                .filter(|one| one.update.copied.is_none() || one.update.is_outdated)
                .count();
            if copies > 0
                && (each > Change::BYTES_MAX || after.bytes() + copies * each > after.bytes_limit())
            {
                let text = format!(
                    "the resources of {name} are too large to store for each instance: shorten their parameters, or use fewer instances"
                );
                return Err(refuse(code::REFUSED, text));
            }
        }
        Ok(())
    }

    /// Handles a change between no instances, a number of them, and one on every node.
    fn change_mode(&self, edit: &mut Edit<'_>, old: &Group, new: &Group) -> Validated<()> {
        let mode = |group: &Group| group.instances.map(|one| one == Instances::All);
        if mode(old) == mode(new) {
            return Ok(());
        }
        let name = &old.name;
        if self.views().is_assigned(name) {
            let text = advice!(
                "while {name} runs, instances can only change from one number to another. First \
                 run: {}",
                Step::stop_group(name)
            );
            return Err(refuse(code::REFUSED, text));
        }
        // Instances would inherit whatever state the group has left.
        let fields = fields_of("groups").iter();
        for field in fields.filter(|one| one.by == FieldWriter::Cluster && one.name != "hold") {
            edit.delete(group_key(old, field.name));
        }
        edit.delete(key(&[history::ROOT, name]));
        Ok(())
    }
}

/// Returns whether `key` belongs to an instance.
pub(super) fn is_instance_key(key: &Key) -> bool {
    let name = key.below("groups").and_then(|rest| rest.split('/').next());
    name.and_then(split_instance_name).is_some()
}

/// Returns the names of the instances that a group should have.
fn due_instances(views: &Views, group: &Group) -> BTreeSet<String> {
    let name = |key: &str| instance_name(&group.name, key);
    match group.instances.filter(|_| !group.deleting) {
        None => BTreeSet::new(),
        Some(Instances::Count(count)) => (1..=count).map(|n| name(&n.to_string())).collect(),
        Some(Instances::All) => (views.nodes.values())
            .filter(|node| !node.evicted)
            .filter(|node| group.only.is_empty() || group.only.contains(&node.name))
            .map(|node| name(&node.name))
            .collect(),
    }
}

/// Returns whether a resource was started, stopped or cleared, which needs no update.
fn has_new_shared_values(old: &Group, new: &Group) -> bool {
    new.resources.values().any(|new| {
        let old = old.resources.get(&new.name);
        old.is_some_and(|old| (old.wanted, old.cleared) != (new.wanted, new.cleared))
    })
}

/// Checks the rules about instances for an ordinary group or a parent.
pub(super) fn check_group(views: &Views, group: &Group) -> Validated<()> {
    let name = &group.name;
    let invalid = |text: String| Err(refuse(code::USAGE, text));
    if let Some(leader) = group
        .with
        .iter()
        .find(|one| views.parents.contains_key(*one))
    {
        return invalid(format!(
            "{name} cannot stay with {leader}, which has instances: use needs or needs_here"
        ));
    }
    if group.keeps_running && group.instances != Some(Instances::All) {
        return invalid(format!(
            "{name} can have drain=keep only with instances=all"
        ));
    }
    if group.update.settle_s.is_some() && group.instances.is_none() {
        return invalid(format!("{name} can have settle_s only with instances"));
    }
    if group.instances.is_none() {
        return Ok(());
    }
    if !group.with.is_empty() || group.standby_of.is_some() {
        return invalid(format!(
            "{name} has instances, so it cannot follow one group: remove with and standby_of"
        ));
    }
    for resource in group.resources.values() {
        if let Some(why) = single_node_reason(group, resource) {
            return invalid(format!(
                "{name} cannot have instances, because {name}.{} {why}. Put it into a group of its own",
                resource.name
            ));
        }
    }
    Ok(())
}

/// Returns why a resource must not run on several nodes at once.
fn single_node_reason(group: &Group, resource: &Resource) -> Option<&'static str> {
    let facts = TypeFacts::of(&resource.kind);
    let is_promotable = facts.is_agent() && resource.parameters.contains_key("promotable");
    Some(if facts.address_parameter.is_some() {
        "is an address"
    } else if facts.is_guest() {
        "is a virtual machine"
    } else if is_promotable || group.replicated().any(|one| one.name == resource.name) {
        "has a single primary"
    } else if resource.is_on_quorum_disk() || !facts.is_shareable(&resource.parameters) {
        "can be active on only one node"
    } else if !resource.follows.is_empty() {
        "has files that follow it"
    } else {
        return None;
    })
}
