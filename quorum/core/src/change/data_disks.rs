//! Validates changes that concern data disks: see [`crate::data_disks`].

use super::validator::{Validated, Validator, refuse};
use super::{Verb, code};
use crate::data_disks::{Update, sources_of};
use crate::database::Effect;
use crate::level::Level;
use crate::views::{Views, key};

impl Validator<'_> {
    pub(super) fn record_data_disks(&self, update: &[u8]) -> Validated {
        self.views()
            .cluster
            .require_level(Level::FOUR, "a record of data disks")?;
        let update =
            minicbor::decode(update).map_err(|why| refuse(code::USAGE, why.to_string()))?;
        self.update_data_disks(&update)
    }

    /// Handles `group release` for a node that has lost the group and still counts as a holder.
    pub(super) fn release_holder(&self, group: &str, node: &str, yes: bool) -> Option<Validated> {
        let assigned = self.views().groups.get(group).and_then(|one| one.node());
        let update =
            Update::vouching_for(self.views(), group, node).filter(|_| assigned != Some(node))?;
        let text = if self.seen.is_member(node) {
            format!("{node} is online and is cleaning up after {group}: wait, or reboot {node}")
        } else if yes {
            return Some(self.update_data_disks(&update));
        } else {
            format!(
                "if {node} still has writes queued for the disks of {group}, they will overwrite \
                 newer data. Make sure that {node} is off or has rebooted, then add --yes"
            )
        };
        Some(Err(refuse(code::REFUSED, text)))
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
        if is_restored || !after.cluster.has_level(Level::FOUR) {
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
            .map(|name| Effect::Set(key(&["groups", name, "strict_disks"]), true.into()))
            .collect()
    }
}
