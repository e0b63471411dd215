//! Which groups this node cannot run, since something is missing here: a unit of systemd, an agent, a link, a disk.
//!
//! ```text
//!   the groups ────────────────────┐
//!   the kernel: links, addresses ──┼──► a thread of its own looks ──► the groups that cannot run here, each with the reason
//!   the kernel: files that appear ─┘
//! ```
//!
//! What is missing may come back at any moment, and then the group may have nowhere else to go. So a look follows each change of the
//! host at once. The looks in between are for what the kernel does not report.

mod disk;
mod files;
mod looker;

use crate::kinds::{COMMAND, Place};
use files::Files;
use looker::Looker;
use quorum_core::SharedMap;
use quorum_core::views::{Group, Resource, Views};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::mpsc::{Sender, channel};
use std::thread;
use std::time::Duration;

/// The types of resources that the kernel knows all about.
const ADDRESS: &str = "address";
const FILESYSTEM: &str = "filesystem";

/// What is missing is looked for this often, even if nothing is reported.
const MISSING_AGAIN: Duration = Duration::from_secs(5);

/// What is to be looked at.
enum Look {
    /// The database has these groups now.
    Groups(String, String, Box<Views>),
    /// An interface or an address has changed.
    Networks,
    /// A file has come where something is looked for, or has gone.
    Files,
    /// This group has just failed here, perhaps since something is missing.
    Failed(String),
    /// Nobody wants to know any more.
    End,
}

pub(super) struct Fitness {
    looks: Sender<Look>,
    known: SharedMap<String, Group>,
}

impl Fitness {
    /// `tell` hears which groups this node cannot run, each with the reason, whenever that changes.
    pub(super) fn start(
        tell: impl Fn(BTreeMap<String, String>) + Send + 'static,
    ) -> io::Result<Self> {
        Self::with_interval(MISSING_AGAIN, tell)
    }

    /// The same, and what is missing is looked for at this interval even if the kernel reports nothing.
    fn with_interval(
        interval: Duration,
        tell: impl Fn(BTreeMap<String, String>) + Send + 'static,
    ) -> io::Result<Self> {
        let (looks, orders) = channel();
        let to = looks.clone();
        // A host that reports no files is looked at now and then.
        let files = Files::watch(move || to.send(Look::Files).is_ok()).ok();
        thread::Builder::new()
            .name("fitness".into())
            .spawn(move || Looker::new(files, interval).run(&orders, &tell))?;
        Ok(Self {
            looks,
            known: SharedMap::default(),
        })
    }

    /// The database has these groups now.
    pub(super) fn know(&mut self, cluster: &str, node: &str, views: &Views) {
        if views.groups.changed_since(&self.known).is_empty() {
            return;
        }
        self.known = views.groups.clone();
        let (cluster, node) = (cluster.to_owned(), node.to_owned());
        let views = Box::new(views.clone());
        let _ended = self.looks.send(Look::Groups(cluster, node, views));
    }

    /// To be called when an interface of this host has changed, or an address.
    pub(super) fn of_networks(&self) -> impl Fn() + Send + 'static {
        let looks = self.looks.clone();
        move || {
            let _ended = looks.send(Look::Networks);
        }
    }

    /// A resource of this group has failed here.
    pub(super) fn has_failed(&self, group: &str) {
        let _ended = self.looks.send(Look::Failed(group.to_owned()));
    }
}

impl Drop for Fitness {
    fn drop(&mut self) {
        let _ended = self.looks.send(Look::End);
    }
}

/// A resource that may have to run here.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Part {
    place: Place,
    /// Whatever it lacks may come with another resource of its group, as a volume does that the group itself activates.
    is_brought: bool,
}

/// What may not run on this node is nothing to be ready for.
fn parts(cluster: &str, node: &str, views: &Views) -> Vec<Part> {
    let may_run = |group: &&Group| {
        (group.only.is_empty() || group.only.iter().any(|one| one == node)) && !group.deleting
    };
    let groups = views.groups.values().filter(may_run);
    let parts = groups.flat_map(|group| {
        let resources = group.resources.values().filter(|one| one.kind != COMMAND);
        resources.map(|one| Part {
            is_brought: is_brought(group, one),
            place: Place {
                kind: one.kind.clone(),
                cluster: cluster.to_owned(),
                node: node.to_owned(),
                group: group.name.clone(),
                resource: one.name.clone(),
                assignment: String::new(),
                parameters: one.given(),
                silent: Vec::new(),
                folder: None,
            },
        })
    });
    parts.collect()
}

/// Can what this resource uses come with one that is online before it? A disk can, and whatever a type of others looks for. An address
/// brings nothing.
fn is_brought(group: &Group, resource: &Resource) -> bool {
    let uses_files = [FILESYSTEM, "program"].contains(&resource.kind.as_str());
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
