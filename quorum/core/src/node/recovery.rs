//! Gives the runner the [`Situation`] of each local group that is arriving or recovering.

use super::{Node, Now};
use crate::Instant;
use crate::placement::{self, Prospects};
use crate::resource::{Setback, Situation};
use crate::views::{Group, OnFailure, Resource, instance_name};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The least time for a restart after a failed check. With the default check, the group then moves
/// at most 45 s after the first failed attempt.
pub(super) const RESTART_TIME_MIN: Duration = Duration::from_secs(30);

/// Such a restart gets at least this multiple of the longest recorded start.
pub(super) const START_MULTIPLE: u32 = 3;

impl Node {
    /// Updates the situations. Call this before the runner's reports are collected.
    pub(super) fn update_situations(&mut self, now: Now) {
        let is_due = now.at >= self.situations_at + self.full_pass_interval();
        if !is_due {
            return;
        }
        self.situations_at = now.at;
        if self.views.situated.is_none() {
            self.views.situated = Some(self.groups_with_outside_situation());
        }
        let (views, me) = (&self.views.views, self.name_of(self.me));
        let names = self.views.situated.iter().flatten();
        let names = BTreeSet::from_iter(names.chain(self.runner.unsteady_groups()));
        let groups = names.into_iter().filter_map(|name| views.groups.get(name));
        let own = groups.filter(|group| me.is_some() && group.node() == me);
        let groups = Vec::from_iter(own.filter(|group| {
            group.back.is_some()
                || self.runner.is_recovering(now.at, &group.name)
                || self.failed_instance(now.at, group).is_some()
        }));
        let mut situations = BTreeMap::new();
        if !groups.is_empty() {
            let seen = self.planner_input_about(now.at, views, &groups);
            let all = placement::prospects(self.replica().database(), &seen, now.clock, &groups);
            for (group, prospects) in groups.into_iter().zip(all) {
                situations.insert(group.name.clone(), self.situation(now.at, group, prospects));
            }
        }
        self.runner.set_situations(now.at, situations);
    }

    /// Returns this node's groups that may need a situation although they have not failed.
    fn groups_with_outside_situation(&self) -> Vec<String> {
        let own = self.name_of(self.me).into_iter();
        own.flat_map(|me| self.views().groups_on(me))
            .filter(|group| group.back.is_some() || !group.needs_here.is_empty())
            .map(|group| group.name.clone())
            .collect()
    }

    fn situation(&self, now: Instant, group: &Group, prospects: Prospects) -> Situation {
        let longest = group.longest_start.map_or(0, |start| start.seconds);
        let longest = Duration::from_secs(longest.into());
        let limit = RESTART_TIME_MIN.max(longest * START_MULTIPLE);
        let may_leave_early = |one: &&Resource| {
            let wants_restarts = one.has_own_restarts_max && one.restarts_max > 1;
            one.on_failure == OnFailure::Move && !wants_restarts
        };
        let resources = group.resources.values().filter(may_leave_early);
        let limits =
            resources.map(|one| (one.name.clone(), (!one.has_own_start_max).then_some(limit)));
        Situation {
            prospects,
            leaving_early: limits.collect(),
            failed_instance: self.failed_instance(now, group),
        }
    }

    /// Returns an instance in `needs_here` that the group should leave. A group that is costly to
    /// move waits for one restart.
    fn failed_instance(&self, now: Instant, group: &Group) -> Option<String> {
        let node = group.node()?;
        let mut instances = group
            .needs_here
            .iter()
            .map(|name| instance_name(name, node));
        instances.find(|name| match self.runner.setback(now, name) {
            None => false,
            Some(Setback::Restarting) => !group.has_state(),
            Some(Setback::Uncured) => true,
        })
    }
}
