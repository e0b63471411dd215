//! Determines which groups this node cannot run because a prerequisite is missing, such as a
//! systemd unit, an agent, a link or a disk.
//!
//! ```text
//!   the groups ────────────────────┐
//!   the kernel: links, addresses ──┼──► checker thread ──► the groups that cannot run here,
//!   the kernel: files that appear ─┘                       each with the reason
//! ```
//!
//! A missing prerequisite may return at any moment, and the group that needs it may have no other
//! node to run on. Each change on the host therefore triggers an immediate check. Periodic checks
//! cover changes that the kernel does not report.
//!
//! The same thread schedules the rehearsals of starts. Each is a check of its own, because it may
//! block on a disk.

mod check_program;
mod checker;
mod disk;
mod files;
mod plain_programs;
mod pool;
mod readiness;
mod rehearsals;

use crate::base::conditions::reported::standby::{Fault, Readiness};
use crate::base::evidence::Probes;
use checker::Checker;
use files::FileWatcher;
use plain_programs::PlainPrograms;
use quorum_arbiter::host::now;
use quorum_core::data_disks::groups_with_changed_records;
use quorum_core::kinds::TypeFacts;
use quorum_core::views::{Group, Resource, Views};
use quorum_core::{Instant, SharedMap};
use quorum_resources::kinds::{HostFacts, Place};
use quorum_resources::launch::{self, Launch};
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::{Sender, channel};
use std::time::Duration;
use std::{io, thread};

/// Interval at which missing prerequisites are rechecked, even if no change is reported.
const MISSING_RECHECK_INTERVAL: Duration = Duration::from_secs(5);

/// How long an explicit move or start waits for fresh findings.
pub(crate) const RECHECK_TIMEOUT: Duration = Duration::from_secs(5);

/// The time that changed findings get to reach the owner. If they take longer, it decides on the
/// previous ones, and the start itself still refuses a wrong disk.
const REPORT_DELAY: Duration = Duration::from_millis(500);

/// Receives a group's fault, and the time at which this node's findings last changed.
type RecheckSender = Sender<(Option<Fault>, Instant)>;

/// An event for the checker thread.
enum Trigger {
    /// The database has changed, which outdates the rehearsals of these groups.
    Views(Arc<Views>, BTreeSet<String>),
    /// The resources have changed. The fields are the names of the cluster and of this node.
    Groups(String, String),
    /// An operator is about to move or start this group.
    Recheck(String, RecheckSender),
    /// An interface or an address has changed.
    Networks,
    /// A file has appeared or disappeared in a watched directory.
    Files,
    /// This group has just failed here, perhaps because a prerequisite is missing.
    Failed(String),
    /// The thread must exit.
    Stop,
}

pub(crate) struct Fitness {
    triggers: Sender<Trigger>,
    /// The views that the checker has.
    known: Arc<Views>,
    /// The groups at the last update.
    groups: SharedMap<String, Group>,
    /// This node's name at the last update.
    node: String,
}

impl Fitness {
    /// Starts the checker. `notify` receives all findings whenever one changes.
    pub(crate) fn start(
        probes: &Probes,
        notify: impl Fn(Readiness) + Send + 'static,
    ) -> io::Result<Self> {
        Self::with_interval(probes, MISSING_RECHECK_INTERVAL, notify)
    }

    /// Like `start`, but with a custom polling interval for missing prerequisites.
    fn with_interval(
        probes: &Probes,
        interval: Duration,
        notify: impl Fn(Readiness) + Send + 'static,
    ) -> io::Result<Self> {
        let (triggers, orders) = channel();
        let to = triggers.clone();
        // If the files cannot be watched, only the periodic checks notice changes to them.
        let files = FileWatcher::watch(move || to.send(Trigger::Files).is_ok()).ok();
        let checker = Checker::new(probes, files, interval);
        thread::Builder::new()
            .name("fitness".into())
            .spawn(move || checker.run(&orders, &notify))?;
        Ok(Self {
            triggers,
            known: Arc::default(),
            groups: SharedMap::default(),
            node: String::new(),
        })
    }

    /// Passes the database's current groups to the checker.
    pub(crate) fn update_groups(&mut self, cluster: &str, node: &str, views: &Views) {
        let mut outdated = groups_with_changed_records(&self.known, views);
        let mut has_other_resources = self.node != node;
        let role = |one: &Group| (one.node() == Some(node), one.wanted, one.failed.is_some());
        for (name, old, new) in views.groups.changes_since(&self.groups) {
            let both = old
                .zip(new)
                .filter(|(old, new)| has_same_prerequisites(old, new));
            has_other_resources |= both.is_none();
            if both.is_none_or(|(old, new)| role(old) != role(new)) {
                outdated.insert(name.clone());
            }
        }
        self.groups = views.groups.clone();
        if outdated.is_empty() && !has_other_resources {
            return;
        }
        self.known = Arc::new(views.clone());
        let _ended = self
            .triggers
            .send(Trigger::Views(Arc::clone(&self.known), outdated));
        if has_other_resources {
            node.clone_into(&mut self.node);
            let _ended = self
                .triggers
                .send(Trigger::Groups(cluster.to_owned(), node.to_owned()));
        }
    }

    /// Checks a group at once. Returns a function that waits until the findings are published.
    pub(crate) fn recheck(&self, group: String) -> impl FnOnce() -> Option<Fault> + Send + use<> {
        let (done, result) = channel();
        let _ended = self.triggers.send(Trigger::Recheck(group, done));
        move || {
            let (fault, changed_at) = result.recv_timeout(RECHECK_TIMEOUT).ok()?;
            thread::sleep((changed_at + REPORT_DELAY).saturating_since(now()));
            fault
        }
    }

    /// Returns a callback to invoke when an interface or an address of this host changes.
    pub(crate) fn network_change_callback(&self) -> impl Fn() + Send + 'static {
        let triggers = self.triggers.clone();
        move || {
            let _ended = triggers.send(Trigger::Networks);
        }
    }

    /// Rechecks a group after one of its resources has failed on this node.
    pub(crate) fn on_group_failure(&self, group: &str) {
        let _ended = self.triggers.send(Trigger::Failed(group.to_owned()));
    }
}

impl Drop for Fitness {
    fn drop(&mut self) {
        let _ended = self.triggers.send(Trigger::Stop);
    }
}

/// A resource that may have to run here.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
struct Candidate {
    place: Place,
    /// Whether the check is the rehearsal of a start, which needs none of the fields below.
    is_rehearsal: bool,
    /// Whether another resource of the group may provide this resource's missing prerequisite, such
    /// as a volume that the group itself activates.
    is_provided_by_group: bool,
    /// The program of the resource's health check, if this node must have it.
    check_program: Option<String>,
    /// For a command: the user and the paths that this node must have.
    launch: Launch,
    /// A program that may be missing, but whose file system must respond.
    plain_program: Option<PathBuf>,
}

/// Returns whether two versions of a group agree in everything that [`candidates`] reads.
fn has_same_prerequisites(old: &Group, new: &Group) -> bool {
    old.resources == new.resources
        && old.only == new.only
        && old.with == new.with
        && old.deleting == new.deleting
}

/// Returns whether a node can lack something that the resource needs, apart from a plain program.
pub(crate) fn has_prerequisites(group: &Group, resource: &Resource) -> bool {
    !TypeFacts::of(&resource.kind).is_command()
        || launch::is_needed(&resource.parameters)
        || check_program::required_by(group, resource).is_some()
}

/// Returns the resources of the groups that may run on this node.
fn possible_resources<'a>(
    node: &'a str,
    views: &'a Views,
) -> impl Iterator<Item = (&'a Group, &'a Resource)> {
    let may_run = move |group: &&Group| {
        (group.only.is_empty() || group.only.iter().any(|one| one == node)) && !group.deleting
    };
    let groups = views.groups.values().filter(may_run);
    groups.flat_map(|group| group.resources.values().map(move |one| (group, one)))
}

fn place_of(cluster: &str, node: &str, group: &Group, resource: &Resource) -> Place {
    let mut place = Place::of_resource(cluster, node, &group.name, &resource.name, &resource.kind);
    place.parameters = resource.effective_parameters();
    place.parameters.remove(quorum_core::secret::SPEC_PARAMETER);
    place
}

/// Returns the resources whose prerequisites are checked.
fn candidates(cluster: &str, node: &str, views: &Views) -> Vec<Candidate> {
    let mut plain_programs = PlainPrograms::default();
    let candidates = possible_resources(node, views).filter_map(|(group, one)| {
        let plain_program = plain_programs.select(views, group, one);
        let needs_check = has_prerequisites(group, one) || plain_program.is_some();
        needs_check.then(|| Candidate {
            plain_program,
            is_provided_by_group: is_provided_by_group(group, one),
            check_program: check_program::required_by(group, one),
            launch: Launch::of(&one.parameters)
                .with_check_program(check_program::required_by(group, one))
                .without_paths(|path| comes_with_group(views, group, path)),
            place: place_of(cluster, node, group, one),
            is_rehearsal: false,
        })
    });
    candidates.collect()
}

/// Returns whether a path may appear on a node only with the group, or with the one it follows.
fn comes_with_group(views: &Views, group: &Group, path: &str) -> bool {
    let leaders = group.with.iter().filter_map(|name| views.groups.get(name));
    let mut resources = leaders
        .chain([group])
        .flat_map(|one| one.resources.values());
    resources.any(|one| one.may_bring_file(path))
}

/// Returns whether one of this resource's dependencies may provide its prerequisites. This is
/// possible for disks, and for any prerequisite of a third-party type. An address dependency
/// provides nothing.
fn is_provided_by_group(group: &Group, resource: &Resource) -> bool {
    let uses_files = HostFacts::of(&resource.kind).may_use_group_files;
    if !uses_files || resource.is_on_quorum_disk() {
        return false;
    }
    let (mut open, mut seen) = (vec![resource], BTreeSet::new());
    while let Some(one) = open.pop() {
        let needs = one
            .needs
            .iter()
            .filter_map(|need| group.resources.get(need));
        for need in needs.filter(|need| seen.insert(&need.name)) {
            if need.address().is_none() {
                return true;
            }
            open.push(need);
        }
    }
    false
}

#[cfg(test)]
mod tests;
