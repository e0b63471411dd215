//! Chooses the path for each command. Commands stay on one path until it fails.
//!
//! Any path may read. A path may write only if no write that was lost on another path can still
//! land: that path must have drained, or the arbiter must have fenced it. Without an arbiter, the
//! log waits for the path to drain.

use super::failure::{Cause, Failure};
use super::lock;
use super::path::{LostWrite, LunPath};
use crate::arbiter::LogPaths;
use quorum_protocol::arbitration::{PathId, PathReport};
use scsi::device::{Companion, Device};
use scsi::disk::Disk;
use scsi::procedures::transient::Tries;
use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};

/// How many command timeouts a writer waits for the arbiter to fence or register a path. That takes
/// up to four commands, after the current defence round.
const ARBITER_WAIT_TIMEOUTS: u32 = 5;

/// How often a writer checks whether the arbiter has made a path writable.
const ARBITER_POLL: Duration = Duration::from_millis(2);

/// All paths to one logical unit.
pub(crate) struct LunPaths {
    /// The paths, beginning with the one in use. Never empty.
    list: Mutex<Vec<Arc<LunPath>>>,
    arbiter: Arc<OnceLock<Arc<LogPaths>>>,
    /// Held while a lost write is resolved, so that two threads do not probe its path in turn.
    resolving: Mutex<()>,
    /// Since when each path has accepted I/O without being registered.
    unwritable: Mutex<BTreeMap<String, Instant>>,
    /// The time limit of a probe, and for how long its result is trusted.
    timeout: Duration,
}

impl LunPaths {
    /// Returns `None` if there is no device.
    pub(super) fn new(
        devices: impl IntoIterator<Item = (PathId, String, Box<dyn Device>)>,
        timeout: Duration,
    ) -> Option<Self> {
        let paths = Self {
            list: Mutex::default(),
            arbiter: Arc::default(),
            resolving: Mutex::default(),
            unwritable: Mutex::default(),
            timeout,
        };
        for (id, name, device) in devices {
            paths.add(id, name, device);
        }
        (paths.count() > 0).then_some(paths)
    }

    /// Takes the devices out of `disk`. Returns `None` if it has none.
    pub(crate) fn take_from(disk: &mut Disk, timeout: Duration) -> Option<Self> {
        let paths = (0..=u16::MAX).map(PathId).zip(&mut disk.paths);
        let devices =
            paths.filter_map(|(id, path)| Some((id, path.name.clone(), path.device.take()?)));
        Self::new(devices, timeout)
    }

    pub(crate) fn attach_companion(&self, with: &Companion) {
        for path in self.all() {
            path.attach_companion(Arc::clone(with));
        }
    }

    pub(crate) fn add(&self, id: PathId, name: String, device: Box<dyn Device>) {
        let path = LunPath::new(id, name, device, Arc::clone(&self.arbiter));
        let mut list = lock(&self.list);
        list.push(Arc::new(path));
        if list.len() > 1 {
            list.iter().for_each(|path| path.record_alternative());
        }
    }

    /// Returns whether an arbiter whose paths have these names could be connected.
    pub(crate) fn belong_to(&self, names: &[String]) -> bool {
        let is_named = |path: &Arc<LunPath>| names.get(usize::from(path.id.0)) == Some(&path.name);
        self.arbiter.get().is_none() && self.all().iter().all(is_named)
    }

    pub(crate) fn connect(&self, arbiter: Arc<LogPaths>) {
        self.arbiter.get_or_init(|| arbiter);
    }

    pub(crate) fn count(&self) -> usize {
        lock(&self.list).len()
    }

    /// Returns whether the unit responds on the path with this name.
    pub(crate) fn responds(&self, name: &str) -> bool {
        self.all()
            .iter()
            .any(|path| path.name == name && path.responds(self.timeout))
    }

    pub(super) fn all(&self) -> Vec<Arc<LunPath>> {
        lock(&self.list).clone()
    }

    pub(super) fn current(&self) -> Arc<LunPath> {
        Arc::clone(&lock(&self.list)[0])
    }

    /// Moves a path that has failed to the end of the line.
    pub(super) fn avoid(&self, failed: &LunPath) {
        lock(&self.list).sort_by_key(|path| path.id == failed.id);
    }

    /// Returns whether a write on `path` cannot be overtaken by a lost one.
    pub(super) fn may_write(&self, path: &LunPath) -> bool {
        let list = lock(&self.list);
        // A device sends nothing until its own lost write is resolved.
        if list.len() == 1 {
            return true;
        }
        let is_allowed = |arbiter: &Arc<LogPaths>| {
            let writable = arbiter.writable();
            writable.is_some_and(|writable| writable.contains(&path.id))
        };
        list.iter()
            .all(|path| path.lost_write() != LostWrite::Unreported)
            && self.arbiter.get().is_none_or(is_allowed)
    }

    /// Returns a path that may write and has just shown that it works. Waits for the arbiter if
    /// needed, and for a transition once all paths were tried, as long as `check_right` succeeds.
    pub(super) fn choose_for_writing(
        &self,
        check_right: impl Fn() -> io::Result<()>,
    ) -> io::Result<Arc<LunPath>> {
        if self.count() == 1 {
            return Ok(self.current());
        }
        self.resolve_lost_write()?;
        let mut untried = self.all();
        let mut reasons = Vec::new();
        let began = Instant::now();
        let deadline = began + self.timeout * ARBITER_WAIT_TIMEOUTS;
        let (mut tries, mut in_transition) = (Tries::within(self.timeout), Vec::new());
        while !untried.is_empty() {
            check_right()?;
            let Some(at) = untried.iter().position(|path| self.may_write(path)) else {
                if Instant::now() >= deadline {
                    break;
                }
                std::thread::sleep(ARBITER_POLL);
                continue;
            };
            let path = untried.remove(at);
            if in_transition.contains(&path.id) {
                std::thread::sleep(tries.next_pause());
            }
            match self.check_ready(&path) {
                Ok(()) => {
                    lock(&self.list).sort_by_key(|other| other.id != path.id);
                    // The arbiter allows a write only once the lost one is fenced.
                    if let Some(arbiter) = self.arbiter.get()
                        && let Some(lost) = arbiter.unresolved_write()
                    {
                        arbiter.on_write_resolved(lost);
                    }
                    return Ok(path);
                }
                Err(failure)
                    if failure.cause == Cause::Transition
                        && tries.time_left(began.elapsed()).is_some() =>
                {
                    in_transition.push(path.id);
                    untried.push(path);
                }
                Err(failure) => reasons.push(format!("{}: {failure}", path.name)),
            }
        }
        reasons.extend(untried.iter().map(|path| match path.lost_write() {
            LostWrite::None => {
                format!("{}: not registered, or waiting for another path", path.name)
            }
            LostWrite::Unreported | LostWrite::Reported => lost_write_text(path),
        }));
        Err(no_path_error(&reasons.join("; ")))
    }

    /// Resolves a lost write ahead of the next claim. Also probes the owner's paths that cannot
    /// write, so that each is registered as soon as it works.
    pub(crate) fn repair(&self) {
        let Some(arbiter) = self.arbiter.get().filter(|_| self.count() > 1) else {
            return;
        };
        if self
            .all()
            .iter()
            .any(|path| path.lost_write() == LostWrite::Unreported)
        {
            let _next_claim_reports_it = self.resolve_lost_write();
            return;
        }
        let mut unwritable = BTreeMap::new();
        for path in self.all() {
            if arbiter
                .writable()
                .is_none_or(|writable| writable.contains(&path.id))
            {
                continue;
            }
            let was_ready = path.was_ready_within(Duration::MAX);
            if path.probe(self.timeout).is_err() {
                continue;
            }
            if !was_ready {
                arbiter.report(path.id, PathReport::Ready);
            }
            let since = lock(&self.unwritable).get(&path.name).copied();
            unwritable.insert(path.name.clone(), since.unwrap_or_else(Instant::now));
        }
        *lock(&self.unwritable) = unwritable;
    }

    pub(super) fn unwritable_for(&self, time: Duration) -> Vec<String> {
        let unwritable = lock(&self.unwritable);
        let lasting = unwritable
            .iter()
            .filter(|(_, since)| since.elapsed() >= time);
        lasting.map(|(name, _)| name.clone()).collect()
    }

    /// Gives a path with a lost write one chance to drain, and then has it fenced. A fence is of no
    /// use unless another path works, so a disk that merely pauses keeps all its registrations.
    fn resolve_lost_write(&self) -> io::Result<()> {
        let _resolving = lock(&self.resolving);
        let is_lost = |path: &Arc<LunPath>| path.lost_write() == LostWrite::Unreported;
        let (lost, others): (Vec<_>, Vec<_>) = self.all().into_iter().partition(is_lost);
        for path in lost {
            if path.responds(self.timeout) || !is_lost(&path) {
                continue;
            }
            let works = |other: &Arc<LunPath>| self.check_ready(other).is_ok();
            match self.arbiter.get() {
                Some(arbiter) if others.iter().any(works) => path.request_fence(arbiter),
                Some(_) | None => return Err(no_path_error(&lost_write_text(&path))),
            }
        }
        Ok(())
    }

    /// Probes a path that has been idle. Losing a probe costs far less than losing a write.
    fn check_ready(&self, path: &LunPath) -> Result<(), Failure> {
        if path.was_ready_within(self.timeout) {
            return Ok(());
        }
        path.probe(self.timeout).inspect_err(|_| self.avoid(path))
    }
}

fn lost_write_text(path: &LunPath) -> String {
    format!("{}: an unanswered write may still arrive", path.name)
}

fn no_path_error(reasons: &str) -> io::Error {
    let why = format!("no path can write ({reasons})");
    io::Error::new(io::ErrorKind::HostUnreachable, why)
}
