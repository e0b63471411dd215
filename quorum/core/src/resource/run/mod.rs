//! Runs one group on this node under one assignment, starting and stopping its resources in
//! dependency order.
//!
//! ```text
//!   start, in parallel, once all dependencies are online:   disk ──► address ──► service
//!   stop once no dependent is up:                           service ──► address ──► disk
//! ```
//!
//! Invariant: if a resource is up, so are all its dependencies. When a resource fails, its
//! dependents therefore stop before it restarts.

mod recovery;

pub(crate) use recovery::{Setback, Situation};

use super::Remark;
use super::restarts::Restarts;
use super::{Order, Spec, State, Unit};
use crate::Instant;
use crate::guest;
use crate::ids::Position;
use crate::kinds::TypeFacts;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Maximum time between a resource detecting a lost link and the node's own checks detecting it.
/// Either may come first.
const FAULT_DETECTION_WINDOW: Duration = Duration::from_secs(10);

/// Why a resource has failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum FailureCause {
    /// The resource itself failed, and a restart may help.
    Resource,
    /// The resource failed a health check that it had passed before.
    Check,
    /// The resource reports that it cannot run on this node.
    Node,
    /// This node currently lacks something that the group needs, such as a link.
    MissingPrerequisite,
}

/// Once a resource has been stopped by force, the stop timeouts of the remaining resources are
/// divided by this value.
///
/// The remaining resources may be blocked by the same hang, which has already cost one timeout. A
/// healthy resource needs far less than its timeout to stop. File systems keep their full timeout:
/// a forced stop would lose their unwritten data, and they do not wait for the hung resource.
const FORCED_STOP_DIVISOR: u32 = 4;

/// The kinds of resources that must not start at present.
#[derive(Clone, Copy)]
pub(super) struct Bars {
    pub(super) guests: bool,
    /// The resources with files on the quorum disk.
    pub(super) quorum_disk: bool,
}

impl Bars {
    fn cover(self, spec: &Spec) -> bool {
        self.guests && TypeFacts::of(&spec.kind).is_guest()
            || self.quorum_disk && spec.is_on_quorum_disk()
    }
}

/// The runtime state of one resource.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Resource {
    spec: Spec,
    state: State,
    /// Whether the database lists the resource in its group.
    listed: bool,
    /// Whether `spec` describes the running resource. If an earlier service started the resource,
    /// only the monitor knows its spec.
    is_known: bool,
    /// Whether the resource was added or changed while its group was running, and has yet to prove
    /// that it can run.
    is_unproven: bool,
    /// Whether the resource failed before it had shown that it can run. Such a failure does not
    /// justify stopping and moving the group's other services.
    stays_failed: bool,
    /// Whether the resource is stopping only to restart, because a dependency restarts.
    restarting: bool,
    /// Whether a stop order is awaiting its reply. A report of an earlier exit does not count as
    /// that reply.
    stop_ordered: bool,
    /// The deadline after which the resource is stopped by force.
    stop_deadline: Option<Instant>,
    /// The state that a failed resource enters once it has been cleaned up.
    next: Option<State>,
    /// When the resource failed permanently. If this node lacked a prerequisite at that time
    /// (`lacked`), the resource restarts once the prerequisite is available again.
    failed_at: Instant,
    lacked: bool,
    /// The resource's latest human-readable status message.
    status_text: Option<String>,
    /// Whether the resource has been started under this assignment.
    has_started: bool,
    /// When the latest start began, not counting the time in which it could make no progress.
    starting_since: Instant,
    /// Whether the resource has sent a status message during that start.
    has_reported_progress: bool,
    restarts: Restarts,
}

impl Resource {
    fn new(spec: &Spec, state: State) -> Self {
        Self {
            spec: spec.clone(),
            state,
            listed: true,
            is_known: true,
            is_unproven: false,
            stays_failed: false,
            restarting: false,
            stop_ordered: false,
            stop_deadline: None,
            next: None,
            failed_at: Instant::ZERO,
            lacked: false,
            status_text: None,
            has_started: false,
            starting_since: Instant::ZERO,
            has_reported_progress: false,
            restarts: Restarts::default(),
        }
    }

    const fn is_up(&self) -> bool {
        matches!(
            self.state,
            State::Starting | State::Online | State::Stopping
        )
    }

    const fn is_running(&self) -> bool {
        matches!(self.state, State::Starting | State::Online)
    }

    /// Returns whether the resource is up or has leftovers.
    const fn is_present(&self) -> bool {
        self.is_up() || matches!(self.state, State::Leftover(_))
    }

    /// Returns whether the resource is no longer listed and nothing remains of it.
    const fn is_obsolete(&self) -> bool {
        !self.listed && !self.is_present()
    }

    /// Returns whether the resource must be gone before another node may run the group. This is
    /// assumed if its spec is unknown.
    fn blocks_failover(&self) -> bool {
        self.is_present() && (!self.is_known || self.spec.is_unguarded())
    }

    fn needs(&self, resource: &str) -> bool {
        self.spec.needs.iter().any(|need| need == resource)
    }

    /// Returns whether the resource's failure forces the group off this node, even if cleanup is
    /// still in progress.
    fn fails_group(&self) -> bool {
        let moves_group = self.spec.restart.moves_group && !self.stays_failed;
        self.listed && self.has_failed() && moves_group
    }

    /// Returns whether the resource has failed permanently, even if cleanup is still in progress.
    fn has_failed(&self) -> bool {
        let has_failed = |state: &State| matches!(state, State::Failed(_));
        has_failed(&self.state) || self.next.as_ref().is_some_and(has_failed)
    }

    /// Forgets the resource's failures so that it is tried again.
    fn reset_failures(&mut self) {
        self.restarts.reset();
        (self.lacked, self.stays_failed) = (false, false);
        for state in [Some(&mut self.state), self.next.as_mut()]
            .into_iter()
            .flatten()
        {
            if matches!(state, State::Failed(_)) {
                *state = State::Waiting;
            }
        }
    }
}

/// A group on this node.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct GroupRun {
    pub(super) group: String,
    pub(super) assignment: Position,
    resources: BTreeMap<String, Resource>,
    /// Whether the initial list of resources has been applied. A resource added after that joins a
    /// running group.
    is_listed: bool,
    stopping: bool,
    /// The resources whose dependencies must not stop until their followed files are read.
    unread: BTreeSet<String>,
    /// Whether a resource in the current stop sequence had to be stopped by force.
    is_forced: bool,
    /// Whether it was running before this service started.
    pub(super) is_adopted: bool,
    /// When the group was frozen.
    pub(super) frozen: Option<Instant>,
    /// Whether the group was instructed to thaw.
    pub(super) thawing: bool,
    /// Whether the group was instructed to terminate immediately.
    pub(super) ending: bool,
    /// The resource that forces the group off this node, and why it has failed.
    pub(super) failed: Option<(String, String)>,
    pub(super) situation: Situation,
    /// Whether a resource has failed since the node last asked.
    pub(super) has_new_failure: bool,
}

impl GroupRun {
    pub(super) fn new(group: &str, assignment: Position) -> Self {
        Self {
            group: group.to_owned(),
            assignment,
            resources: BTreeMap::new(),
            is_listed: false,
            stopping: false,
            unread: BTreeSet::new(),
            is_forced: false,
            is_adopted: false,
            frozen: None,
            thawing: false,
            ending: false,
            failed: None,
            situation: Situation::default(),
            has_new_failure: false,
        }
    }

    /// Adopts a resource that a monitor was running before this service started.
    pub(super) fn adopt(&mut self, resource: &str, spec: &Spec, state: State) {
        self.is_adopted = true;
        let mut part = Resource::new(spec, state);
        (part.is_known, part.has_started) = (false, true);
        if part.state == State::Online {
            part.restarts = Restarts::already_running();
        }
        if !matches!(part.state, State::Starting | State::Online) {
            // The reason for the stop is no longer known. The database decides whether the resource
            // should run.
            part.next = Some(State::Waiting);
        }
        self.resources.insert(resource.to_owned(), part);
    }

    /// Fills in the specs of adopted resources from `resources`.
    pub(super) fn fill_in_specs(&mut self, resources: &BTreeMap<String, Spec>) {
        for (name, part) in &mut self.resources {
            if let Some(spec) = resources.get(name).filter(|_| !part.is_known) {
                part.spec = spec.clone();
                part.is_known = true;
            }
        }
    }

    /// Applies the database's current list of resources. A resource whose parameters have changed
    /// is restarted, along with its dependents.
    pub(super) fn set_resources(&mut self, resources: &BTreeMap<String, Spec>) {
        let mut changed = Vec::new();
        let joins = std::mem::replace(&mut self.is_listed, true);
        for (name, part) in &mut self.resources {
            part.listed = resources.contains_key(name);
            if !part.listed && part.is_up() {
                changed.push(name.clone());
            }
        }
        for (name, spec) in resources {
            let part = self.resources.entry(name.clone());
            let part = part.or_insert_with(|| Resource {
                is_unproven: joins,
                ..Resource::new(spec, State::Waiting)
            });
            let has_changed = part.is_known
                && (&part.spec.kind, &part.spec.parameters) != (&spec.kind, &spec.parameters);
            let restarts = has_changed
                && (part.spec.kind != spec.kind
                    || guest::restarts(&spec.kind, &part.spec.parameters, &spec.parameters));
            if restarts && part.is_running() {
                part.restarting = true;
                changed.push(name.clone());
            }
            part.is_unproven |= restarts;
            if has_changed || part.is_known && part.spec.cleared != spec.cleared {
                part.reset_failures();
            }
            part.spec = spec.clone();
            part.is_known = true;
        }
        for name in changed {
            self.restart_dependents(&name);
        }
        self.resources.retain(|_, part| !part.is_obsolete());
        self.restart_if_dependency_missing();
        if !self.resources.values().any(Resource::fails_group) {
            self.failed = None;
        }
    }

    /// Restarts each running resource that has a stopped dependency, because a dependency cannot
    /// start while its dependent is up. This happens when the dependency was just added, or was
    /// lost while this service was down.
    fn restart_if_dependency_missing(&mut self) {
        let is_met = |need: &String| {
            let needed = self.resources.get(need);
            needed.is_some_and(|needed| needed.listed && !needed.restarting && needed.is_running())
        };
        let lacks = |part: &Resource| {
            part.is_up() && !part.restarting && !part.spec.needs.iter().all(is_met)
        };
        let lacking = self.resources.iter().filter(|(_, part)| lacks(part));
        let lacking: Vec<String> = lacking.map(|(name, _)| name.clone()).collect();
        for name in lacking {
            if let Some(part) = self.resources.get_mut(&name) {
                part.restarting = true;
            }
            self.restart_dependents(&name);
        }
    }

    /// If a listed resource was not found when the service started, records it as not running. Does
    /// not start or stop anything.
    pub(super) fn add_missing(&mut self, resources: &BTreeMap<String, Spec>) {
        for (name, spec) in resources {
            let part = self.resources.entry(name.clone());
            part.or_insert_with(|| Resource::new(spec, State::Waiting));
        }
    }

    /// Records that one of the group's prerequisites is missing on this node, and attributes recent
    /// failures to its absence.
    pub(super) fn on_prerequisite_missing(&mut self, now: Instant) {
        for part in self.resources.values_mut() {
            let is_recent = now.saturating_since(part.failed_at) < FAULT_DETECTION_WINDOW;
            part.lacked |= part.has_failed() && is_recent;
        }
    }

    /// Retries the resources that failed because a prerequisite was missing.
    pub(super) fn on_prerequisite_restored(&mut self) {
        let lacked = self.resources.values_mut().filter(|part| part.lacked);
        lacked.for_each(Resource::reset_failures);
    }

    /// Returns when the next restart delay ends.
    pub(super) fn next_restart_at(&self) -> Option<Instant> {
        let parts = self.resources.values();
        parts.filter_map(|part| part.restarts.restart_at()).min()
    }

    /// Clears the restart delays that have elapsed.
    pub(super) fn expire_delays(&mut self, now: Instant) {
        for part in self.resources.values_mut() {
            part.restarts.expire_delay(now);
        }
    }

    /// Begins or continues a clean stop of the group.
    pub(super) fn stop(&mut self, unread: BTreeSet<String>) {
        self.unread = unread;
        self.stopping = true;
    }

    pub(super) const fn is_stopping(&self) -> bool {
        self.stopping
    }

    pub(super) fn states(&self) -> impl Iterator<Item = (&String, &State)> {
        self.resources
            .iter()
            .map(|(name, part)| (name, &part.state))
    }

    pub(super) fn unit(&self, resource: &str) -> Unit {
        Unit {
            group: self.group.clone(),
            assignment: self.assignment,
            resource: resource.to_owned(),
        }
    }

    /// Returns the resource's state if it is starting or online.
    pub(super) fn running_state(&self, resource: &str) -> Option<&State> {
        let part = self.resources.get(resource)?;
        part.is_running().then_some(&part.state)
    }

    /// Returns whether the resource is neither frozen nor about to stop.
    pub(super) fn keeps_running(&self, resource: &str) -> bool {
        let part = self.resources.get(resource);
        let is_active = !self.stopping && !self.ending && self.frozen.is_none();
        is_active && part.is_some_and(|part| part.listed && !part.restarting)
    }

    /// Forgets a resource's failures so that it is tried again.
    pub(super) fn reset_failures(&mut self, resource: &str) {
        if let Some(part) = self.resources.get_mut(resource) {
            part.reset_failures();
        }
    }

    /// Returns the latest message of each resource.
    pub(super) fn remarks(&self) -> impl Iterator<Item = (String, Remark)> {
        self.resources.iter().filter_map(|(name, part)| {
            let text = part.status_text.as_ref()?;
            let remark = Remark::from_worker(&self.group, &part.spec, &part.state, text);
            Some((name.clone(), remark))
        })
    }

    /// Sets a resource's human-readable status message.
    pub(super) fn set_status_text(&mut self, resource: &str, text: String) {
        if let Some(part) = self.resources.get_mut(resource) {
            part.has_reported_progress |= part.state == State::Starting && !text.is_empty();
            part.status_text = Some(text).filter(|text| !text.is_empty());
        }
    }

    fn has_active_dependent(&self, name: &str) -> bool {
        let mut parts = self.resources.iter();
        parts.any(|(own, part)| part.needs(name) && (part.is_up() || self.unread.contains(own)))
    }

    fn dependencies_are_online(&self, part: &Resource) -> bool {
        let is_online = |need: &String| {
            let needed = self.resources.get(need);
            let stays = |needed: &Resource| needed.listed && !needed.restarting;
            needed.is_some_and(|needed| needed.state == State::Online && stays(needed))
        };
        part.spec.needs.iter().all(is_online)
    }

    /// Returns the commands that can be sent to the monitors now. A resource in `blocked` only
    /// restarts.
    pub(super) fn next_orders(
        &mut self,
        now: Instant,
        may_start: bool,
        bars: Bars,
        blocked: &BTreeSet<(String, String)>,
    ) -> Vec<Order> {
        let stops = |part: &Resource| {
            part.state == State::Stopping
                || part.is_running() && (self.stopping || part.restarting || !part.listed)
        };
        self.is_forced &= self.resources.values().any(stops);
        let mut next = Vec::new();
        for (name, part) in &self.resources {
            let goes_down = self.stopping || part.restarting || !part.listed;
            match part.state {
                State::Starting | State::Online if goes_down => {
                    if !self.has_active_dependent(name) {
                        next.push((name.clone(), State::Stopping));
                    }
                }
                State::Waiting if self.stopping => next.push((name.clone(), State::Offline)),
                State::Waiting
                    if may_start
                        && !bars.cover(&part.spec)
                        && (part.has_started
                            || !blocked.contains(&(self.group.clone(), name.clone())))
                        && part.restarts.restart_at().is_none()
                        && self.dependencies_are_online(part) =>
                {
                    if !self.has_active_dependent(name) {
                        next.push((name.clone(), State::Starting));
                    }
                }
                State::Waiting
                | State::Starting
                | State::Online
                | State::Stopping
                | State::Offline
                | State::Failed(_)
                | State::Leftover(_) => {}
            }
        }
        next.into_iter()
            .filter_map(|(name, state)| self.transition_resource(now, &name, state))
            .collect()
    }

    /// Moves a resource to `state`, and returns the monitor command that this requires, if any.
    fn transition_resource(&mut self, now: Instant, name: &str, state: State) -> Option<Order> {
        let unit = self.unit(name);
        let part = self.resources.get_mut(name)?;
        part.state = state;
        part.status_text = None;
        part.stop_ordered = part.state == State::Stopping;
        match part.state {
            State::Starting => {
                (part.starting_since, part.has_reported_progress) = (now, false);
                part.has_started = true;
                part.restarts.record_start(now);
                Some(Order::Start(unit, Box::new(part.spec.clone())))
            }
            State::Stopping => {
                let is_shortened = self.is_forced && !part.spec.is_file_system();
                let divisor = if is_shortened { FORCED_STOP_DIVISOR } else { 1 };
                let within = part.spec.stop_within / divisor;
                part.stop_deadline = Some(now + within);
                Some(Order::Stop(unit, within))
            }
            State::Waiting
            | State::Online
            | State::Offline
            | State::Failed(_)
            | State::Leftover(_) => None,
        }
    }

    /// Records that the resource is running.
    pub(super) fn on_resource_online(&mut self, now: Instant, resource: &str) {
        if let Some(part) = self.resources.get_mut(resource)
            && part.state == State::Starting
        {
            part.state = State::Online;
            part.restarts.record_online(now);
        }
    }

    /// Records that the resource has stopped as requested.
    pub(super) fn on_resource_offline(&mut self, now: Instant, resource: &str) {
        if let Some(part) = self.resources.get_mut(resource) {
            part.stop_ordered = false;
            self.is_forced |= part.stop_deadline.take().is_some_and(|by| now >= by);
        }
        self.on_resource_cleared(resource);
    }

    /// Records that nothing remains of the resource. It restarts when possible unless its group is
    /// stopping. A resource that is no longer listed is dropped.
    pub(super) fn on_resource_cleared(&mut self, resource: &str) {
        let stopping = self.stopping;
        let part = self.resources.get_mut(resource);
        if let Some(part) = part.filter(|part| part.is_present()) {
            if part.stop_ordered {
                part.state = State::Stopping;
                return;
            }
            part.restarting = false;
            let next = part.next.take().unwrap_or(State::Waiting);
            part.state = if stopping { State::Offline } else { next };
            if part.state != State::Waiting {
                part.status_text = None;
            }
        }
        self.resources.retain(|_, part| !part.is_obsolete());
    }

    /// Records that the resource was stopped by force and has left `what` behind.
    pub(super) fn set_leftover(&mut self, now: Instant, resource: &str, what: String) {
        if let Some(part) = self.resources.get_mut(resource) {
            self.is_forced |= part.stop_deadline.take().is_some_and(|by| now >= by);
            part.state = State::Leftover(what);
        }
    }

    /// Handles a resource's failure. Once the resource has been cleaned up, it restarts locally,
    /// stays failed, or forces the group off this node.
    ///
    /// A resource that cannot run on this node is not retried here. A resource that lacks a
    /// prerequisite is retried only once the prerequisite is available again.
    pub(super) fn on_resource_failed(
        &mut self,
        now: Instant,
        resource: &str,
        why: String,
        cause: FailureCause,
    ) {
        let stopping = self.stopping;
        let serves = |(name, part): (&String, &Resource)| {
            name != resource && part.state == State::Online && part.spec.is_service()
        };
        let others_serve = self.resources.iter().any(serves);
        let part = self.resources.get_mut(resource);
        let Some(part) = part.filter(|part| part.is_up()) else {
            return;
        };
        if stopping || part.state == State::Stopping {
            // A resource that fails while stopping still counts as stopping.
            part.state = State::Stopping;
            return;
        }
        self.has_new_failure = true;
        part.is_unproven &= !part.restarts.is_stable(now);
        let is_isolated = part.is_unproven && others_serve;
        let pause = self.plan_restart(now, resource, cause, is_isolated);
        let Some(part) = self.resources.get_mut(resource) else {
            return;
        };
        let delay = pause.filter(|pause| !pause.is_zero());
        part.status_text = Some(match (delay, &self.situation.prospects.missing) {
            (Some(delay), Some(needed)) => {
                format!("{why}; restarting in {delay:?}, or when {needed} is back")
            }
            (Some(delay), None) => format!("{why}; restarting in {delay:?}"),
            (None, _) => why.clone(),
        });
        let next = if pause.is_some() {
            State::Waiting
        } else {
            (part.failed_at, part.lacked) = (now, cause == FailureCause::MissingPrerequisite);
            part.stays_failed = is_isolated;
            if part.spec.restart.moves_group && !part.stays_failed {
                self.failed = Some((resource.to_owned(), why.clone()));
            }
            State::Failed(why)
        };
        part.next = Some(next);
        part.state = State::Stopping;
        self.restart_dependents(resource);
    }

    /// Handles the failure of a resource that is still running, and returns the command to stop it.
    pub(super) fn fail_and_stop(
        &mut self,
        now: Instant,
        resource: &str,
        why: String,
        cause: FailureCause,
    ) -> Option<Order> {
        self.on_resource_failed(now, resource, why, cause);
        let reason = self.resources.get_mut(resource)?.status_text.take();
        let order = self.transition_resource(now, resource, State::Stopping);
        self.set_status_text(resource, reason.unwrap_or_default());
        order
    }

    fn restart_dependents(&mut self, resource: &str) {
        let dependents: Vec<String> = self
            .resources
            .iter()
            .filter(|(_, part)| part.needs(resource) && part.is_up() && !part.restarting)
            .map(|(name, _)| name.clone())
            .collect();
        for name in dependents {
            if let Some(part) = self.resources.get_mut(&name) {
                part.restarting = true;
            }
            self.restart_dependents(&name);
        }
    }

    /// Returns whether a mount of the quorum disk may be under way, even if it is being cancelled.
    pub(super) fn may_be_mounting_quorum_disk(&self) -> bool {
        self.resources.values().any(|part| {
            matches!(part.state, State::Starting | State::Stopping)
                && (!part.is_known || part.spec.is_on_quorum_disk())
        })
    }

    /// Returns whether all of the group's code has stopped for good under this assignment.
    pub(super) fn is_down(&self) -> bool {
        !self.resources.values().any(Resource::is_up)
    }

    /// Returns whether this node still has a part of the group that must not exist on two nodes at
    /// once.
    pub(super) fn blocks_failover(&self) -> bool {
        self.resources.values().any(Resource::blocks_failover)
    }

    /// Describes a leftover of a forced stop, preferring one that blocks failover.
    pub(super) fn leftover(&self) -> Option<&str> {
        let left = self.resources.values().filter_map(|part| {
            if let State::Leftover(what) = &part.state {
                Some((!part.blocks_failover(), what.as_str()))
            } else {
                None
            }
        });
        left.min().map(|(_, what)| what)
    }

    /// Returns whether every resource that can run is online. Permanently failed resources and
    /// their dependents are ignored.
    pub(super) fn is_online(&self) -> bool {
        let mut parts = self.resources.iter();
        parts.all(|(name, part)| {
            part.state == State::Online || self.is_stuck(name, self.resources.len())
        })
    }

    /// Returns whether the resource cannot come online without intervention. `depth` limits how far
    /// dependencies are followed.
    fn is_stuck(&self, name: &str, depth: usize) -> bool {
        let Some(part) = self.resources.get(name) else {
            // An operator has stopped this resource individually.
            return true;
        };
        let waits = part.state == State::Waiting && depth > 0;
        let mut needs = part.spec.needs.iter();
        matches!(part.state, State::Failed(_))
            || waits && needs.any(|need| self.is_stuck(need, depth - 1))
    }
}
