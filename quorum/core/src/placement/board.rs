//! What one round of planning goes by: the views, what was seen, and where this round has already sent groups.

use super::{Clock, Guard, Guards, Order, Seen};
use crate::database::{Database, Effect, Key, Value};
use crate::ids::Position;
use crate::views::{Assignment, Edit, Group, Load, Named, Views};
use std::collections::BTreeMap;
use std::time::Duration;

/// A group's automatic moves count for so long.
pub(super) const MOVES_PERIOD: Duration = Duration::from_hours(6);
/// A node on which a group has failed is avoided for so long, and then tried again.
pub(super) const FAILURE_PERIOD: Duration = Duration::from_hours(1);

pub(super) struct Board<'a> {
    pub(super) database: &'a Database,
    pub(super) views: &'a Views,
    pub(super) seen: &'a Seen,
    pub(super) clock: Clock,
    pub(super) guards: Guards,
    /// The position of the next order.
    pub(super) next: Position,
    /// The groups that this round has sent somewhere, or nowhere.
    moved: BTreeMap<&'a str, Option<String>>,
    /// How many groups each node has more than before.
    more: BTreeMap<String, isize>,
    /// What each node has to carry more than before. Room that becomes free counts from the next round on.
    loads: BTreeMap<String, Load>,
    /// The groups for which this round has opened a migration, each with its target.
    opened: BTreeMap<&'a str, String>,
}

impl<'a> Board<'a> {
    pub(super) fn new(
        database: &'a Database,
        seen: &'a Seen,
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
            moved: BTreeMap::new(),
            more: BTreeMap::new(),
            loads: BTreeMap::new(),
            opened: BTreeMap::new(),
        }
    }

    /// One round: the orders that are due now.
    pub(super) fn round(mut self) -> Vec<Order> {
        let views = self.views;
        let mut orders = Vec::new();
        for node in views.nodes.values() {
            let order = self.order_for_node(node);
            self.give(&mut orders, order);
        }
        for order in [self.order_for_hold(), self.order_for_disk()] {
            self.give(&mut orders, order);
        }
        for group in views.groups.values() {
            let order = self.order_for(group);
            if let Some(order) = &order {
                self.note(group, order);
            }
            self.give(&mut orders, order);
        }
        orders
    }

    /// A hold of the whole cluster ends by itself.
    fn order_for_hold(&self) -> Option<Order> {
        let is_over = self.views.cluster.hold_is_over(self.clock.wall_ms);
        if !is_over || !self.stands(Guard::HoldEnds) {
            return None;
        }
        let mut draft = Draft::of(self, "cluster".into(), "placement");
        draft.clear(&["held_until_ms"]);
        draft.order("the time of the hold is over".to_owned())
    }

    fn give(&mut self, orders: &mut Vec<Order>, order: Option<Order>) {
        if let Some(order) = order {
            self.next.place += 1;
            orders.push(order);
        }
    }

    /// This round gives an order for this group: the next ones go by it.
    pub(super) fn note(&mut self, group: &'a Group, order: &Order) {
        let opens = order.sets("migration_to");
        if let Some(to) = order.names_node().or(opens)
            && !super::room::takes_room(group, to)
        {
            let load = self.loads.entry(to.to_owned()).or_default();
            load.size = load.size.plus(group.size);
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
            let (from, to) = (self.node_of(&group.name), order.names_node());
            let (from, to) = (from.map(str::to_owned), to.map(str::to_owned));
            for (node, more) in [(from, -1), (to.clone(), 1)] {
                *self.more.entry(node.unwrap_or_default()).or_default() += more;
            }
            self.moved.insert(&group.name, to);
        }
    }

    /// The node that has this group, orders of this round included.
    fn node_of(&self, group: &str) -> Option<&str> {
        match self.moved.get(group) {
            Some(node) => node.as_deref(),
            None => self.views.groups.get(group)?.node(),
        }
    }

    /// The node that has this group or is about to get it, orders of this round included.
    pub(super) fn heads_for<'g>(&'g self, group: &'g Group) -> Option<&'g str> {
        let name = group.name.as_str();
        if self.moved.contains_key(name) {
            return self.node_of(name);
        }
        let opened = self.opened.get(name).map(String::as_str);
        opened
            .or(group.copy_on())
            .or(group.target.as_deref())
            .or(group.node())
    }

    /// What groups take on this node, orders of this round included.
    pub(super) fn load(&self, node: &str) -> Load {
        let before = self.views.index.load(node);
        let more = self.loads.get(node).copied().unwrap_or_default();
        Load {
            size: before.size.plus(more.size),
            migrations: before.migrations + more.migrations,
        }
    }

    /// How many groups this node has, besides that one.
    pub(super) fn others_on(&self, node: &str, group: &str) -> usize {
        let more = self.more.get(node).copied().unwrap_or_default();
        let count = self.views.index.count(node).saturating_add_signed(more);
        count - usize::from(self.node_of(group) == Some(node))
    }

    /// Does a group run there that keeps away from this one, or the other way round?
    pub(super) fn is_beside(&self, group: &str, node: &str) -> bool {
        let own = self.views.groups.get(group).into_iter();
        let own = own.flat_map(|group| group.apart.iter().map(String::as_str));
        let named = Named::Apart(group.to_owned());
        let mut apart = own.chain(self.views.index.naming(&named));
        apart.any(|other| self.node_of(other) == Some(node))
    }

    pub(super) fn stands(&self, guard: Guard) -> bool {
        self.guards.stands(guard)
    }

    /// Was this moment so short a time ago? By a clock that was set back it may still be to come: that counts the same way,
    /// so that no clock that was once wrong by years is remembered for years.
    pub(super) fn is_recent(&self, at_ms: u64, period: Duration) -> bool {
        let age = self.clock.wall_ms.abs_diff(at_ms);
        u128::from(age) < period.as_millis()
    }

    /// These moments without the old ones, and with the present one: a list that is ready to be stored.
    pub(super) fn and_now(&self, moments: &[u64], period: Duration) -> Vec<String> {
        let recent = moments.iter().filter(|at| self.is_recent(**at, period));
        let all: Vec<String> = recent
            .chain([&self.clock.wall_ms])
            .map(u64::to_string)
            .collect();
        all[all.len().saturating_sub(MOMENTS_MAX)..].to_vec()
    }

    /// Do people want it to run now?
    pub(super) fn should_run(&self, group: &Group) -> bool {
        if group.deleting {
            return false;
        }
        let wanted = group.wanted && !self.views.cluster.stopped;
        wanted || !self.stands(Guard::StoppedStaysStopped)
    }

    /// Is this assignment online?
    pub(super) fn is_online(&self, group: &Group, assignment: &Assignment) -> bool {
        let seen = self.seen.groups.get(&group.name);
        seen.is_some_and(|seen| seen.online == Some(assignment.at))
    }

    /// Is nothing of this assignment left to run, though nobody has reported it? Its node may still write what it had in memory. The
    /// disk of a file system refuses that, or else people have said `fence=none`: that they want the group to go on at that price.
    pub(super) fn is_over(&self, assignment: &Assignment) -> bool {
        self.seen.is_over(&assignment.node) || !self.stands(Guard::EndIsOver)
    }
}

/// As many moments of one kind are kept: more than a group may move in its period.
pub(super) const MOMENTS_MAX: usize = 64;

/// The order that a round of planning makes for one object.
pub(super) struct Draft<'a> {
    above: String,
    edit: Edit<'a>,
    who: &'static str,
}

impl<'a> Draft<'a> {
    pub(super) fn group(board: &Board<'a>, group: &Group, who: &'static str) -> Self {
        Self::of(board, format!("groups/{}", group.name), who)
    }

    pub(super) fn of(board: &Board<'a>, above: String, who: &'static str) -> Self {
        let edit = Edit::new(board.database);
        Self { above, edit, who }
    }

    fn key(&self, field: &str) -> Key {
        let key = format!("{}/{field}", self.above);
        key.parse()
            .expect("an object of the database has a name that makes a key")
    }

    pub(super) fn set(&mut self, field: &str, value: impl Into<Value>) {
        self.edit.set(self.key(field), value);
    }

    pub(super) fn clear(&mut self, fields: &[&str]) {
        for field in fields {
            self.edit.delete(self.key(field));
        }
    }

    /// Nothing is left of the object.
    pub(super) fn clear_all(&mut self) {
        self.edit.delete(
            self.above
                .parse()
                .expect("it begins every key of the object"),
        );
    }

    /// The order; none when nothing would change.
    pub(super) fn order(self, reason: String) -> Option<Order> {
        let about = self
            .above
            .parse()
            .expect("it begins every key of the object");
        let effects = self.edit.into_effects();
        (!effects.is_empty()).then_some(Order {
            about,
            effects,
            who: self.who,
            reason,
        })
    }
}
