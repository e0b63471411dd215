//! The state of one planning round: the views, the observed state, and the round's placements so
//! far.

use super::agenda::Scope;
use super::displacement::Victims;
use super::reservations::Reservations;
use super::shortlist::NodeSummary;
use super::{Clock, Facts, Guard, Guards, Order};
use crate::database::{Database, Effect, Key, Value, is_at_or_below};
use crate::ids::Position;
use crate::views::{Assignment, Edit, Group, Load, ReferenceTarget, Views};
use smol_str::SmolStr;
use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::time::Duration;

/// The period over which a group's automatic moves are counted.
pub(super) const MOVES_PERIOD: Duration = Duration::from_hours(6);
/// How long the planner avoids a node after a group has failed there.
pub(super) const FAILURE_PERIOD: Duration = Duration::from_hours(1);

pub(super) struct Board<'a> {
    pub(super) database: &'a Database,
    pub(super) views: &'a Views,
    pub(super) seen: &'a Facts,
    pub(super) clock: Clock,
    pub(super) guards: Guards,
    pub(super) scope: Scope<'a>,
    /// The position of the next order.
    pub(super) next: Position,
    /// The groups placed or unassigned in this round.
    moved: BTreeMap<&'a str, Option<String>>,
    /// The change in each node's number of groups during this round.
    count_deltas: BTreeMap<String, isize>,
    /// The load added to each node in this round. Freed capacity counts only from the next round.
    loads: BTreeMap<String, Load>,
    /// The groups for which this round has started a migration, each with its target.
    opened: BTreeMap<&'a str, String>,
    pub(super) reservations: Reservations<'a>,
    pub(super) victims: Victims<'a>,
    /// A summary of each node, by name.
    pub(super) summaries: OnceCell<Vec<NodeSummary>>,
}

impl<'a> Board<'a> {
    pub(super) fn new(
        database: &'a Database,
        seen: &'a Facts,
        next: Position,
        clock: Clock,
        guards: Guards,
    ) -> Self {
        Self {
            views: database.views(),
            database,
            seen,
            clock,
            guards,
            next,
            scope: Scope::All,
            moved: BTreeMap::new(),
            count_deltas: BTreeMap::new(),
            loads: BTreeMap::new(),
            opened: BTreeMap::new(),
            reservations: Reservations::of(database.views()),
            victims: Victims::default(),
            summaries: OnceCell::new(),
        }
    }

    pub(super) fn with_scope(self, scope: Scope<'a>) -> Self {
        Self { scope, ..self }
    }

    /// Returns the groups in the board's scope, by name.
    pub(super) fn groups(&self) -> impl Iterator<Item = &'a Group> + use<'a> {
        self.scope.groups(self.views)
    }

    /// Runs one planning round and returns its decisions. Once it has made `orders_max`, the
    /// remaining groups are left to the next round.
    pub(super) fn run_round(mut self, orders_max: usize) -> Vec<Order> {
        let views = self.views;
        let mut orders = Vec::new();
        for node in views.nodes.values() {
            let order = self.order_for_node(node);
            self.push_order(&mut orders, order);
        }
        for order in [self.end_expired_hold(), self.clear_finished_hand_over()] {
            self.push_order(&mut orders, order);
        }
        for group in views.priorities.sorted(self.groups()) {
            if orders.len() >= orders_max {
                return orders;
            }
            let order = self
                .plan_displacement(group)
                .or_else(|| self.order_for(group))
                .or_else(|| self.plan_reservation(group));
            if let Some(order) = &order {
                self.record_order(group, order);
            } else if self.is_ready_to_displace(group) {
                self.mark_victims(group);
            }
            self.push_order(&mut orders, order);
        }
        for parent in views.parents.values() {
            let order = self.order_for_parent(parent);
            self.push_order(&mut orders, order);
        }
        orders
    }

    /// Returns the decision that ends an expired cluster-wide hold.
    fn end_expired_hold(&self) -> Option<Order> {
        let is_over = self.views.cluster.hold_is_over(self.clock.wall_ms);
        if !is_over || !self.is_enabled(Guard::HoldEnds) {
            return None;
        }
        let mut draft = OrderBuilder::for_prefix(self, "cluster".into(), "placement");
        draft.clear(&["held_until_ms"]);
        draft.build_order("the hold has expired".to_owned())
    }

    fn push_order(&mut self, orders: &mut Vec<Order>, order: Option<Order>) {
        if let Some(order) = order {
            self.next.place += 1;
            orders.push(order);
        }
    }

    /// Records a decision for `group`, so that the rest of this planning round accounts for it.
    pub(super) fn record_order(&mut self, group: &'a Group, order: &Order) {
        self.record_reservation(group, order);
        let opens = order.text_written_to("migration_to");
        if let Some(to) = order.assigned_node().or(opens) {
            self.add_load(group, to);
        }
        if let Some(to) = opens {
            for node in group.node().into_iter().chain([to]) {
                self.loads.entry(node.to_owned()).or_default().migrations += 1;
            }
            self.opened.insert(&group.name, to.to_owned());
        }

        let key = |effect: &Effect| match effect {
            Effect::Set(key, _) | Effect::Delete(key) => key.clone(),
        };
        let changes = |effect| key(effect).below(order.about.as_str()) == Some("node");
        if order.effects.iter().any(changes) {
            self.set_node(group, order.assigned_node());
        }
        for node in [group.node(), order.assigned_node(), opens]
            .into_iter()
            .flatten()
        {
            self.refresh_summary(node);
        }
    }

    /// Like `record_order`, for an order that only assigns the group to `to`.
    pub(super) fn record_assignment(&mut self, group: &'a Group, to: &str) {
        self.add_load(group, to);
        self.set_node(group, Some(to));
        for node in group.node().into_iter().chain([to]) {
            self.refresh_summary(node);
        }
    }

    fn add_load(&mut self, group: &Group, to: &str) {
        if !super::capacity::uses_capacity(group, to) {
            let load = self.loads.entry(to.to_owned()).or_default();
            load.size = load.size.plus(group.size);
        }
    }

    fn set_node(&mut self, group: &'a Group, to: Option<&str>) {
        let (from, to) = (
            self.node_of(&group.name).map(str::to_owned),
            to.map(str::to_owned),
        );
        for (node, more) in [(from, -1), (to.clone(), 1)] {
            *self
                .count_deltas
                .entry(node.unwrap_or_default())
                .or_default() += more;
        }
        self.moved.insert(&group.name, to);
    }

    /// Returns the group's node, taking the decisions from this planning round into account.
    fn node_of(&self, group: &str) -> Option<&str> {
        match self.moved.get(group) {
            Some(node) => node.as_deref(),
            None => self.views.groups.get(group)?.node(),
        }
    }

    /// Returns whether this planning round has given the group a new node.
    pub(super) fn is_assigned_in_round(&self, group: &Group) -> bool {
        matches!(self.moved.get(group.name.as_str()), Some(Some(_)))
    }

    /// Returns the node that has the group or is about to get it. Takes the decisions from this
    /// planning round into account.
    pub(super) fn destination_of<'g>(&'g self, group: &'g Group) -> Option<&'g str> {
        let name = group.name.as_str();
        if self.moved.contains_key(name) {
            return self.node_of(name);
        }
        let opened = self.opened.get(name).map(String::as_str);
        opened
            .or(group.migration_copy_node())
            .or(group.target.as_deref())
            .or(group.node())
    }

    /// Like `destination_of`, but a reservation counts too. It may still change, so use this only
    /// to rank nodes.
    pub(super) fn expected_node<'g>(&'g self, group: &'g Group) -> Option<&'g str> {
        self.reserved_node(group)
            .or_else(|| self.destination_of(group))
    }

    /// Returns the load on `node`, taking the decisions from this planning round into account.
    pub(super) fn load(&self, node: &str) -> Load {
        let before = self.views.index.load(node);
        let more = self.loads.get(node).copied().unwrap_or_default();
        Load {
            size: before.size.plus(more.size),
            migrations: before.migrations + more.migrations,
        }
    }

    /// Returns the number of groups on `node`, excluding `group`.
    pub(super) fn count_other_groups_on(&self, node: &str, group: &str) -> usize {
        self.count_groups_on(node) - usize::from(self.node_of(group) == Some(node))
    }

    /// Returns the number of groups on `node`, taking this round's decisions into account.
    pub(super) fn count_groups_on(&self, node: &str) -> usize {
        let more = self.count_deltas.get(node).copied().unwrap_or_default();
        self.views
            .index
            .group_count_on(node)
            .saturating_add_signed(more)
    }

    /// Returns whether `node` has a group that must stay apart from `group`. The anti-affinity may
    /// be configured on either group.
    pub(super) fn violates_anti_affinity(&self, group: &str, node: &str) -> bool {
        let own = self.views.groups.get(group).into_iter();
        let own = own
            .flat_map(|group| &group.apart)
            .flat_map(|name| self.views.members_of(name))
            .map(|other| other.name.as_str());
        let named = ReferenceTarget::Apart(crate::views::configured_name(group).to_owned());
        let mut apart = own.chain(self.views.index.referrers(&named));
        let reserved = |name: &str| self.reserved_node(self.views.groups.get(name)?);
        apart.any(|other| reserved(other).or_else(|| self.node_of(other)) == Some(node))
    }

    pub(super) fn is_enabled(&self, guard: Guard) -> bool {
        self.guards.stands(guard)
    }

    /// Returns whether `at_ms` is within `period` of now, in either direction. A timestamp can be
    /// in the future if a clock was set back. Without a limit in that direction, it could count as
    /// recent for years.
    pub(super) fn is_recent(&self, at_ms: u64, period: Duration) -> bool {
        let age = self.clock.wall_ms.abs_diff(at_ms);
        u128::from(age) < period.as_millis()
    }

    /// Drops old timestamps, appends the current one, and formats the list for storage.
    pub(super) fn append_current_timestamp(
        &self,
        timestamps: &[u64],
        period: Duration,
    ) -> Vec<String> {
        let recent = timestamps.iter().filter(|at| self.is_recent(**at, period));
        let all: Vec<String> = recent
            .chain([&self.clock.wall_ms])
            .map(u64::to_string)
            .collect();
        all[all.len().saturating_sub(TIMESTAMPS_MAX)..].to_vec()
    }

    /// Returns whether the group's desired state is running.
    pub(super) fn should_run(&self, group: &Group) -> bool {
        if group.deleting {
            return false;
        }
        let wanted = group.wanted && !self.views.cluster.stopped;
        wanted || !self.is_enabled(Guard::StoppedStaysStopped)
    }

    /// Returns whether the group is online under this assignment.
    pub(super) fn is_online(&self, group: &Group, assignment: &Assignment) -> bool {
        let seen = self.seen.groups.get(&group.name);
        seen.is_some_and(|seen| seen.online == Some(assignment.at))
    }

    /// Returns whether the group is certain to have stopped running under this assignment, even
    /// without a report. Its node may still flush buffered writes. A reserved disk rejects them,
    /// and the fencing wait covers other storage.
    pub(super) fn has_certainly_stopped(&self, group: &Group, assignment: &Assignment) -> bool {
        self.seen.is_certainly_stopped(&assignment.node)
            && super::pending_fencing(self.views, self.seen, group).is_none()
            || !self.is_enabled(Guard::EndIsOver)
    }
}

/// Maximum number of timestamps per list. It exceeds the number of moves that a group may make per
/// period.
pub(super) const TIMESTAMPS_MAX: usize = 64;

/// Builds the planner's decision for one group or node.
pub(super) struct OrderBuilder<'a> {
    above: String,
    edit: Edit<'a>,
    /// The object's fields that have or get a value. Most of those that are cleared have none.
    fields: Vec<SmolStr>,
    who: &'static str,
}

impl<'a> OrderBuilder<'a> {
    pub(super) fn for_group(board: &Board<'a>, group: &Group, who: &'static str) -> Self {
        Self::for_prefix(board, format!("groups/{}", group.name), who)
    }

    pub(super) fn for_prefix(board: &Board<'a>, above: String, who: &'static str) -> Self {
        let edit = Edit::new(board.database);
        let fields = board
            .database
            .names_below(&above)
            .map(SmolStr::new)
            .collect();
        Self {
            above,
            edit,
            fields,
            who,
        }
    }

    fn key(&self, field: &str) -> Key {
        let key = format!("{}/{field}", self.above);
        key.parse().expect("database object names form valid keys")
    }

    pub(super) fn set(&mut self, field: &str, value: impl Into<Value>) {
        self.fields
            .extend(field.split('/').next().map(SmolStr::new));
        self.edit.set(self.key(field), value);
    }

    pub(super) fn clear(&mut self, fields: &[&str]) {
        for field in fields {
            if self.fields.iter().any(|known| is_at_or_below(field, known)) {
                self.edit.delete(self.key(field));
            }
        }
    }

    /// Deletes a group's history of outages.
    pub(super) fn clear_history(&mut self, group: &Group) {
        self.edit.delete(crate::views::key(&[
            crate::database::HISTORY_ROOT,
            &group.name,
        ]));
    }

    /// Deletes the whole object.
    pub(super) fn clear_all(&mut self) {
        self.edit.delete(
            self.above
                .parse()
                .expect("the object's key prefix is a valid key"),
        );
    }

    /// Builds the decision, or returns `None` if nothing would change.
    pub(super) fn build_order(self, reason: String) -> Option<Order> {
        let about = self
            .above
            .parse()
            .expect("the object's key prefix is a valid key");
        let effects = self.edit.into_effects();
        (!effects.is_empty()).then_some(Order {
            about,
            effects,
            who: self.who,
            reason,
        })
    }
}
