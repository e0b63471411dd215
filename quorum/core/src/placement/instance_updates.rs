//! Brings a parent's changed resources to one instance at a time.
//!
//! ```text
//!   outdated ──turn begins──► released ──stopped──► copy dropped ──assigned──► new copy
//!                                                                turn ends ◄──stable──┘
//! ```
//!
//! No other running instance restarts before the turn has ended, so a bad change stops only one.
//! The others keep their copies across failovers and reboots. A change may also fail later than
//! that, so any failure of an updated instance halts the update, and the last outdated instance
//! runs on until an updated one has been online for `settle_s`.

use super::Order;
use super::board::{Board, OrderBuilder};
use super::group::STABLE_AFTER;
use crate::views::{Assignment, Group, Instances, Node, copied_values, split_instance_name};
use std::time::Duration;

/// The default of `settle_s`.
const SETTLE_S_DEFAULT: u32 = 60;

impl Board<'_> {
    /// Returns the order that begins or ends an instance's turn, if one is due.
    pub(super) fn plan_update(&self, group: &Group) -> Option<Order> {
        let (name, update) = (&group.name, group.update);
        let Some(present) = &group.assignment else {
            return self
                .drop_outdated_copy(group)
                .or_else(|| self.pass_turn(group));
        };
        if present.released || !self.should_run(group) || !(update.has_turn || update.is_outdated) {
            return None;
        }
        let mut draft = OrderBuilder::for_group(self, group, "placement");
        if !update.is_outdated {
            draft.clear(&["turn"]);
            let order = draft.build_order(format!("{name} is up to date"));
            return order.filter(|_| self.is_stable(group));
        }
        // A change may be the fix for a failed instance, which has nothing to lose.
        if !(update.has_turn || group.failed.is_some() || self.is_next_to_update(group)) {
            return None;
        }
        let node = present.node.as_str();
        draft.set("turn", true);
        draft.set("released", true);
        draft.set("target", node);
        draft.set("back", node);
        draft.clear(Group::FAILURE_HISTORY_KEYS);
        draft.build_order(format!("{name} restarts on {node} for an update"))
    }

    /// Returns the order that makes a stopped instance read its parent's resources again. It comes
    /// before the assignment, whose node and fencing wait depend on the new resources.
    pub(super) fn drop_outdated_copy(&self, group: &Group) -> Option<Order> {
        let is_due = || {
            group.update.has_turn
                || !group.wanted
                || group.assignment.is_none() && self.is_next_to_update(group)
        };
        if !group.update.is_outdated || group.deleting || !is_due() {
            return None;
        }
        let mut draft = OrderBuilder::for_group(self, group, "placement");
        draft.clear(&["resources", "copied", "clone", "update_failed"]);
        let (name, parent) = (&group.name, group.configured_name());
        draft.build_order(format!("{name} gets the current resources of {parent}"))
    }

    /// Ends the turn of a numbered instance that has not tried the change, and has no node left to
    /// try it on. An obstacle that the change itself may have caused is no such reason.
    fn pass_turn(&self, group: &Group) -> Option<Order> {
        let is_unavailable = |node: &Node| {
            let name = &node.name;
            let is_allowed = group.only.is_empty() || group.only.contains(name);
            !is_allowed
                || node.evicted
                || node.is_withdrawn()
                || !self.seen.is_member(name) && self.seen.is_certainly_stopped(name)
                || self.instance_obstacle(group, name).is_some()
        };
        let is_untried = group.update.has_turn && group.update.copied.is_none();
        let can_move = group.bound_node().is_none();
        if !is_untried || !can_move || !self.views.nodes.values().all(is_unavailable) {
            return None;
        }
        let mut draft = OrderBuilder::for_group(self, group, "placement");
        draft.clear(&["turn"]);
        draft.build_order(format!(
            "{} has no free node: the update continues without it",
            group.name
        ))
    }

    /// Copies the parent's resources to an instance that is being assigned and has no copy.
    pub(super) fn copy_resources(&self, draft: &mut OrderBuilder<'_>, group: &Group) {
        let Some(parent) = group.parent().filter(|_| group.update.copied.is_none()) else {
            return;
        };
        draft.set("copied", self.next.to_string());
        for (path, value) in copied_values(self.database, parent) {
            draft.set(&format!("resources/{path}"), value);
        }
        if let Some((number, count)) = self.instance_number(group) {
            draft.set("clone", format!("{}/{count}", number.saturating_sub(1)));
        }
    }

    /// Returns an instance's number, counted from 1, and the highest number.
    fn instance_number(&self, group: &Group) -> Option<(u8, u8)> {
        let (key, nodes) = (split_instance_name(&group.name)?.1, &self.views.nodes);
        Some(match group.instances? {
            Instances::Count(count) => (key.parse().ok()?, count),
            Instances::All => (
                nodes.get(key)?.number.0,
                nodes.values().map(|one| one.number.0).max()?,
            ),
        })
    }

    /// Returns whether an outdated instance is the next. Unstable ones come first. Unassigned ones
    /// come last, when the others have proved the change.
    fn is_next_to_update(&self, group: &Group) -> bool {
        let rank = |one: &Group| (one.assignment.is_none(), self.is_sound(one));
        let precedes = |one: &Group| {
            let is_reachable = one.node().is_none_or(|node| self.seen.is_member(node));
            let is_ready = one.update.is_outdated && is_reachable && !one.held;
            is_ready && (rank(one), &one.name) < (rank(group), &group.name)
        };
        let mut others = self
            .other_instances(group)
            .filter(|one| self.should_run(one));
        !others.any(|one| self.blocks_updates(one) || precedes(one)) && !self.is_kept_back(group)
    }

    /// Returns whether the instance is the last that serves without the change, and no other has
    /// run with it for long enough.
    fn is_kept_back(&self, group: &Group) -> bool {
        let seconds = group.update.settle_s.unwrap_or(SETTLE_S_DEFAULT);
        let period = Duration::from_secs(seconds.into());
        let serving = Vec::from_iter(
            self.other_instances(group)
                .filter(|one| self.should_run(one) && !one.is_released() && self.is_stable(one)),
        );
        let suffices = |one: &&Group| one.update.is_outdated || self.is_online_for(one, period);
        self.is_sound(group) && !serving.is_empty() && !serving.iter().any(suffices)
    }

    /// Returns whether the other instances must wait for this one.
    fn blocks_updates(&self, group: &Group) -> bool {
        let update = group.update;
        if update.has_failed && !update.is_outdated {
            return true;
        }
        let present = group.assignment.as_ref();
        match present.filter(|present| self.seen.is_member(&present.node) && !group.held) {
            // A stopped instance gets the change next, possibly in this very round.
            None if group.assignment.as_ref().is_none_or(|one| one.released) => update.has_turn,
            // The change may be what took the instance's node down.
            None => update.has_turn && !update.is_outdated,
            Some(present) if update.has_turn || present.released => true,
            Some(present) if update.is_outdated => !self.is_reported(group, present),
            Some(_) => !self.is_stable(group),
        }
    }

    fn is_reported(&self, group: &Group, present: &Assignment) -> bool {
        self.seen.groups.get(&group.name).is_some_and(|seen| {
            let failed = seen.failed.as_ref().map(|failed| failed.assignment);
            [seen.online, seen.pending, failed].contains(&Some(present.at))
        })
    }

    fn is_sound(&self, group: &Group) -> bool {
        self.is_stable(group) && !group.update.has_failed
    }

    fn is_stable(&self, group: &Group) -> bool {
        self.is_online_for(group, STABLE_AFTER)
    }

    fn is_online_for(&self, group: &Group, period: Duration) -> bool {
        let both = group
            .assignment
            .as_ref()
            .zip(self.seen.groups.get(&group.name));
        both.is_some_and(|(present, seen)| {
            self.is_online(group, present) && seen.online_for >= period
        })
    }
}
