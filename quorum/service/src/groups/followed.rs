//! Local files that move with a resource between nodes, for programs that are not cluster-aware.
//!
//! ```text
//!   resource runs or has stopped ──read──► files changed ──► database ──► restored on the next node
//! ```
//!
//! The core's [`Tracker`] decides when files are read and stored. They are restored before the
//! resource starts. Each node keeps a baseline: the last state of the files on that node. Comparing
//! against the baseline shows whether a local user or the cluster has changed them since. If both
//! have, the cluster's state wins, and the local files are kept under another name. Nothing is
//! merged.

mod attributes;
mod baselines;
mod labels;
mod packed;
mod restoring;
mod staging;
mod swap;
#[cfg(test)]
mod tests;
mod worker;

pub(crate) use worker::FilesEvent;

use crate::base::conditions::reported::followed::Fault;
use crate::base::node_faults::{NodeFault, Reporter};
use crate::base::schedule::{Part, Topics, Wait};
use crate::base::{Context, EventSender, clock, event_text};
use baselines::Baselines;
use quorum_core::Timed;
use quorum_core::followed::{Action, Reading, Request, Tracker, stored_files, unstored};
use quorum_core::node::{Answer, ServicePart, ServiceRequests};
use quorum_core::resource::{ResourceUpdate, State, StepAnswer, StepId, Stepping, Unit};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use worker::{Job, Worker};

/// Carries out the [`Tracker`]'s actions.
pub(crate) struct Follower {
    inbox: EventSender<FilesEvent>,
    baselines: Baselines,
    tracker: Tracker,
    has_current_views: bool,
    /// A thread for each group and resource, so that a hung file system blocks no other files.
    workers: BTreeMap<(String, String), Worker>,
    /// The references that let running restores replace files, by the serial number of the step.
    permits: BTreeMap<u64, Arc<()>>,
    /// The unanswered requests, by ticket.
    requests: BTreeMap<u64, (Unit, Request)>,
    /// The failures that were last reported, by group and resource.
    failures: BTreeMap<(String, String), String>,
}

impl Follower {
    pub(crate) fn new(dir: PathBuf, inbox: EventSender<FilesEvent>) -> io::Result<Self> {
        Ok(Self {
            inbox,
            baselines: Baselines::open(dir)?,
            tracker: Tracker::default(),
            has_current_views: false,
            workers: BTreeMap::new(),
            permits: BTreeMap::new(),
            requests: BTreeMap::new(),
            failures: BTreeMap::new(),
        })
    }

    /// Notes a change of the groups or their settings.
    pub(super) const fn invalidate(&mut self) {
        self.has_current_views = false;
    }

    /// Does what is due. Returns whether the node may have new outputs.
    fn advance(&mut self, cx: &mut Context) -> bool {
        if !std::mem::replace(&mut self.has_current_views, true) {
            self.tracker.set_views(cx.node.views(), &cx.name_of(cx.me));
            self.workers
                .retain(|(group, name), worker| worker.paths == paths_of(cx, group, name));
            self.baselines.prune(cx.node.views());
        }
        let mut has_changed = cx.node.poll_files(clock(), &mut self.tracker);
        while let Some((unit, action)) = self.tracker.poll_output() {
            match action {
                Action::Read { is_final } => {
                    if let Err(why) = self.submit(cx, &unit, Job::Read { is_final }) {
                        self.tracker.on_reading(&unit, Reading::Failed(why));
                    }
                }
                // The next scan repeats it.
                Action::SaveBaseline(files) => drop(self.submit(cx, &unit, Job::Baseline(files))),
                Action::Ask(kind, update) => {
                    let (who, reason) = (cx.name_of(cx.me), update.describe(&unit));
                    let verb = update.into_verb(&unit);
                    let request = cx.new_request(verb, who, reason, false, None);
                    let ticket = cx
                        .node
                        .ask_for_part(clock(), ServicePart::FollowedFiles, request);
                    self.requests.insert(ticket, (unit, kind));
                    has_changed = true;
                }
            }
        }
        self.report_failures(cx) || has_changed
    }

    pub(crate) fn on_reply(&mut self, cx: &mut Context, ticket: u64, answer: Answer) {
        if let Some((unit, request)) = self.requests.remove(&ticket) {
            cx.node.forget(ticket);
            self.tracker.on_answer(&unit, request, answer);
        }
    }

    fn submit(&mut self, cx: &Context, unit: &Unit, job: Job) -> Result<(), String> {
        let (group, name) = (&unit.group, &unit.resource);
        let paths = paths_of(cx, group, name);
        let worker = match self.workers.entry((group.clone(), name.clone())) {
            Entry::Occupied(known) if known.get().paths == paths => known.into_mut(),
            entry @ (Entry::Occupied(_) | Entry::Vacant(_)) => {
                let baseline = self.baselines.path(group, name);
                let worker = Worker::start(self.inbox.clone(), paths, baseline)
                    .map_err(|why| format!("cannot start a thread for its files: {why}"))?;
                entry.insert_entry(worker).into_mut()
            }
        };
        worker.submit(unit.clone(), job);
        Ok(())
    }

    /// Begins to restore the files of a resource that is about to start.
    pub(super) fn begin_restore(&mut self, cx: &Context, id: &StepId) -> StepAnswer {
        let unit = &id.unit;
        let (group, name) = (&unit.group, &unit.resource);
        let Some(stored) = stored_files(cx.node.replica().database(), group, name) else {
            return StepAnswer::NotNeeded;
        };
        let view = cx.node.views().groups.get(group);
        let keeps_local = view.is_some_and(|view| unstored(view).any(|(one, _)| one == name));
        // The worker may be hanging in the read that has caused this restart.
        if keeps_local && self.workers.contains_key(&(group.clone(), name.clone())) {
            return StepAnswer::NotNeeded;
        }
        let permit = Arc::new(());
        let job = Job::Restore {
            permit: Arc::downgrade(&permit),
            step: id.clone(),
            stored: stored.to_vec(),
            keeps_local,
        };
        if let Err(why) = self.submit(cx, unit, job) {
            return StepAnswer::Failed(why);
        }
        self.permits.insert(id.serial, permit);
        StepAnswer::WaitsFor(paths_of(cx, group, name).to_vec())
    }

    /// Keeps a step from replacing any more files, because the resource may run from now on.
    pub(super) fn end_restore(&mut self, id: &StepId) {
        self.permits.remove(&id.serial);
    }

    pub(crate) fn on_event(&mut self, cx: &mut Context, event: FilesEvent) {
        match event {
            FilesEvent::Read(unit, paths, reading) => {
                if paths == paths_of(cx, &unit.group, &unit.resource) {
                    self.tracker.on_reading(&unit, reading);
                }
            }
            FilesEvent::Restored(id, restored) => {
                self.end_restore(&id);
                let (answer, conflict) = match restored {
                    Ok(conflict) => (StepAnswer::Done, conflict),
                    Err(why) => (StepAnswer::Failed(why), None),
                };
                if cx.node.answer_step(clock(), &id, answer)
                    && let Some(conflict) = conflict
                {
                    let (group, name) = (&id.unit.group, &id.unit.resource);
                    let event = event_text::followed_files_event(group, name, &conflict);
                    cx.journal.log_event(event);
                }
            }
        }
    }

    /// Shows failures in the status of the cluster and of their resources. Returns whether they
    /// have changed.
    fn report_failures(&mut self, cx: &mut Context) -> bool {
        let failures = self.tracker.failures(cx.node.views());
        if failures == self.failures {
            return false;
        }
        let before = std::mem::replace(&mut self.failures, failures);
        for name @ (group, resource) in before.keys().chain(self.failures.keys()) {
            let here = cx.node.reports().get(&cx.me);
            let Some(report) = here.and_then(|here| here.groups.get(group)) else {
                continue;
            };
            let unit = Unit {
                group: group.clone(),
                assignment: report.assignment,
                resource: resource.clone(),
            };
            let why = self.failures.get(name);
            let text = why.map(|why| format!("its files are not being replicated: {why}"));
            let update = ResourceUpdate::Says(unit, text.unwrap_or_default());
            cx.node.on_monitor_event(clock(), update);
        }
        let faults = self.failures.clone().into_iter();
        let faults = faults.map(|((group, resource), why)| Fault {
            group,
            resource,
            why,
        });
        cx.node_faults.set(
            Reporter::FollowedFiles,
            faults.map(NodeFault::FollowedFiles),
        );
        true
    }
}

impl Part for Follower {
    type Uses<'a> = ();

    fn handle(&mut self, cx: &mut Context, (): Self::Uses<'_>, wait: &mut Wait<'_>) {
        let has_changed = self.advance(cx);
        cx.changed |= Topics::INPUT.only_if(has_changed);
        // The tracker follows the node's runner and replica.
        wait.on(Topics::INPUT.only_if(!self.tracker.is_empty()));
        wait.until(self.tracker.timers());
    }
}

/// Returns the paths that follow a resource.
fn paths_of<'a>(cx: &'a Context, group: &str, name: &str) -> &'a [String] {
    let group = cx.node.views().groups.get(group);
    let resource = group.and_then(|group| group.resources.get(name));
    resource.map(|one| &one.follows[..]).unwrap_or_default()
}

/// Returns a resource's state on this node.
pub(crate) fn local_resource_state<'a>(cx: &'a Context, unit: &Unit) -> Option<&'a State> {
    let report = cx.node.reports().get(&cx.me)?.groups.get(&unit.group)?;
    let is_current = report.assignment == unit.assignment;
    report.resources.get(&unit.resource).filter(|_| is_current)
}
