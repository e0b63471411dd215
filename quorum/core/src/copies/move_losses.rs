//! What a move would lose although every copy is current, because replication does not carry it.
//!
//! The primary's node reports it, and the database remembers it from a stop until the group is
//! online again. The other nodes have an obstacle until the group's settings allow the loss, or its
//! node fails or shuts down.

use crate::level::Level;
use crate::placement::Facts;
use crate::views::{Group, Views};
use minicbor::{Decode, Encode};
use quorum_advice::{Advice, Several, Step, advice};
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
    /// Whether there are any slots. Only a standby that is running can tell that it could take them.
    #[cbor(n(2), default)]
    pub has_slots: bool,
}

impl Facts {
    /// Returns what the node of an assigned group reports.
    pub(crate) fn reported_losses(&self, group: &Group) -> Option<&MoveLosses> {
        self.nodes.get(group.node()?)?.move_losses.get(&group.name)
    }

    /// Describes what the group would lose on the node `to`, and how to allow that. The text
    /// continues a sentence.
    pub(crate) fn loss_on(&self, views: &Views, group: &Group, to: &str) -> Option<Advice> {
        let is_target = group.copies.as_ref()?.is_current_on(to) && group.latest_node()? != to;
        // Older programs lack the settings that allow a loss.
        if !is_target || !views.cluster.has_level(Level::SEVEN) {
            return None;
        }
        let (unlogged, slots) = if let Some(losses) = self.reported_losses(group) {
            let slots = losses.slots.get(to).map(String::as_str);
            (losses.unlogged.as_deref(), slots)
        } else {
            let slots = group.has_slots_on_last.then_some("replication slots");
            (group.unlogged_on_last.as_deref(), slots)
        };
        let all = [
            (unlogged.filter(|_| !group.discards_unlogged)).zip(Some("discard_unlogged=yes")),
            (slots.filter(|_| !group.discards_slots)).zip(Some("discard_slots=yes")),
        ];
        let (lost, settings): (Vec<&str>, Vec<&str>) = all.into_iter().flatten().unzip();
        let (lost, allow) = (
            lost.join(" and "),
            Step::set_group(&group.name, Several(&settings)),
        );
        (!lost.is_empty()).then(|| advice!("would lose {lost} (to allow that: {})", allow))
    }

    /// Returns why the group must not be sent away from its node on purpose.
    pub(crate) fn move_loss(&self, views: &Views, group: &Group) -> Option<Advice> {
        group.copies.as_ref()?.current.iter().find_map(|node| {
            let loss = self.loss_on(views, group, node)?;
            Some(advice!("a move of {} to {node} {}", group.name, loss))
        })
    }
}

impl Group {
    /// Returns the node that has the group, or else the one that had it last.
    pub(crate) fn latest_node(&self) -> Option<&str> {
        self.node().or(self.last.as_deref())
    }
}
