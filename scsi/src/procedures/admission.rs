//! The admission test: finds the defects that keep a disk's persistent reservations from excluding
//! other hosts. The caller decides which of them it accepts.
//!
//! [`declared_defects`] and [`find_blind_path`] change nothing. [`test_paths`] registers a key on
//! each path in turn and looks for it on all the others. That exposes gateways that show one WWID
//! but keep separate reservations. [`rejects_abort`] tries a command that disks rarely declare.
//!
//! Invariants:
//! * no block is written, nothing is reserved, and no other key is touched;
//! * a path that does not respond is untested, which is neither a defect nor a pass. An ALUA standby
//!   port accepts reservation commands (SPC-4 5.15.2.4.4), so it is tested like any other.

use super::sending::{is_path_failure, is_rejected_request, read_capabilities, read_state, send};
use crate::disk::Path;
use crate::reservation::{
    Answer, Capabilities, Key, PersistentState, ReservationType, Support, Verb,
};
use std::slice;
use std::time::Duration;

/// Maximum number of times that the test key is removed from a disk that keeps it.
const REMOVALS_MAX: u32 = 4;

/// A reason not to trust a disk's reservations. Its text follows the name of the disk.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Defect {
    /// The disk lacks persistent reservations.
    #[error("does not support persistent reservations")]
    NoReservations,
    /// The disk lacks the reservation type that is needed.
    #[error("does not support the reservation type {}", .0.full_name())]
    MissingType(ReservationType),
    /// Nothing can end the queued commands of a preempted host.
    #[error("supports neither PREEMPT AND ABORT nor a LUN reset")]
    NoBarrier,
    /// The disk lacks APTPL, refuses it, or ignores it.
    #[error("does not keep reservations across a power loss")]
    NoAptpl,
    /// A path that responds could not register, list or remove the test key.
    #[error("failed to {action} a test key through {path} ({why})")]
    KeyMishandled {
        /// What was attempted.
        action: &'static str,
        /// The name of the path.
        path: String,
        /// What happened instead.
        why: String,
    },
    /// Two paths report different reservation states.
    #[error(
        "keeps separate reservations on its paths: a change made through {changed} is not visible \
         through {blind}"
    )]
    SeparateReservations {
        /// The name of a path that shows the change.
        changed: String,
        /// The name of a path that does not.
        blind: String,
    },
}

/// Returns the type that an arbiter with this many paths reserves.
#[must_use]
pub const fn arbitration_type(can: &Capabilities, paths: usize) -> ReservationType {
    if paths > 1 && !can.host_registration {
        ReservationType::WriteExclusiveRegistrantsOnly
    } else {
        ReservationType::WriteExclusive
    }
}

/// Returns the defects that the disk itself reports, for reservations of the type `kind`.
#[must_use]
pub fn declared_defects(can: &Capabilities, kind: ReservationType) -> Vec<Defect> {
    if can.persistent == Support::No {
        return vec![Defect::NoReservations];
    }
    let mut defects = Vec::new();
    if can.types.is_some_and(|types| !types.contains(kind)) {
        defects.push(Defect::MissingType(kind));
    }
    if can.preempt_and_abort == Support::No && can.resets.lun == Support::No {
        defects.push(Defect::NoBarrier);
    }
    if can.aptpl_capable == Support::No {
        defects.push(Defect::NoAptpl);
    }
    defects
}

/// A path that was left out of a test.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the path {name} was not tested ({answer})")]
pub struct UntestedPath {
    /// The name of the path.
    pub name: String,
    /// The response that excluded it.
    pub answer: Answer,
}

/// The result of [`test_paths`].
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct PathFindings {
    /// The defects found.
    pub defects: Vec<Defect>,
    /// The paths about which nothing is proven. One that failed during the test may still have the
    /// test key.
    pub untested: Vec<UntestedPath>,
}

/// Reads the state on every path, and returns a defect if only some of them show a change. Skips
/// the paths in `untested`, and adds those that fail.
pub fn find_blind_path(
    paths: &mut [Path],
    shows_change: impl Fn(&PersistentState) -> bool,
    untested: &mut Vec<UntestedPath>,
    timeout: Duration,
) -> Option<Defect> {
    let (mut changed, mut blind) = (None, None);
    for path in paths {
        let name = path.name.clone();
        if untested.iter().any(|skipped| skipped.name == name) {
            continue;
        }
        match read_state(slice::from_mut(path), timeout) {
            Ok(state) if shows_change(&state) => changed = changed.or(Some(name)),
            Ok(_) => blind = blind.or(Some(name)),
            Err(answer) => untested.push(UntestedPath { name, answer }),
        }
    }
    Some(Defect::SeparateReservations {
        changed: changed?,
        blind: blind?,
    })
}

/// Registers the unused `key` on each path in turn, reads it back on every path, and removes it.
/// Also verifies that APTPL takes effect. `can` is what the disk reported before the test.
pub fn test_paths(
    paths: &mut [Path],
    can: &Capabilities,
    key: Key,
    timeout: Duration,
) -> PathFindings {
    let mut test = PathTest::new(paths, can, key, timeout);
    let failed = (0..paths.len()).find_map(|index| test.run(paths, index).err());
    let no_aptpl = (!test.has_aptpl).then_some(Defect::NoAptpl);
    PathFindings {
        defects: failed.into_iter().chain(no_aptpl).collect(),
        untested: test.untested,
    }
}

/// Returns whether the disk rejects PREEMPT AND ABORT from a nexus that has registered the unused
/// `key` for this test. Every error of a working path counts, because `IOC_PR` hides the sense data.
/// A path that cannot register proves nothing.
///
/// The victim is a key that no nexus has, so a disk with the command reports a conflict and ends
/// nothing. The test key itself would be a worse victim: the disk would abort this host's commands,
/// and LIO drops its reference to a registration that preempts itself twice.
pub fn rejects_abort(paths: &mut [Path], can: &Capabilities, key: Key, timeout: Duration) -> bool {
    if can.preempt_and_abort == Support::No {
        return true;
    }
    let Ok(state) = read_state(paths, timeout) else {
        return false;
    };
    let mut others = (1..).filter_map(|step| Key::new(key.get().wrapping_add(step)));
    let verb = Verb::Preempt {
        key,
        victim: others.find(|other| !state.has_key(*other)),
        kind: arbitration_type(can, paths.len()),
        abort: true,
    };
    let mut test = PathTest::new(paths, can, key, timeout);
    let mut answers = paths
        .iter_mut()
        .filter_map(|path| test.send_as_registrant(path, &verb));
    let answer = answers.find(|answer| !is_path_failure(answer));
    answer.is_some_and(|answer| !matches!(answer, Answer::Done(_) | Answer::Conflict { .. }))
}

struct PathTest {
    key: Key,
    timeout: Duration,
    /// Whether APTPL was active before the test. Removing the key restores this setting.
    had_aptpl: bool,
    /// Whether APTPL has worked so far.
    has_aptpl: bool,
    untested: Vec<UntestedPath>,
}

impl PathTest {
    fn new(paths: &mut [Path], can: &Capabilities, key: Key, timeout: Duration) -> Self {
        let mut untested = Vec::new();
        // Read first, so that no REGISTER is queued on a dead path, where it could take effect later.
        find_blind_path(paths, |_| true, &mut untested, timeout);
        Self {
            key,
            timeout,
            had_aptpl: can.aptpl_active == Support::Yes,
            has_aptpl: can.aptpl_capable != Support::No,
            untested,
        }
    }

    fn skips(&self, path: &Path) -> bool {
        self.untested.iter().any(|one| one.name == path.name)
    }

    /// Sends `verb` while the path has the test key. Returns `None` if it cannot have that.
    fn send_as_registrant(&mut self, path: &mut Path, verb: &Verb) -> Option<Answer> {
        if self.skips(path) {
            return None;
        }
        let is_registered = matches!(self.register(path), Answer::Done(_));
        let answer = is_registered.then(|| send(slice::from_mut(path), 0, verb, self.timeout));
        let _conflicts_without_the_key = self.unregister(path);
        answer
    }

    fn run(&mut self, paths: &mut [Path], index: usize) -> Result<(), Defect> {
        let path = &mut paths[index];
        if self.skips(path) {
            return Ok(());
        }
        let answer = self.register(path);
        if !matches!(answer, Answer::Done(_)) {
            if matches!(answer, Answer::OutcomeUnknown(_)) {
                let _may_fail_too = self.unregister(path);
            }
            return self.skip_or_fail(path, "register", answer);
        }
        let listed = self.read_back(paths, index);
        let path = &mut paths[index];
        let answer = self.unregister(path);
        listed?;
        if !matches!(answer, Answer::Done(_)) {
            return Err(key_mishandled(path, "remove", &answer));
        }
        Ok(())
    }

    fn register(&mut self, path: &mut Path) -> Answer {
        let answer = self.replace_key(path, None, Some(self.key), self.has_aptpl);
        if !self.has_aptpl || !is_rejected_request(&answer) {
            return answer;
        }
        let answer = self.replace_key(path, None, Some(self.key), false);
        self.has_aptpl = !matches!(answer, Answer::Done(_));
        answer
    }

    /// Removes the test key and reads back, because a key that is left would keep every node from
    /// the disk.
    fn unregister(&self, path: &mut Path) -> Answer {
        let remove = |path: &mut Path| self.replace_key(path, Some(self.key), None, self.had_aptpl);
        let answer = remove(path);
        for _ in 1..REMOVALS_MAX {
            let was_ignored = matches!(answer, Answer::Done(_))
                && read_state(slice::from_mut(path), self.timeout)
                    .is_ok_and(|state| state.has_key(self.key));
            if !was_ignored {
                break;
            }
            let _checked_by_the_next_read = remove(path);
        }
        answer
    }

    fn replace_key(
        &self,
        path: &mut Path,
        existing: Option<Key>,
        new: Option<Key>,
        aptpl: bool,
    ) -> Answer {
        let verb = Verb::register(existing, new, aptpl);
        send(slice::from_mut(path), 0, &verb, self.timeout)
    }

    fn read_back(&mut self, paths: &mut [Path], index: usize) -> Result<(), Defect> {
        let Self { key, timeout, .. } = *self;
        let has_key = |state: &PersistentState| state.has_key(key);
        let separate = find_blind_path(paths, has_key, &mut self.untested, timeout);
        // Read this path last. If another host has removed the key, the comparison means nothing.
        let path = &mut paths[index];
        match read_state(slice::from_mut(path), timeout) {
            Ok(state) if has_key(&state) => {}
            Ok(_) => return Err(key_mishandled(path, "list", &"the key is missing")),
            Err(answer) => return self.skip_or_fail(path, "list", answer),
        }
        // An arbiter demands the same confirmation, and takes "unknown" for "no".
        match read_capabilities(slice::from_mut(path), timeout) {
            Ok(can) => self.has_aptpl &= can.aptpl_active == Support::Yes,
            Err(answer) => self.skip_or_fail(path, "confirm", answer)?,
        }
        separate.map_or(Ok(()), Err)
    }

    /// Leaves out a path that is down, or that conflicts because it already has another key.
    fn skip_or_fail(
        &mut self,
        path: &Path,
        action: &'static str,
        answer: Answer,
    ) -> Result<(), Defect> {
        if !is_path_failure(&answer) && !matches!(answer, Answer::Conflict { .. }) {
            return Err(key_mishandled(path, action, &answer));
        }
        if !self.skips(path) {
            let name = path.name.clone();
            self.untested.push(UntestedPath { name, answer });
        }
        Ok(())
    }
}

fn key_mishandled(path: &Path, action: &'static str, why: &dyn std::fmt::Display) -> Defect {
    Defect::KeyMishandled {
        action,
        path: path.name.clone(),
        why: why.to_string(),
    }
}
