//! The thread that looks after the disks of one run of a group.

use super::DiskEvent;
use super::shared::{RunState, Shared};
use super::verifying::Verification;
use quorum_arbiter::host::now;
use quorum_core::Instant;
use quorum_core::data_disks::{Holdings, Reach, Source, Update, fault, records_of, sources_of};
use quorum_core::ids::Position;
use quorum_core::resource::{State, StepId, StorageAccess};
use quorum_core::views::{Group, Resource, Views};
use quorum_resources::kinds::{
    Members, Phase, Place, device_events, guest_fingerprint, is_unused, remove_mappings,
    source_fingerprint,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread::Builder;
use std::time::Duration;

/// Interval between checks for a change of the device stack.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Longest time between two inspections of a running group.
pub(super) const INSPECTION_INTERVAL: Duration = Duration::from_mins(1);

/// Time until an inspection is repeated after a change or a fault. A device event can precede the
/// change that it announces.
pub(super) const RECHECK_DELAY: Duration = Duration::from_secs(5);

/// The pause after an inspection, as a multiple of its duration. Some hosts have a steady stream of
/// device events.
const PAUSE_FACTOR: u32 = 10;

pub(super) enum Task {
    /// Reserve the disks for these starts.
    Prepare(Vec<StepId>),
    /// The run's rights or resources have changed.
    Check,
}

/// The node's handle to the thread.
pub(super) struct RunHandle {
    pub(super) assignment: Position,
    pub(super) access: StorageAccess,
    pub(super) is_terminated: bool,
    /// Whether the node knows that the group's stop must wait for its disks.
    pub(super) delays_stop: bool,
    /// The serial number of the last step that the thread was given.
    pub(super) last_step: u64,
    tasks: Sender<Task>,
}

impl RunHandle {
    pub(super) fn start(shared: &Arc<Shared>, holdings: Holdings) -> std::io::Result<Self> {
        let (tasks, inbox) = channel();
        let (assignment, access) = (holdings.assignment, StorageAccess::Suspended);
        let run = Run {
            shared: Arc::clone(shared),
            holdings: holdings.clone(),
            members: BTreeMap::new(),
            previous_members: BTreeMap::new(),
            inspected: None,
            inspect_from: now(),
            inspect_by: now(),
            verification: Verification::new(),
            last_warning: None,
        };
        let mut state = shared.state();
        Builder::new()
            .name("data disks".into())
            .spawn(move || run.run(&inbox))?;
        let resources = BTreeMap::new();
        state.runs.insert(
            holdings.group.clone(),
            RunState {
                holdings,
                access,
                resources,
                awaited: None,
                teardown_error: None,
                path_faults: Vec::new(),
            },
        );
        Ok(Self {
            assignment,
            access,
            is_terminated: false,
            delays_stop: false,
            last_step: 0,
            tasks,
        })
    }

    pub(super) fn send(&self, task: Task) {
        let _ended = self.tasks.send(task);
    }
}

/// The values whose change may mean that the group has other disks.
#[derive(PartialEq, Eq)]
struct Fingerprint {
    device_events: Option<Vec<u8>>,
    sources: Vec<Vec<String>>,
    guest_disks: Vec<Vec<String>>,
    resources: BTreeMap<String, State>,
    has_lost_reservation: bool,
}

pub(super) struct Run {
    pub(super) shared: Arc<Shared>,
    pub(super) holdings: Holdings,
    /// What each source was last resolved to.
    pub(super) members: BTreeMap<Source, Members>,
    pub(super) previous_members: BTreeMap<Source, Members>,
    inspected: Option<Fingerprint>,
    inspect_from: Instant,
    inspect_by: Instant,
    pub(super) verification: Verification,
    last_warning: Option<String>,
}

impl Run {
    fn run(mut self, inbox: &Receiver<Task>) {
        loop {
            let task = inbox.recv_timeout(POLL_INTERVAL);
            let access = self.shared.state().access(&self.holdings.group);
            let mut teardown_error = None;
            match (task, access) {
                (Err(RecvTimeoutError::Disconnected), _) => return,
                (Ok(Task::Prepare(starts)), _) => self.prepare(&starts),
                (_, StorageAccess::Ended) => match self.tear_down() {
                    Ok(()) => return self.shared.send(DiskEvent::TornDown(self.holdings.group)),
                    Err(why) => teardown_error = Some(why.0),
                },
                // An agent cannot stop while the metadata is out of reach, and is tried again.
                (Err(_), StorageAccess::Ending) => drop(remove_mappings(&self.holdings.activated)),
                (Err(_), StorageAccess::Granted) => self.inspect_if_due(),
                (Ok(Task::Check), _) | (_, StorageAccess::Suspended) => {}
            }
            if let Some(run) = self.shared.state().runs.get_mut(&self.holdings.group) {
                (run.awaited, run.teardown_error) = (None, teardown_error);
            }
        }
    }

    fn tear_down(&self) -> quorum_resources::kinds::Outcome {
        remove_mappings(&self.holdings.activated)?;
        self.shared.store.remove(&self.holdings.group)
    }

    fn inspect_if_due(&mut self) {
        let (began, views) = (now(), self.shared.views());
        let is_running =
            |group: &&Group| group.assignment.as_ref().is_some_and(|one| !one.released);
        let Some(group) = views.groups.get(&self.holdings.group).filter(is_running) else {
            return;
        };
        let seen = self.fingerprint(group);
        self.verify_if_due(&views, group);
        // Reading metadata from a disk without a path would block.
        let node = group.node().and_then(|name| views.nodes.get(name));
        let is_cut_off = records_of(&views, &group.name).any(|record| {
            node.is_some_and(|node| record.reach(node) != Reach::Present)
                && record
                    .sources
                    .iter()
                    .any(|one| matches!(one, Source::VolumeGroup(_)))
                && !is_unused(&record.disk)
        });
        let has_changed = self.inspected.as_ref() != Some(&seen);
        // A guest waits for a disk that is plugged in.
        let is_urgent = self
            .inspected
            .as_ref()
            .is_some_and(|old| old.guest_disks != seen.guest_disks);
        if is_cut_off
            || began < self.inspect_from && !is_urgent
            || !has_changed && began < self.inspect_by
        {
            return;
        }
        let found = self.inspect(&views, group, &seen.resources);
        // Nothing announces a `zpool add`.
        let has_pool = self
            .members
            .keys()
            .any(|one| matches!(one, Source::Pool(_)));
        let is_settled = !has_changed && !has_pool && found.is_none() && fault(group).is_none();
        if found.as_deref() != fault(group) {
            self.log(Update::Fault(
                group.name.clone(),
                self.holdings.assignment,
                found,
            ));
        }
        self.inspected = Some(seen);
        self.inspect_from =
            now() + (now().saturating_since(began) * PAUSE_FACTOR).min(INSPECTION_INTERVAL / 4);
        self.inspect_by = now()
            + if is_settled {
                INSPECTION_INTERVAL
            } else {
                RECHECK_DELAY
            };
    }

    fn fingerprint(&self, group: &Group) -> Fingerprint {
        let resources = self
            .shared
            .state()
            .runs
            .get(&group.name)
            .map(|run| run.resources.clone());
        let guests = group.guests().map(|guest| self.place(guest));
        Fingerprint {
            device_events: device_events(),
            sources: self
                .holdings
                .started
                .values()
                .flatten()
                .map(source_fingerprint)
                .collect(),
            guest_disks: guests
                .filter_map(|place| guest_fingerprint(&place))
                .collect(),
            resources: resources.unwrap_or_default(),
            has_lost_reservation: self.verification.fault.is_some(),
        }
    }

    /// Takes new disks and gives up old ones. Returns the first fault.
    fn inspect(
        &mut self,
        views: &Views,
        group: &Group,
        states: &BTreeMap<String, State>,
    ) -> Option<String> {
        let is_online = |one: &&Resource| states.get(&one.name) == Some(&State::Online);
        let online = Vec::from_iter(group.resources.values().filter(is_online));
        self.previous_members = std::mem::take(&mut self.members);
        let gaps = self.reserve(views, group, &online, Phase::Running);
        if self.holdings.is_legacy {
            return None;
        }
        let started = &mut self.holdings.started;
        started.retain(|name, _| group.resources.contains_key(name) || states.contains_key(name));
        for resource in online {
            let sources = started.entry(resource.name.clone()).or_default();
            // A held resource continues with its previous settings.
            sources.retain(|_| group.held);
            sources.extend(sources_of(views, group, resource));
        }
        let mut faults = Vec::from_iter(gaps.into_iter().map(|gap| gap.text));
        let is_steady = |state: &State| {
            !matches!(
                state,
                State::Starting | State::Stopping | State::Leftover(_)
            )
        };
        if states.values().all(is_steady) {
            faults.extend(self.retire_disks().err());
            faults.extend(self.stray_list_entry());
        }
        faults.extend(self.members.values().filter_map(|one| one.defect.clone()));
        faults.extend(self.unaccepted_gap(views, group));
        let lost = self.verification.fault.clone();
        lost.or_else(|| faults.into_iter().next())
    }

    /// Gives up the disks that have certainly left the stack.
    fn retire_disks(&mut self) -> Result<(), String> {
        let views = self.shared.views();
        let started = BTreeSet::from_iter(self.holdings.started.values().flatten().cloned());
        let omits = |source: &Source, wwid: &str| {
            let members = self.members.get(source);
            members
                .is_some_and(|all| !all.is_partial && all.disks.iter().all(|one| one.wwid != wwid))
        };
        for (wwid, held) in &mut self.holdings.disks {
            held.sources
                .retain(|source| started.contains(source) && !omits(source, wwid));
        }
        for record in records_of(&views, &self.holdings.group) {
            let wwid = &record.disk.wwid;
            let has_left = match self.holdings.disks.get(wwid) {
                Some(held) => held.sources.is_empty(),
                None => record.sources.iter().all(|source| omits(source, wwid)),
            };
            if has_left && !record.sources.is_empty() {
                self.log(Update::Retire(wwid.clone(), self.holdings.assignment));
            }
        }
        let Holdings {
            disks,
            taken,
            activated,
            ..
        } = &mut self.holdings;
        disks.retain(|_, held| !held.sources.is_empty() || !is_unused(&held.disk));
        taken.retain(|wwid| disks.contains_key(wwid));
        activated.retain(|source| started.contains(source));
        self.save()
    }

    /// Compares the parameters `fence` with the stack, if the whole stack is known.
    fn stray_list_entry(&self) -> Option<String> {
        let is_known = |source| self.members.get(source).is_some_and(|all| !all.is_partial);
        let is_listed = |source: &Source| matches!(source, Source::Listed(_));
        let stray = self.holdings.disks.values().find(|held| {
            held.disk.is_in_sysfs && !held.sources.is_empty() && held.sources.iter().all(is_listed)
        })?;
        self.holdings
            .started
            .values()
            .flatten()
            .all(is_known)
            .then(|| {
                let name = &stray.disk.name;
                format!("fence= lists {name}, which has none of the group's data; remove it there")
            })
    }

    pub(super) fn place(&self, resource: &Resource) -> Place {
        let Shared { cluster, node, .. } = &*self.shared;
        let mut place = Place::of_resource(
            cluster,
            node,
            &self.holdings.group,
            &resource.name,
            &resource.kind,
        );
        place.assignment = self.holdings.assignment.to_string();
        place.parameters = resource.effective_parameters();
        place.parameters.remove(quorum_core::secret::SPEC_PARAMETER);
        place
    }

    pub(super) fn save(&self) -> Result<(), String> {
        self.shared
            .store
            .save(&self.holdings)
            .map_err(|why| why.0)?;
        if let Some(run) = self.shared.state().runs.get_mut(&self.holdings.group) {
            run.holdings.clone_from(&self.holdings);
        }
        Ok(())
    }

    pub(super) fn log(&self, update: Update) {
        self.shared.send(DiskEvent::Log(update));
    }

    pub(super) fn warn(&mut self, text: String) {
        if self.last_warning.as_ref() != Some(&text) {
            self.shared.send(DiskEvent::Warning(format!(
                "{}: {text}",
                self.holdings.group
            )));
            self.last_warning = Some(text);
        }
    }
}
