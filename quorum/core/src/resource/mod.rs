//! Runs the groups that the local database replica assigns to this node, for as long as the lease
//! allows.
//!
//! ```text
//!   database replica ─┐              ┌─ orders to the monitors: start, stop, thaw, end, prolong
//!   lease ────────────┼──► Runner ───┤
//!   monitor events ───┘              └─ reports to the owner: volatile, collected by each owner
//! ```
//!
//! A monitor process automatically freezes any resource that outlives the lease. This state machine
//! decides which resources start, keep running or are terminated.
//!
//! Invariants:
//! * A node runs exactly what its replica assigns to it, and never acts on a command from the
//!   network.
//! * Nothing is started or thawed except under a lease whose position the replica has applied.
//! * A group is reported as stopped only in response to a release or a recovery that the replica
//!   has applied, and only when none of its code can run again and nothing remains of a file system
//!   that no disk fences.
//! * A group that runs under an assignment which the replica does not know yet is left alone and
//!   not reported.
//! * A group that was stopped by force is terminated while frozen, and does not start on this node
//!   while it has leftovers.

mod files;
mod health_checks;
mod instances;
mod monitor;
mod quorum_disk;
mod remark;
mod reports;
mod restarts;
mod run;
mod runs;
mod situations;
mod steps;
mod storage;
mod update_texts;
mod withheld;

pub use crate::unit::Unit;
pub use monitor::{Checks, Found, Order, ResourceUpdate, Restart, Spec, State};
pub use remark::{Job, Remark};
pub use reports::{GroupReport, GroupStage};
pub(crate) use run::{Setback, Situation};
pub use steps::{RELEASE_WAIT, Step, StepAnswer, StepId, StepOutput, Stepping};
pub(crate) use storage::CLEANING_UP;
pub use storage::{CachedWrites, DISCARD_FAILED, StorageAccess};
pub use update_texts::{
    GuestRemark, MOVED_LIVE, describe_exit, describe_progress, is_process_exit,
};

use crate::Instant;
use crate::ids::Position;
use health_checks::HealthChecks;
use run::{Bars, FailureCause, GroupRun};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

/// The groups that the database replica assigns to this node.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct LocalAssignments {
    /// The position of the replica.
    pub applied: Position,
    /// The assigned groups, by name.
    pub groups: BTreeMap<String, Assigned>,
    /// The name of this node.
    pub node: String,
    /// Assignments older than this position keep running, but are neither started nor thawed.
    pub starts_from: Position,
}

impl LocalAssignments {
    /// Sets the cutoff log position. Groups assigned before this position are not started.
    #[must_use]
    pub(crate) const fn starting_from(mut self, starts_from: Position) -> Self {
        self.starts_from = starts_from;
        self
    }
}

/// A group that is assigned to this node.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Assigned {
    /// The position of the assignment.
    pub assignment: Position,
    /// Whether the cluster is taking the group off this node. If so, this node must stop the group
    /// and report the stop.
    pub released: bool,
    /// Whether an operator has put the group on hold, so that nothing is started, stopped or
    /// restarted.
    pub held: bool,
    /// The group's resources.
    pub resources: BTreeMap<String, Spec>,
}

/// Something that remains of a group after all its code has stopped.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Leftover {
    what: String,
    /// Whether the leftover must be gone before another node may run the group.
    blocks_failover: bool,
}

/// The state machine that runs this node's groups.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Runner {
    named: LocalAssignments,
    runs: runs::Runs,
    /// Leftovers of assignments whose code can no longer run. A group does not start here until its
    /// leftovers are gone.
    leftovers: BTreeMap<(String, Position), Leftover>,
    /// The groups that may have cached writes for unfenced storage on this host.
    undrained: BTreeMap<String, CachedWrites>,
    /// The groups whose stop is not reported yet, because the driver has disks to give back.
    reserving: BTreeSet<String>,
    /// The groups whose volumes the driver has not managed to remove in time.
    overdue_teardowns: BTreeSet<String>,
    /// The groups whose stop is not reported until their followed files are stored, each with the
    /// resources whose files have yet to be read.
    unsaved_files: BTreeMap<String, BTreeSet<String>>,
    /// The groups that this node cannot run because it lacks something, each with the reason.
    unfit: BTreeMap<String, String>,
    /// The unfit groups that run beside a standby. They report what they lack even while they are
    /// online, because none of their resources would fail for it.
    pub(crate) unfit_readers: BTreeSet<String>,
    /// Whether this node does not hold the quorum disk at present.
    lacks_quorum_disk: bool,
    /// The last position that the cluster has kept from before its last recovery.
    pub(crate) recovered_from: Option<Position>,
    /// The groups that are waiting for another group to start first.
    held_back: BTreeSet<String>,
    /// The groups whose guests must not start, because they may be running outside the cluster's
    /// control.
    barred: BTreeSet<String>,
    /// The resources that may not start, as pairs of group and resource.
    blocked: BTreeSet<(String, String)>,
    /// The assignments that this node has stopped because it gives up the disk that they use.
    withheld: BTreeMap<String, withheld::Withheld>,
    runs_until: Instant,
    acts_until: Instant,
    /// The end of the permission to thaw groups without the right to act.
    thaws_until: Instant,
    /// The deadline for the monitors to report what they run. Nothing starts while this is set.
    discovery_deadline: Option<Instant>,
    /// The resources that monitors have reported so far. Later events are queued in
    /// `deferred_events`.
    discovered: Vec<Found>,
    deferred_events: Vec<ResourceUpdate>,
    /// How long a group may stay frozen. The runner terminates the group if no lease grant ends the
    /// freeze within this time.
    frozen_limit: Duration,
    /// The groups whose reports may have changed.
    dirty: BTreeSet<String>,
    /// Whether the lease allowed starting groups when the runner last decided. Extending the lease
    /// needs no new decision unless this changes.
    last_may_act: Option<bool>,
    health: HealthChecks,
    steps: steps::HeldOrders,
    outbox: VecDeque<Order>,
}

impl Runner {
    /// Creates the runner for a service that has just started. The runner first waits for the
    /// monitors to report what they run ([`Self::on_final_inventory`]). Anything not reported by
    /// `surely_ended` has terminated on its own.
    #[must_use]
    pub fn new(surely_ended: Instant, frozen_limit: Duration) -> Self {
        Self {
            named: LocalAssignments::default(),
            runs: runs::Runs::default(),
            leftovers: BTreeMap::new(),
            undrained: BTreeMap::new(),
            reserving: BTreeSet::new(),
            overdue_teardowns: BTreeSet::new(),
            unsaved_files: BTreeMap::new(),
            unfit: BTreeMap::new(),
            unfit_readers: BTreeSet::new(),
            lacks_quorum_disk: false,
            recovered_from: None,
            held_back: BTreeSet::new(),
            barred: BTreeSet::new(),
            blocked: BTreeSet::new(),
            withheld: BTreeMap::new(),
            runs_until: Instant::ZERO,
            acts_until: Instant::ZERO,
            thaws_until: Instant::ZERO,
            discovery_deadline: Some(surely_ended),
            discovered: Vec::new(),
            deferred_events: Vec::new(),
            frozen_limit,
            dirty: BTreeSet::new(),
            last_may_act: None,
            health: HealthChecks::default(),
            steps: steps::HeldOrders::default(),
            outbox: VecDeque::new(),
        }
    }

    /// Returns whether the runner is still waiting for the monitors' replies. Meanwhile it starts
    /// and reports nothing.
    #[must_use]
    pub const fn is_awaiting_inventory(&self) -> bool {
        self.discovery_deadline.is_some()
    }

    /// Handles the reply from one of several monitors. From now on, this monitor receives the
    /// lease. Its resources are kept even if the runner later gives up waiting for another monitor.
    pub fn on_partial_inventory(&mut self, now: Instant, found: Vec<Found>) {
        if self.is_awaiting_inventory() {
            self.discovered.extend(found);
        } else {
            self.on_final_inventory(now, found);
        }
    }

    /// Handles the last monitor's reply, which lists the resources that were running before this
    /// service started. If a reply arrives after the runner has stopped waiting, the runner
    /// terminates each listed resource, unless its group runs here again.
    pub fn on_final_inventory(&mut self, now: Instant, found: Vec<Found>) {
        if !self.is_awaiting_inventory() {
            let units = found.into_iter().map(|found| found.unit);
            let runs = |unit: &Unit| {
                let run = self.runs.get(&unit.group);
                run.is_some_and(|run| run.assignment == unit.assignment)
            };
            let late: BTreeSet<(String, Position)> = units
                .filter(|unit| !runs(unit))
                .map(|unit| (unit.group, unit.assignment))
                .collect();
            let orders = late.into_iter();
            let orders = orders.map(|(group, assignment)| Order::End(group, assignment));
            return self.outbox.extend(orders);
        }
        self.discovery_deadline = None;
        let discovered = std::mem::take(&mut self.discovered);
        for Found {
            unit,
            spec,
            state,
            frozen,
        } in discovered.into_iter().chain(found)
        {
            let run = self.runs.entry(unit.group.clone());
            let run = run.or_insert_with(|| GroupRun::new(&unit.group, unit.assignment));
            let awaits_check = state == State::Online && !self.health.on_started(&unit);
            let state = if awaits_check { State::Starting } else { state };
            run.adopt(&unit.resource, &spec, state);
            if frozen && run.frozen.is_none() {
                run.frozen = Some(now);
            }
        }
        self.expire_saved_ready_states(now);
        self.reconcile_all(now);
        for event in std::mem::take(&mut self.deferred_events) {
            self.on_monitor_event(now, event);
        }
    }

    /// Replaces all assignments after the database replica has advanced.
    pub fn set_assignments(&mut self, now: Instant, named: LocalAssignments) {
        let before = std::mem::replace(&mut self.named, named);
        self.dirty.extend(before.groups.into_keys());
        self.reconcile_all(now);
    }

    /// Returns whether `node` and `starts_from` match the values last passed to the runner.
    #[must_use]
    pub fn matches_node_and_start(&self, node: &str, starts_from: Position) -> bool {
        self.named.node == node && self.named.starts_from == starts_from
    }

    /// Updates some assignments after the replica has advanced. `changed` has each changed group
    /// with its assignment to this node, if any. Other groups are unaffected.
    pub fn reassigned(
        &mut self,
        now: Instant,
        position: Position,
        changed: impl IntoIterator<Item = (String, Option<Assigned>)>,
    ) {
        let before = std::mem::replace(&mut self.named.applied, position);
        let unknown = self.runs.iter().filter(|(_, run)| run.assignment > before);
        let mut groups: BTreeSet<String> = unknown.map(|(group, _)| group.clone()).collect();
        for (group, assigned) in changed {
            match assigned {
                Some(assigned) => {
                    self.named.groups.insert(group.clone(), assigned);
                }
                None if self.named.groups.remove(&group).is_none() => continue,
                None => {}
            }
            groups.insert(group);
        }
        self.reconcile_groups(now, &groups);
    }

    /// Updates the lease. Running groups may continue until `runs_until`. Groups may be started and
    /// thawed according to the current replica until `acts_until`.
    pub fn lease(&mut self, now: Instant, runs_until: Instant, acts_until: Instant) {
        if runs_until > self.runs_until {
            if now >= self.runs_until {
                self.health.leased_since = now;
            }
            self.runs_until = runs_until;
            // The owner does not record a lease grant that has already expired.
            if runs_until > now {
                self.outbox.push_back(Order::Prolong(runs_until));
            }
        }
        self.acts_until = acts_until;
        self.reconcile_if_due(now);
    }

    /// Sets until when frozen groups may be thawed although nothing may start.
    pub(crate) fn set_thaws_until(&mut self, now: Instant, until: Instant) {
        if std::mem::replace(&mut self.thaws_until, until) <= now && now < until {
            self.reconcile_all(now);
        }
    }

    /// Returns whether a group that has not been terminated is frozen, or is about to be.
    pub(crate) fn awaits_thaw(&self, now: Instant) -> bool {
        let mut runs = self.runs.values().filter(|run| !run.ending);
        runs.any(|run| run.frozen.is_some() || now >= self.runs_until)
    }

    /// Returns whether that permission covers an assignment.
    pub(crate) fn may_thaw(&self, now: Instant, group: &str, assignment: Position) -> bool {
        let is_assigned = self
            .named
            .groups
            .get(group)
            .is_some_and(|it| it.assignment == assignment);
        let is_kept = self
            .runs
            .get(group)
            .is_some_and(|it| it.assignment == assignment && !it.ending);
        now < self.thaws_until && assignment >= self.named.starts_from && is_assigned && is_kept
    }

    /// Decides again if the passage of time has changed anything.
    fn reconcile_if_due(&mut self, now: Instant) {
        let is_due = self.next_deadline().is_some_and(|due| now >= due);
        if is_due || self.last_may_act != Some(now < self.acts_until) {
            self.reconcile_all(now);
        }
    }

    /// Sets the groups for which this node lacks a prerequisite, each with the reason. If such a
    /// group is already running here, it keeps running. If it failed because of the missing
    /// prerequisite, it restarts once nothing is missing.
    pub fn set_unfit_groups(&mut self, now: Instant, groups: BTreeMap<String, String>) {
        let before = std::mem::replace(&mut self.unfit, groups);
        let all = before.keys().chain(self.unfit.keys());
        let changed = all.filter(|group| before.get(*group) != self.unfit.get(*group));
        let changed: BTreeSet<String> = changed.cloned().collect();
        self.on_prerequisites_changed(now, &changed);
    }

    /// Replaces the set of groups that must not start yet. Starts any group that is no longer in
    /// the set.
    pub(crate) fn set_held_back_groups(&mut self, now: Instant, groups: BTreeSet<String>) {
        let mut released = std::mem::replace(&mut self.held_back, groups);
        released.retain(|group| !self.held_back.contains(group));
        if !released.is_empty() {
            self.reconcile_groups(now, &released);
        }
    }

    /// Replaces the set of groups whose guests must not start. Starts any guest that is no longer
    /// blocked.
    pub(crate) fn set_blocked_guests(&mut self, now: Instant, groups: BTreeSet<String>) {
        let mut freed = std::mem::replace(&mut self.barred, groups);
        freed.retain(|group| !self.barred.contains(group));
        if !freed.is_empty() {
            self.reconcile_groups(now, &freed);
        }
    }

    /// Like [`Self::set_blocked_resources`], but frees none.
    pub(crate) fn add_blocked_resources(&mut self, more: BTreeSet<(String, String)>) {
        self.blocked.extend(more);
    }

    /// Sets the resources that may not start for the first time under their assignment.
    pub(crate) fn set_blocked_resources(&mut self, now: Instant, new: BTreeSet<(String, String)>) {
        let old = std::mem::replace(&mut self.blocked, new);
        let freed = old
            .difference(&self.blocked)
            .map(|(group, _)| group.clone());
        let freed = BTreeSet::from_iter(freed);
        if !freed.is_empty() {
            self.reconcile_groups(now, &freed);
        }
    }

    pub(crate) const fn held_back_groups(&self) -> &BTreeSet<String> {
        &self.held_back
    }

    /// Returns whether the group has been running since before this service started.
    pub(crate) fn has_adopted(&self, group: &str) -> bool {
        self.runs.get(group).is_some_and(|run| run.is_adopted)
    }

    /// Terminates all groups regardless of what the replica says, because this node's eviction may
    /// never reach the replica.
    pub fn end_all(&mut self) {
        let runs = self.runs.iter().filter(|(_, run)| !run.ending);
        let groups: Vec<String> = runs.map(|(group, _)| group.clone()).collect();
        for group in groups {
            self.terminate_group(&group);
        }
    }

    /// Handles an event from a monitor.
    pub fn on_monitor_event(&mut self, now: Instant, event: ResourceUpdate) {
        if self.is_awaiting_inventory() {
            return self.deferred_events.push(event);
        }
        let about = event.group().to_owned();
        let lack = self
            .lacks_prerequisite(&about)
            .then_some(FailureCause::MissingPrerequisite);
        match event {
            ResourceUpdate::Online(unit) => {
                if self.health.on_started(&unit) {
                    self.with_run(&unit, |run| run.on_resource_online(now, &unit.resource));
                }
            }
            ResourceUpdate::Offline(unit) => {
                self.with_run(&unit, |run| run.on_resource_offline(now, &unit.resource));
            }
            ResourceUpdate::Cleared(unit) => {
                self.with_run(&unit, |run| run.on_resource_cleared(&unit.resource));
            }
            ResourceUpdate::Says(unit, text) => {
                self.with_run(&unit, |run| run.set_status_text(&unit.resource, text));
            }
            ResourceUpdate::Failed(unit, why) => {
                let cause = lack.unwrap_or(FailureCause::Resource);
                self.with_run(&unit, |run| {
                    run.on_resource_failed(now, &unit.resource, why, cause);
                    run.on_resource_cleared(&unit.resource);
                });
            }
            ResourceUpdate::Failing(unit, why) => {
                let cause = lack.unwrap_or(FailureCause::Resource);
                self.with_run(&unit, |run| {
                    run.on_resource_failed(now, &unit.resource, why, cause);
                });
            }
            ResourceUpdate::Unfit(unit, why) => {
                let cause = lack.unwrap_or(FailureCause::Node);
                self.with_run(&unit, |run| {
                    run.on_resource_failed(now, &unit.resource, why, cause);
                });
            }
            ResourceUpdate::Silent(unit, what) => {
                let place = (unit.group.clone(), unit.assignment);
                if let Some(left) = self.leftovers.get_mut(&place) {
                    left.what.clone_from(&what);
                }
                self.with_run(&unit, |run| run.set_leftover(now, &unit.resource, what));
            }
            ResourceUpdate::Frozen(group, assignment) => self.on_frozen(now, &group, assignment),
            ResourceUpdate::Thawed(group, assignment) => {
                if let Some(run) = self.run_of(&group, assignment) {
                    run.frozen = None;
                    run.thawing = false;
                }
            }
            ResourceUpdate::Ending(group, assignment) => {
                let run = self.run_of(&group, assignment);
                if run.is_some_and(|run| run.ending) {
                    self.record_leftover(&group, String::from("cleanup is in progress"));
                }
            }
            ResourceUpdate::Ended(group, assignment) => {
                let run = self.run_of(&group, assignment);
                // One resource's leftovers can disappear while the other resources are still
                // running.
                if run.is_some_and(|run| run.ending) {
                    self.runs.remove(&group);
                }
                self.leftovers.remove(&(group, assignment));
            }
        }
        self.reconcile_groups(now, &BTreeSet::from([about]));
    }

    /// Handles an expired deadline.
    pub fn tick(&mut self, now: Instant) {
        if self.discovery_deadline.is_some_and(|until| now >= until) {
            self.on_final_inventory(now, Vec::new());
        } else {
            self.reconcile_if_due(now);
        }
    }

    /// Returns the next order, or `None` if there are no more.
    pub fn poll_output(&mut self) -> Option<Order> {
        self.outbox.pop_front()
    }

    /// Returns when [`Self::tick`] is due if no other input arrives first.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Instant> {
        let is_held = |run: &GroupRun| {
            let named = self.named.groups.get(&run.group);
            named.is_some_and(|named| named.held && named.assignment == run.assignment)
        };
        let frozen = self.runs.unsteady().filter(|run| !run.ending);
        let frozen = frozen.filter(|run| run.frozen.is_some() && !is_held(run));
        let frozen = frozen.filter_map(|run| Some(run.frozen? + self.frozen_limit));
        let pauses = self.runs.unsteady().filter_map(GroupRun::next_restart_at);
        let timers = frozen.chain(pauses).chain(self.steps.deadlines());
        timers.chain(self.discovery_deadline).min()
    }

    fn run_of(&mut self, group: &str, assignment: Position) -> Option<&mut GroupRun> {
        let run = self.runs.get_mut(group);
        run.filter(|run| run.assignment == assignment)
    }

    fn with_run(&mut self, unit: &Unit, change: impl FnOnce(&mut GroupRun)) {
        if let Some(run) = self.run_of(&unit.group, unit.assignment) {
            change(run);
        }
    }

    /// Records that all or part of the group is frozen.
    fn on_frozen(&mut self, now: Instant, group: &str, assignment: Position) {
        if let Some(run) = self.run_of(group, assignment) {
            run.frozen.get_or_insert(now);
            run.thawing = false;
        }
    }

    /// Records that the group no longer runs here but has leftovers.
    fn record_leftover(&mut self, group: &str, what: String) {
        if let Some(run) = self.runs.remove(group) {
            let blocks_failover = run.blocks_failover();
            let left = Leftover {
                what,
                blocks_failover,
            };
            self.leftovers
                .insert((group.to_owned(), run.assignment), left);
        }
    }

    /// Reconciles all groups with the replica.
    fn reconcile_all(&mut self, now: Instant) {
        let all = self.known_groups().into_iter().cloned().collect();
        if !self.is_awaiting_inventory() {
            self.last_may_act = Some(now < self.acts_until);
        }
        self.reconcile_groups(now, &all);
    }

    /// Reconciles only these groups, because nothing has changed for the others.
    fn reconcile_groups(&mut self, now: Instant, groups: &BTreeSet<String>) {
        self.dirty.extend(groups.iter().cloned());
        if self.is_awaiting_inventory() {
            return;
        }
        let may_act = self.check_lease(now);
        for group in groups {
            self.fail_overdue_starts(now, group);
            if let Some(run) = self.runs.get_mut(group) {
                run.expire_delays(now);
            }
        }
        for group in groups {
            self.drop_obsolete_checks(now, group);
            self.reconcile_run(now, group, may_act);
            self.advance_steps(now, group);
        }
        if may_act {
            for group in groups {
                self.start_new(now, group);
                self.start_sibling(now, group);
            }
        }
        for group in groups {
            self.update_watches(now, group);
            self.runs.settle(now, group);
        }
    }

    /// Returns whether the lease allows starting and thawing.
    fn check_lease(&mut self, now: Instant) -> bool {
        let may_act = now < self.acts_until;
        // If the lease has expired unnoticed, its renewal must trigger a new decision.
        self.last_may_act = self.last_may_act.filter(|decided| *decided == may_act);
        may_act
    }

    fn bars(&self, group: &str) -> Bars {
        Bars {
            guests: self.barred.contains(group),
            quorum_disk: self.lacks_quorum_disk,
        }
    }

    fn reconcile_run(&mut self, now: Instant, group: &str, may_act: bool) {
        let bars = self.bars(group);
        let Some(run) = self.runs.get_mut(group) else {
            return;
        };
        if run.ending || run.assignment > self.named.applied {
            return;
        }
        let named = self.named.groups.get(group);
        let named = named.filter(|named| named.assignment == run.assignment);
        if let Some(named) = named {
            run.fill_in_specs(&named.resources);
        }
        let is_withheld = self
            .withheld
            .get(group)
            .is_some_and(|one| one.assignment == run.assignment);
        if let Some(since) = run.frozen {
            let stays = named.is_some_and(|named| !named.released) && !is_withheld;
            let is_held = named.is_some_and(|named| named.held);
            let has_timed_out = now.saturating_since(since) >= self.frozen_limit && !is_held;
            if !stays || has_timed_out {
                self.terminate_group(group);
            } else if (may_act || now < self.thaws_until)
                && !run.thawing
                && run.assignment >= self.named.starts_from
            {
                run.thawing = true;
                let order = Order::Thaw(group.to_owned(), run.assignment);
                self.outbox.push_back(order);
            }
            return;
        }
        let Some(named) = named else {
            // The group may already be assigned to another node, so there is no time for a clean
            // stop.
            self.terminate_group(group);
            return;
        };
        if named.released || is_withheld {
            let unread = self.unsaved_files.get(group).filter(|_| !is_withheld);
            run.stop(unread.cloned().unwrap_or_default());
        } else if named.held {
            run.add_missing(&named.resources);
            return;
        } else {
            run.set_resources(&named.resources);
        }
        let may_start = may_act && run.failed.is_none();
        let orders = run.next_orders(now, may_start, bars, &self.blocked);
        self.outbox
            .extend(self.steps.submit(now, orders, named.released));
        if run.is_stopping() && run.is_down() && !run.blocks_failover() {
            match run.leftover().map(str::to_owned) {
                Some(what) => self.record_leftover(group, what),
                None => drop(self.runs.remove(group)),
            }
        }
    }

    /// Immediately terminates an entire group because it must not keep running on this node.
    fn terminate_group(&mut self, group: &str) {
        if let Some(run) = self.runs.get_mut(group) {
            run.ending = true;
            self.steps.cancel_group(group);
            let order = Order::End(group.to_owned(), run.assignment);
            self.outbox.push_back(order);
            self.dirty.insert(group.to_owned());
        }
    }

    /// Returns whether an assignment predates a recovery. The lost log may have had later ones, so
    /// a start needs a new fencing number.
    fn needs_renewal(&self, named: &Assigned) -> bool {
        !named.held && Some(named.assignment) <= self.recovered_from
    }

    fn start_new(&mut self, now: Instant, group: &str) {
        let Some(named) = self.named.groups.get(group) else {
            return;
        };
        let is_known = self.runs.contains_key(group)
            || self.leftover_of(group).is_some()
            || self.has_sibling(group)
            || self.undrained.contains_key(group);
        let is_old = named.assignment < self.named.starts_from || self.needs_renewal(named);
        let waits = self.held_back.contains(group) || self.is_withheld(group, named.assignment);
        if named.released || named.held || is_known || is_old || waits {
            return;
        }
        let mut run = GroupRun::new(group, named.assignment);
        run.set_resources(&named.resources);
        let orders = run.next_orders(now, true, self.bars(group), &self.blocked);
        self.outbox.extend(self.steps.submit(now, orders, false));
        self.runs.insert(group.to_owned(), run);
    }
}
