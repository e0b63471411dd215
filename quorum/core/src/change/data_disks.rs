//! Validates changes that concern data disks: see [`crate::data_disks`].

use super::validator::{Validated, Validator, refuse};
use super::{Verb, code};
use crate::data_disks::{Holder, Reach, Update, records_of, sources_of};
use crate::database::{Effect, Refusal};
use crate::level::Level;
use crate::views::{Node, Views, key};
use crate::wire;
use quorum_advice::{Step, advice};

impl Update {
    /// Returns the verb that requests this change.
    #[must_use]
    pub fn to_verb(&self) -> Verb {
        let update = wire::to_bytes(self);
        Verb::RecordDataDisks { update }
    }
}

impl Validator<'_> {
    pub(super) fn record_data_disks(&self, update: &[u8]) -> Validated {
        let update =
            minicbor::decode(update).map_err(|why| refuse(code::USAGE, why.to_string()))?;
        self.update_data_disks(&update)
    }

    /// Handles `group release` for a node that has lost the group and still counts as a holder.
    pub(super) fn release_holder(&self, group: &str, node: &str, yes: bool) -> Option<Validated> {
        let views = self.views();
        let assigned = views.groups.get(group).and_then(|one| one.node());
        let holders = records_of(views, group).flat_map(|record| &record.holders);
        let (evicted, known): (Vec<&Holder>, Vec<&Holder>) = holders
            .filter(|one| one.name(views) == node)
            .partition(|one| one.node.find(views).is_none());
        // Another machine may have the name of an evicted holder by now.
        let is_known = evicted.is_empty();
        if is_known && (known.is_empty() || assigned == Some(node)) {
            return None;
        }
        let holders = if is_known { known } else { evicted };
        let update = Update::Leave(holders.iter().map(|one| one.token).collect());
        let refusal = if is_known && self.seen.is_member(node) {
            let text = format!(
                "{node} is online and is cleaning up after {group}: wait, or reboot {node}"
            );
            refuse(code::REFUSED, text)
        } else if yes {
            return Some(self.update_data_disks(&update));
        } else {
            Refusal::unconfirmed(format!(
                "if {node} still has writes queued for the disks of {group}, they will overwrite \
                 newer data. Make sure that {node} is off or has rebooted"
            ))
        };
        Some(Err(refusal))
    }

    /// Removes a lost disk from those that a group needs. Its record stays until it is released.
    pub(super) fn forget_disk(&self, name: &str, wwid: &str, yes: bool) -> Validated {
        let (views, group) = (self.views(), self.group(name)?);
        let Some(record) = records_of(views, name).find(|one| one.disk.wwid == wwid) else {
            let text = advice!(
                "{name} has no disk {wwid}; {} names the disks that it lacks",
                Step::status()
            );
            return Err(refuse(code::NO_SUCH, text));
        };
        let is_in_use = |node: &&Node| {
            self.seen.is_member(&node.name)
                && record.reach(node) == Reach::Present
                && record.holders.iter().any(|one| one.node.is(node))
        };
        let on = group.node().and_then(|on| views.nodes.get(on));
        if let Some(Node { name: on, .. }) = on.filter(is_in_use) {
            let text =
                format!("{name} is using {wwid} on {on}; remove the disk from its volume instead");
            return Err(refuse(code::REFUSED, text));
        }
        if !yes {
            let text = format!(
                "{name} would start without {wwid}, and lose any data that only this disk has. \
                 The disk must be wiped before a node sees it again"
            );
            return Err(Refusal::unconfirmed(text));
        }
        let (mut edit, mut record) = (self.edit(), record.clone());
        record.sources.clear();
        record.write(&mut edit);
        Ok(edit.into_effects())
    }

    fn update_data_disks(&self, update: &Update) -> Validated {
        let mut edit = self.edit();
        update
            .apply(self.views(), &mut edit)
            .map_err(|why| refuse(code::REFUSED, why))?;
        Ok(edit.into_effects())
    }

    /// Marks the groups that get their first disks, so that new checks stop no existing group.
    pub(super) fn mark_new_disk_users<'a>(
        &self,
        verb: &Verb,
        groups: impl IntoIterator<Item = &'a String>,
        after: &Views,
    ) -> Vec<Effect> {
        let is_restored = matches!(verb, Verb::RenameGroup { .. } | Verb::ImportConfig { .. });
        if is_restored {
            return Vec::new();
        }
        let has_disks = |views: &Views, name: &str| {
            views.groups.get(name).is_some_and(|group| {
                let mut resources = group.resources.values();
                group.instances.is_none()
                    && resources.any(|one| !sources_of(views, group, one).is_empty())
            })
        };
        groups
            .into_iter()
            .filter(|name| has_disks(after, name) && !has_disks(self.views(), name))
            .flat_map(|name| {
                let sound = after
                    .cluster
                    .has_level(Level::SEVEN)
                    .then_some("sound_disks");
                let marks = ["strict_disks"].into_iter().chain(sound);
                marks.map(|mark| Effect::Set(key(&["groups", name, mark]), true.into()))
            })
            .collect()
    }
}
