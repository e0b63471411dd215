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

mod check_program;
mod checker;
mod disk;
mod files;
mod plain_programs;
mod pool;

use crate::base::evidence::Probes;
use checker::Checker;
use files::FileWatcher;
use plain_programs::PlainPrograms;
use quorum_core::SharedMap;
use quorum_core::kinds::TypeFacts;
use quorum_core::views::{Group, Resource, Views};
use quorum_resources::kinds::{HostFacts, Place};
use quorum_resources::launch::{self, Launch};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::PathBuf;
use std::sync::mpsc::{Sender, channel};
use std::thread;
use std::time::Duration;

/// Interval at which missing prerequisites are rechecked, even if no change is reported.
const MISSING_RECHECK_INTERVAL: Duration = Duration::from_secs(5);

/// An event for the checker thread.
enum Trigger {
    /// The groups in the database have changed.
    Groups(String, String, Box<Views>),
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
    known: SharedMap<String, Group>,
    /// This node's name at the last update.
    node: String,
}

impl Fitness {
    /// Starts the checker. `notify` receives the groups that this node cannot run, each with the
    /// reason, whenever the groups or the reasons change.
    pub(crate) fn start(
        probes: &Probes,
        notify: impl Fn(BTreeMap<String, String>) + Send + 'static,
    ) -> io::Result<Self> {
        Self::with_interval(probes, MISSING_RECHECK_INTERVAL, notify)
    }

    /// Like `start`, but with a custom polling interval for missing prerequisites.
    fn with_interval(
        probes: &Probes,
        interval: Duration,
        notify: impl Fn(BTreeMap<String, String>) + Send + 'static,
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
            known: SharedMap::default(),
            node: String::new(),
        })
    }

    /// Passes the database's current groups to the checker.
    pub(crate) fn update_groups(&mut self, cluster: &str, node: &str, views: &Views) {
        let known = std::mem::replace(&mut self.known, views.groups.clone());
        let is_same = |name: &String| {
            let both = known.get(name).zip(views.groups.get(name));
            both.is_some_and(|(old, new)| has_same_prerequisites(old, new))
        };
        if self.node == node && views.groups.changed_since(&known).into_iter().all(is_same) {
            return;
        }
        node.clone_into(&mut self.node);
        let (cluster, node) = (cluster.to_owned(), node.to_owned());
        let views = Box::new(views.clone());
        let _ended = self.triggers.send(Trigger::Groups(cluster, node, views));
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
#[derive(Clone, PartialEq, Eq, Debug)]
struct Candidate {
    place: Place,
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

/// Returns the resources to check, skipping groups that may not run on this node.
fn candidates(cluster: &str, node: &str, views: &Views) -> Vec<Candidate> {
    let may_run = |group: &&Group| {
        (group.only.is_empty() || group.only.iter().any(|one| one == node)) && !group.deleting
    };
    let groups = views.groups.values().filter(may_run);
    let resources = groups.flat_map(|group| group.resources.values().map(move |one| (group, one)));
    let mut plain_programs = PlainPrograms::default();
    let candidates = resources.filter_map(|(group, one)| {
        let plain_program = plain_programs.select(views, group, one);
        let needs_check = !TypeFacts::of(&one.kind).is_command()
            || launch::is_needed(&one.parameters)
            || check_program::required_by(group, one).is_some()
            || plain_program.is_some();
        needs_check.then(|| Candidate {
            plain_program,
            is_provided_by_group: is_provided_by_group(group, one),
            check_program: check_program::required_by(group, one),
            launch: Launch::of(&one.parameters)
                .with_check_program(check_program::required_by(group, one))
                .without_paths(|path| comes_with_group(views, group, path)),
            place: {
                let mut place =
                    Place::of_resource(cluster, node, &group.name, &one.name, &one.kind);
                place.parameters = one.effective_parameters();
                place.parameters.remove(quorum_core::secret::SPEC_PARAMETER);
                place
            },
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
