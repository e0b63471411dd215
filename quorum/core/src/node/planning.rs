//! The owner's automatic changes: placing groups and completing the admission of nodes.

use super::local_replica::LocalReplica;
use super::unstable::UnstableGroups;
use super::{Node, Now, assignments, planner_input, profile};
use crate::Instant;
use crate::database::Database;
use crate::ids::NodeNumber;
use crate::membership;
use crate::placement::{self, Facts, Guards, Order, Standing, State};
use crate::views::{Group, Views};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Longest interval between two planner runs, for time-based actions.
const PLAN_INTERVAL: Duration = Duration::from_secs(1);

/// Maximum number of groups whose reports are looked up by name.
const LOOKED_UP_GROUPS_MAX: usize = 512;

/// The input and the result of one planning round.
struct Round {
    seen: Facts,
    orders: Vec<Order>,
    /// The number of groups that were examined.
    examined: usize,
}

impl Node {
    /// Runs the planner if this node is the owner and a run is due.
    pub(super) fn run_planner_if_due(&mut self, now: Now) {
        let may_order = self.term.is_some_and(|term| now.at >= term.orders_from);
        if !may_order || now.at < self.plan_at || !self.is_ordering() {
            return;
        }
        if self.profile_forbids(profile::Guard::NothingMoves) {
            self.plan_at = now.at + PLAN_INTERVAL;
            return;
        }
        if let Some(next) = self.next_settle_check(now.at) {
            self.plan_at = next;
            return;
        }
        let next = self.planned_at + Self::pass_interval(self.planned_groups);
        if now.at < next {
            self.plan_at = next;
            return;
        }
        self.planned_at = now.at;
        let due = now.at + PLAN_INTERVAL;
        let ends = [
            self.next_lease_expiry(now.at),
            self.next_fencing_wait_end(now.at),
        ];
        self.plan_at = ends.into_iter().flatten().fold(due, Instant::min);
        let LocalReplica::Ordering(ordering) = &self.local_replica else {
            return;
        };
        let mut unstable = std::mem::take(&mut self.unstable);
        let Round {
            seen,
            mut orders,
            examined,
        } = self.plan_round(now, ordering.newest(), &mut unstable);
        unstable.prune(&seen);
        self.unstable = unstable;
        self.planned_groups = examined;
        if orders.len() >= placement::ORDERS_MAX {
            self.plan_at = now.at;
        }
        if let Some(end) = self.next_tolerance_end(now, &seen) {
            self.plan_at = self.plan_at.min(end);
        }
        self.record_hiccups(now, &mut orders);
        // These come first, so that a group's next node has them before its assignment.
        orders.splice(..0, self.record_timer_runs());
        orders.extend(self.record_start_times(now));
        orders.extend(self.count_hold_down(now));
        let Some(ordering) = self.local_replica.ordering() else {
            return;
        };
        for order in orders {
            ordering.append_automatic_change(
                now.clock.wall_ms,
                order.who,
                order.reason,
                order.effects,
            );
        }
        let newest = ordering.newest();
        // Log the hand-over order before writing the hand-over marker. Otherwise no node would know
        // the successor.
        let is_logged = self.views.views.cluster.hand_over == newest.views().cluster.hand_over;
        let successor = seen.next_disk_owner(self.planner, newest, newest.position().next());
        if is_logged && successor.is_some() {
            self.start_hand_over();
        }
    }

    /// Makes the node panic if a planning round differs from a round over all groups. For the
    /// simulator.
    pub const fn verify_plans(&mut self) {
        self.verifies_plans = true;
    }

    /// Plans for the groups that may need an order.
    fn plan_round(&self, now: Now, newest: &Database, unstable: &mut UnstableGroups) -> Round {
        let views = newest.views();
        if self.planner != Guards::ALL_ON {
            return self.plan_full_round(now, newest);
        }
        let troubled = self.states.troubled.keys().filter_map(|(node, name)| {
            let group = views.groups.get(name)?;
            (views.nodes.get(group.node()?)?.number == *node).then_some(group)
        });
        // Reports are interpreted by the durable views, so they may be obstacles for a newer entry.
        let pending = views.groups.changes_since(&self.views().groups).into_iter();
        let pending = pending.filter_map(|(.., new)| new);
        let nodes = self.node_facts(now.at);
        let mut due = Vec::from_iter(troubled.chain(pending));
        let roll = placement::roll_agenda(newest, &nodes);
        if let Some(roll) = &roll {
            due.extend(&roll.groups);
            due.extend(unstable.update(views, &nodes, &self.states.all));
        }
        let groups = placement::agenda(views, &nodes, due.into_iter());
        // In the forecast of a drain, such a group may displace groups on any node.
        let may_displace = |group: &&Group| views.priorities.outranks_any(group);
        if roll.is_some_and(|roll| roll.has_forecast) && groups.iter().any(may_displace) {
            return self.plan_full_round(now, newest);
        }
        let seen = self.planner_input_about(now.at, views, &groups);
        let orders =
            placement::plan_agenda(newest, &seen, newest.position().next(), now.clock, &groups);
        if self.verifies_plans {
            let expected = self.plan_full_round(now, newest).orders;
            assert_eq!(orders, expected, "the agenda lacks a group or a report");
        }
        Round {
            seen,
            orders,
            examined: groups.len(),
        }
    }

    fn plan_full_round(&self, now: Now, newest: &Database) -> Round {
        let (seen, next) = (
            self.planner_input_for(now.at, None),
            newest.position().next(),
        );
        Round {
            orders: seen.plan(self.planner, newest, next, now.clock),
            examined: newest.views().groups.len(),
            seen,
        }
    }

    /// Returns enough of the planner's input to decide about `groups`.
    pub(super) fn planner_input_about(
        &self,
        now: Instant,
        views: &Views,
        groups: &[&Group],
    ) -> Facts {
        // Each group is looked up in every node's state, which for many is slower than reading all.
        if groups.len() > LOOKED_UP_GROUPS_MAX {
            return self.planner_input_for(now, None);
        }
        self.planner_input_for(now, Some(&placement::reports_needed(views, groups)))
    }

    /// Returns the time of the next check for groups that may be running under lost assignment
    /// records. Returns `None` once every node is safe. A node is safe if it has lost its lease, or
    /// has known this epoch long enough to stop such groups.
    ///
    /// No group is placed until this returns `None`, because a group that is unassigned in the log
    /// may in fact be running.
    pub(super) fn next_settle_check(&mut self, now: Instant) -> Option<Instant> {
        if self.unsettled.is_empty() {
            return None;
        }
        let book = self.membership.lease_table()?;
        let epoch = self.views.position.epoch;
        let others = self.membership.others();
        let others: BTreeMap<NodeNumber, membership::PeerView> =
            others.map(|other| (other.node, other)).collect();
        let (states, times) = (&self.states, &self.times);
        let stop_delay = |other: &membership::PeerView| states.stop_delay(other, times);
        // Assume that an unknown node takes as long to stop its groups as the slowest known node.
        let slowest = others.values().map(stop_delay).max();
        let slowest = slowest.unwrap_or_else(|| times.stop(self.by_signals));
        let mut next: Option<Instant> = None;
        self.unsettled.retain(|node, since| {
            let other = others.get(node);
            let stops = other.map_or(slowest, stop_delay);
            let mut settles = book.run_lease_expiry(*node) + stops;
            let knows_epoch = |one: &&membership::PeerView| {
                one.applied.epoch == epoch && self.membership.is_up_to_date(one.node)
            };
            if let Some(other) = other.filter(|one| one.member).filter(knows_epoch) {
                // A service that has just started may still be querying its monitors.
                let state = states.all.get(node);
                let has_reported =
                    state.is_some_and(|state| Some(state.incarnation) == other.incarnation);
                let query_time = if has_reported {
                    Duration::ZERO
                } else {
                    times.with_drift_margin(times.lease) + stops
                };
                settles = settles.min(*since.get_or_insert(now) + query_time + stops);
            }
            let waits = now < settles;
            next = next.into_iter().chain(waits.then_some(settles)).min();
            waits
        });
        // Replica positions and states can arrive at any time, so check again soon.
        next.map(|next| next.min(now + times.stop(false)))
    }

    /// Returns the next time at which a non-member is certain to have stopped its groups, so that
    /// they can fail over.
    pub(super) fn next_lease_expiry(&self, now: Instant) -> Option<Instant> {
        let book = self.membership.lease_table()?;
        let lost = self.membership.others().filter(|other| !other.member);
        let stop_delay = |other: &membership::PeerView| self.states.stop_delay(other, &self.times);
        lost.map(|other| book.run_lease_expiry(other.node) + stop_delay(&other))
            .filter(|end| *end > now)
            .min()
    }

    /// Returns the next time at which the fencing wait of a group on a lost node ends.
    fn next_fencing_wait_end(&self, now: Instant) -> Option<Instant> {
        let book = self.membership.lease_table()?;
        let lost = self.membership.others().filter(|other| !other.member);
        let ends = lost.flat_map(|other| {
            let stop_delay = self.states.stop_delay(&other, &self.times);
            let frozen_at = book.last_grant_expiry(other.node) + stop_delay;
            let name = self.name_of(other.node).unwrap_or_default();
            self.views().groups_on(name).filter_map(move |group| {
                let wait = group.fencing_wait?;
                Some(frozen_at + self.times.with_drift_margin(wait.duration()?))
            })
        });
        ends.filter(|end| *end > now).min()
    }

    /// Completes the admission of a new node, now that all other nodes know about it.
    pub(super) fn complete_admission(&mut self, now: Now, node: NodeNumber) {
        let waits = self.profile_forbids(profile::Guard::MembershipWaits);
        let name = self.name_of(node).filter(|_| !waits).map(str::to_owned);
        let ordering = name.zip(self.local_replica.ordering());
        let ordered = ordering.and_then(|(name, ordering)| {
            let effects = assignments::complete_admission(&name);
            let reason = format!("{name} is now known to all nodes");
            ordering.append_automatic_change(now.clock.wall_ms, "membership", reason, effects)
        });
        if ordered.is_none() {
            self.membership.reschedule_known_output(node);
        }
    }

    /// Ends the cold start once every node has joined.
    pub(super) fn update_cold_start(&mut self) {
        if let Some(term) = &mut self.term
            && term.cold
            && self.membership.others().all(|other| other.member)
        {
            term.cold = false;
        }
    }

    /// Returns a group's state, examining only the groups that affect it.
    #[must_use]
    pub fn state_of(&self, now: Now, group: &str) -> Option<State> {
        let database = self.replica().database();
        let seen = self.group_facts(now.at, group);
        seen.state_of(database, now.clock, group)
    }

    /// Returns a group's state and the nodes that could take it.
    #[must_use]
    pub fn standing_of(&self, now: Now, group: &str) -> Option<Standing> {
        let database = self.replica().database();
        let seen = self.group_facts(now.at, group);
        seen.standing(database, now.clock, group)
    }

    /// Returns a group on `node` that the planner is about to move away, if any.
    #[must_use]
    pub fn first_to_leave(&self, now: Now, node: &str) -> Option<&str> {
        let database = self.replica().database();
        let mut assigned = database.views().groups_on(node);
        let names = assigned.clone().map(Group::configured_name);
        let known = placement::needed_for(database.views(), names);
        let seen = self.planner_input_for(now.at, Some(&known));
        let leaves = assigned.find(|group| seen.is_leaving_node(database, now.clock, group));
        leaves.map(|group| group.name.as_str())
    }

    /// Returns the planner's input, optionally restricted to `groups`.
    pub(super) fn planner_input_for(
        &self,
        now: Instant,
        groups: Option<&BTreeSet<String>>,
    ) -> Facts {
        let cold = self.term.is_some_and(|term| {
            term.cold && now.saturating_since(term.since) < self.times.cold_start
        });
        let myself = planner_input::LocalNode {
            me: self.me,
            since: self.started,
            times: self.times,
            cold,
        };
        let known = planner_input::Sources {
            views: &self.views.views,
            membership: &self.membership,
            states: &self.states,
        };
        let mut seen = planner_input::build_planner_input(now, &myself, &known, groups);
        self.mark_lagging(now, &mut seen);
        self.mark_silences(&mut seen);
        super::absence::add_disk_gaps(&self.views.views, &mut seen);
        let granted_for = |node| Some(now.saturating_since(self.membership.granted_since(node)?));
        crate::reach::add_unanswered(&self.views.views, &self.states.all, &mut seen, &granted_for);
        seen
    }

    pub(super) fn is_ordering(&self) -> bool {
        matches!(self.local_replica, LocalReplica::Ordering(_))
    }
}
