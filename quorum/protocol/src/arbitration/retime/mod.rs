//! Decides how a log gets other times, which are also part of every key on its disk.
//!
//! The change runs in *stages*. Each is an ordinary arbiter that contends once, and ends with its
//! reservation in place. The next one replaces that key, so the disk is never released.
//!
//! | stage | contends under | as the owner, it |
//! |---|---|---|
//! | [`Task::Displace`] | the times of a key that does not fit the label | does nothing |
//! | [`Task::Relabel`] | the times in the label | claims an epoch with the new label |
//! | [`Task::Finish`] | the new times | claims another epoch, and parks the log |
//! | [`Task::Move`] | the times in the label | moves the log, instead of the last two stages |
//!
//! Every contender compares the label with its own times when it claims the log, which it does
//! while it holds the disk and before it leads. One superblock therefore decides which times can
//! lead, and the swap of the key only lets the new contenders take the disk.
//!
//! Invariants:
//! * The label changes only under an owner that has won with the label's times, so every earlier
//!   leader has stopped.
//! * A key is challenged under its own times, unless it is known never to lead.
//! * Each stage follows from what the disk shows, so a crash at any point needs only a new run. A
//!   relabelling is recognised by its claim, whose key has another tag than the label.
//!
//! SCSI-2 has no keys, so there the change ends after the relabelling, with a release.

#[cfg(test)]
mod tests;

use super::{ClusterTag, Event, KeyParts, Mode, NodeNumber};
use crate::times::{Profile, Times};
use scsi::reservation::{Key, PersistentState};

/// The number of stages after which a run gives up. An undisturbed one needs at most three.
const STAGES_MAX: u32 = 6;

crate::guards! {
    /// The label is changed by an arbiter that has won the disk under the old times.
    WinsUnderOldTimes,
    /// That arbiter waits until an old owner must have stopped.
    OldOwnerHasStopped,
    /// A stage may replace the key of a relabelling, whichever run has left it.
    RelabellingKeyIsReplaced,
    /// Any other key with other times is first displaced under those.
    StaleKeyIsDisplaced,
}

/// What the operator asks for.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Goal {
    /// The name behind the contenders' keys.
    pub name: String,
    /// The contenders' protocol.
    pub mode: Mode,
    /// The number of this host's contender.
    pub node: NodeNumber,
    /// The new times.
    pub times: Times,
    /// The old times, for a log that records none and for keys that fit no profile.
    pub old_times: Option<Times>,
    /// The enabled guards. Only the tests of the guards disable any.
    pub guards: Guards,
}

/// What the log and its disk show before a stage.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Survey {
    /// The times in the label, or `None` if the log admits several tags.
    pub label: Option<Times>,
    /// The key that has claimed the last epoch.
    pub claimed_by: Option<Key>,
    /// The disk's keys and holder. It is empty under SCSI-2.
    pub state: PersistentState,
}

/// The purpose of a stage.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Task {
    /// Takes the disk from a contender whose times the log refuses.
    Displace,
    /// Writes the new times into the label.
    Relabel,
    /// Leaves the disk under a key with the new tag.
    Finish,
    /// Moves the log to another place.
    Move,
}

/// One arbiter of the change.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Stage {
    /// Its purpose.
    pub task: Task,
    /// The times under which it contends.
    pub times: Times,
    /// See [`Setup::former_keys`](super::Setup::former_keys).
    pub former_keys: Vec<Key>,
    /// The label that the stage was planned for.
    label: Option<Times>,
}

/// Why no stage can begin.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Refusal {
    /// This key has another name, or times that are not known.
    UnknownKey(Key),
    /// Neither the log nor a key shows the old times.
    UnknownTimes,
    /// Something keeps undoing the stages.
    KeepsChanging,
}

/// What the driver does next.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Action {
    /// Open the log. If [`Retime::may_claim`] agrees, claim it with the new label, or move it.
    /// Then call [`Retime::after_claim`].
    Claim,
    /// Stop the arbiter, and leave its reservation in place.
    Keep,
    /// Write the hand-over marker, and then do the same.
    Park,
    /// Release the disk, because a SCSI-2 reservation cannot be left behind.
    Release,
}

/// One run of the change.
#[derive(Clone, Debug)]
pub struct Retime {
    goal: Goal,
    stage: Option<Stage>,
    stages: u32,
    /// The key under which this run has last held the disk.
    own_key: Option<Key>,
    is_finished: bool,
    moves_log: bool,
}

impl Retime {
    /// Creates a run that has done nothing yet.
    #[must_use]
    pub const fn new(goal: Goal) -> Self {
        Self {
            goal,
            stage: None,
            stages: 0,
            own_key: None,
            is_finished: false,
            moves_log: false,
        }
    }

    /// Creates a run that wins the disk in the same way, but keeps the times and moves the log.
    /// The goal's times apply only if neither the log nor a key shows any.
    #[must_use]
    pub fn for_move(goal: Goal) -> Self {
        Self {
            moves_log: true,
            ..Self::new(goal)
        }
    }

    /// Returns what the operator has asked for.
    #[must_use]
    pub const fn goal(&self) -> &Goal {
        &self.goal
    }

    /// Begins the next stage, or returns `None` if the change is complete.
    ///
    /// # Errors
    /// See [`Refusal`].
    pub fn next_stage(&mut self, survey: &Survey) -> Result<Option<Stage>, Refusal> {
        self.stage = self.plan(survey)?;
        self.stages += 1;
        if self.stage.is_some() && self.stages > STAGES_MAX {
            return Err(Refusal::KeepsChanging);
        }
        Ok(self.stage.clone())
    }

    /// Returns all the stages that follow if nothing interferes.
    ///
    /// # Errors
    /// See [`Refusal`].
    pub fn preview(&self, survey: &Survey) -> Result<Vec<(Task, Times)>, Refusal> {
        let Some(first) = self.plan(survey)? else {
            return Ok(Vec::new());
        };
        let (old, new) = (self.old_times(survey)?, self.goal.times);
        if self.moves_log {
            let displaces = Some((first.task, first.times)).filter(|it| it.0 == Task::Displace);
            return Ok(displaces.into_iter().chain([(Task::Move, old)]).collect());
        }
        let relabels = first.task == Task::Displace && old != new;
        let finishes = first.task != Task::Finish && self.goal.mode == Mode::Persistent;
        let stages = [
            Some((first.task, first.times)),
            relabels.then_some((Task::Relabel, old)),
            finishes.then_some((Task::Finish, new)),
        ];
        Ok(stages.into_iter().flatten().collect())
    }

    /// Handles an event of the stage's arbiter.
    pub fn on_event(&mut self, event: &Event) -> Option<Action> {
        if let Event::Held { key, .. } = event {
            self.own_key = *key;
        } else if let Event::Retaken { key } = event {
            self.own_key = Some(*key);
        }
        let task = self.stage.as_ref()?.task;
        let is_due = if task != Task::Relabel || self.stands(Guard::OldOwnerHasStopped) {
            matches!(event, Event::Owner { .. })
        } else {
            matches!(event, Event::Held { .. })
        };
        is_due.then_some(match task {
            Task::Displace => Action::Keep,
            Task::Relabel | Task::Finish | Task::Move => Action::Claim,
        })
    }

    /// Returns whether to claim a log in which the owner finds `label`. Another label belongs to
    /// leaders that this stage has not waited for.
    #[must_use]
    pub fn may_claim(&self, label: Option<Times>) -> bool {
        let is_as_planned = |stage: &Stage| stage.label == label;
        self.stage.as_ref().is_some_and(is_as_planned)
    }

    /// Returns how the stage ends.
    pub fn after_claim(&mut self, is_claimed: bool) -> Action {
        let finishes = |stage: &Stage| matches!(stage.task, Task::Finish | Task::Move);
        self.is_finished = is_claimed && self.stage.as_ref().is_some_and(finishes);
        match self.goal.mode {
            Mode::Spc2 => Action::Release,
            Mode::Persistent if self.is_finished && !self.moves_log => Action::Park,
            Mode::Persistent => Action::Keep,
        }
    }

    fn plan(&self, survey: &Survey) -> Result<Option<Stage>, Refusal> {
        if self.is_finished && (self.moves_log || survey.label == Some(self.goal.times)) {
            return Ok(None);
        }
        let (old, new) = (self.old_times(survey)?, self.goal.times);
        let relabelled_by =
            (survey.claimed_by).filter(|key| survey.label.is_some() && !self.has_times(*key, &old));
        let mut former_keys = self.keys_that_never_lead(survey, relabelled_by);
        let misfits: Vec<Key> = deciding_keys(&survey.state)
            .filter(|key| !self.has_times(*key, &old))
            .collect();
        let stale = (misfits.iter().copied())
            .find(|key| !former_keys.contains(key) && self.stands(Guard::StaleKeyIsDisplaced));
        let is_swapped = relabelled_by.is_none() && misfits.is_empty();
        let (task, times) = match stale {
            Some(key) => (Task::Displace, self.times_of(key)?),
            None if self.moves_log => (Task::Move, old),
            None if survey.label == Some(new) && is_swapped => return Ok(None),
            None if old == new => (Task::Finish, new),
            None if self.stands(Guard::WinsUnderOldTimes) => (Task::Relabel, old),
            None => {
                former_keys.extend(deciding_keys(&survey.state));
                (Task::Relabel, new)
            }
        };
        Ok(Some(Stage {
            task,
            times,
            former_keys,
            label: survey.label,
        }))
    }

    /// Returns the times under which a contender may be leading.
    fn old_times(&self, survey: &Survey) -> Result<Times, Refusal> {
        if let Some(times) = survey.label.or(self.goal.old_times) {
            return Ok(times);
        }
        match (deciding_keys(&survey.state).next()).or(survey.claimed_by) {
            Some(key) => self.times_of(key),
            // A leader would have left its key in the log.
            None if self.goal.mode == Mode::Persistent => Ok(self.goal.times),
            None => Err(Refusal::UnknownTimes),
        }
    }

    /// Returns the keys that a stage may treat as its own cluster's, whatever their tag.
    fn keys_that_never_lead(&self, survey: &Survey, relabelled_by: Option<Key>) -> Vec<Key> {
        let holder = survey.state.reservation.and_then(|held| held.key);
        let tag_of = |key: Key| Some(KeyParts::decode(key)?.cluster);
        // A challenger that has died on this host has left its key on the nexus that a stage needs.
        let is_own_leftover = |key: &Key| {
            Some(*key) != holder
                && KeyParts::decode(*key).is_some_and(|parts| parts.node == self.goal.node)
                && (self.times_of(*key).is_ok()
                    || survey.label.is_some_and(|it| self.has_times(*key, &it))
                    || tag_of(*key) == relabelled_by.and_then(tag_of))
        };
        let keys = survey.state.registrations.iter().map(|one| one.key);
        keys.filter(is_own_leftover)
            .chain(relabelled_by.filter(|_| self.stands(Guard::RelabellingKeyIsReplaced)))
            .chain(self.own_key)
            .collect()
    }

    fn times_of(&self, key: Key) -> Result<Times, Refusal> {
        let profiles = Profile::ALL.map(|profile| profile.times(self.goal.mode));
        (self.goal.old_times.into_iter())
            .chain([self.goal.times])
            .chain(profiles)
            .find(|times| self.has_times(key, times))
            .ok_or(Refusal::UnknownKey(key))
    }

    fn has_times(&self, key: Key, times: &Times) -> bool {
        let tag = ClusterTag::new(&self.goal.name, times);
        KeyParts::decode(key).is_some_and(|parts| parts.cluster == tag)
    }

    fn stands(&self, guard: Guard) -> bool {
        self.goal.guards.stands(guard)
    }
}

/// Returns the keys whose tags decide who may contend: the holder's, or without one, all keys.
fn deciding_keys(state: &PersistentState) -> impl Iterator<Item = Key> {
    let holder = state.reservation.and_then(|held| held.key);
    let keys = state.registrations.iter().map(|one| one.key);
    holder
        .into_iter()
        .chain(keys.filter(move |_| holder.is_none()))
}
