//! Reserves the data disks of this node's groups before their resources start, and releases them.
//!
//! `quorum_core::data_disks` has the rules. Whatever may block runs on another thread:
//!
//! | file | thread |
//! |---|---|
//! | `run`, `taking`, `verifying` | one for each group with disks, until its teardown |
//! | `paths` | one that watches the paths to all recorded disks |
//! | `chores` | one for each release |

mod chores;
mod faults;
mod mounts;
mod paths;
mod run;
mod shared;
mod taking;
mod verifying;

use crate::base::schedule::{Part, Topics, Wait};
use crate::base::{Context, clock, event_text};
use quorum_arbiter::host::now;
use quorum_core::Instant;
use quorum_core::data_disks::{
    Holdings, Reach, Update, attaches_disks, groups_with_disks_on, may_reserve_itself,
    sources_before, sources_of,
};
use quorum_core::ids::Position;
use quorum_core::resource::{
    RELEASE_WAIT, State, Step, StepAnswer, StepId, Stepping, StorageAccess, Unit,
};
use quorum_core::views::Group;
use run::{RunHandle, Task};
use shared::Shared;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

/// A message from one of the threads.
pub(crate) enum DiskEvent {
    Log(Update),
    /// The disks for this step are reserved, or cannot be.
    Prepared(StepId, Result<(), String>),
    /// Nothing is left of this group's run.
    TornDown(String),
    /// The release of the disk with this WWID, for this assignment, has ended.
    Released(String, Position, Result<(), String>),
    /// The disks without a path, by WWID. Sent every second.
    Paths(BTreeMap<String, Reach>),
    Warning(String),
}

/// The data disks of all groups on this node.
pub(crate) struct DataDisks {
    shared: Arc<Shared>,
    runs: BTreeMap<String, RunHandle>,
    /// The groups whose stops wait for a release, each with its deadline.
    releasing: BTreeMap<String, Instant>,
    chores: chores::Chores,
    /// The ticket of each change that the owner may not have answered yet.
    proposed: HashMap<Update, u64>,
    /// Whether the database, a resource or a thread has changed anything since the last poll.
    is_dirty: bool,
    next_report: Instant,
}

impl DataDisks {
    /// Takes over the holdings that an earlier service left. `node` is the name that workers get.
    pub(crate) fn open(
        cluster: &str,
        node: &str,
        inbox: crate::base::EventSender<DiskEvent>,
    ) -> std::io::Result<Self> {
        let shared = Arc::new(Shared::new(cluster, node, inbox));
        let mut runs = BTreeMap::new();
        for holdings in shared.store.list() {
            runs.insert(holdings.group.clone(), RunHandle::start(&shared, holdings)?);
        }
        Ok(Self {
            shared,
            runs,
            releasing: BTreeMap::new(),
            chores: chores::Chores::default(),
            proposed: HashMap::new(),
            is_dirty: true,
            next_report: Instant::ZERO,
        })
    }

    /// Begins [`Step::Disks`]. Returns `None` if the run's thread will answer it.
    pub(super) fn begin_reserving(&mut self, cx: &Context, unit: &Unit) -> Option<StepAnswer> {
        if let Err(why) = mounts::inform_worker(cx, &self.shared.store, unit) {
            return Some(StepAnswer::Failed(why.0));
        }
        let is_needed = needs_disks(cx, unit);
        self.is_dirty |= is_needed;
        (!is_needed).then_some(StepAnswer::NotNeeded)
    }

    /// Begins [`Step::Release`]. Returns `None` if a poll will answer it.
    pub(super) fn begin_releasing(&self, cx: &Context, unit: &Unit) -> Option<StepAnswer> {
        let is_needed = self.runs.contains_key(&unit.group) && detaches_idle_disks(cx, unit);
        (!is_needed).then_some(StepAnswer::NotNeeded)
    }

    pub(super) fn extend_lease(&self, until: Instant) {
        self.shared.state().lease_end = until;
    }

    pub(super) fn on_terminated(&mut self, group: &str, assignment: Position) {
        if let Some(run) = self.runs.get_mut(group) {
            run.is_terminated |= run.assignment == assignment;
        }
    }

    /// Schedules a full poll, because the database has changed.
    pub(crate) const fn invalidate(&mut self) {
        self.is_dirty = true;
    }

    /// Schedules a full poll after an event of a monitor, unless no group here has disks.
    pub(crate) fn on_monitor_event(&mut self, cx: &Context) {
        let mut groups = groups_with_disks_on(cx.node.views(), &cx.name_of(cx.me));
        self.is_dirty |= !self.runs.is_empty() || groups.next().is_some();
    }

    pub(crate) fn on_event(&mut self, cx: &mut Context, event: DiskEvent) {
        self.is_dirty = true;
        match event {
            DiskEvent::Log(update) => self.chores.request(update),
            DiskEvent::Prepared(id, outcome) => {
                let answer = outcome.map_or_else(StepAnswer::Failed, |()| StepAnswer::Done);
                cx.node.answer_step(clock(), &id, answer);
            }
            DiskEvent::TornDown(group) => {
                self.runs.remove(&group);
                self.shared.state().runs.remove(&group);
            }
            DiskEvent::Released(wwid, at, outcome) => {
                self.shared.state().releasing.remove(&wwid);
                self.chores.on_released(cx, wwid, at, outcome);
            }
            DiskEvent::Paths(lost) => self.chores.lost = Some(lost),
            DiskEvent::Warning(text) => warn(cx, text),
        }
    }

    /// Requests a change unless it is still on its way. Repeats would pile up at a slow owner.
    fn propose(&mut self, cx: &mut Context, update: Update) {
        self.proposed
            .retain(|_, ticket| cx.changes.is_waiting(*ticket));
        self.proposed.entry(update).or_insert_with_key(|update| {
            let (who, reason) = (cx.name_of(cx.me), update.describe(cx.node.views()));
            cx.propose(update.to_verb(), who, reason)
        });
    }

    /// Gives a run to each group that is about to use disks, or has done so since before level 4.
    fn open_runs(&mut self, cx: &Context) {
        let views = cx.node.views();
        let own_name = cx.name_of(cx.me);
        for group in groups_with_disks_on(views, &own_name) {
            let Some(assignment) = group.assignment.as_ref().filter(|one| !one.released) else {
                continue;
            };
            if self.runs.contains_key(&group.name) {
                continue;
            }
            let is_starting = !cx.node.running_steps(&group.name, Step::Disks).is_empty();
            let is_online = disk_users(cx, group).any(|(_, state)| *state == State::Online);
            let access = || cx.node.storage_access(now(), &group.name, assignment.at);
            if !is_online && !is_starting || access() == StorageAccess::Ending {
                continue;
            }
            let holdings = Holdings {
                group: group.name.clone(),
                assignment: assignment.at,
                is_legacy: is_online && may_reserve_itself(views, group),
                ..Holdings::default()
            };
            match RunHandle::start(&self.shared, holdings) {
                Ok(run) => drop(self.runs.insert(group.name.clone(), run)),
                Err(why) => warn(
                    cx,
                    format!("cannot start a thread for {}: {why}", group.name),
                ),
            }
        }
    }

    /// Passes each run's rights to its thread.
    fn follow_runs(&mut self, cx: &mut Context, is_dirty: bool) -> bool {
        let mut has_changed = false;
        for (name, run) in &mut self.runs {
            if !std::mem::replace(&mut run.delays_stop, true) {
                self.releasing.remove(name);
                cx.node.set_reserving(clock(), name, true);
                has_changed = true;
            }
            let mut access = cx.node.storage_access(now(), name, run.assignment);
            let has_restarted = run.is_terminated && access == StorageAccess::Granted;
            if has_restarted || !cx.node.running_steps(name, Step::Release).is_empty() {
                access = StorageAccess::Ended;
            }
            if run.access != access && run.access != StorageAccess::Ended {
                run.access = access;
                if access == StorageAccess::Ended {
                    self.releasing.insert(name.clone(), now() + RELEASE_WAIT);
                }
            } else if !is_dirty {
                continue;
            }
            let states = cx.node.resource_states(name);
            let states = states.map(|(name, state)| (name.clone(), state.clone()));
            if self.shared.set_rights(name, run.access, states.collect()) {
                run.send(Task::Check);
            }
        }
        has_changed
    }

    /// Passes new steps to the threads that may take disks, in one batch for each group.
    fn send_starts(&mut self, cx: &Context) {
        for (group, run) in &mut self.runs {
            let mut steps = cx.node.running_steps(group, Step::Disks);
            steps.retain(|id| id.serial > run.last_step && id.unit.assignment == run.assignment);
            if run.access == StorageAccess::Granted
                && let Some(last) = steps.iter().map(|id| id.serial).max()
            {
                run.last_step = last;
                run.send(Task::Prepare(steps));
            }
        }
    }

    fn finish_releases(&mut self, cx: &mut Context) -> bool {
        let is_done = |group: &String, deadline: &mut Instant| {
            now() >= *deadline || !self.runs.contains_key(group) && !chores::is_releasing(cx, group)
        };
        let done = Vec::from_iter(self.releasing.extract_if(.., is_done));
        for (group, _) in &done {
            cx.node.set_reserving(clock(), group, false);
        }
        let overdue = self.runs.iter().filter(|(group, run)| {
            run.access == StorageAccess::Ended && !self.releasing.contains_key(*group)
        });
        let overdue: BTreeSet<String> = overdue.map(|(group, _)| group.clone()).collect();
        let mut has_changed = !done.is_empty();
        for group in done.iter().map(|(group, _)| group).chain(&overdue) {
            for id in cx.node.running_steps(group, Step::Release) {
                has_changed |= cx.node.answer_step(clock(), &id, StepAnswer::Done);
            }
        }
        cx.node.report_overdue_teardowns(clock(), overdue) || has_changed
    }
}

impl Part for DataDisks {
    type Uses<'a> = ();

    fn handle(&mut self, cx: &mut Context, (): Self::Uses<'_>, wait: &mut Wait<'_>) {
        let mut updates = Vec::new();
        let is_dirty = std::mem::take(&mut self.is_dirty);
        if is_dirty {
            self.shared.publish(cx.node.views());
            self.open_runs(cx);
            updates = self.chores.poll(cx, &self.shared);
        }
        let mut has_changed = self.follow_runs(cx, is_dirty) || !updates.is_empty();
        self.send_starts(cx);
        has_changed |= self.finish_releases(cx);
        self.report_faults(cx, wait);
        for update in updates {
            self.propose(cx, update);
        }
        // The rights of a run follow the node's runner, lease and steps.
        let is_in_use = !self.runs.is_empty() || !self.releasing.is_empty();
        wait.on(Topics::INPUT.only_if(is_in_use));
        wait.until(self.releasing.values().copied());
        cx.changed |= Topics::INPUT.only_if(has_changed);
    }
}

fn needs_disks(cx: &Context, unit: &Unit) -> bool {
    let views = cx.node.views();
    let group = views.groups.get(&unit.group);
    let found = group.and_then(|group| Some((group, group.resources.get(&unit.resource)?)));
    found.is_some_and(|(group, one)| {
        !sources_of(views, group, one).is_empty() || !sources_before(views, group, one).is_empty()
    })
}

/// Returns whether stopping `unit` disconnects disks that its stopping group has finished with.
fn detaches_idle_disks(cx: &Context, unit: &Unit) -> bool {
    cx.node
        .views()
        .groups
        .get(&unit.group)
        .is_some_and(|group| {
            let is_connection = |name| {
                group
                    .resources
                    .get(name)
                    .is_some_and(|one| attaches_disks(&one.kind))
            };
            group.assignment.as_ref().is_some_and(|one| one.released)
                && is_connection(&unit.resource)
                && disk_users(cx, group).all(|(_, state)| is_down(state))
        })
}

/// Returns whether all that is left of an assignment are connections that wait for its release.
fn awaits_only_release(cx: &Context, group: &str, assignment: Position) -> bool {
    let steps = cx.node.running_steps(group, Step::Release);
    let waits = |name: &String| steps.iter().any(|id| id.unit.resource == *name);
    steps.iter().any(|id| id.unit.assignment == assignment)
        && cx
            .node
            .resource_states(group)
            .all(|(name, state)| is_down(state) || waits(name))
}

const fn is_down(state: &State) -> bool {
    matches!(state, State::Offline | State::Failed(_))
}

fn disk_users<'a>(
    cx: &'a Context,
    group: &'a Group,
) -> impl Iterator<Item = (&'a String, &'a State)> {
    cx.node.resource_states(&group.name).filter(|(name, _)| {
        let resource = group.resources.get(*name);
        resource.is_some_and(|one| !sources_of(cx.node.views(), group, one).is_empty())
    })
}

fn warn(cx: &Context, text: String) {
    cx.journal
        .log_event(event_text::trouble_event("data disks", text));
}
