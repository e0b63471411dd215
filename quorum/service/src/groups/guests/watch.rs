//! The threads that watch libvirt on this host.
//!
//! ```text
//!   the database ──────┐
//!   libvirt's records ─┴─► watcher ─► notices for all nodes
//!                            └─► one follower per guest assigned here ─► records, stops
//! ```
//!
//! The watcher reads only small local files. Neither a slow disk nor a hung libvirt can therefore
//! delay its report of a guest that was started by hand. A node without guests runs no watcher
//! threads.

use super::image_history;
use super::image_history::Groups;
use crate::base::evidence::Probes;
use quorum_core::conditions::Probe;
use quorum_core::foreign_guests::{
    Image, Process, Update, due_updates, foreign_images, is_departure_logged, missing_from,
};
use quorum_core::guest::Notice;
use quorum_core::ids::Position;
use quorum_core::views::{Group, Resource, Views};
use quorum_resources::kinds::Place;
use quorum_resources::kinds::vm::{
    ClaimedDisks, Findings, Follower, GuestUuidCache, Machine, Record, StatusFileWatch, Task,
};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::Builder;
use std::time::Duration;

/// Longest interval between two scans.
const SCAN_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum length of a notice in characters. Notices are sent with every state update of the node.
const NOTICE_MAX: usize = 600;
/// The parameters that name disks in resource types other than `vm`.
const DISK_PARAMETERS: [&str; 4] = ["disk", "fence", "volume", "device"];

/// Identifies a guest by group name and resource name.
type GuestKey = (String, String);
/// The text of each notice, by its group and kind.
pub(crate) type Notices = BTreeMap<(String, Notice), String>;

/// A message from the watch to the service.
pub(crate) enum Report {
    Notices(Notices),
    /// A guest's state to record in the database. The watcher repeats this event until the state is
    /// recorded.
    Record(GuestKey, Position, Record),
    /// The guest has shut itself down under this assignment. The watcher repeats this event until
    /// the guest's group stops.
    Off(GuestKey, Position),
    /// A change to a group's record of foreign guests. The watcher repeats it until it is logged.
    Foreign(String, Update),
    /// An event for the journal, as group name and text.
    Event(String, String),
}

pub(super) type Reporter = Arc<dyn Fn(Report) + Send + Sync>;

/// The database, and the names of the cluster and of this node.
#[derive(Clone)]
pub(super) struct Snapshot {
    pub(super) views: Views,
    pub(super) cluster: String,
    pub(super) node: String,
}

enum Input {
    Snapshot(Box<Snapshot>),
    /// libvirt has written a status file, or the scan interval has elapsed.
    Scan,
    Found(GuestKey, Position, Findings),
    Stop,
}

/// The service's handle to the libvirt watcher. Dropping it stops the watcher's threads.
pub(super) struct Watch {
    inputs: Sender<Input>,
    history: Sender<Groups>,
}

impl Watch {
    pub(super) fn start(probes: &Probes, report: Reporter) -> io::Result<Self> {
        let (inputs, inbox) = channel();
        let history = image_history::start(Arc::clone(&report))?;
        let watcher = Watcher::new(probes.clone(), inputs.clone(), report);
        Builder::new()
            .name("guests".into())
            .spawn(move || watcher.run(&inbox))?;
        let watch = Self {
            inputs: inputs.clone(),
            history,
        };
        Builder::new()
            .name("libvirt".into())
            .spawn(move || trigger_scans(&inputs))?;
        Ok(watch)
    }

    pub(super) fn update(&self, known: Snapshot) {
        let _ended = self.history.send(known.views.groups.clone());
        let _ended = self.inputs.send(Input::Snapshot(Box::new(known)));
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        let _ended = self.inputs.send(Input::Stop);
    }
}

/// Sends [`Input::Scan`] on each libvirt event, and otherwise once a second. Events are detectable
/// because each one replaces or removes a file.
fn trigger_scans(inputs: &Sender<Input>) {
    let records = StatusFileWatch::watch();
    while inputs.send(Input::Scan).is_ok() {
        records.wait(SCAN_INTERVAL);
    }
}

fn guest_place(known: &Snapshot, group: &Group, guest: &Resource) -> Place {
    let mut place = Place::default();
    (place.cluster, place.node) = (known.cluster.clone(), known.node.clone());
    (place.group, place.resource) = (group.name.clone(), guest.name.clone());
    (place.kind, place.parameters) = (guest.kind.clone(), guest.effective_parameters());
    place
}

fn join_notices(all: impl Iterator<Item = ((String, Notice), String)>) -> Notices {
    let mut notices = Notices::new();
    for (key, text) in all {
        let known = notices.entry(key).or_default();
        let comma = if known.is_empty() { "" } else { "; " };
        *known = format!("{known}{comma}{text}")
            .chars()
            .take(NOTICE_MAX)
            .collect();
    }
    notices
}

/// Returns notices for the guests that are currently running or defined on this host outside the
/// cluster's control.
pub(super) fn initial_guest_notices(known: &Snapshot) -> Notices {
    let groups = known.views.groups.values();
    let places =
        groups.flat_map(|group| group.guests().map(|guest| guest_place(known, group, guest)));
    let machines: Vec<Machine> = places.flat_map(Machine::new).collect();
    let census = GuestUuidCache::take();
    join_notices(
        machines
            .iter()
            .flat_map(|machine| host_notices(machine, &census)),
    )
}

fn host_notices(
    machine: &Machine,
    census: &GuestUuidCache,
) -> impl Iterator<Item = ((String, Notice), String)> {
    let notices = machine.notices(census);
    notices.map(|(notice, text)| ((machine.place().group.clone(), notice), text))
}

/// A follower's task, and the images that foreign guests had left when it was made.
type Job = Arc<(Task, BTreeSet<Image>)>;

/// A guest that is assigned to this node.
struct AssignedGuest {
    assignment: Position,
    task: Job,
    tasks: Sender<Job>,
    /// Why the worker lacks the latest facts from the log.
    briefing_error: Option<String>,
    hazards: Vec<(Notice, String)>,
    findings: Findings,
}

struct Watcher {
    probes: Probes,
    inputs: Sender<Input>,
    report: Reporter,
    census: GuestUuidCache,
    machines: BTreeMap<GuestKey, Machine>,
    assigned: BTreeMap<GuestKey, AssignedGuest>,
    foreign: BTreeMap<GuestKey, Process>,
    reported: Option<Notices>,
}

impl Watcher {
    fn new(probes: Probes, inputs: Sender<Input>, report: Reporter) -> Self {
        Self {
            probes,
            inputs,
            report,
            census: GuestUuidCache::default(),
            machines: BTreeMap::new(),
            assigned: BTreeMap::new(),
            foreign: BTreeMap::new(),
            reported: None,
        }
    }

    fn run(mut self, inbox: &Receiver<Input>) {
        let mut snapshot: Option<Box<Snapshot>> = None;
        let evidence = self.probes.expect(Probe::Guests, None);
        while let Ok(first) = inbox.recv() {
            let (mut known, mut needs_scan) = (None, false);
            for input in [first].into_iter().chain(inbox.try_iter()) {
                match input {
                    Input::Snapshot(newest) => known = Some(newest),
                    Input::Scan => needs_scan = true,
                    Input::Found(name, assignment, findings) => {
                        let one = self.assigned.get_mut(&name);
                        if let Some(one) = one.filter(|one| one.assignment == assignment) {
                            one.findings = findings;
                        }
                    }
                    Input::Stop => return,
                }
            }
            if let Some(known) = known {
                self.update(&known);
                (snapshot, needs_scan) = (Some(known), true);
            }
            if needs_scan {
                // Forget any guest's sync thread that has died. The next database change starts a
                // replacement.
                self.assigned
                    .retain(|_, one| one.tasks.send(Arc::clone(&one.task)).is_ok());
                self.census.update();
            }
            if let Some(known) = &snapshot {
                if needs_scan {
                    self.brief_workers(known);
                    self.report_foreign_guests(known);
                    evidence.renew(SCAN_INTERVAL);
                }
                self.report_notices();
            }
        }
    }

    fn update(&mut self, known: &Snapshot) {
        let mut before = std::mem::take(&mut self.machines);
        let mut here = Vec::new();
        for group in known.views.groups.values() {
            for guest in group.guests() {
                let (name, place) = (
                    (group.name.clone(), guest.name.clone()),
                    guest_place(known, group, guest),
                );
                let same = before.remove(&name).filter(|one| *one.place() == place);
                // Ignore invalid parameters here. The prerequisite check reports them.
                if let Some(machine) = same.or_else(|| Machine::new(place).ok()) {
                    self.machines.insert(name.clone(), machine);
                    here.extend(
                        (group.node() == Some(&known.node)).then_some((name, group, guest)),
                    );
                }
            }
        }
        let mut before = std::mem::take(&mut self.assigned);
        for (name, group, guest) in here {
            let (Some(present), Some(machine)) = (&group.assignment, self.machines.get(&name))
            else {
                continue;
            };
            let mut place = machine.place().clone();
            place.assignment = present.at.to_string();
            let task = Task {
                place,
                running: guest.running().map(str::to_owned),
                is_at_rest: !group.held && !present.released && group.migration.is_none(),
                claimed: self.claimed_disks(&known.views, &group.name),
            };
            let same = before
                .remove(&name)
                .filter(|one| one.assignment == present.at);
            let same = same.map(|one| (one.tasks, one.findings));
            let (tasks, findings) = same.unwrap_or_else(|| self.start_follower(&name, present.at));
            let assigned = AssignedGuest {
                assignment: present.at,
                task: Arc::new((task, foreign_images(group, &guest.name))),
                tasks,
                briefing_error: None,
                hazards: machine.hazards().collect(),
                findings,
            };
            self.assigned.insert(name, assigned);
        }
    }

    /// Returns the disks that this group's guest must not use.
    fn claimed_disks(&self, views: &Views, own: &str) -> ClaimedDisks {
        let cluster = &views.cluster;
        let sets = cluster.disks.iter();
        let sets = sets.flat_map(|set| [&set.present, &set.next, &set.wanted, &set.spares]);
        let places = sets.flatten().chain(&cluster.next_disk);
        let others = views.groups.values().filter(|group| group.name != own);
        let of_resources = others.flat_map(|group| {
            let all = group.resources.values().flat_map(|one| &one.parameters);
            let all = all.filter(|(name, _)| DISK_PARAMETERS.contains(&name.as_str()));
            let disks = all.flat_map(|(_, disks)| disks.split(',').map(str::trim));
            let disks = disks.filter(|disk| disk.contains('/'));
            disks.map(|disk| (disk.to_owned(), group.name.clone()))
        });
        let guests = self.machines.iter().filter(|((group, _), _)| group != own);
        let of_guests = guests.flat_map(|((group, _), machine)| {
            machine.claims().map(|name| (name.clone(), group.clone()))
        });
        ClaimedDisks {
            quorum_disks: places
                .map(|one| &one.wwid)
                .chain(&cluster.disk)
                .cloned()
                .collect(),
            of_groups: of_resources.chain(of_guests).collect(),
        }
    }

    /// Starts the thread that keeps a guest and its stored definition in sync during one
    /// assignment. The thread exits when the returned sender is dropped.
    fn start_follower(&self, name: &GuestKey, assignment: Position) -> (Sender<Job>, Findings) {
        let (tasks, inbox) = channel::<Job>();
        let (inputs, report, name) = (self.inputs.clone(), Arc::clone(&self.report), name.clone());
        let probes = self.probes.clone();
        let follow = move || {
            let mut follower = Follower::default();
            let propose =
                |record: &Record| report(Report::Record(name.clone(), assignment, record.clone()));
            let mut reported = Findings::default();
            while let Ok(task) = inbox.recv() {
                let task = inbox.try_iter().last().unwrap_or(task);
                let (task, images) = &*task;
                let _awaited = probes.expect(Probe::Guests, Some(&name.0));
                let findings = follower.inspect(task, &propose);
                if findings.is_settled && !images.is_empty() {
                    let update = Update::Superseded(name.1.clone(), images.clone());
                    report(Report::Foreign(name.0.clone(), update));
                }
                findings.record.iter().for_each(propose);
                if findings.is_off {
                    report(Report::Off(name.clone(), assignment));
                }
                if findings != reported {
                    reported = findings.clone();
                    let _ended = inputs.send(Input::Found(name.clone(), assignment, findings));
                }
            }
        };
        let mut findings = Findings::default();
        if let Err(why) = Builder::new().name("follower".into()).spawn(follow) {
            findings.faults.push(format!(
                "changes to the guest's disks are not being recorded: {why}"
            ));
        }
        (tasks, findings)
    }

    fn brief_workers(&mut self, known: &Snapshot) {
        let views = &known.views;
        for (name, one) in &mut self.assigned {
            if let Some(me) = views.nodes.get(&known.node)
                && let Some(machine) = self.machines.get(name)
                && let Some(group) = views.groups.get(&name.0)
                && let Some(guest) = group.resources.get(&name.1)
            {
                let error = machine.brief_worker(views, group, guest, me).err();
                one.briefing_error = error.map(|why| format!("cannot write {why}"));
            }
        }
    }

    fn report_foreign_guests(&mut self, known: &Snapshot) {
        let mut before = std::mem::take(&mut self.foreign);
        for (name, machine) in &self.machines {
            let foreign = machine.foreign_process(&self.census, before.remove(name));
            // A missing guest that is back with its group is reported until the log has found it.
            let missing = known.views.groups.get(&name.0).and_then(missing_from);
            let returned = || missing.and_then(|_| machine.returned_process());
            if let Some(process) = foreign.or_else(returned) {
                self.foreign.insert(name.clone(), process);
            }
        }
        let views = &known.views;
        let me = views.nodes.get(&known.node);
        let Some(me) = me else {
            return;
        };
        // This comes second, so that a process is never reported as ended when it has migrated.
        let departed = self.machines.iter().filter_map(|(name, machine)| {
            let group = views.groups.get(&name.0)?;
            let is_logged = |origin| is_departure_logged(group, me, origin);
            let origin = machine.track_departure(self.foreign.contains_key(name), is_logged)?;
            Some((name.clone(), origin))
        });
        for (group, update) in due_updates(views, me, &self.foreign, &departed.collect()) {
            (self.report)(Report::Foreign(group, update));
        }
    }

    fn report_notices(&mut self) {
        let of_host = self
            .machines
            .values()
            .flat_map(|machine| host_notices(machine, &self.census));
        let of_guests = self.assigned.iter().flat_map(|((group, _), one)| {
            let faults = one
                .findings
                .faults
                .iter()
                .chain(&one.briefing_error)
                .map(|text| (Notice::Fault, text));
            let warnings = one
                .findings
                .warnings
                .iter()
                .map(|text| (Notice::Warning, text));
            let hazards = one.hazards.iter().map(|(notice, text)| (*notice, text));
            let all = faults.chain(warnings).chain(hazards);
            all.map(|(notice, text)| ((group.clone(), notice), text.clone()))
        });
        let notices = join_notices(of_host.chain(of_guests));
        if self.reported.as_ref() != Some(&notices) {
            self.reported = Some(notices.clone());
            (self.report)(Report::Notices(notices));
        }
    }
}
