//! The thread that looks: one resource after the other, so that nothing urgent waits for a slow one.

use super::{ADDRESS, FILESYSTEM, Files, Look, Part, disk, parts};
use crate::host::now;
use crate::kinds::{Outcome, Trouble, open};
use quorum_core::Instant;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

/// From one look at everything to the next, if nothing changes.
const AGAIN: Duration = Duration::from_mins(1);

/// A package that is being replaced takes its files away and brings them back. What was fine is looked at when that is over.
const REPLACED_WITHIN: Duration = Duration::from_secs(2);

/// However much changes on this host, the looks take no larger part of one processor than this.
const PART_OF_TIME: u32 = 5;

/// A resource by its group's name and its own.
type Name = (String, String);

/// What is known of a resource.
struct Seen {
    part: Part,
    /// It has been looked at.
    is_known: bool,
    missing: Option<String>,
}

impl Part {
    /// Is all that it needs on this node?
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

    /// Does the kernel alone know whether it can run?
    fn is_quick(&self) -> bool {
        [ADDRESS, FILESYSTEM].contains(&self.place.kind.as_str())
    }
}

pub(super) struct Looker {
    parts: BTreeMap<Name, Seen>,
    /// What is to be looked at now: the quick ones, and the others.
    quick: BTreeSet<Name>,
    slow: BTreeSet<Name>,
    all_at: Instant,
    missing_at: Instant,
    missing_again: Duration,
    /// Some files have changed, and what needs them is looked at then.
    files_at: Option<Instant>,
    networks_changed: bool,
    /// When the last look at the addresses began, if it still lasts, and when the next one may: a thousand groups that start change
    /// the networks a thousand times.
    networks_began: Option<Instant>,
    networks_rest_until: Instant,
    /// No second look at a slow one comes before.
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

    /// Until the next look, if nothing is heard before.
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

    /// When this slow one may be looked at.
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
                // A folder may have come that was missing itself.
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

    /// These resources may have to run here from now on. What is known of one stays so if it is as before.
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
        // It may be a resource no more.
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

/// When the next look may begin, after one that began then and is over.
fn after_rest(began: Instant) -> Instant {
    let now = now();
    now + now.saturating_since(began) * (PART_OF_TIME - 1)
}
