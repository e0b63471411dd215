//! Chooses between another restart on this node and leaving the group to the planner.
//!
//! | a resource fails | and | it |
//! |---|---|---|
//! | in any way | a needed group is down | restarts, and the failure does not count |
//! | during a planned move | the group can return | is not restarted |
//! | again after a failed check | another node is fit | is not restarted |
//! | otherwise | | restarts up to its limit |
//!
//! The node passes in a [`Situation`] for each group that is arriving or recovering. Without one,
//! only the last row applies.

use super::{FailureCause, GroupRun, Resource, State};
use crate::Instant;
use crate::placement::Prospects;
use crate::resource::restarts::STABLE_AFTER;
use std::collections::BTreeMap;
use std::time::Duration;

/// What the node knows about a group beyond its resources.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Situation {
    pub(crate) prospects: Prospects,
    /// The resources whose group may leave before their restarts are used up. The value limits a
    /// restart after a failed check, unless the operator has chosen the time for a start.
    pub(crate) leaving_early: BTreeMap<String, Option<Duration>>,
    /// A failed instance that the group needs on this node, and should not wait for.
    pub(crate) failed_instance: Option<String>,
}

/// How far a group is from serving again after a failure.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Setback {
    /// Its first restart is under way.
    Restarting,
    /// A restart has not helped.
    Uncured,
}

impl GroupRun {
    /// Records a failure. Returns the delay before the restart, or `None` if there is none.
    /// `is_isolated` is whether the resource would stay failed without moving its group.
    pub(super) fn plan_restart(
        &mut self,
        now: Instant,
        resource: &str,
        cause: FailureCause,
        is_isolated: bool,
    ) -> Option<Duration> {
        let Resource { spec, restarts, .. } = self.resources.get_mut(resource)?;
        let is_uncured = restarts.follows_failed_check(now);
        restarts.record_failure(now, cause == FailureCause::Check);
        match cause {
            FailureCause::Resource | FailureCause::Check => {}
            FailureCause::Node | FailureCause::MissingPrerequisite => return None,
        }
        let prospects = &self.situation.prospects;
        if prospects.missing.is_some() && spec.restart.times > 0 {
            return Some(restarts.excuse(now));
        }
        let may_leave = !is_isolated && self.situation.leaving_early.contains_key(resource);
        if may_leave && (prospects.can_return || is_uncured && prospects.can_move) {
            return None;
        }
        restarts.count(now, spec.restart)
    }

    /// Returns whether the group needs a current [`Situation`].
    pub(in crate::resource) fn is_recovering(&self, now: Instant) -> bool {
        let is_recovering = |part: &Resource| {
            let is_final = part.has_failed() && !part.has_just_failed(now);
            part.restarts.streak(now) > 0 && !is_final
        };
        self.situation.prospects.missing.is_some() || self.resources.values().any(is_recovering)
    }

    /// Returns whether the run has no timer and needs no situation. Time alone does not end that.
    pub(in crate::resource) fn is_steady(&self, now: Instant) -> bool {
        self.frozen.is_none()
            && self.next_restart_at().is_none()
            && !self.is_recovering(now)
            && self.situation == Situation::default()
    }

    /// Replaces the situation, and returns whether it has changed.
    pub(in crate::resource) fn set_situation(&mut self, now: Instant, new: Situation) -> bool {
        if new == self.situation {
            return false;
        }
        let was_missing = self.situation.prospects.missing.is_some();
        let is_missing = new.prospects.missing.is_some();
        self.situation = new;
        for part in self.resources.values_mut() {
            if is_missing && !was_missing && part.spec.restart.times > 0 {
                part.restarts.excuse_recent(now);
                part.lacked |= part.has_just_failed(now);
            } else if was_missing && !is_missing {
                part.restarts.end_excuse();
            }
        }
        if was_missing && !is_missing {
            self.on_prerequisite_restored();
        }
        true
    }

    /// Gives each start its whole time again from `now`, because it could not make progress before.
    pub(in crate::resource) fn restart_clocks(&mut self, now: Instant) {
        for part in self.resources.values_mut() {
            part.starting_since = part.starting_since.max(now);
        }
    }

    /// Returns a resource whose restart after a failed check has exceeded its limit, with the limit
    /// and the beginning of the restart.
    pub(in crate::resource) fn overdue_restart(
        &self,
        now: Instant,
    ) -> Option<(String, Duration, Instant)> {
        self.resources.iter().find_map(|(name, part)| {
            let limit = (*self.situation.leaving_early.get(name)?)?;
            let is_overdue = part.state == State::Starting
                && part.restarts.follows_failed_check(now)
                && !part.has_reported_progress
                && now >= part.starting_since + limit;
            is_overdue.then(|| (name.clone(), limit, part.starting_since))
        })
    }

    /// Returns the group's setback, unless every resource that has failed is online again.
    pub(in crate::resource) fn setback(&self, now: Instant) -> Option<Setback> {
        let parts = self.resources.values();
        let down = parts.filter(|part| part.state != State::Online && !part.is_left_failed());
        match down.map(|part| part.restarts.streak(now)).max()? {
            0 => None,
            1 if self.failed.is_none() && self.overdue_restart(now).is_none() => {
                Some(Setback::Restarting)
            }
            _ => Some(Setback::Uncured),
        }
    }
}

impl Resource {
    fn has_just_failed(&self, now: Instant) -> bool {
        self.has_failed() && now.saturating_since(self.failed_at) < STABLE_AFTER
    }

    /// Returns whether the resource has failed for good, and its group carries on without it.
    fn is_left_failed(&self) -> bool {
        self.has_failed() && !self.fails_group()
    }
}
