//! The unfenced storage of one assignment, from before its first start until it is drained.

use super::drain::Drain;
use super::{locations, log};
use crate::base::{Context, Event, clock};
use quorum_arbiter::host::now;
use quorum_arbiter::process::threads;
use quorum_core::Instant;
use quorum_core::fencing::host_mounts;
use quorum_core::ids::Position;
use quorum_core::resource::{CachedWrites, Step, StepAnswer, Stepping, StorageAccess};
use quorum_resources::unfenced::{Gate, Locations, Record, local_paths};
use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, channel};

type Prepared = io::Result<(Record, Option<Gate>)>;

#[derive(Default)]
pub(super) struct Entry {
    pub(super) group: String,
    pub(super) assignment: Position,
    pub(super) locations: Option<Locations>,
    pub(super) record: Record,
    pub(super) gate: Option<Gate>,
    /// Whether the group's mounts or settings may have changed since `record` was prepared.
    pub(super) is_stale: bool,
    /// The result of the thread that is preparing the record.
    pub(super) preparing: Option<Receiver<Prepared>>,
    /// Whether any resource may have run.
    pub(super) has_started: bool,
    /// Whether cached writes of the group are being discarded, so that it must be terminated.
    pub(super) has_lost_writes: bool,
    pub(super) drain: Option<Arc<Drain>>,
    /// The state that the node was last given.
    pub(super) reported: Option<CachedWrites>,
}

impl Entry {
    pub(super) fn access(&self, cx: &Context) -> StorageAccess {
        cx.node.storage_access(now(), &self.group, self.assignment)
    }

    /// Extends an open gate. A lease alone does not open a closed one, because the group may have
    /// run elsewhere meanwhile.
    pub(super) fn follow_lease(&mut self, cx: &Context, lease_end: Instant) {
        self.has_lost_writes |= self.record.has_lost_writes(&cx.places.run);
        let is_ours = self.access(cx) == StorageAccess::Granted
            || cx.node.may_thaw(now(), &self.group, self.assignment);
        let may_reopen = self.drain.is_none() && is_ours;
        let Some(gate) = self.gate.as_mut().filter(|_| !self.has_lost_writes) else {
            return;
        };
        if (may_reopen || gate.is_closed().is_ok_and(|is_closed| !is_closed))
            && let Err(why) = gate.open_until(lease_end)
        {
            log(cx, &self.group, &format!("cannot extend its gate: {why}"));
        }
    }

    /// Rereads the group's settings.
    pub(super) fn update_locations(&mut self, cx: &Context) {
        let locations = locations::of_group(cx, &self.group);
        if locations.is_some() && locations != self.locations {
            (self.locations, self.is_stale) = (locations, true);
        }
    }

    /// Collects the result of a preparation, and starts the next preparation or the drain.
    pub(super) fn advance(&mut self, cx: &mut Context, lease_end: Option<Instant>) {
        if let Some(result) = self.preparing.as_ref().and_then(|one| one.try_recv().ok()) {
            self.preparing = None;
            self.on_prepared(cx, result);
            if let Some(lease_end) = lease_end {
                self.follow_lease(cx, lease_end);
            }
        }
        let access = self.access(cx);
        if self.preparing.is_none() && self.drain.is_none() {
            if matches!(access, StorageAccess::Ending | StorageAccess::Ended) {
                // If the drain gets no thread, the next call tries again.
                self.drain = Drain::start(cx, &self.group).ok();
            } else if std::mem::take(&mut self.is_stale) {
                self.start_preparing(cx);
            }
        }
        if let Some(drain) = &self.drain {
            drain.progress().has_exited = access == StorageAccess::Ended;
        }
    }

    fn start_preparing(&mut self, cx: &mut Context) {
        let Some(locations) = self.locations.clone() else {
            return;
        };
        let (sender, result) = channel();
        let (run_dir, inbox) = (cx.places.run.clone(), cx.inbox_tx.clone());
        let (group, assignment) = (self.group.clone(), self.assignment);
        let required = self.required_mounts(cx);
        let started = threads::spawn("prepare-storage", move || {
            let prepare = |()| Record::prepare(&run_dir, &group, assignment, locations);
            let _ended = sender.send(check_mounted(required).and_then(prepare));
            let _ended = inbox.send(Event::StorageProgress);
        });
        match started {
            Ok(_) => self.preparing = Some(result),
            Err(why) => self.on_prepared(cx, Err(why)),
        }
    }

    /// Returns the paths that must be mounted, if a start is waiting. A running group continues
    /// without them.
    fn required_mounts(&self, cx: &Context) -> Vec<String> {
        let views = cx.node.views();
        let group = views.groups.get(&self.group);
        let starting = group.filter(|_| self.is_awaited(cx)).into_iter();
        let paths = starting.flat_map(|group| host_mounts(views, group));
        paths.map(str::to_owned).collect()
    }

    fn on_prepared(&mut self, cx: &mut Context, result: Prepared) {
        match result {
            Ok((record, gate)) => {
                if let (None, Some(why)) = (self.record.missing_gate(), record.missing_gate()) {
                    let effect = "only a reset or a power-off stops its writes after a lost lease";
                    log(cx, &self.group, &format!("{why}; {effect}"));
                }
                (self.record, self.gate) = (record, gate);
            }
            Err(why) => {
                let why = format!("cannot prepare its unfenced storage: {why}");
                log(cx, &self.group, &why);
                self.answer_steps(cx, &StepAnswer::Failed(why));
            }
        }
    }

    /// Returns whether a start waits for the record and the gate.
    pub(super) fn is_awaited(&self, cx: &Context) -> bool {
        !cx.node.running_steps(&self.group, Step::Gate).is_empty()
    }

    pub(super) fn answer_steps(&self, cx: &mut Context, answer: &StepAnswer) {
        for id in cx.node.running_steps(&self.group, Step::Gate) {
            cx.node.answer_step(clock(), &id, answer.clone());
        }
    }

    /// Closes the gate for good, before cached writes of the group are discarded.
    pub(super) fn give_up_writes(&mut self, cx: &Context) -> io::Result<()> {
        self.has_lost_writes = true;
        self.record.mark_writes_lost(&cx.places.run)?;
        self.gate.as_mut().map_or(Ok(()), Gate::close)
    }

    /// Returns the state of the storage, or `None` once it is drained.
    pub(super) fn state(&self, cx: &Context) -> Option<CachedWrites> {
        let Some(drain) = &self.drain else {
            return Some(CachedWrites::default());
        };
        let node = cx.node.name_of(cx.me).unwrap_or(&cx.seat.own_name);
        let progress = drain.progress();
        let problem = drain.problem(&progress, node);
        let discarded = progress
            .to_discard
            .as_ref()
            .filter(|_| progress.may_discard);
        (!progress.is_done).then(|| CachedWrites {
            is_held_back: discarded.is_some_and(Record::is_fully_gated),
            is_gate_closed: problem.is_some() && progress.to_discard.is_some(),
            problem,
        })
    }
}

fn check_mounted(paths: Vec<String>) -> io::Result<()> {
    local_paths(paths)?.first().map_or(Ok(()), |path| {
        Err(io::Error::other(format!(
            "{path} is not mounted on this node. Mount it, or remove it from unfenced_storage"
        )))
    })
}
