//! What a move would lose although every copy is current, because replication does not carry it.
//!
//! The primary's node reports it. A planned move then waits for the group's settings to allow the
//! loss, while a failure or a shutdown still moves the group.

use crate::level::Level;
use crate::placement::Facts;
use crate::views::{Group, Views};
use minicbor::{Decode, Encode};
use std::collections::BTreeMap;

/// What only the primary has.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default, Encode, Decode)]
pub struct MoveLosses {
    /// The data that the resource writes to no log, as a noun phrase.
    #[n(0)]
    pub unlogged: Option<String>,
    /// The replication slots that each other node could not take over, as a noun phrase.
    #[n(1)]
    pub slots: BTreeMap<String, String>,
}

impl Facts<'_> {
    /// Returns why the group must not be moved on purpose to the node `to`. If the planner is to
    /// choose the node, pass `None`.
    pub(crate) fn move_loss(
        &self,
        views: &Views,
        group: &Group,
        to: Option<&str>,
    ) -> Option<String> {
        let (from, record) = group.node().zip(group.copies.as_ref())?;
        let losses = self.nodes.get(from)?.move_losses.get(&group.name)?;
        // Older programs lack the settings that allow a loss.
        if !views.cluster.has_level(Level::SEVEN) {
            return None;
        }
        let is_target = |node: &&String| *node != from && to.is_none_or(|to| to == *node);
        record.current.iter().filter(is_target).find_map(|node| {
            let unlogged = losses.unlogged.as_ref().zip(Some("discard_unlogged"));
            let slots = losses.slots.get(node).zip(Some("discard_slots"));
            let all = [
                unlogged.filter(|_| !group.discards_unlogged),
                slots.filter(|_| !group.discards_slots),
            ];
            let (lost, settings): (Vec<&str>, Vec<String>) = (all.into_iter().flatten())
                .map(|(what, setting)| (what.as_str(), format!("{setting}=yes")))
                .unzip();
            let (name, lost, settings) = (&group.name, lost.join(" and "), settings.join(" "));
            (!lost.is_empty()).then(|| {
                format!(
                    "a move of {name} to {node} would lose {lost}. To allow that: qctl group set \
                     {name} {settings}"
                )
            })
        })
    }
}
