//! Validates changes that affect guests and migrating groups.

use super::code;
use super::moves::{group_key, release_to};
use super::validator::{Validated, Validator, refuse};
use crate::database::Effect;
use crate::guest::NETWORK;
use crate::kinds::TypeFacts;
use crate::migration::Stage;
use crate::views::{Edit, Group, Views, key};
use quorum_advice::{Step, advice};

impl Validator<'_> {
    /// Moves the group to another node. A guest that may be running is not stopped, because the
    /// planner migrates it instead.
    pub(super) fn move_or_migrate(&self, edit: &mut Edit<'_>, group: &Group, to: &str) {
        let present = group.assignment.as_ref();
        let runs =
            present.is_some_and(|one| !one.released && !self.seen.is_certainly_stopped(&one.node));
        if runs && group.failed.is_none() && group.live_guest().is_some() {
            edit.set(group_key(group, "target"), to);
        } else {
            release_to(edit, group, to);
        }
    }

    /// Handles a move request for a group that is already moving. A request for the group's current
    /// node cancels the move in progress.
    pub(super) fn redirect_move(&self, group: &Group, to: Option<&str>) -> Option<Validated> {
        let present = group.assignment.as_ref().filter(|one| !one.released)?;
        let heads_for = group.migration_copy_node().or(group.target.as_deref())?;
        let (name, from) = (&group.name, present.node.as_str());
        let stage = group.migration.as_ref().map(|open| open.stage);
        let mut edit = self.edit();
        if to == Some(from) {
            edit.delete(group_key(group, "target"));
            match stage {
                Some(Stage::Copy) => {
                    edit.set(group_key(group, "migration_stage"), Stage::Cancel.word());
                }
                Some(Stage::Check | Stage::Quiet) => {
                    for field in Group::MIGRATION_KEYS {
                        edit.delete(group_key(group, field));
                    }
                }
                Some(Stage::Cancel | Stage::Resume | Stage::Switched) | None => {}
            }
        } else if to.is_some_and(|to| to != heads_for) {
            group.migration_copy_node()?;
            let text = advice!(
                "{name} is migrating to {heads_for}: wait for the migration, or cancel it with {}",
                Step::move_group_to(name, from)
            );
            return Some(Err(refuse(code::REFUSED, text)));
        }
        Some(Ok(edit.into_effects()))
    }

    /// Refuses to move a group away from the first group in its `with` list, because it would move
    /// back immediately.
    pub(super) fn check_stays_with_leader(&self, group: &Group, to: &str) -> Validated<()> {
        let leader = group.with.first();
        let leader = leader.and_then(|name| self.views().groups.get(name));
        let is_left = |one: &&Group| one.node() == group.node() && one.node() != Some(to);
        let Some(leader) = leader.filter(is_left) else {
            return Ok(());
        };
        let (name, leader) = (&group.name, &leader.name);
        let text = advice!(
            "{name} stays with {leader}. To move both: {}; to separate them: {}",
            Step::move_group_to(leader, to),
            Step::set_group(name, "with=")
        );
        Err(refuse(code::REFUSED, text))
    }

    /// Refuses the effects if a running migration or an older node could not handle them. Also
    /// refuses to put one guest in two groups.
    pub(super) fn check_guests(&self, effects: &[Effect], after: &Views) -> Validated<()> {
        for effect in effects {
            let (Effect::Set(key, _) | Effect::Delete(key)) = effect;
            let is_set = matches!(effect, Effect::Set(..));
            match key.names().collect::<Vec<_>>()[..] {
                ["groups", _, "resources", _, "files" | "unstored"] => {}
                ["groups", group, "resources", resource, ref rest @ ..] => {
                    self.check_not_migrating(group)?;
                    if is_set && matches!(rest, ["kind"] | ["parameters", "name"]) {
                        self.check_guest(after, group, resource)?;
                    }
                    if let (true, ["parameters", name]) = (is_set, rest) {
                        self.check_parameter(after, group, resource, name)?;
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }

    pub(super) fn check_not_migrating(&self, name: &str) -> Validated<()> {
        let group = self.views().groups.get(name);
        match group.and_then(|group| group.migration.as_ref()) {
            Some(open) => {
                let to = &open.to;
                let text = format!(
                    "{name} is migrating to {to}: try again when the migration has finished"
                );
                Err(refuse(code::REFUSED, text))
            }
            None => Ok(()),
        }
    }

    fn check_guest(&self, after: &Views, group: &str, resource: &str) -> Validated<()> {
        let new = after.groups.get(group);
        let new = new.and_then(|group| group.resources.get(resource));
        let Some(new) = new.filter(|new| TypeFacts::of(&new.kind).is_guest()) else {
            return Ok(());
        };
        let Some(guest) = new.parameters.get("name") else {
            return Ok(());
        };
        for other in after.groups_with_guest(guest) {
            let duplicate = other.guests().find(|one| {
                let is_itself = other.name == group && one.name == resource;
                !is_itself && one.parameters.get("name") == Some(guest)
            });
            if duplicate.is_some() {
                let other = &other.name;
                let text = format!("group {other} already has a guest named {guest}");
                return Err(refuse(code::REFUSED, text));
            }
        }
        Ok(())
    }

    fn check_parameter(
        &self,
        after: &Views,
        group: &str,
        resource: &str,
        name: &str,
    ) -> Validated<()> {
        let mut guests = after.groups.get(group).into_iter().flat_map(Group::guests);
        let Some(guest) = guests.find(|one| one.name == resource) else {
            return Ok(());
        };
        let network = guest.parameters.get(name).filter(|_| name == NETWORK);
        match network.filter(|network| !after.networks.contains_key(*network)) {
            Some(network) => Err(self.missing_object_refusal("network", "networks", network)),
            None => Ok(()),
        }
    }

    /// Returns additional effects that put each guest created by `effects` under the current
    /// storage rules.
    pub(super) fn mark_new_guests(&self, effects: &[Effect]) -> Vec<Effect> {
        let mut edit = self.edit();
        for effect in effects {
            if let Effect::Set(set, kind) = effect
                && kind
                    .text()
                    .is_some_and(|kind| TypeFacts::of(kind).is_guest())
                && let ["groups", group, "resources", name, "kind"] =
                    set.names().collect::<Vec<_>>()[..]
            {
                edit.set(key(&["groups", group, "resources", name, "strict"]), true);
            }
        }
        edit.into_effects()
    }
}
