//! The checker thread. It schedules one resource at a time, so that urgent checks do not queue
//! behind slow ones.

use super::{ADDRESS, FILESYSTEM, Files, Look, Part, disk, parts};
use crate::host::now;
use crate::kinds::{Outcome, Trouble, open};
use quorum_core::Instant;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

/// Interval between full checks while nothing changes.
const AGAIN: Duration = Duration::from_mins(1);

/// Delay before healthy resources are rechecked after a file change. A package upgrade removes its
/// files and restores them within this time.
const REPLACED_WITHIN: Duration = Duration::from_secs(2);

/// Checks use at most one Nth of a processor, however much changes on the host.
const PART_OF_TIME: u32 = 5;

/// Identifies a resource by group name and resource name.
type Name = (String, String);

/// A resource and the result of its last check.
struct Seen {
    part: Part,
    /// Whether the resource has been checked.
    is_known: bool,
    missing: Option<String>,
}

impl Part {
    /// Checks that this node has all of the resource's prerequisites.
    pub(super) fn fits(&self) -> Outcome {
        let mut kind = open(self.place.clone())?;
        if self.is_brought {
            return Ok(());
        }
        kind.fits()?;
        let disk = self.place.parameters.get("disk").map(Path::new);
        match disk.filter(|disk| self.place.kind == FILESYSTEM && disk::is_lost(disk)) {
            Some(disk) => Err(Trouble(format!("{} does not respond", disk.display()))),
            None => Ok(()),
        }
    }

    /// Returns whether the check needs only the kernel.
    fn is_quick(&self) -> bool {
        [ADDRESS, FILESYSTEM].contains(&self.place.kind.as_str())
    }
}

pub(super) struct Looker {
    parts: BTreeMap<Name, Seen>,
    /// The resources whose check is due, split into quick and slow ones.
    quick: BTreeSet<Name>,
    slow: BTreeSet<Name>,
    all_at: Instant,
    missing_at: Instant,
    missing_again: Duration,
    /// When to check the resources that depend on files, after some files have changed.
    files_at: Option<Instant>,
    networks_changed: bool,
    /// When the running check of the addresses began, if there is one, and when the next may begin.
    /// Starting a thousand groups changes the networks a thousand times.
    networks_began: Option<Instant>,
    networks_rest_until: Instant,
    /// The earliest time at which a slow resource may be rechecked.
    rests_until: Instant,
    told: BTreeMap<String, String>,
    files: Option<Files>,
}

impl Looker {
    pub(super) fn new(files: Option<Files>, missing_again: Duration) -> Self {
        Self {
            parts: BTreeMap::new(),
            quick: BTreeSet::new(),
            slow: BTreeSet::new(),
            all_at: now() + AGAIN,
            missing_at: now() + missing_again,
            missing_again,
            files_at: None,
            networks_changed: false,
            networks_began: None,
            networks_rest_until: Instant::ZERO,
            rests_until: Instant::ZERO,
            told: BTreeMap::new(),
            files,
        }
    }

    pub(super) fn run(mut self, orders: &Receiver<Look>, tell: &dyn Fn(BTreeMap<String, String>)) {
        loop {
            match orders.recv_timeout(self.patience()) {
                Ok(Look::End) | Err(RecvTimeoutError::Disconnected) => return,
                Ok(look) => self.hear(&look),
                Err(RecvTimeoutError::Timeout) => {
                    self.note_time();
                    self.look_at_next();
                    if self.quick.is_empty() {
                        if let Some(began) = self.networks_began.take() {
                            self.networks_rest_until = after_rest(began);
                        }
                        self.tell(tell);
                    }
                }
            }
        }
    }

    /// Returns the time until the next check is due, unless an event arrives first.
    fn patience(&self) -> Duration {
        if !self.quick.is_empty() {
            return Duration::ZERO;
        }
        let slow = self.slow.iter().map(|name| self.may_begin(name)).min();
        let networks = self.networks_changed.then_some(self.networks_rest_until);
        let dues = [
            Some(self.all_at),
            Some(self.missing_at),
            self.files_at,
            networks,
            slow,
        ];
        let next = dues.into_iter().flatten().min();
        next.map_or(AGAIN, |next| next.saturating_since(now()))
    }

    /// Returns the earliest time at which this slow resource may be checked.
    fn may_begin(&self, name: &Name) -> Instant {
        let is_known = self.parts.get(name).is_some_and(|seen| seen.is_known);
        if is_known {
            self.rests_until
        } else {
            Instant::ZERO
        }
    }

    fn hear(&mut self, look: &Look) {
        match look {
            Look::Groups(cluster, node, views) => self.know(parts(cluster, node, views)),
            Look::Networks => self.networks_changed = true,
            Look::Files => {
                self.look_at(|seen| seen.missing.is_some() || seen.part.place.kind == FILESYSTEM);
                self.files_at.get_or_insert(now() + REPLACED_WITHIN);
                // A directory that was missing may have been created.
                self.watch_files();
            }
            Look::Failed(group) => self.look_at(|seen| seen.part.place.group == *group),
            Look::End => {}
        }
    }

    fn note_time(&mut self) {
        let now = now();
        if self.networks_changed && now >= self.networks_rest_until {
            (self.networks_changed, self.networks_began) = (false, Some(now));
            self.look_at(|seen| seen.part.place.kind == ADDRESS);
        }
        if now >= self.all_at {
            self.all_at = now + AGAIN;
            self.look_at(|_| true);
        }
        if now >= self.missing_at {
            self.missing_at = now + self.missing_again;
            self.look_at(|seen| seen.missing.is_some());
        }
        if self.files_at.is_some_and(|at| now >= at) {
            self.files_at = None;
            self.look_at(|seen| !Files::folders_of(&seen.part.place).is_empty());
        }
    }

    /// Replaces the set of resources that may have to run here. Unchanged resources keep their
    /// results.
    fn know(&mut self, parts: Vec<Part>) {
        let mut before = std::mem::take(&mut self.parts);
        for part in parts {
            let name = (part.place.group.clone(), part.place.resource.clone());
            let known = before.remove(&name).filter(|known| known.part == part);
            let seen = known.unwrap_or(Seen {
                part,
                is_known: false,
                missing: None,
            });
            self.parts.insert(name, seen);
        }
        self.look_at(|seen| !seen.is_known);
        self.watch_files();
    }

    fn look_at(&mut self, is_meant: impl Fn(&Seen) -> bool) {
        for (name, seen) in self.parts.iter().filter(|(_, seen)| is_meant(seen)) {
            let due = if seen.part.is_quick() {
                &mut self.quick
            } else {
                &mut self.slow
            };
            due.insert(name.clone());
        }
    }

    fn watch_files(&self) {
        if let Some(files) = &self.files {
            files.look_for(self.parts.values().map(|seen| &seen.part.place));
        }
    }

    fn look_at_next(&mut self) {
        let began = now();
        let mut slow = self.slow.iter();
        let slow = slow.find(|name| self.may_begin(name) <= began).cloned();
        let name = self.quick.pop_first().or(slow);
        let Some(name) = name else {
            return;
        };
        self.slow.remove(&name);
        // The resource may have been removed.
        if let Some(seen) = self.parts.get_mut(&name) {
            seen.missing = seen.part.fits().err().map(|why| why.0);
            seen.is_known = true;
            if !seen.part.is_quick() {
                self.rests_until = after_rest(began);
            }
        }
    }

    fn tell(&mut self, tell: &dyn Fn(BTreeMap<String, String>)) {
        let missing = self.parts.iter().filter_map(|((group, resource), seen)| {
            let why = seen.missing.as_ref()?;
            Some((group.clone(), format!("{resource}: {why}")))
        });
        let missing: BTreeMap<String, String> = missing.collect();
        if missing != self.told {
            self.told.clone_from(&missing);
            tell(missing);
        }
    }
}

/// Returns when the next check may begin, after one that started at `began` and has just finished.
fn after_rest(began: Instant) -> Instant {
    let now = now();
    now + now.saturating_since(began) * (PART_OF_TIME - 1)
}
