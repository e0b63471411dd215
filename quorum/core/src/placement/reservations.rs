//! Reserves room on a node for a group that cannot start there yet.
//!
//! A reservation is the key `awaits` of the group. It counts as load for every group whose priority
//! is not higher, and is checked again in each round. If it overbooks its node, later rounds
//! displace other groups, so a new owner needs only the log to continue.
//!
//! The planner reserves nothing for a group that is running. Only an operator's `--displace` does.

use super::board::{Board, OrderBuilder};
use super::{Clock, Facts, Guards, Obstacle, Order};
use crate::database::{Database, Effect};
use crate::views::{Group, Node, Size, Totals, Views};
use std::collections::BTreeMap;

/// The reservations, including the changes of the current round.
pub(super) struct Reservations<'a> {
    totals: Totals,
    /// The new reserved node of each group whose reservation has changed.
    changed: BTreeMap<&'a str, Option<String>>,
}

impl Reservations<'_> {
    pub(super) fn of(views: &Views) -> Self {
        Self {
            totals: views.priorities.reserved.clone(),
            changed: BTreeMap::new(),
        }
    }
}

/// Chooses another node for each of these running groups, where it fits now or after displacing
/// others. `to` restricts the choice. Groups without such a node are omitted.
pub(crate) fn reserve_for_moves<'a>(
    database: &'a Database,
    seen: &'a Facts,
    groups: Vec<&'a Group>,
    to: Option<&str>,
) -> Vec<(&'a Group, &'a Node)> {
    // Validation has no wall clock, so the latest failure stands for the current time.
    let failures = groups.iter().flat_map(|group| &group.failures);
    let wall_ms = failures.map(|failure| failure.at_ms).max().unwrap_or(0);
    let clock = Clock { wall_ms, minute: 0 };
    let mut board = Board::new(database, seen, database.position(), clock, Guards::ALL_ON);
    let mut chosen = Vec::new();
    for group in database.views().priorities.sorted(groups) {
        if board.may_reserve(group)
            && board.active_node(group).is_some()
            && let Some(node) = board.choose_room(group, |node| to.is_none_or(|to| to == node.name))
        {
            board.set_reservation(group, Some(&node.name));
            chosen.push((group, node));
        }
    }
    chosen
}

impl<'a> Board<'a> {
    /// Returns the node on which room is reserved for the group.
    pub(super) fn reserved_node<'g>(&'g self, group: &'g Group) -> Option<&'g str> {
        let changed = self.reservations.changed.get(group.name.as_str());
        changed.unwrap_or(&group.awaits).as_deref()
    }

    /// Returns the room on `node` that the group must leave to the reservations of others.
    pub(super) fn reserved_against(&self, group: &Group, node: &str) -> Size {
        let total = self
            .reservations
            .totals
            .at_least(node, self.views.priorities.of(group));
        if self.reserved_node(group) == Some(node) {
            return total.minus(group.size);
        }
        total
    }

    /// Returns whether `node` has a reservation with at least this priority.
    pub(super) fn has_reservation(&self, node: &str, lowest: i16) -> bool {
        self.reservations.totals.at_least(node, lowest) != Size::default()
    }

    /// Records how `order` changes the group's reservation.
    pub(super) fn record_reservation(&mut self, group: &'a Group, order: &Order) {
        let changes = |effect: &Effect| {
            let (Effect::Set(key, _) | Effect::Delete(key)) = effect;
            key.below(order.about.as_str()) == Some("awaits")
        };
        if order.effects.iter().any(changes) {
            self.set_reservation(group, order.text_written_to("awaits"));
        }
    }

    fn set_reservation(&mut self, group: &'a Group, node: Option<&str>) {
        let priority = self.views.priorities.of(group);
        let Reservations { totals, changed } = &mut self.reservations;
        let old = changed.insert(&group.name, node.map(str::to_owned));
        if let Some(old) = old.as_ref().unwrap_or(&group.awaits) {
            totals.update(old, priority, group.size, false);
        }
        if let Some(node) = node {
            totals.update(node, priority, group.size, true);
        }
    }

    /// Makes, moves or ends the reservation of a group for which no other decision is due.
    pub(super) fn plan_reservation(&self, group: &Group) -> Option<Order> {
        let node = self.node_to_reserve(group).map(|node| node.name.as_str());
        if node == group.awaits.as_deref() {
            return None;
        }
        let name = &group.name;
        let mut draft = OrderBuilder::for_group(self, group, "placement");
        if let Some(node) = node {
            draft.set("awaits", node);
            return draft.build_order(format!("room is reserved for {name} on {node}"));
        }
        draft.clear(&["awaits"]);
        let old = group.awaits.as_ref()?;
        draft.build_order(format!("room is no longer reserved for {name} on {old}"))
    }

    /// Returns the node on which the group should have a reservation now.
    pub(super) fn node_to_reserve(&self, group: &Group) -> Option<&'a Node> {
        if !self.may_reserve(group) {
            return None;
        }
        let reserved = group
            .awaits
            .as_ref()
            .and_then(|name| self.views.nodes.get(name));
        if reserved.is_some_and(|node| self.is_fate_unknown(node)) {
            return reserved;
        }
        let is_reserved = |node: &Node| group.awaits.as_ref() == Some(&node.name);
        let is_untried = |node: &Node| !self.has_failed_on(group, node);
        let Some(own) = group.node().and_then(|name| self.views.nodes.get(name)) else {
            return self.choose_room(group, |_| true);
        };
        if self.seen.is_certainly_stopped(&own.name) {
            let may_move = group.is_released() || !self.is_bound_to_lost_node(group);
            return self.choose_room(group, |_| may_move);
        }
        if !self.seen.is_member(&own.name) {
            return reserved.and_then(|_| self.choose_room(group, is_reserved));
        }
        if group.is_released() {
            // The group can still return to its node, so it claims only room that is free.
            return self.choose_room(group, |node| {
                group.target.as_ref().is_none_or(|to| *to == node.name) && self.fits(group, node)
            });
        }
        if group.failed.is_some() {
            let may_move = !self.reached_move_limit(group);
            return self.choose_room(group, |node| may_move && is_untried(node));
        }
        reserved?;
        match &group.target {
            Some(to) => self.choose_room(group, |node| is_reserved(node) && *to == node.name),
            None => self.choose_room(group, |node| own.paused && !own.keeps && is_untried(node)),
        }
    }

    fn may_reserve(&self, group: &Group) -> bool {
        // Room goes to a group's requirements first. Otherwise it could wait for them forever.
        let has_room = |one: &Group| {
            let is_starting = self.active_node(one).is_some()
                && self.should_run(one)
                && !one.held
                && one.failed.is_none()
                && !self.lacks_requirement(one);
            is_starting
                || self.is_serving(one)
                || self.is_assigned_in_round(one)
                || self.reserved_node(one).is_some()
        };
        self.views.priorities.outranks_any(group)
            && self.should_run(group)
            && !group.held
            && group.migration.is_none()
            && self.waits_for_foreign_guest(group).is_none()
            && group
                .requirements()
                .all(|name| self.views.members_of(name).any(has_room))
    }

    /// Returns the best allowed node, other than the group's own, that has room or can be given
    /// room. A node that is already reserved wins over the others of its kind.
    fn choose_room(&self, group: &Group, is_allowed: impl Fn(&Node) -> bool) -> Option<&'a Node> {
        let excluded: Vec<&str> = self
            .other_instances(group)
            .filter_map(|other| self.reserved_node(other))
            .chain(group.node())
            .collect();
        // Without a size, every obstacle applies except the lack of room.
        let sizeless = Group {
            size: Size::default(),
            ..group.clone()
        };
        let mut nodes = self.ranked_candidates(&sizeless);
        nodes.retain(|node| is_allowed(node) && !excluded.contains(&node.name.as_str()));
        nodes.sort_by_cached_key(|node| self.rank(group, node));

        let is_new = |node: &Node| group.awaits.as_ref() != Some(&node.name);
        let free = nodes.iter().copied().filter(|node| self.fits(group, node));
        free.min_by_key(|node| is_new(node)).or_else(|| {
            let costs = nodes.iter().filter_map(|node| {
                let victims = self.victims_on(group, node)?;
                let highest = victims
                    .iter()
                    .map(|one| self.views.priorities.of(one))
                    .max();
                let is_suspect = self.has_failed_on(group, node) || self.is_quarantined(node);
                // Prefer room that is being freed anyway, even to the current reservation.
                let is_costly = is_suspect
                    || !victims.is_empty()
                    || self.violates_anti_affinity(&group.name, &node.name);
                let (separated, _) = self.colocation_penalty(group, node);
                let cost = (
                    is_costly,
                    is_new(node),
                    is_suspect,
                    highest,
                    separated,
                    victims.len(),
                );
                Some((cost, *node))
            });
            costs.min_by_key(|(cost, _)| *cost).map(|(_, node)| node)
        })
    }

    fn fits(&self, group: &Group, node: &Node) -> bool {
        self.describe_shortfall(group, group.size, node).is_none()
    }

    /// Returns whether `node` is unreachable, but is not known to be lost.
    pub(super) fn is_fate_unknown(&self, node: &Node) -> bool {
        let name = &node.name;
        node.incarnation.is_some()
            && !self.seen.is_member(name)
            && !self.seen.is_certainly_stopped(name)
    }

    /// Returns whether a requested move must wait for room, or for an instance, on the node `to`.
    pub(super) fn is_target_preparing(&self, group: &Group, to: &str) -> bool {
        let node = self.views.nodes.get(to);
        node.and_then(|node| self.obstacle(group, node))
            .is_some_and(|why| {
                group.awaits.as_deref() == Some(to)
                    || matches!(why, Obstacle::InstanceNotOnline(_))
                        && self.starting_instance(group, to).is_some()
            })
    }
}
