//! Changes to the resources of a group.

use super::moves::group_key;
use super::validator::{Validated, Validator, apply_settings, check_new_name, refuse};
use super::{NewResource, Setting, Verb, code};
use crate::database::{Database, Effect, Key, Value};
use crate::health_check::CHECK_OPTIONS;
use crate::kinds::{COMMAND, LAUNCH_PARAMETERS, TypeFacts};
use crate::level::Level;
use crate::views::{Edit, Group, check_name, fields_of, form_of, is_resource_setting, key};
use quorum_advice::{Step, advice};

/// The similarity above which a name is suggested as a correction. 1 means identical.
const SIMILARITY_MIN: f64 = 0.7;

/// The parameters that a command resource takes at every protocol level.
pub const COMMAND_PARAMETERS: [&str; 2] = ["command", "notify"];

impl Validator<'_> {
    pub(super) fn add_resource(&self, group: &str, new: &NewResource) -> Validated {
        let existing = self
            .changeable_group(group)?
            .resources
            .contains_key(&new.name);
        let mut edit = self.edit();
        self.write_resource(&mut edit, group, new)?;
        let effects = edit.into_effects();
        if existing && !effects.is_empty() {
            let name = &new.name;
            let text = advice!(
                "resource {group}.{name} already exists with different settings. To change it: {}",
                Step::set_resource(group, name, "NAME=VALUE")
            );
            return Err(refuse(code::REFUSED, text));
        }
        Ok(effects)
    }

    pub(super) fn write_resource(
        &self,
        edit: &mut Edit<'_>,
        group: &str,
        new: &NewResource,
    ) -> Validated<()> {
        check_new_name("resource", &new.name)?;
        let kind = key(&["groups", group, "resources", &new.name, "kind"]);
        let value = Value::from(new.kind.as_str());
        let field = form_of(kind.as_str()).expect("a resource has a kind");
        if let Err(why) = Key::check_name(&new.kind).map_err(|why| why.to_string()) {
            let text = format!("{} has an invalid type {:?}: {why}", new.name, new.kind);
            return Err(refuse(code::USAGE, text));
        }
        let checked = field.form.check(&value);
        checked.map_err(|why| refuse(code::USAGE, format!("the type of {} {why}", new.name)))?;
        edit.set(kind, value);
        self.refuse_unknown_parameters(group, &new.name, &new.kind, &new.settings)?;
        write_settings(edit, group, &new.name, &new.kind, &new.settings)
    }

    pub(super) fn set_resource(&self, group: &str, name: &str, settings: &[Setting]) -> Validated {
        let (changed, resource) = self.resource(group, name)?;
        self.refuse_unknown_parameters(group, name, &resource.kind, settings)?;
        let mut edit = self.edit();
        write_settings(&mut edit, group, name, &resource.kind, settings)?;
        // Removing a health check removes its options too.
        let given = |name: &str| settings.iter().rfind(|one| one.name == name);
        if given("check").is_some_and(|check| check.value.is_empty()) {
            for option in CHECK_OPTIONS.into_iter().filter(|one| given(one).is_none()) {
                edit.delete(key(&["groups", group, "resources", name, option]));
            }
        }
        Ok(self.with_failures_reset(changed, edit))
    }

    /// Refuses unknown parameters of a command resource. If an earlier version already accepted
    /// such a parameter, it may stay until it is removed.
    fn refuse_unknown_parameters(
        &self,
        group: &str,
        name: &str,
        kind: &str,
        settings: &[Setting],
    ) -> Validated<()> {
        if !TypeFacts::of(kind).is_command() {
            return Ok(());
        }
        let fields = fields_of("resources").iter();
        let fields = fields.filter(|field| is_resource_setting(COMMAND.name, field.name));
        let known = fields.map(|field| field.name).chain(COMMAND_PARAMETERS);
        let known: Vec<&str> = known.chain(LAUNCH_PARAMETERS).collect();
        let present = self.views().groups.get(group);
        let present = present.and_then(|group| group.resources.get(name));
        let is_allowed = |setting: &Setting| {
            let value = present.and_then(|resource| resource.parameters.get(&setting.name));
            let adds_nothing = value == Some(&setting.value) || setting.value.is_empty();
            adds_nothing || known.contains(&setting.name.as_str())
        };
        let Some(Setting { name, .. }) = settings.iter().find(|setting| !is_allowed(setting))
        else {
            return Ok(());
        };
        let nearest = known.iter().map(|known| (strsim::jaro(known, name), known));
        let nearest = nearest.max_by(|(one, _), (other, _)| one.total_cmp(other));
        let next = match nearest.filter(|(likeness, _)| *likeness > SIMILARITY_MIN) {
            Some((_, meant)) => format!("did you mean {meant}?"),
            None => format!("valid parameters: {}", known.join(", ")),
        };
        let text = format!("unknown parameter {name:?} for a command; {next}");
        Err(refuse(code::USAGE, text))
    }

    /// Returns the edit's effects. If there are any, also resets the group's failures, which
    /// applied to the old configuration. A permanently failed group is an exception, because its
    /// node may still report the last failure. Its failures are kept until the node retries the
    /// group.
    pub(super) fn with_failures_reset(&self, group: &Group, edit: Edit<'_>) -> Vec<Effect> {
        let mut effects = edit.into_effects();
        if effects.is_empty() {
            return effects;
        }
        effects.extend(self.reset_failures(group));
        effects
    }

    /// Returns the effects that reset a group's failures after its resources have changed.
    pub(super) fn reset_failures(&self, group: &Group) -> Vec<Effect> {
        let mut edit = self.edit();
        if group.failed.is_some() {
            edit.set(group_key(group, "mended"), true);
        } else {
            for forgotten in Group::FAILURE_HISTORY_KEYS {
                edit.delete(group_key(group, forgotten));
            }
        }
        edit.into_effects()
    }

    /// Checks that a running group can move to the quorum disk's owner. A group with a resource on
    /// that disk must run on the owner. If the group could not move there, it would stop and be
    /// unable to start anywhere.
    pub(super) fn check_can_follow_disk(&self, name: &str, after: &Database) -> Validated<()> {
        let owner = self.seen.owner.as_str();
        let before = self.views().groups.get(name);
        let group = after.views().groups.get(name);
        let Some((before, group)) = before.zip(group) else {
            return Ok(());
        };
        let moves = group.is_on_quorum_disk() && !before.is_on_quorum_disk();
        let present = group.assignment.as_ref().map(|one| one.node.as_str());
        if !moves || !group.wanted || present.is_none_or(|present| present == owner) {
            return Ok(());
        }
        let standing = Validator::new(after, self.seen, self.position).standing(group);
        let mut obstacles = standing.obstacles.iter();
        let Some((_, why)) = obstacles.find(|(node, _)| node == owner) else {
            return Ok(());
        };
        let text = format!(
            "{name} would have to move to {owner}, which owns the quorum disk, but {owner} {why}"
        );
        Err(refuse(code::REFUSED, text))
    }

    pub(super) fn remove_resource(&self, group: &str, name: &str) -> Validated {
        let changed = self.changeable_group(group)?;
        let mut edit = self.edit();
        if changed.resources.contains_key(name) {
            edit.delete(key(&["groups", group, "resources", name]));
        }
        Ok(self.with_failures_reset(changed, edit))
    }

    pub(super) fn set_resource_wanted(&self, group: &str, name: &str, wanted: bool) -> Validated {
        let (changed, _) = self.resource(group, name)?;
        let mut edit = self.edit();
        let flag = key(&["groups", group, "resources", name, "wanted"]);
        if wanted {
            edit.delete(flag);
        } else {
            edit.set(flag, false);
        }
        Ok(self.with_failures_reset(changed, edit))
    }

    /// Returns additional effects that record when `effects` have added each resource with an
    /// agent. Its first start then waits until the other nodes have asked that agent.
    pub(super) fn mark_new_agents(&self, verb: &Verb, effects: &[Effect]) -> Vec<Effect> {
        let mut edit = self.edit();
        let marks = verb.creates_resources() && self.views().cluster.has_level(Level::SEVEN);
        for effect in effects.iter().filter(|_| marks) {
            if let Effect::Set(set, kind) = effect
                && (kind.text()).is_some_and(|kind| TypeFacts::of(kind).is_third_party())
                && let ["groups", group, "resources", name, "kind"] =
                    set.names().collect::<Vec<_>>()[..]
            {
                let added = key(&["groups", group, "resources", name, "added"]);
                edit.set(added, self.position.to_string());
            }
        }
        edit.into_effects()
    }

    /// Discards the resource's failures from before this change's log position. Each repeat of the
    /// request takes effect again.
    pub(super) fn clear_resource(&self, group: &str, name: &str) -> Validated {
        let (changed, _) = self.resource(group, name)?;
        let mut edit = self.edit();
        let cleared = key(&["groups", group, "resources", name, "cleared"]);
        edit.set(cleared, self.position.to_string());
        Ok(self.with_failures_reset(changed, edit))
    }

    pub(super) fn update_followed_paths(
        &self,
        group: &str,
        name: &str,
        paths: &[String],
        add: bool,
    ) -> Validated {
        let (_, resource) = self.resource(group, name)?;
        if let Some(odd) = paths.iter().find(|path| !path.starts_with('/')) {
            let text = format!("{odd:?} is not an absolute path: it must begin with \"/\"");
            return Err(refuse(code::USAGE, text));
        }
        let mut rest = resource.follows.clone();
        rest.retain(|path| !paths.contains(path));
        if add {
            rest = resource.follows.clone();
            for path in paths {
                if !rest.contains(path) {
                    rest.push(path.clone());
                }
            }
        }
        let mut edit = self.edit();
        let follows = key(&["groups", group, "resources", name, "follows"]);
        if rest.is_empty() {
            edit.delete(follows);
            edit.delete(key(&["groups", group, "resources", name, "files"]));
            edit.delete(key(&["groups", group, "resources", name, "unstored"]));
        } else {
            edit.set(follows, rest);
        }
        Ok(edit.into_effects())
    }
}

/// Writes the settings common to all resources to their fields, and the rest as type-specific
/// parameters.
pub(super) fn write_settings(
    edit: &mut Edit<'_>,
    group: &str,
    name: &str,
    kind: &str,
    settings: &[Setting],
) -> Validated<()> {
    let above = ["groups", group, "resources", name];
    for setting in settings {
        let fields = fields_of("resources");
        if is_resource_setting(kind, &setting.name) {
            apply_settings(edit, &above, fields, std::slice::from_ref(setting))?;
            continue;
        }
        check_name(&setting.name).map_err(|why| {
            let text = format!("the name of a parameter of {name} {why}");
            refuse(code::USAGE, text)
        })?;
        let key = key(&[&above[..], &["parameters", &setting.name]].concat());
        if setting.value.is_empty() {
            edit.delete(key);
            continue;
        }
        let value = Value::from(setting.value.as_str());
        let field = form_of(key.as_str()).expect("every parameter has a form");
        let checked = field.form.check(&value);
        checked.map_err(|why| refuse(code::USAGE, format!("{name}'s {} {why}", setting.name)))?;
        edit.set(key, value);
    }
    Ok(())
}
