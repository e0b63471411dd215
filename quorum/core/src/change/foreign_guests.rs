//! Records, releases and adopts guests that the cluster did not start: see
//! [`crate::foreign_guests`].

use super::moves::release_to;
use super::validator::{Validated, Validator, refuse};
use super::{Verb, code};
use crate::database::Refusal;
use crate::foreign_guests::{Record, Sighting, Update, describe_missing, missing_from};
use crate::placement::State;
use crate::views::Group;
use crate::wire;
use quorum_advice::{Advice, Step, advice};

impl Update {
    /// Returns the verb that requests this change.
    #[must_use]
    pub fn to_verb(&self, group: &str) -> Verb {
        let (group, update) = (group.to_owned(), wire::to_bytes(self));
        Verb::RecordForeignGuest { group, update }
    }
}

impl Validator<'_> {
    pub(super) fn record_foreign_guest(&self, name: &str, update: &[u8]) -> Validated {
        let update: Update =
            minicbor::decode(update).map_err(|why| refuse(code::USAGE, why.to_string()))?;
        let mut record = Record::of(self.group(name)?);
        update.apply(self.views(), &mut record);
        self.write_foreign_guests(name, &record)
    }

    /// Handles `group release`, which ends everything that the log holds against the node. A
    /// missing guest is released separately, because it runs elsewhere.
    pub(super) fn release_group(&self, name: &str, node: &str, yes: bool) -> Validated {
        let group = self.views().groups.get(name);
        if let Some(group) = group.filter(|group| missing_from(group) == Some(node)) {
            return self.release_missing_guest(group, node, yes);
        }
        let others = self
            .release_holder(name, node, yes)
            .unwrap_or_else(|| self.confirm_released(name, node, yes));
        let is_there = |one: &Sighting| one.name(self.views()) == node;
        let Some(group) = group.filter(|group| group.sightings().any(is_there)) else {
            return others;
        };
        if self.seen.is_member(node) {
            let text = advice!(
                "{node} is online and reports a guest of {name}: shut it down with virsh, or run \
                 {}",
                Step::adopt_guest(name)
            );
            return others.map_err(|_| refuse(code::REFUSED, text));
        }
        if !yes {
            let text = format!(
                "if the guest that was started by hand still runs on {node}, {name} will run \
                 twice and lose data. Make sure that no part of {name} runs there"
            );
            return Err(Refusal::unconfirmed(text));
        }
        let mut record = Record::of(group);
        record.end(is_there);
        let mut effects = others.unwrap_or_default();
        effects.extend(self.write_foreign_guests(name, &record)?);
        Ok(effects)
    }

    fn release_missing_guest(&self, group: &Group, node: &str, yes: bool) -> Validated {
        let name = &group.name;
        if !yes {
            let text = format!(
                "if the guest that was migrated from {node} still runs on any host, {name} will \
                 run twice and lose data. Make sure that it has ended"
            );
            return Err(Refusal::unconfirmed(text));
        }
        let mut record = Record::of(group);
        record.give_up_missing(node);
        self.write_foreign_guests(name, &record)
    }

    /// Starts the group on the node of its foreign guest, and lets it take that process over.
    pub(super) fn adopt_guest(&self, name: &str, yes: bool) -> Validated {
        let group = self.changeable_group(name)?;
        let node = self.node_for_adoption(group).map_err(|why| {
            refuse(
                code::REFUSED,
                advice!("cannot adopt a guest of {name}: {}", why),
            )
        })?;
        let mut images = group.sightings().flat_map(|one| &one.process.images);
        if let Some(image) = images.find(|one| !one.is_backup && !yes) {
            let (target, image) = (&image.target, &image.name);
            return Err(Refusal::unconfirmed(format!(
                "cannot adopt a guest of {name}: its disk {target} is {image}, which the \
                 definition does not name. Make sure that this image has the data to keep"
            )));
        }
        let mut record = Record::of(group);
        for one in &mut record.sightings {
            one.is_adopted = true;
        }
        let mut effects = self.start_group(name)?;
        effects.extend(self.write_foreign_guests(name, &record)?);
        if group.node().is_some_and(|present| present != node) {
            let mut edit = self.edit();
            release_to(&mut edit, group, node);
            effects.extend(edit.into_effects());
        }
        Ok(effects)
    }

    fn node_for_adoption<'g>(&'g self, group: &'g Group) -> Result<&'g str, Advice> {
        let name = &group.name;
        let mut nodes = group.sightings().map(|one| one.name(self.views()));
        let Some(node) = nodes.next() else {
            return Err(advice!(
                "no node reports one that was started by hand. See {}",
                Step::why(name)
            ));
        };
        if let Some(other) = nodes.find(|other| *other != node) {
            return Err(advice!(
                "{node} and {other} both have one. Shut one down with virsh"
            ));
        }
        let standing = self.standing(group);
        if let State::Online(on) = &standing.state {
            return Err(advice!(
                "the cluster's own guest is online on {on}. First: {}",
                Step::stop_group(name)
            ));
        }
        if let Some((_, why)) = standing.obstacles.iter().find(|(one, _)| one == node) {
            return Err(advice!("{node} {why}. Fix that, then repeat the command"));
        }
        for Sighting { process, .. } in group.sightings() {
            if let Some(why) = &process.objection {
                return Err(advice!("the guest on {node} {why}"));
            }
        }
        Ok(node)
    }

    /// Refuses to delete a record that no node could report again to a new group.
    pub(super) fn check_no_unreported_guest(&self, group: &Group) -> Validated<()> {
        if let Some(text) = describe_missing(group) {
            return Err(refuse(code::REFUSED, text));
        }
        let mut nodes = group.sightings().map(|one| one.name(self.views()));
        let Some(node) = nodes.find(|node| !self.seen.is_member(node)) else {
            return Ok(());
        };
        let name = &group.name;
        let text = advice!(
            "a guest of {name} may still run on {node}. If it does not: {}",
            Step::release_group_confirmed(name, node)
        );
        Err(refuse(code::REFUSED, text))
    }

    fn write_foreign_guests(&self, name: &str, record: &Record) -> Validated {
        let mut edit = self.edit();
        record
            .write(&mut edit, name)
            .map_err(|why| refuse(code::REFUSED, why))?;
        Ok(edit.into_effects())
    }
}
