//! Fences a file system's disk, so that it rejects every node except the one to which the group is
//! assigned.
//!
//! ```text
//!   take:     read ─► register all paths ─► fence older keys ─► reserve ─► verify on every path
//!   keep:     verify ─► as for take, to register new paths and remove new registrants
//!   release:  clear, or only unregister if another host has registered
//! ```
//!
//! The reservation type is Write Exclusive, Registrants Only, so all of the node's paths can write.
//! The reservation survives a power loss if the disk supports that. The node takes the disk without
//! a challenge wait, because the cluster log has already decided which node gets it.
//!
//! Invariants:
//! * a disk that is in use is changed only if its user is an earlier assignment of the same group;
//! * when [`Fence::take`] returns, no write of the previous holder can complete, not even one in
//!   flight;
//! * after a command with an unknown outcome, the state is read again.

pub(in crate::kinds) mod group;
pub(in crate::kinds) mod keeping;
#[cfg(test)]
mod tests;

use super::super::{Outcome, Trouble};
use super::key::{Assignment, Relation};
use super::opened::{OpenDisk, cannot_fence_error, describe_answer};
use quorum_host::stack::Block;
use scsi::disk::{Path, UsageKind, foreign_paths, has_name};
use scsi::procedures::admission::{self, Defect, UntestedPath};
use scsi::procedures::fence::{FenceError, Fencing, reset_unit};
use scsi::procedures::registration::register_paths;
use scsi::procedures::send_if;
use scsi::reservation::{
    Answer, Key, PersistentState, Reservation, ReservationType, Support, Unsent, Verb,
};
use std::sync::Arc;
use std::time::Duration;

const RESERVATION_TYPE: ReservationType = ReservationType::WriteExclusiveRegistrantsOnly;

/// Maximum number of steps for taking the disk. Each step reads the reservation state and makes one
/// change. A disk with more stale keys than this has a different problem.
const STEPS_MAX: u32 = 64;

/// The fence that reserves one disk for one assignment.
pub(super) struct Fence {
    disk: String,
    /// The WWID in the log, if the disk is recorded there.
    wwid: Option<String>,
    initiator: Option<&'static str>,
    assignment: Assignment,
    /// The last assignments that had the disk under other names, or before a recovery of the log.
    former: Vec<Assignment>,
    /// Returns whether this node may still register.
    permit: Arc<dyn Fn() -> bool + Send + Sync>,
    timeout: Duration,
}

/// The next action that the disk's state requires.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Step {
    Preempt(Key),
    Reserve,
    Release(ReservationType),
    Done,
}

/// A defect that may let a node write to a data disk that another node has reserved.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct FenceGap {
    /// The disk, the defect and its consequence.
    pub text: String,
    /// Whether the defect is only that a power loss ends the reservation.
    pub is_missing_aptpl: bool,
}

/// How the disk was taken.
#[derive(Default)]
struct Taken {
    /// Whether another key was fenced.
    has_fenced: bool,
    /// The paths that could not be registered.
    skipped: Vec<UntestedPath>,
}

impl Fence {
    /// Creates a fence for `disk`, or for its parent if it is a partition. `timeout` applies to
    /// each command.
    pub(super) fn new(disk: String, assignment: Assignment, timeout: Duration) -> Self {
        Self {
            disk,
            assignment,
            wwid: None,
            initiator: None,
            former: Vec::new(),
            permit: Arc::new(|| true),
            timeout,
        }
    }

    /// Takes the disk for this assignment. `report` receives warnings for the operator.
    pub(super) fn take(&self, report: &mut dyn FnMut(&str)) -> Outcome {
        for gap in self.take_with_gaps(report)? {
            report(&gap.text);
        }
        Ok(())
    }

    /// Takes the disk, and returns the defects that may let a lost node write to it all the same.
    fn take_with_gaps(&self, report: &mut dyn FnMut(&str)) -> Result<Vec<FenceGap>, Trouble> {
        if let Some((_, why)) = foreign_paths(&self.disk).pop_first() {
            return Err(Trouble(why));
        }
        let mut opened = self.open()?;
        let capabilities = opened.capabilities()?;
        let mut defects = admission::declared_defects(&capabilities, RESERVATION_TYPE);
        // Without a barrier the next node refuses the disk, which costs only a failover.
        for defect in defects.extract_if(.., |one| *one == Defect::NoBarrier) {
            report(&self.warning(&defect));
        }
        let aptpl = capabilities.aptpl_capable != Support::No;
        let mut taken = self.converge_reservation(&mut opened, aptpl, report)?;
        if capabilities.preempt_and_abort == Support::No && !taken.has_fenced {
            self.repeat_reset(&mut opened, report)?;
        }
        let is_held = |state: &PersistentState| state.is_held_by(self.assignment.key());
        let paths = &mut opened.disk.paths;
        let blind = admission::find_blind_path(paths, is_held, &mut taken.skipped, self.timeout);
        Ok(defects
            .iter()
            .chain(&blind)
            .map(|one| self.gap(one))
            .collect())
    }

    fn gap(&self, defect: &Defect) -> FenceGap {
        FenceGap {
            text: self.warning(defect),
            is_missing_aptpl: *defect == Defect::NoAptpl,
        }
    }

    /// Describes a defect and its consequence.
    fn warning(&self, defect: &Defect) -> String {
        let consequence = match defect {
            Defect::NoAptpl => {
                "after which any node can write to the disk until it is reserved again"
            }
            Defect::NoBarrier => "so the group cannot fail over after a crash",
            Defect::NoReservations
            | Defect::MissingType(_)
            | Defect::KeyMishandled { .. }
            | Defect::SeparateReservations { .. } => {
                "so a node that has lost the group could still write to the disk"
            }
        };
        format!("{} {defect}, {consequence}", self.disk)
    }

    /// Resets a disk without PREEMPT AND ABORT, in case an earlier attempt removed a key and then
    /// failed. No key is ever removed from a disk that refuses resets.
    fn repeat_reset(&self, opened: &mut OpenDisk, report: &mut dyn FnMut(&str)) -> Outcome {
        if is_mounted(opened)? {
            return Ok(());
        }
        match reset_unit(&mut opened.disk.paths, self.timeout) {
            Ok(()) => {}
            Err(
                Answer::Unsupported | Answer::Refused(_) | Answer::NotSent(Unsent::NotPermitted(_)),
            ) => report(&self.warning(&Defect::NoBarrier)),
            Err(answer) => return Err(self.fencing_error(&FenceError::NotAborted(answer))),
        }
        Ok(())
    }

    fn fencing_error(&self, why: &FenceError) -> Trouble {
        Trouble(format!(
            "cannot fence the previous user of {}: {why}. If this persists, switch that node off \
             and remove its key with `qctl disk pr clear`",
            self.disk
        ))
    }

    /// Checks that we still hold the disk, without changing anything.
    pub(super) fn verify(&self) -> Outcome {
        let state = self.open()?.state()?;
        self.check_held(&state)
    }

    /// Removes the reservation and key, unless another file system on the same disk is mounted on
    /// this node.
    pub(super) fn release(&self) -> Outcome {
        let mut opened = self.open()?;
        if is_mounted(&opened)? {
            return Ok(());
        }
        let key = self.assignment.key();
        for _ in 0..STEPS_MAX {
            let state = opened.state()?;
            if !state.has_key(key) {
                return Ok(());
            }
            if state.registrations.iter().all(|entry| entry.key == key) {
                let answer = opened.send(&Verb::Clear { key });
                if matches!(answer, Answer::Conflict { .. }) {
                    // An earlier session registered the key.
                    self.register(&mut opened, &state, false, &mut |_| {})?;
                }
            } else {
                opened.unregister(key);
            }
        }
        Err(Trouble(format!(
            "failed to unregister this node's key {key} from {}; remove it with `qctl disk pr clear`",
            self.disk
        )))
    }

    fn relation(&self, key: Key) -> Relation {
        let had_it =
            |one: &Assignment| matches!(one.relation(key), Relation::Same | Relation::Earlier);
        match self.assignment.relation(key) {
            Relation::Later if self.former.iter().any(|one| one.key() == key) => Relation::Earlier,
            Relation::Foreign if self.former.iter().any(had_it) => Relation::Earlier,
            relation @ (Relation::Same
            | Relation::Earlier
            | Relation::Later
            | Relation::Foreign) => relation,
        }
    }

    fn open(&self) -> Result<OpenDisk, Trouble> {
        let opened = OpenDisk::open_as(self.initiator, &self.disk, self.timeout)?;
        self.check_identity(&opened).map(|()| opened)
    }

    /// Fails if the device reports another WWID than the log, or else than the kernel.
    fn check_identity(&self, opened: &OpenDisk) -> Outcome {
        let cached = || Block::named(&opened.disk.name)?.wwid();
        let identity = &opened.disk.identity;
        match (&identity.wwid, self.wwid.clone().or_else(cached)) {
            (Some(found), Some(expected)) if !has_name(identity, &expected) => {
                Err(Trouble(format!(
                    "{} now leads to a different disk, {found} instead of {expected}; restore the LUN \
                 mapping on the array",
                    self.disk
                )))
            }
            _ => Ok(()),
        }
    }

    fn check_held(&self, state: &PersistentState) -> Outcome {
        let key = self.assignment.key();
        match state.reservation {
            Some(held) if held.key == Some(key) && held.kind == RESERVATION_TYPE => Ok(()),
            Some(Reservation {
                key: Some(other), ..
            }) if other != key => Err(Trouble(format!(
                "{} was taken over by {}",
                self.disk,
                self.assignment.describe_key_owner(other, state)
            ))),
            Some(_) | None => Err(Trouble(format!(
                "{} is no longer reserved for this node: the reservation was cleared, or lost in a power failure",
                self.disk
            ))),
        }
    }

    /// Changes the disk's state step by step until only this assignment holds the disk.
    fn converge_reservation(
        &self,
        opened: &mut OpenDisk,
        aptpl: bool,
        report: &mut dyn FnMut(&str),
    ) -> Result<Taken, Trouble> {
        let key = self.assignment.key();
        let mut taken = Taken::default();
        let mut registered = false;
        for _ in 0..STEPS_MAX {
            let state = opened.state()?;
            let step = self.next_step(&state)?;
            if !registered || !state.has_key(key) {
                taken.skipped = self.register(opened, &state, aptpl, report)?;
                registered = true;
                continue;
            }
            let verb = match step {
                Step::Done => return Ok(taken),
                Step::Preempt(victim) => {
                    let kind = RESERVATION_TYPE;
                    let fencing = Fencing { key, victim, kind };
                    match fencing.run(opened.paths_from_current(), self.timeout) {
                        Ok(_) => taken.has_fenced = true,
                        // The next step finds out who has the disk now.
                        Err(FenceError::CallerFenced) => {}
                        Err(why) => return Err(self.fencing_error(&why)),
                    }
                    continue;
                }
                Step::Reserve => Verb::Reserve {
                    key,
                    kind: RESERVATION_TYPE,
                },
                Step::Release(kind) => Verb::Release { key, kind },
            };
            let answer = opened.send(&verb);
            if matches!(answer, Answer::Refused(_) | Answer::Unsupported) {
                let why = format!(
                    "{}: {}: {}",
                    self.disk,
                    verb.name(),
                    describe_answer(&answer)
                );
                return Err(cannot_fence_error(&why));
            }
        }
        Err(Trouble(format!(
            "cannot reserve {}: other hosts keep changing its registrations (`qctl disk show` lists them)",
            self.disk
        )))
    }

    /// Returns the next step for `state`, assuming that this node is registered.
    fn next_step(&self, state: &PersistentState) -> Result<Step, Trouble> {
        let key = self.assignment.key();
        let holds = state.is_held_by(key);
        for entry in &state.registrations {
            match self.relation(entry.key) {
                Relation::Same | Relation::Earlier => {}
                // As the holder, we remove foreign keys that were registered later.
                Relation::Foreign if holds => {}
                Relation::Later | Relation::Foreign => {
                    return Err(Trouble(format!(
                        "{} is in use by {}{}",
                        self.disk,
                        self.assignment.describe_key_owner(entry.key, state),
                        self.assignment.advice(entry.key),
                    )));
                }
            }
        }
        // Preempt the holder first, which transfers the reservation to us.
        let holder = state.reservation.and_then(|held| held.key);
        let registrants = state.registrations.iter().map(|entry| entry.key);
        let mut others = holder.into_iter().chain(registrants);
        if let Some(victim) = others.find(|other| *other != key) {
            return Ok(Step::Preempt(victim));
        }
        Ok(match state.reservation {
            None => Step::Reserve,
            Some(held) if held.kind == RESERVATION_TYPE => Step::Done,
            Some(held) => Step::Release(held.kind),
        })
    }

    /// Registers the key on every path. Reports and returns the paths that fail. The disk rejects
    /// writes on those paths.
    fn register(
        &self,
        opened: &mut OpenDisk,
        state: &PersistentState,
        aptpl: bool,
        report: &mut dyn FnMut(&str),
    ) -> Result<Vec<UntestedPath>, Trouble> {
        let key = self.assignment.key();
        let known = state.registrations.iter().map(|entry| entry.key);
        // Not every transport reports a nexus's current key, so try the candidates.
        let mut guesses = vec![None, Some(key)];
        guesses.extend(
            known
                .filter(|other| self.relation(*other) == Relation::Earlier)
                .map(Some),
        );
        guesses.dedup();
        let paths = &mut opened.disk.paths;
        let is_only_path = paths.len() == 1;
        let skipped = self.replace_keys(paths, is_only_path, &guesses, aptpl);
        let describe =
            |one: &UntestedPath| format!("{}: {}", one.name, describe_answer(&one.answer));
        let failed = Vec::from_iter(skipped.iter().map(describe));
        if failed.len() == paths.len() {
            let why = failed.join("; ");
            return Err(Trouble(format!("cannot reserve {}: {why}", self.disk)));
        }
        for path in failed {
            report(&format!("skipping disk path {path}"));
        }
        Ok(skipped)
    }

    /// Replaces the first of `guesses` that each path has, for as long as this node has a lease.
    /// Returns the paths that fail.
    fn replace_keys(
        &self,
        paths: &mut [Path],
        is_only_path: bool,
        guesses: &[Option<Key>],
        aptpl: bool,
    ) -> Vec<UntestedPath> {
        let new = Some(self.assignment.key());
        let attempts = Vec::from_iter(guesses.iter().map(|&old| Verb::register(old, new, aptpl)));
        let plan = paths.iter_mut().map(|path| (path, attempts.clone()));
        let no_lease = || Unsent::NotPermitted("this node has no lease for the group".to_owned());
        let permit = || (self.permit)().then_some(()).ok_or_else(no_lease);
        let send = |path: &mut &mut Path, verb: &Verb| {
            send_if(path, is_only_path, verb, self.timeout, &permit)
        };
        let failed = register_paths(plan, send).map(|(path, _, answer)| UntestedPath {
            name: path.name.clone(),
            answer,
        });
        failed.collect()
    }
}

fn is_mounted(opened: &OpenDisk) -> Result<bool, Trouble> {
    let mut usages = opened.disk.usages.iter();
    if let Some(unknown) = usages
        .clone()
        .find(|usage| matches!(usage.kind, UsageKind::Unknown { .. }))
    {
        return Err(Trouble(unknown.to_string()));
    }
    Ok(usages.any(|usage| matches!(usage.kind, UsageKind::Mounted { .. })))
}
