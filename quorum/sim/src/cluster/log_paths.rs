//! Models the block layer below the log: it chooses the path of each write, finds new paths, and
//! reports lost writes to the arbiter.
//!
//! A lost write of the log never lands here. The worlds of arbitration check that it cannot.

use super::World;
use super::disk_commands::Client;
use quorum_core::Instant;
use quorum_core::arbitration::{Message, PathId, PathReport};
use quorum_core::disks::manager::Slot;
use quorum_disk_sim::san::PATHS_MAX;
use std::time::Duration;

/// How long a lost write keeps new arbiters from starting, unless its path responds.
const LOST_WRITE_DROPPED_AFTER: Duration = Duration::from_mins(1);

/// The paths of one arbiter.
pub(super) struct LogPaths {
    /// The paths, by their id.
    list: Vec<Path>,
    /// The paths on which the arbiter allows writes, while it holds the disk.
    pub(super) writable: Option<Vec<PathId>>,
    /// The local time of the path watcher's next turn. Only a multipath map has a watcher.
    pub(super) watch_at: Option<Instant>,
}

struct Path {
    link: u16,
    lost_write: LostWrite,
    was_ready: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum LostWrite {
    None,
    Unreported,
    Reported,
}

impl Path {
    const fn new(link: u16) -> Self {
        Self {
            link,
            lost_write: LostWrite::None,
            was_ready: false,
        }
    }
}

impl LogPaths {
    pub(super) fn count(&self) -> u16 {
        u16::try_from(self.list.len()).unwrap_or(PATHS_MAX)
    }

    /// Returns the link of each path.
    pub(super) fn links(&self) -> [u16; PATHS_MAX as usize] {
        std::array::from_fn(|at| self.list.get(at).map_or(0, |path| path.link))
    }

    fn id_of(&self, link: u16) -> Option<PathId> {
        let mut paths = (0..).zip(&self.list);
        paths.find_map(|(id, path)| (path.link == link).then_some(PathId(id)))
    }

    /// Returns whether a write on this link cannot be overtaken by a lost one.
    pub(super) fn may_write(&self, link: u16) -> bool {
        let Some(id) = self.id_of(link) else {
            return false;
        };
        let is_unreported = |path: &Path| path.lost_write == LostWrite::Unreported;
        self.list.len() == 1
            || !self.list.iter().any(is_unreported)
                && self.writable.as_ref().is_some_and(|ids| ids.contains(&id))
    }

    /// Probes the paths, of which those with the links in `working` respond.
    fn watch(&mut self, working: &[u16]) -> Vec<Message> {
        let mut messages = Vec::new();
        let has_working_path = self.list.iter().any(|path| working.contains(&path.link));
        for (id, path) in (0..).map(PathId).zip(&mut self.list) {
            let works = working.contains(&path.link);
            let mut report = |report| messages.push(Message::Path(id, report));
            if works {
                if std::mem::replace(&mut path.lost_write, LostWrite::None) == LostWrite::Reported {
                    report(PathReport::Drained);
                }
            } else if path.lost_write == LostWrite::Unreported && has_working_path {
                path.lost_write = LostWrite::Reported;
                self.writable.iter_mut().for_each(Vec::clear);
                report(PathReport::WriteLost);
            }
            let is_left_out = self.writable.as_ref().is_some_and(|ids| !ids.contains(&id));
            if works && is_left_out && !path.was_ready {
                report(PathReport::Ready);
            }
            path.was_ready = works;
        }
        for link in working {
            if self.id_of(*link).is_none() {
                self.list.push(Path::new(*link));
                messages.push(Message::PathAdded);
            }
        }
        messages
    }
}

impl World {
    /// Opens the paths of a disk. A map lacks those that the host knows to be down.
    pub(super) fn open_paths(&self, number: u8, disk: usize) -> Result<LogPaths, &'static str> {
        let links = (0..self.san.paths).filter(|link| !self.is_link_down(number, disk, *link));
        let list = Vec::from_iter(links.map(Path::new));
        if list.is_empty() || self.san.misnamed == Some(number) {
            return Err("the disk does not open");
        }
        let watch_at = self.local_time(number) + self.times_of(number).arbitration.defend_interval;
        Ok(LogPaths {
            list,
            writable: None,
            watch_at: self.san.is_map.then_some(watch_at),
        })
    }

    /// Fails if a lost write of an earlier term may still arrive.
    pub(super) fn check_drained(&mut self, number: u8, disk: usize) -> Result<(), &'static str> {
        if self.lost_write(number, disk).is_some_and(|(link, at)| {
            self.now < at + LOST_WRITE_DROPPED_AFTER && !self.link_works(number, disk, link)
        }) {
            return Err("an unanswered write may still arrive");
        }
        self.set_lost_write(number, disk, None);
        Ok(())
    }

    fn lost_write(&self, number: u8, disk: usize) -> Option<(u16, Instant)> {
        self.hosts[&number].slots.notes.get(&disk)?.lost_write
    }

    fn set_lost_write(&mut self, number: u8, disk: usize, lost: Option<(u16, Instant)>) {
        let notes = self.host(number).slots.notes.entry(disk).or_default();
        notes.lost_write = lost;
    }

    /// Returns the path of a lost write that is not known to be fenced or drained.
    pub(super) fn unresolved_write(&self, number: u8, slot: Slot) -> Option<PathId> {
        let one = self.hosts[&number].slots.all.get(&slot)?;
        let (link, _) = self.lost_write(number, one.disk)?;
        one.arbiter.as_ref()?.paths.id_of(link)
    }

    /// Returns a link that works and may write. The log stays on `current` as long as it can.
    pub(super) fn choose_link(&self, number: u8, slot: Slot, current: u16) -> Option<u16> {
        let one = self.hosts[&number].slots.all.get(&slot)?;
        let paths = &one.arbiter.as_ref()?.paths;
        let mut links = std::iter::once(current).chain(0..self.san.paths);
        links.find(|link| paths.may_write(*link) && self.link_works(number, one.disk, *link))
    }

    /// Records a write that has had no response, and wakes the path watcher.
    pub(super) fn on_write_lost(&mut self, number: u8, slot: Slot, link: u16) {
        let Some(one) = self.slot(number, slot) else {
            return;
        };
        let paths = one.arbiter.as_mut().map(|arbiter| &mut arbiter.paths);
        let Some(paths) = paths.filter(|paths| paths.watch_at.is_some()) else {
            return;
        };
        for path in paths.list.iter_mut().filter(|path| path.link == link) {
            path.lost_write = LostWrite::Unreported;
        }
        paths.watch_at = Some(Instant::ZERO);
        let disk = one.disk;
        self.set_lost_write(number, disk, Some((link, self.now)));
        self.count("log write lost on a path");
        self.schedule_wake_up(number);
    }

    /// Records that the disk has answered a write, so that a lost one is fenced or drained.
    pub(super) fn on_write_answered(&mut self, number: u8, slot: Slot, link: u16, admitted: bool) {
        let Some(one) = self.hosts[&number].slots.all.get(&slot) else {
            return;
        };
        let disk = one.disk;
        let conflict = one.arbiter.as_ref().filter(|_| !admitted);
        let conflict = conflict.and_then(|arbiter| {
            let report = Message::Path(arbiter.paths.id_of(link)?, PathReport::Conflict);
            Some(Client::of(number, disk, arbiter, None).reply(report))
        });
        self.set_lost_write(number, disk, None);
        if let Some(step) = conflict {
            self.schedule(Duration::ZERO, step);
        }
    }

    /// Takes one turn of an arbiter's path watcher.
    pub(super) fn watch_paths(&mut self, number: u8, slot: Slot) {
        let Some(disk) = self.slot(number, slot).map(|one| one.disk) else {
            return;
        };
        let working = Vec::from_iter(self.working_links(number, disk));
        let lost = self.lost_write(number, disk);
        let lost = lost.filter(|(link, _)| !working.contains(link));
        self.set_lost_write(number, disk, lost);
        let next = self.local_time(number) + self.times_of(number).arbitration.defend_interval;
        let Some(paths) = self.arbiter(number, slot).map(|it| &mut it.paths) else {
            return;
        };
        paths.watch_at = Some(next);
        for message in paths.watch(&working) {
            match message {
                Message::PathAdded => self.count("path added"),
                Message::Path(_, PathReport::WriteLost) => self.count("path is to be fenced"),
                _ => {}
            }
            self.run_arbiter(number, slot, Some(message));
        }
    }
}
