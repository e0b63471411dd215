//! Stops groups with a lower priority, called victims, on a node that a reservation has overbooked.
//!
//! A victim stays wanted, and may displace others in turn. Such a chain ends, because the priority
//! falls at each step.

use super::Order;
use super::board::{Board, OrderBuilder};
use crate::views::{Group, Node, Occupancy, Size};
use std::collections::BTreeMap;

/// The victims that the current round has chosen.
#[derive(Default)]
pub(super) struct Victims<'a> {
    /// The name of the displacing group, by victim.
    displaced_by: BTreeMap<&'a str, &'a str>,
    /// The total size of the victims, by node.
    freed: BTreeMap<&'a str, Size>,
}

impl<'a> Board<'a> {
    /// Returns the groups that must stop so that `group` fits on `node`, in addition to those that
    /// are already leaving. Returns `None` if it would not fit even then.
    pub(super) fn victims_on(&self, group: &Group, node: &Node) -> Option<Vec<&'a Group>> {
        let priorities = &self.views.priorities;
        let priority = priorities.of(group);
        let missing = self.missing_room(group, node);
        let suffices = |freed: Size| missing.minus(freed) == Size::default();
        if !suffices(priorities.displaceable.below(&node.name, priority)) {
            return None;
        }
        let mut candidates = self
            .views
            .occupants(&node.name, Occupancy::Displaceable)
            .take_while(|other| priorities.of(other) < priority)
            .filter(|other| self.move_loss(other).is_none())
            .filter(|other| !self.victims.displaced_by.contains_key(other.name.as_str()));
        let (mut victims, mut freed) = (Vec::new(), Size::default());
        while !suffices(freed) {
            let victim = candidates.next()?;
            freed = freed.plus(victim.size);
            victims.push(victim);
        }
        // A large victim can make earlier ones unnecessary. Spare the most important first.
        victims.reverse();
        victims.retain(|victim| {
            let is_spared = suffices(freed.minus(victim.size));
            if is_spared {
                freed = freed.minus(victim.size);
            }
            !is_spared
        });
        victims.reverse();
        Some(victims)
    }

    /// Returns the room that the group will still lack once the groups that are leaving `node` have
    /// left.
    fn missing_room(&self, group: &Group, node: &Node) -> Size {
        let (name, priorities) = (node.name.as_str(), &self.views.priorities);
        let frees_room = |other: &&Group| {
            let restarts = other.target.as_deref() == Some(name)
                && priorities.of(other) >= priorities.of(group);
            !restarts && !self.seen.is_stuck(&other.name, name)
        };
        let chosen = self.victims.freed.get(name).copied().unwrap_or_default();
        let leaving = self
            .views
            .occupants(name, Occupancy::Leaving)
            .filter(frees_room);
        let freed = leaving.fold(chosen, |sum, other| sum.plus(other.size));
        let all = self.seen.capacity(node);
        let demand = self.taken_by_others(group, name).plus(group.size);
        let excess = demand.minus(freed).minus(all);
        let if_counted = |all: u64, own: u64, excess| if all > 0 && own > 0 { excess } else { 0 };
        Size {
            memory: if_counted(all.memory, group.size.memory, excess.memory),
            processors: if_counted(all.processors, group.size.processors, excess.processors),
        }
    }

    /// Returns whether the group has a reservation, and waits for nothing but room. Nothing is
    /// displaced while a node that may have room could still appear.
    pub(super) fn is_ready_to_displace(&self, group: &Group) -> bool {
        let can_leave =
            |present| self.active_node(group).is_some() || self.has_given_up_node(group, present);
        let mut instances = group
            .needs_here
            .iter()
            .flat_map(|name| self.views.instances_of(name));
        let is_unreported = |one: &Group| {
            self.active_node(one).is_some()
                && !one.held
                && !self.seen.groups.contains_key(&one.name)
        };
        group.awaits.is_some()
            && !instances.any(is_unreported)
            && !self.seen.cold
            && !self
                .views
                .nodes
                .values()
                .any(|node| self.is_fate_unknown(node))
            && group.assignment.as_ref().is_none_or(can_leave)
            && !self.must_wait(group)
    }

    /// Chooses and returns the victims of the group's reservation. They have a lower priority, so
    /// their turn comes later in this round.
    pub(super) fn mark_victims(&mut self, group: &'a Group) -> Vec<&'a Group> {
        let Some(node) = self
            .reserved_node(group)
            .and_then(|name| self.views.nodes.get(name))
        else {
            return Vec::new();
        };
        let victims = self.victims_on(group, node).unwrap_or_default();
        for victim in &victims {
            self.victims.displaced_by.insert(&victim.name, &group.name);
            let freed = self.victims.freed.entry(&node.name).or_default();
            *freed = freed.plus(victim.size);
        }
        victims
    }

    /// Releases the group if it is a victim. A guest migrates instead if another node has room.
    pub(super) fn plan_displacement(&self, group: &Group) -> Option<Order> {
        let by = *self.victims.displaced_by.get(group.name.as_str())?;
        let present = group
            .assignment
            .as_ref()
            .filter(|_| group.migration.is_none())?;
        if let Some(to) = self
            .migration_target(group)
            .filter(|_| self.is_online(group, present))
        {
            return self.start_migration(group, present, &to.name);
        }
        let mut draft = OrderBuilder::for_group(self, group, "placement");
        draft.set("released", true);
        draft.set("displaced_by", by);
        draft.clear(&["back"]);
        draft.build_order(format!(
            "{} stops on {} to make room for {by}",
            group.name, present.node
        ))
    }
}
