//! Gives each group a data disk, and drives the production rules for its reservation.
//!
//! A host has writes queued from the moment it takes a disk until its teardown or its death. Each
//! step of a host happens after a random delay. `reservation_model` in the core's tests covers the
//! single commands of a take and a release, which are atomic here.

mod random;

pub(super) use random::{add_data_disks, inject_data_disk_event, repair_data_disks};
pub use random::{run_with_data_disks, run_with_faulty_steps};

use super::World;
use super::initial_log::{GROUPS, node_name};
use super::step::Step;
use quorum_core::Instant;
use quorum_core::data_disks::{
    Chore, Disk, HeldDisk, Holder, Holdings, NodeId, Reach, Record, Source, Update, chores, records,
};
use quorum_core::ids::Position;
use quorum_core::resource::{Step as OrderStep, StepAnswer, StepId, Stepping, StorageAccess};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The name of each group's file system.
const RESOURCE: &str = "disk";
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const RESEND_INTERVAL: Duration = Duration::from_secs(2);

/// A rule that the hosts break, to show that the checker notices.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Mistake {
    /// Every teardown releases the disk, as in version 0.1.3.
    ReleasesAtEveryStop,
    /// A host takes the disk before the log names it as a holder.
    TakesBeforeLogging,
    /// A host ends its hold as soon as its assignment has ended.
    LeavesBeforeTeardown,
    /// A host takes the late answer to a cancelled step for that of the resource's next start.
    ConfusesAttempts,
}

/// Returns whether the step reserves a disk of this model.
pub(super) fn takes_disk(id: &StepId) -> bool {
    id.step == OrderStep::Disks && id.unit.resource == RESOURCE
}

/// The data disks. A disk's WWID is the name of its group.
#[derive(Default)]
pub(super) struct DataDisks {
    mistake: Option<Mistake>,
    /// The only registered host of each reserved disk, and its key.
    reservations: BTreeMap<String, (u8, Position)>,
    /// The last assignment that has written to each disk.
    written: BTreeMap<String, Position>,
    /// The hosts without a path, each with the disk.
    cut: BTreeSet<(u8, String)>,
    /// What each host holds for each group. It outlives the service, but not the host.
    runs: BTreeMap<(u8, String), Run>,
    services: BTreeMap<u8, Service>,
    tokens: u64,
}

#[derive(Clone)]
struct Run {
    assignment: Position,
    held: HeldDisk,
    has_writes: bool,
}

#[derive(Default)]
struct Service {
    /// The releases in progress, each with its key.
    releases: BTreeMap<String, Position>,
    requests: Vec<(Update, Instant)>,
}

impl DataDisks {
    fn service(&mut self, host: u8) -> &mut Service {
        self.services.entry(host).or_default()
    }

    pub(super) fn on_service_end(&mut self, host: u8) {
        self.services.remove(&host);
    }

    pub(super) fn on_host_death(&mut self, host: u8) {
        self.runs.retain(|(on, _), _| *on != host);
    }

    /// Checks that no disk is open to queued writes, or admits them on top of newer data.
    fn check(&self) -> Option<String> {
        let mut writers = self.runs.iter().filter(|(_, run)| run.has_writes);
        writers.find_map(|((host, group), run)| {
            let is_outdated = self.written.get(group) != Some(&run.assignment);
            let reservation = self.reservations.get(group);
            reservation
                .is_none_or(|(on, _)| on == host && is_outdated)
                .then(|| format!("the disk of {group} is open to the queued writes of {host}"))
        })
    }
}

impl World {
    pub(super) fn poll_data_disks(&mut self) {
        self.schedule(POLL_INTERVAL, Step::DataDisks);
        let steps: [fn(&mut Self, u8); 4] = [
            Self::tear_down_runs,
            Self::take_data_disks,
            Self::finish_releases,
            Self::do_disk_chores,
        ];
        for host in self.host_numbers() {
            for step in steps {
                if self.hosts[&host].is_awake() && self.rng.chance(500) {
                    step(self, host);
                    if let Some(violation) = self.data_disks.check() {
                        return self.checkers.record_violation(self.now, violation);
                    }
                }
            }
        }
    }

    fn storage_access(&self, host: u8, group: &str, at: Position) -> Option<StorageAccess> {
        let node = self.hosts[&host].node.as_ref()?;
        Some(node.storage_access(self.local_time(host), group, at))
    }

    fn tear_down_runs(&mut self, host: u8) {
        let own = self
            .data_disks
            .runs
            .iter()
            .filter(|((on, _), _)| *on == host);
        let ended = own.filter(|((_, group), run)| {
            self.storage_access(host, group, run.assignment) == Some(StorageAccess::Ended)
        });
        for key in Vec::from_iter(ended.map(|(key, _)| key.clone())) {
            // A stop waits only briefly for its teardown, which takes long without a path.
            self.with_node(host, |node, now| node.set_reserving(now, &key.1, false));
            let disks = &mut self.data_disks;
            if disks.cut.contains(&key) {
                continue;
            }
            disks.runs.remove(&key);
            if disks.mistake == Some(Mistake::ReleasesAtEveryStop) {
                disks
                    .reservations
                    .retain(|group, (on, _)| *group != key.1 || *on != host);
            }
        }
    }

    fn take_data_disks(&mut self, host: u8) {
        let Some(node) = &self.hosts[&host].node else {
            return;
        };
        let steps = GROUPS.map(|group| node.running_steps(group, OrderStep::Disks));
        for id in steps.into_iter().flatten().filter(takes_disk) {
            let (group, at) = (id.unit.group.clone(), id.unit.assignment);
            let may_act = self.storage_access(host, &group, at) == Some(StorageAccess::Granted);
            if may_act && self.try_to_take(host, &group, at) {
                self.answer_order_step(host, id, StepAnswer::Done);
                self.with_node(host, |node, now| node.set_reserving(now, &group, true));
            }
        }
    }

    fn try_to_take(&mut self, host: u8, group: &str, assignment: Position) -> bool {
        let (disks, key) = (&mut self.data_disks, (host, group.to_owned()));
        let is_blocked = disks.cut.contains(&key)
            || disks.service(host).releases.contains_key(group)
            || disks
                .reservations
                .get(group)
                .is_some_and(|(_, at)| *at > assignment);
        disks.tokens += 1;
        let name = format!("/dev/{group}");
        let held = HeldDisk {
            sources: [Source::Device(name.clone())].into(),
            disk: Disk {
                wwid: group.to_owned(),
                name,
                is_in_sysfs: true,
            },
            token: disks.tokens,
            traits: None,
        };
        let run = disks.runs.entry(key).or_insert(Run {
            assignment,
            held,
            has_writes: false,
        });
        if is_blocked || run.assignment != assignment {
            return false;
        }
        let (held, node) = (run.held.clone(), self.hosts[&host].node.as_ref());
        let is_logged = node.is_some_and(|node| held.record(node.views()).is_some());
        let takes = is_logged || disks.mistake == Some(Mistake::TakesBeforeLogging);
        if takes {
            run.has_writes = true;
            disks
                .reservations
                .insert(group.to_owned(), (host, assignment));
            disks.written.insert(group.to_owned(), assignment);
            self.count("data disk taken");
            self.trace(host, || {
                format!("takes the disk of {group} for {assignment}")
            });
        }
        // A host that does not wait for the entry does not notice when its request is lost.
        let is_lost = takes && !is_logged && self.rng.chance(500);
        if !is_logged && !is_lost {
            let holdings = Holdings {
                group: group.to_owned(),
                assignment,
                ..Holdings::default()
            };
            self.request_disk_update(host, holdings.hold(vec![held]));
        }
        takes
    }

    fn finish_releases(&mut self, host: u8) {
        for (wwid, key) in std::mem::take(&mut self.data_disks.service(host).releases) {
            let disks = &mut self.data_disks;
            if !disks.cut.contains(&(host, wwid.clone())) {
                disks
                    .reservations
                    .retain(|name, (_, at)| *name != wwid || *at > key);
                self.count("data disk released");
                self.request_disk_update(host, Update::Released(wwid, key));
            }
        }
    }

    fn do_disk_chores(&mut self, host: u8) {
        let (now, disks) = (self.local_time(host), &self.data_disks);
        let node = self.hosts[&host].node.as_ref();
        let Some(node) = node.filter(|node| now < node.lease().acts_until) else {
            return;
        };
        let (views, seen) = (node.views(), node.node_facts(now));
        let Some(me) = views.nodes.get(&node_name(host)) else {
            return;
        };
        let may_write = |record: &Record, holder: &Holder| {
            let run = disks.runs.get(&(host, record.group.clone()));
            let leaves_early = disks.mistake == Some(Mistake::LeavesBeforeTeardown)
                && node.storage_access(now, &record.group, holder.assignment)
                    == StorageAccess::Ended;
            run.is_some_and(|run| run.held.token == holder.token) && !leaves_early
        };
        let (mut updates, mut releases) = (Vec::new(), Vec::new());
        for chore in chores(
            views,
            me,
            |one| one.name == me.name || seen.is_member(&one.name),
            may_write,
        ) {
            match chore {
                Chore::Log(update) => updates.push(update),
                Chore::Release(one) => releases.push((one.disk.wwid.clone(), one.assignment)),
            }
        }
        for record in records(views) {
            let is_cut = disks.cut.contains(&(host, record.group.clone()));
            let reach = match (is_cut, record.reach(me)) {
                (true, Reach::Present) => Reach::Lost,
                (true, Reach::Lost) => Reach::Overdue,
                (false, Reach::Lost | Reach::Overdue) => Reach::Present,
                (true, Reach::Overdue) | (false, Reach::Present) => continue,
            };
            updates.push(Update::Reach(
                vec![record.disk.wwid.clone()],
                NodeId::of(me),
                reach,
            ));
        }
        self.data_disks.service(host).releases.extend(releases);
        for update in updates {
            self.request_disk_update(host, update);
        }
    }

    fn request_disk_update(&mut self, host: u8, update: Update) {
        let (now, requests) = (self.now, &mut self.data_disks.service(host).requests);
        requests.retain(|(_, at)| now < *at + RESEND_INTERVAL);
        if requests.iter().all(|(sent, _)| *sent != update) {
            let verb = update.to_verb();
            requests.push((update, now));
            self.request_change(host, verb);
        }
    }
}
