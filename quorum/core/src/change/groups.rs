//! Creates, configures and deletes groups.

use super::moves::group_key;
use super::validator::{
    Validated, Validator, apply_settings, check_new_name, format_name_list, refuse,
};
use super::{NewResource, Setting, code};
use crate::database::Refusal;
use crate::views::{Group, ReferenceTarget, fields_of, key};
use quorum_advice::{Step, advice};
use std::collections::BTreeSet;

/// The measurement that an operator can reset like a setting.
const LONGEST_START: &str = "longest_start";

impl Validator<'_> {
    pub(super) fn create_group(
        &self,
        name: &str,
        settings: &[Setting],
        resources: &[NewResource],
    ) -> Validated {
        check_new_name("group", name)?;
        let mut edit = self.edit();
        apply_settings(&mut edit, &["groups", name], fields_of("groups"), settings)?;
        for resource in resources {
            self.write_resource(&mut edit, name, resource)?;
        }
        if self
            .database
            .below(&format!("groups/{name}"))
            .next()
            .is_none()
        {
            edit.set(key(&["groups", name, "wanted"]), true);
            return Ok(edit.into_effects());
        }
        let group = self.changeable_group(name)?;
        let given: BTreeSet<&String> = resources.iter().map(|resource| &resource.name).collect();
        let same = edit.into_effects().is_empty()
            && group.resources.keys().collect::<BTreeSet<_>>() == given;
        if same {
            return Ok(Vec::new());
        }
        let text = match suggest_set_command(group, resources) {
            Some(next) => {
                advice!(
                    "group {name} already exists. To change what it runs: {}",
                    next
                )
            }
            None => advice!(
                "group {name} already exists with different settings. Use {} or {}",
                Step::show_group(name),
                Step::set_group(name, "NAME=VALUE")
            ),
        };
        Err(refuse(code::REFUSED, text))
    }

    pub(super) fn set_group(&self, name: &str, settings: &[Setting]) -> Validated {
        let group = self.group(name)?;
        let mut edit = self.edit();
        let is_learnt = |one: &Setting| one.name == LONGEST_START;
        let (learnt, settings): (Vec<_>, Vec<_>) = settings.iter().cloned().partition(is_learnt);
        if learnt.iter().any(|one| !one.value.is_empty()) {
            let text = advice!(
                "the cluster measures {LONGEST_START}. To reset it: {}. To set a limit: {}",
                Step::set_group(name, format!("{LONGEST_START}=")),
                Step::set_resource(name, "RESOURCE", "start_s=SECONDS")
            );
            return Err(refuse(code::USAGE, text));
        }
        if !learnt.is_empty() {
            for one in self.views().instances_of(name).chain([group]) {
                edit.delete(group_key(one, LONGEST_START));
            }
        }
        apply_settings(&mut edit, &["groups", name], fields_of("groups"), &settings)?;
        // Setting the present value confirms what an eviction has left.
        if settings.iter().any(|setting| setting.name == "only") {
            edit.delete(key(&["groups", name, "narrowed"]));
        }
        Ok(edit.into_effects())
    }

    /// Deletes a group. It is stopped first and removed once its node reports the stop. Until then
    /// its name stays in use.
    pub(super) fn delete_group(&self, name: &str, yes: bool) -> Validated {
        let Some(group) = self.views().configured_group(name) else {
            let known = self
                .database
                .below(&format!("groups/{name}"))
                .next()
                .is_some();
            let broken = known.then(|| self.missing_object_refusal("group", "groups", name));
            return broken.map_or(Ok(Vec::new()), Err);
        };
        if group.deleting {
            return Ok(Vec::new());
        }
        let group = self.changeable_group(name)?;
        self.check_instances_deletable(group)?;
        self.check_no_unreported_guest(group)?;
        let is_assigned = self.views().is_assigned(name);
        if !yes {
            let nodes = self.views().members_of(name).filter_map(Group::node);
            let runs = if is_assigned {
                format!("is on {}", format_name_list(nodes))
            } else {
                "is not running".into()
            };
            let text = format!(
                "{name}, which {runs}, would be stopped and deleted. Its data on disks is kept"
            );
            return Err(Refusal::unconfirmed(text));
        }
        let mut edit = self.edit();
        let views = self.views();
        for named in [
            ReferenceTarget::After,
            ReferenceTarget::Apart,
            ReferenceTarget::With,
        ] {
            let named = named(name.to_owned());
            let naming = views.index.referrers(&named);
            for other in naming.filter_map(|other| views.configured_group(other)) {
                for (field, names) in other.group_lists() {
                    if names.iter().any(|one| one == name) {
                        self.remove_from_list(&mut edit, group_key(other, field), names, name);
                    }
                }
            }
        }
        if is_assigned {
            edit.set(group_key(group, "deleting"), true);
            edit.set(group_key(group, "released"), true);
        } else {
            edit.delete(key(&["groups", name]));
            edit.delete(key(&[crate::history::ROOT, name]));
        }
        Ok(edit.into_effects())
    }

    /// Removes `name` from the list stored at `key`. An instance's lists are its parent's.
    pub(super) fn remove_from_list(
        &self,
        edit: &mut crate::views::Edit<'_>,
        key: crate::database::Key,
        names: &[String],
        name: &str,
    ) {
        if super::instances::is_instance_key(&key) {
            return;
        }
        let rest: Vec<String> = names.iter().filter(|one| *one != name).cloned().collect();
        if rest.is_empty() {
            edit.delete(key);
        } else if rest.len() != names.len() {
            edit.set(key, rest);
        }
    }

    /// Returns the groups assigned to `node`.
    pub(super) fn groups_on<'g>(&'g self, node: &'g str) -> impl Iterator<Item = &'g Group> {
        self.views().groups_on(node)
    }
}

/// Returns the command that would update an existing resource, if `resources` gives one of its
/// parameters a different value.
fn suggest_set_command(group: &Group, resources: &[NewResource]) -> Option<Step> {
    resources.iter().find_map(|new| {
        let old = group.resources.get(&new.name)?;
        let differs = |setting: &&Setting| {
            let old = old.parameters.get(&setting.name);
            old.is_some_and(|old| *old != setting.value)
        };
        let Setting { name, value } = new.settings.iter().find(differs)?;
        Some(Step::set_resource(
            &group.name,
            &new.name,
            format!("{name}={value}"),
        ))
    })
}
