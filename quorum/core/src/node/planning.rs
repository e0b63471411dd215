//! What an owner orders by itself: where groups go, and who is a node like any other.

use super::local_copy::LocalCopy;
use super::{Node, Now, named, state};
use crate::Instant;
use crate::database::Database;
use crate::ids::{NodeNumber, Position};
use crate::membership;
use crate::placement::{self, Seen, Standing, State};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The planner looks at least so often, for what becomes due by itself.
const PLAN_INTERVAL: Duration = Duration::from_secs(1);

/// The position of what is ordered next.
fn after(newest: &Database) -> Position {
    let last = newest.position();
    Position {
        place: last.place + 1,
        ..last
    }
}

impl Node {
    /// The owner's planner: what runs where.
    pub(super) fn plan(&mut self, now: Now) {
        let may_order = self.term.is_some_and(|term| now.at >= term.orders_from);
        if !may_order || now.at < self.plan_at || !self.is_ordering() {
            return;
        }
        if let Some(next) = self.settles_at(now.at) {
            self.plan_at = next;
            return;
        }
        let next = self.planned + self.pace();
        if now.at < next {
            self.plan_at = next;
            return;
        }
        self.planned = now.at;
        let due = now.at + PLAN_INTERVAL;
        self.plan_at = self.next_end(now.at).map_or(due, |end| end.min(due));
        let seen = self.seen(now.at);
        let Some(ordering) = self.local_copy.ordering() else {
            return;
        };
        let newest = ordering.newest();
        let (guards, next) = (self.planner, after(newest));
        let orders = placement::plan_with(guards, newest, &seen, next, now.clock);
        for order in orders {
            ordering.order(now.clock.wall_ms, order.who, order.reason, order.effects);
        }
        let newest = ordering.newest();
        // The mark would overtake an order that the log does not have yet, and nobody would know the heir.
        let is_logged = self.views.views.cluster.hand_over == newest.views().cluster.hand_over;
        let heir = placement::disk_goes_to_with(guards, newest, &seen, after(newest));
        if is_logged && heir.is_some() {
            self.park();
        }
    }

    /// When it is worth another look whether any node may still run what only records name that the disk has lost. None when no
    /// node does: each has had a copy of this epoch for long enough to end what that does not name, or its lease is over.
    ///
    /// Before that nothing is placed: a group may be on no other node by the log, and on that one in truth.
    pub(super) fn settles_at(&mut self, now: Instant) -> Option<Instant> {
        if self.unsettled.is_empty() {
            return None;
        }
        let book = self.membership.book()?;
        let epoch = self.views.position.epoch;
        let others = self.membership.others();
        let others: BTreeMap<NodeNumber, membership::Seen> =
            others.map(|other| (other.node, other)).collect();
        let (states, times) = (&self.states, &self.times);
        let silenced_after = |other: &membership::Seen| states.silenced_after(other, times);
        // Whom nobody knows is taken for as slow as the slowest of the others.
        let slowest = others.values().map(silenced_after).max();
        let slowest = slowest.unwrap_or_else(|| times.stop(self.by_signals));
        let mut next: Option<Instant> = None;
        self.unsettled.retain(|node, since| {
            let other = others.get(node);
            let stops = other.map_or(slowest, silenced_after);
            let mut settles = book.runs_end(*node) + stops;
            if let Some(other) = other.filter(|one| one.member && one.applied.epoch == epoch) {
                // A service that has just started may still ask its monitors what they run.
                let state = states.all.get(node);
                let tells = state.is_some_and(|state| Some(state.life) == other.life);
                let asks = if tells {
                    Duration::ZERO
                } else {
                    times.elsewhere(times.lease) + stops
                };
                settles = settles.min(*since.get_or_insert(now) + asks + stops);
            }
            let waits = now < settles;
            next = next.into_iter().chain(waits.then_some(settles)).min();
            waits
        });
        // Copies and states come at any time.
        next.map(|next| next.min(now + times.stop(false)))
    }

    /// When the next of the nodes that are no members can surely run nothing any more: its groups may go elsewhere then.
    pub(super) fn next_end(&self, now: Instant) -> Option<Instant> {
        let book = self.membership.book()?;
        let lost = self.membership.others().filter(|other| !other.member);
        let silenced_after =
            |other: &membership::Seen| self.states.silenced_after(other, &self.times);
        lost.map(|other| book.runs_end(other.node) + silenced_after(&other))
            .filter(|end| *end > now)
            .min()
    }

    /// All others know the new node: it is one like any other from now on.
    pub(super) fn known(&mut self, now: Now, node: NodeNumber) {
        let name = self.name_of(node).map(str::to_owned);
        let ordering = name.zip(self.local_copy.ordering());
        let ordered = ordering.and_then(|(name, ordering)| {
            let effects = named::is_known(&name);
            let reason = format!("every node knows {name}");
            ordering.order(now.clock.wall_ms, "membership", reason, effects)
        });
        if ordered.is_none() {
            self.membership.repeat_known(node);
        }
    }

    /// When every node has come, none is waited for any more.
    pub(super) fn warm_up(&mut self) {
        if let Some(term) = &mut self.term
            && term.cold
            && self.membership.others().all(|other| other.member)
        {
            term.cold = false;
        }
    }

    /// What a planner would be told here and now: by an owner's book, or by what this node hears.
    #[must_use]
    pub fn seen(&self, now: Instant) -> Seen {
        self.seen_of(now, None)
    }

    /// The same without any group, which takes no time in proportion to their number.
    #[must_use]
    pub fn seen_nodes(&self, now: Instant) -> Seen {
        self.seen_of(now, Some(&BTreeSet::new()))
    }

    /// How this group stands. It looks at no group that does not matter for that.
    #[must_use]
    pub fn state_of(&self, now: Now, group: &str) -> Option<State> {
        let database = self.copy().database();
        let groups = placement::needed_for(database.views(), group);
        let seen = self.seen_of(now.at, Some(&groups));
        placement::state_of(database, &seen, now.clock, group)
    }

    /// The same, with the nodes that would take it.
    #[must_use]
    pub fn standing_of(&self, now: Now, group: &str) -> Option<Standing> {
        let database = self.copy().database();
        let groups = placement::needed_for(database.views(), group);
        let seen = self.seen_of(now.at, Some(&groups));
        placement::standing(database, &seen, now.clock, group)
    }

    /// A group on this node that the planner is about to send away, if there is one.
    #[must_use]
    pub fn first_to_leave(&self, now: Now, node: &str) -> Option<&str> {
        let database = self.copy().database();
        let groups = database.views().groups.values();
        let mut there = groups.filter(|group| group.node() == Some(node));
        let before = there.clone().flat_map(|group| &group.after);
        let known = there.clone().map(|group| &group.name).chain(before);
        let known = known.cloned().collect();
        let seen = self.seen_of(now.at, Some(&known));
        let leaves = there.find(|group| placement::leaves(database, &seen, now.clock, group));
        leaves.map(|group| group.name.as_str())
    }

    /// The same as [`Self::seen`], of these groups alone.
    pub(super) fn seen_of(&self, now: Instant, groups: Option<&BTreeSet<String>>) -> Seen {
        let cold = self.term.is_some_and(|term| {
            term.cold && now.saturating_since(term.since) < self.times.cold_start
        });
        let myself = state::Myself {
            me: self.me,
            since: self.started,
            times: self.times,
            cold,
        };
        let known = state::Heard {
            views: &self.views.views,
            membership: &self.membership,
            states: &self.states,
        };
        let mut seen = state::seen(now, &myself, &known, groups);
        self.mark_lagging(now, &mut seen);
        seen
    }

    pub(super) fn is_ordering(&self) -> bool {
        matches!(self.local_copy, LocalCopy::Ordering(_))
    }
}
