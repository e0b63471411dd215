//! Reserves the data disks of this node's groups before their resources start, and releases them.
//!
//! `quorum_core::resource::internal` has the rules. Whatever may block runs on another thread:
//!
//! | file | thread |
//! |---|---|
//! | `run`, `taking`, `verifying` | one for each group with disks, until its teardown |
//! | `paths` | one that watches the paths to all recorded disks |
//! | `chores` | one for each release |

mod chores;
mod faults;
mod paths;
mod run;
mod shared;
mod taking;
mod verifying;

pub(crate) use faults::Fault;

use crate::base::{Context, clock, event_text};
use quorum_arbiter::host::now;
use quorum_core::Instant;
use quorum_core::ids::Position;
use quorum_core::level::Level;
use quorum_core::resource::internal::{
    Holdings, Reach, Update, attaches_disks, groups_with_disks_on, may_reserve_itself,
    report_overdue_teardowns, resource_states, set_reserving, sources_before, sources_of,
};
use quorum_core::resource::{News, Order, State, StorageAccess, Unit};
use quorum_core::views::Group;
use run::{RunHandle, Task};
use shared::Shared;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

/// How long a stop waits for the release of its disks, which otherwise follows later.
const RELEASE_WAIT: Duration = Duration::from_secs(5);

/// A message from one of the threads.
pub(crate) enum DiskEvent {
    Log(Update),
    /// The disks for the start with this serial number are reserved, or cannot be.
    Prepared(u64, Result<(), String>),
    /// Nothing is left of this group's run.
    TornDown(String),
    /// The release of the disk with this WWID, for this assignment, has ended.
    Released(String, Position, Result<(), String>),
    /// The disks without a path, by WWID. Sent every second.
    Paths(BTreeMap<String, Reach>),
    Warning(String),
}

/// An order to start a resource that waits for its disks.
struct HeldStart {
    unit: Unit,
    order: Order,
    deadline: Instant,
    is_sent: bool,
    outcome: Option<Result<(), String>>,
}

/// The result of a poll.
#[derive(Default)]
pub(crate) struct Progress {
    /// The orders that need not wait any more.
    pub(crate) orders: Vec<Order>,
    pub(crate) failures: Vec<News>,
    /// The changes to request.
    pub(crate) updates: Vec<Update>,
    /// Whether the node may have new outputs.
    pub(crate) has_changed: bool,
}

/// The data disks of all groups on this node.
pub(crate) struct DataDisks {
    shared: Arc<Shared>,
    runs: BTreeMap<String, RunHandle>,
    starts: BTreeMap<u64, HeldStart>,
    next_serial: u64,
    /// The groups whose stops wait for a release, each with its deadline.
    releasing: BTreeMap<String, Instant>,
    /// The stops that would detach disks before they are released, each with its group.
    held_stops: Vec<(String, Order)>,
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
            starts: BTreeMap::new(),
            next_serial: 0,
            releasing: BTreeMap::new(),
            held_stops: Vec::new(),
            chores: chores::Chores::default(),
            proposed: HashMap::new(),
            is_dirty: true,
            next_report: Instant::ZERO,
        })
    }

    /// Returns the order if it need not wait for any disk.
    pub(crate) fn intercept(&mut self, cx: &Context, order: Order) -> Option<Order> {
        match &order {
            Order::Start(unit, spec) if needs_disks(cx, unit) => {
                self.next_serial += 1;
                let start = HeldStart {
                    unit: unit.clone(),
                    deadline: now() + spec.start_within,
                    order,
                    is_sent: false,
                    outcome: None,
                };
                self.starts.insert(self.next_serial, start);
                self.is_dirty = true;
                return None;
            }
            Order::Stop(unit, _) => {
                self.starts.retain(|_, start| start.unit != *unit);
                if self.runs.contains_key(&unit.group) && detaches_idle_disks(cx, unit) {
                    self.held_stops.push((unit.group.clone(), order));
                    return None;
                }
            }
            Order::End(group, assignment) => {
                let is_ended = |unit: &Unit| unit.group == *group && unit.assignment == *assignment;
                self.starts.retain(|_, start| !is_ended(&start.unit));
                self.held_stops.retain(|(of, _)| of != group);
                if let Some(run) = self.runs.get_mut(group) {
                    run.is_terminated |= run.assignment == *assignment;
                }
            }
            Order::Prolong(until) => self.shared.state().lease_end = *until,
            Order::Start(..) | Order::Thaw(..) => {}
        }
        Some(order)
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

    pub(crate) fn on_event(&mut self, cx: &Context, event: DiskEvent) {
        self.is_dirty = true;
        match event {
            DiskEvent::Log(update) => self.chores.request(update),
            DiskEvent::Prepared(serial, outcome) => {
                if let Some(start) = self.starts.get_mut(&serial) {
                    start.outcome = Some(outcome);
                }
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

    pub(crate) fn poll(&mut self, cx: &mut Context) -> Progress {
        let mut progress = Progress::default();
        let is_dirty = std::mem::take(&mut self.is_dirty);
        if is_dirty {
            self.shared.publish(cx.node.views());
            self.open_runs(cx);
            progress.updates = self.chores.poll(cx, &self.shared);
        }
        progress.has_changed = self.follow_runs(cx, is_dirty);
        self.advance_starts(&mut progress);
        progress.has_changed |= self.advance_stops(cx, &mut progress.orders);
        self.report_faults(cx);
        progress
    }

    /// Requests a change unless it is still on its way. Repeats would pile up at a slow owner.
    pub(crate) fn propose(&mut self, cx: &mut Context, update: Update) {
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
        if !views.cluster.has_level(Level::FOUR) {
            return;
        }
        let own_name = cx.name_of(cx.me);
        for group in groups_with_disks_on(views, &own_name) {
            let Some(assignment) = group.assignment.as_ref().filter(|one| !one.released) else {
                continue;
            };
            if self.runs.contains_key(&group.name) {
                continue;
            }
            let is_starting = self.starts.values().any(|one| one.unit.group == group.name);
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
                set_reserving(&mut cx.node, clock(), name, true);
                has_changed = true;
            }
            let mut access = cx.node.storage_access(now(), name, run.assignment);
            let has_restarted = run.is_terminated && access == StorageAccess::Granted;
            if has_restarted || self.held_stops.iter().any(|(of, _)| of == name) {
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
            let states = resource_states(&cx.node, name);
            let states = states.map(|(name, state)| (name.clone(), state.clone()));
            if self.shared.set_rights(name, run.access, states.collect()) {
                run.send(Task::Check);
            }
        }
        has_changed
    }

    fn advance_starts(&mut self, progress: &mut Progress) {
        let mut batches: BTreeMap<String, Vec<_>> = BTreeMap::new();
        let Progress {
            orders, failures, ..
        } = progress;
        self.starts.retain(|serial, start| {
            let Unit {
                group,
                resource,
                assignment,
            } = &start.unit;
            let may_act = self.runs.get(group).is_some_and(|run| {
                run.assignment == *assignment && run.access == StorageAccess::Granted
            });
            if let Some(Err(why)) = &start.outcome {
                failures.push(News::Failed(start.unit.clone(), why.clone()));
            } else if may_act && start.outcome.is_some() {
                orders.push(start.order.clone());
            } else if now() >= start.deadline {
                let why = "its disks were not reserved in time; see `qctl events`".to_owned();
                failures.push(News::Failed(start.unit.clone(), why));
            } else {
                if may_act && !std::mem::replace(&mut start.is_sent, true) {
                    batches
                        .entry(group.clone())
                        .or_default()
                        .push((*serial, resource.clone()));
                }
                return true;
            }
            false
        });
        for (group, batch) in batches {
            self.runs[&group].send(Task::Prepare(batch));
        }
    }

    fn advance_stops(&mut self, cx: &mut Context, ready: &mut Vec<Order>) -> bool {
        let is_done = |group: &String, deadline: &mut Instant| {
            now() >= *deadline || !self.runs.contains_key(group) && !chores::is_releasing(cx, group)
        };
        let done = Vec::from_iter(self.releasing.extract_if(.., is_done));
        for (group, _) in &done {
            set_reserving(&mut cx.node, clock(), group, false);
        }
        let stops = self
            .held_stops
            .extract_if(.., |(group, _)| !self.releasing.contains_key(group));
        ready.extend(stops.map(|(_, order)| order));
        let overdue = self.runs.iter().filter(|(group, run)| {
            run.access == StorageAccess::Ended && !self.releasing.contains_key(*group)
        });
        let overdue = overdue.map(|(group, _)| group.clone()).collect();
        report_overdue_teardowns(&mut cx.node, clock(), overdue) || !done.is_empty()
    }
}

fn needs_disks(cx: &Context, unit: &Unit) -> bool {
    let views = cx.node.views();
    let group = views.groups.get(&unit.group);
    let found = group.and_then(|group| Some((group, group.resources.get(&unit.resource)?)));
    views.cluster.has_level(Level::FOUR)
        && found.is_some_and(|(group, one)| {
            !sources_of(views, group, one).is_empty()
                || !sources_before(views, group, one).is_empty()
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
            let is_down = |state: &State| matches!(state, State::Offline | State::Failed(_));
            group.assignment.as_ref().is_some_and(|one| one.released)
                && is_connection(&unit.resource)
                && disk_users(cx, group).all(|(_, state)| is_down(state))
        })
}

fn disk_users<'a>(
    cx: &'a Context,
    group: &'a Group,
) -> impl Iterator<Item = (&'a String, &'a State)> {
    resource_states(&cx.node, &group.name).filter(|(name, _)| {
        let resource = group.resources.get(*name);
        resource.is_some_and(|one| !sources_of(cx.node.views(), group, one).is_empty())
    })
}

fn warn(cx: &Context, text: String) {
    cx.journal
        .log_event(event_text::trouble_event("data disks", text));
}
