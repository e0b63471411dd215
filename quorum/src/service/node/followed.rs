//! Local files that follow a resource from node to node, for programs that are not cluster-aware.
//!
//! ```text
//!   resource runs here ──scan──► files changed ──► database ──► restored on the next node
//! ```
//!
//! The files are restored before the resource starts. Each node stores the last state of the files
//! that it had as a baseline, which shows whether a local user or the cluster has changed them
//! since. If both have, the cluster's state wins, and the local files are kept under another name.
//! Nothing is merged.

mod attributes;
mod packed;

use super::people::{Waiting, Whom};
use super::{Letter, Service, clock, telling};
use crate::host::now;
use packed::{lay_down, pack, remember};
use quorum_core::change::Verb;
use quorum_core::database::Value;
use quorum_core::resource::{News, Order, State, Unit};
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread;
use std::time::Duration;

/// Interval between scans of the files.
const AGAIN: Duration = Duration::from_secs(5);

/// A resource that runs on this node and has followed files.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Followed {
    group: String,
    resource: String,
    paths: Vec<String>,
    /// The packed files in the database.
    kept: Option<Vec<u8>>,
}

impl Followed {
    /// Returns the path of this node's baseline for the resource.
    fn note(&self, folder: &Path) -> PathBuf {
        folder.join(format!("{}.{}", self.group, self.resource))
    }
}

/// The result of a scan, for the service.
#[derive(Debug)]
pub(super) enum Noticed {
    /// The resource's files differ from those in the database.
    Changed {
        group: String,
        resource: String,
        files: Vec<u8>,
    },
    /// The files cannot be replicated, for the given reason. `None` means that the error has
    /// cleared.
    Trouble {
        group: String,
        resource: String,
        why: Option<String>,
    },
}

pub(super) struct Follower {
    folder: PathBuf,
    all: Sender<Vec<Followed>>,
    known: Vec<Followed>,
}

impl Follower {
    /// Starts the scanning thread. `dir` is where this node stores its baselines.
    pub(super) fn start(
        folder: PathBuf,
        tell: impl Fn(Noticed) + Send + 'static,
    ) -> io::Result<Self> {
        std::fs::create_dir_all(&folder)?;
        let (all, changes) = channel();
        let of_thread = folder.clone();
        thread::Builder::new()
            .name("followed".into())
            .spawn(move || look(&of_thread, &changes, &tell))?;
        Ok(Self {
            folder,
            all,
            known: Vec::new(),
        })
    }

    fn note(&self, files: &Followed) -> PathBuf {
        files.note(&self.folder)
    }

    /// Sets the resources that currently run on this node.
    fn know(&mut self, all: Vec<Followed>) {
        if all != self.known {
            self.known.clone_from(&all);
            let _ended = self.all.send(all);
        }
    }
}

impl Service {
    /// Returns the followed files of this resource, if it has any.
    fn files_of(&self, group: &str, name: &str) -> Option<Followed> {
        let resource = self.node.views().groups.get(group)?.resources.get(name)?;
        if resource.follows.is_empty() {
            return None;
        }
        let key = format!("groups/{group}/resources/{name}/files");
        let kept = match self.node.copy().database().get(&key) {
            Some(Value::Bytes(bytes)) => Some(bytes.clone()),
            _ => None,
        };
        Some(Followed {
            group: group.to_owned(),
            resource: name.to_owned(),
            paths: resource.follows.clone(),
            kept,
        })
    }

    /// Returns a resource's state on this node.
    pub(super) fn state_here(&self, unit: &Unit) -> Option<&State> {
        let report = self.node.states().get(&self.me)?.groups.get(&unit.group)?;
        let is_it = report.assignment == unit.assignment;
        report.resources.get(&unit.resource).filter(|_| is_it)
    }

    /// Returns whether any resource of this group has followed files.
    pub(super) fn has_files(&self, group: &str) -> bool {
        let group = self.node.views().groups.get(group);
        let mut resources = group.into_iter().flat_map(|group| group.resources.values());
        resources.any(|one| !one.follows.is_empty())
    }

    /// Watches the files of all resources that are online on this node.
    pub(super) fn follow_files(&mut self) {
        let Some(here) = self.node.states().get(&self.me) else {
            return;
        };
        let online = here.groups.iter().flat_map(|(group, report)| {
            let resources = report.resources.iter();
            let online = resources.filter(|(_, state)| **state == State::Online);
            online.filter_map(|(name, _)| self.files_of(group, name))
        });
        let online = online.collect();
        self.resources.follower.know(online);
    }

    pub(super) fn files_seen(&mut self, seen: Noticed) {
        match seen {
            // Safe to skip: the change is reported again until the database has the files.
            Noticed::Changed { .. } if self.people.is_asking() => {}
            Noticed::Changed {
                group,
                resource,
                files,
            } => {
                let reason = format!("the files of {group}.{resource} have changed");
                let verb = Verb::KeepFiles {
                    group,
                    resource,
                    files,
                };
                let name = self.name_of(self.me);
                let request = self.request(verb, name, reason, false, None);
                let waiting = Waiting::new(Whom::Nobody, None, false);
                let ticket = self.people.take(waiting);
                self.node.ask(clock(), ticket, request);
            }
            Noticed::Trouble {
                group,
                resource,
                why,
            } => {
                if let Some(why) = &why {
                    self.journal.tell(telling::files(&group, &resource, why));
                }
                let here = self.node.states().get(&self.me);
                let Some(report) = here.and_then(|here| here.groups.get(&group)) else {
                    return;
                };
                // Make the message part of the resource's status, which every node shows.
                let text = why.map(|why| format!("its files do not travel: {why}"));
                let unit = Unit {
                    assignment: report.assignment,
                    group,
                    resource,
                };
                let news = News::Says(unit, text.unwrap_or_default());
                self.node.news(clock(), news);
            }
        }
    }

    /// Forwards an order to the monitor. A resource with followed files starts once another thread
    /// has restored them, so a slow disk delays nothing else.
    pub(super) fn order_monitor(&mut self, order: Order) {
        if let Order::Start(unit, _) | Order::Stop(unit, _) = &order {
            self.publish_rights_before_order();
            let name = (unit.group.clone(), unit.resource.clone());
            self.resources.pending_since.insert(name, now());
        }
        let files = if let Order::Start(unit, _) = &order {
            self.resources.monitors.know_silent(self.silent());
            self.files_of(&unit.group, &unit.resource)
        } else {
            None
        };
        let Some((files, kept)) = files.and_then(|files| Some((files.clone(), files.kept?))) else {
            return self.resources.monitors.order(order);
        };
        let (letters, note) = (self.letters.clone(), self.resources.follower.note(&files));
        thread::spawn(move || {
            let laid = lay_down(&files.paths, &kept, &note);
            let _ended = letters.send(Letter::Laid(Box::new(order), laid));
        });
    }

    /// Starts the resource after its files have been restored, if it should still start.
    pub(super) fn laid(&mut self, order: Order, laid: Result<Option<String>, String>) {
        let Order::Start(unit, _) = &order else {
            return;
        };
        if self.state_here(unit) != Some(&State::Starting) {
            return;
        }
        match laid {
            Ok(conflict) => {
                if let Some(conflict) = conflict {
                    let told = telling::files(&unit.group, &unit.resource, &conflict);
                    self.journal.tell(told);
                }
                self.resources.monitors.order(order);
            }
            Err(why) => self.node.news(clock(), News::Failed(unit.clone(), why)),
        }
    }
}

fn look(folder: &Path, changes: &Receiver<Vec<Followed>>, tell: &dyn Fn(Noticed)) {
    let mut all: Vec<Followed> = Vec::new();
    let mut troubles: BTreeMap<PathBuf, String> = BTreeMap::new();
    loop {
        match changes.recv_timeout(AGAIN) {
            Ok(changed) => all = changed,
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return,
        }
        for one in &all {
            let note = one.note(folder);
            let seen = pack(&one.paths).and_then(|files| {
                if one.kept.as_ref() != Some(&files) {
                    return Ok(Some(files));
                }
                remember(&note, &files)?;
                Ok(None)
            });
            match seen {
                Ok(None) => {
                    if troubles.remove(&note).is_some() {
                        tell(Noticed::Trouble {
                            group: one.group.clone(),
                            resource: one.resource.clone(),
                            why: None,
                        });
                    }
                }
                Ok(Some(files)) => tell(Noticed::Changed {
                    group: one.group.clone(),
                    resource: one.resource.clone(),
                    files,
                }),
                Err(why) => {
                    // Report each error only once.
                    if troubles.insert(note, why.clone()).as_ref() != Some(&why) {
                        tell(Noticed::Trouble {
                            group: one.group.clone(),
                            resource: one.resource.clone(),
                            why: Some(why),
                        });
                    }
                }
            }
        }
    }
}
